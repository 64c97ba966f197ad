/* script.h - feeds events to the membership state machine and records its actions.
 * Owns:    nothing.
 * Threads: one. */
#ifndef TESTS_CLUSTER_SCRIPT_H
#define TESTS_CLUSTER_SCRIPT_H

#include "../base/check.h"
#include <stdio.h>
#include <string.h>
#include "cluster/cluster.h"
#include "cluster/membership.h"

static const struct detector_settings settings = {500, 1500, 3000, 10000};

struct script {
    struct membership m;
    char text[4096];
    bool quiet; /* omit heartbeats and changes from the trace */
};

static inline void note(struct script *s, const struct membership_action *a)
{
    static const char *const names[] = {
        [MEMBER_DIAL] = "dial",     [MEMBER_FORGET] = "forget",  [MEMBER_UP] = "up",
        [MEMBER_LOST] = "lost",     [MEMBER_HEARTBEAT] = "beat", [MEMBER_GOSSIP] = "gossip",
        [MEMBER_REDIAL] = "redial", [MEMBER_PROBE] = "probe",    [MEMBER_CHANGED] = "is",
    };
    size_t len = strlen(s->text);
    if (s->quiet && (a->type == MEMBER_HEARTBEAT || a->type == MEMBER_CHANGED || a->type == MEMBER_GOSSIP))
        return;
    char tail[80] = "";
    if (a->type == MEMBER_LOST)
        snprintf(tail, sizeof tail, "%s%s%s", a->close ? " close" : "", a->announce ? " announce" : "",
                 a->verdict ? " verdict" : "");
    else if (a->type == MEMBER_PROBE)
        snprintf(tail, sizeof tail, " by %u", (unsigned)a->peer);
    snprintf(s->text + len, sizeof s->text - len, "%s %c%s%s%s;", names[a->type], a->node->id[0],
             a->reason ? " " : "", a->reason ? a->reason : "", tail);
}

static inline void take(struct script *s)
{
    const struct membership_action *a;
    while ((a = membership_next_action(&s->m)) != NULL)
        note(s, a);
}

#define expect(s, trace)                                                                                     \
    do {                                                                                                     \
        take(s);                                                                                             \
        assert_string_equal((s)->text, trace);                                                               \
        (s)->text[0] = 0;                                                                                    \
    } while (0)

static inline void begin(struct script *s)
{
    memset(s, 0, sizeof *s);
    s->quiet = true;
    assert_int_equal(membership_init(&s->m, "a@h:1", &settings, 0), 0);
    s->m.checked = true;
}

static inline void end(struct script *s)
{
    membership_fini(&s->m);
}

static inline void session(struct script *s, const char *id, uint64_t peer, uint64_t incarnation,
                           uint64_t now)
{
    uint64_t other = 1000u * (uint64_t)(id[0] - 'b'); /* gives each node distinct host ids */
    struct peer_info info = {.id = id, .incarnation = incarnation, .host_id = incarnation + other};
    assert_non_null(membership_session(&s->m, peer, &info, now));
}

static inline void up(struct script *s, const char *id, uint64_t peer, uint64_t incarnation, uint64_t now)
{
    session(s, id, peer, incarnation, now);
    membership_exchanged(&s->m, peer, now);
    take(s);
    s->text[0] = 0;
}

static inline void tick_until(struct script *s, uint64_t from, uint64_t to)
{
    for (uint64_t now = from; now <= to; now += 100) {
        membership_tick(&s->m, now);
        take(s);
    }
}

#endif
