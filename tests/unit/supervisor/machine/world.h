/* world.h - simulates the environment of one supervisor state machine. It responds to the machine's requests
 * and records each action as one line, so that a test reads like a protocol transcript.
 *
 *   start a@0                       on node 0; "!jit" when interpreted
 *   cancel a
 *   stop a 5000 | stop a kill
 *   kill a                          the shutdown timeout has expired
 *   timer 500 | timer off           restart timers only
 *   ready
 *   reply 1 ok [a] | reply 1 <code> [cause]
 *   + <event> ...
 *   unit a running | unit a restarting <ms> <reason> | unit a ended <reason>
 *   exit <reason>
 *
 * Starts and stops succeed immediately, unless the test overrides this (world_fail, world_hold_starts, ...).
 * Owns:    the state machine, the trace and the fake processes. */
#ifndef TESTS_SUP_WORLD_H
#define TESTS_SUP_WORLD_H

#include "literal.h"

#include <stdio.h>
#include "base/alloc.h"
#include "base/err.h"
#include "proc/message.h"
#include "supervisor/machine/check.h"
#include "supervisor/machine/children.h"
#include "supervisor/machine/machine.h"
#include "term/read.h"

/* Three children that start in this order. */
#define WORLD_THREE                                                                                          \
    "{ children = { { id = \"a\", behavior = \"w\" }, { id = \"b\", behavior = \"w\" }, { id = \"c\", "      \
    "behavior = \"w\" } } }"
/* A child spec with this id, optionally pinned to a node. `more` must begin with a comma. */
#define AT(id, node, more)                                                                                   \
    "{ id = \"" id "\", behavior = \"w\", node_selector = { node = \"" node "\" } " more "}"
#define ON(id, more) "{ id = \"" id "\", behavior = \"w\" " more "}"

#define WORLD_PROCS     4096
#define WORLD_NODES     4
#define WORLD_DIRECTORS 4
/* The requester of the first director. A director's pid has its requester as the slot. */
#define WORLD_FIRST_DIRECTOR 1000000u

struct world_proc {
    struct pid pid;
    char id[32];
    bool live;
    bool stopping; /* the supervisor has sent a STOP to this process */
};

struct world_start {
    uint64_t token;
    char id[32];
    uint32_t node;
    uint64_t root_epoch;
    bool open;
    bool cancelled;
};

/* A small director (update.h). It makes one visit at a time, and does not enter nested supervisors. The trace
 * shows only its outcome, as a reply to requester 1. */
struct world_director {
    enum { DIRECTOR_GONE, DIRECTOR_OPEN, DIRECTOR_VISIT, DIRECTOR_CHECK, DIRECTOR_CLOSE } last_step;
    bool awaits_reply;
    bool reverts; /* reverts the update after a failure; a reload has a separate undo */
    bool is_undo, is_command;
    char visits[16][32];
    uint32_t visit_count, visit_next;
    char failure[320]; /* the first error, as the trace shows it */
};

struct world {
    struct sup *sup;
    uint64_t now;
    struct buf trace;
    struct world_proc procs[WORLD_PROCS];
    uint32_t proc_count;
    struct world_start starts[WORLD_PROCS];
    uint32_t start_count;
    uint32_t start_next; /* the first start that has not been answered yet */
    struct pid stops[WORLD_PROCS];
    uint32_t stop_count;
    uint32_t stop_next;
    uint64_t preparing[WORLD_PROCS]; /* the tokens of all PREPARE actions, in order */
    bool hold_handovers;             /* handovers wait for the test, and appear in the trace */
    uint32_t prepare_count;
    uint32_t prepare_next;
    uint64_t asked; /* token of the last SELECT */
    struct sup_nodes port;
    struct candidate nodes[WORLD_NODES];
    uint32_t node_count;
    char fail_id[8][32];
    int fail_times[8];
    int fail_code;
    bool fail_refused;
    bool drains;       /* the refusing node reports that it is draining */
    uint32_t refusing; /* the node that refuses all starts; SUP_NO_NODE: none */
    uint32_t lacking;  /* a bit for each node that lacks the behaviour */
    uint64_t probed;   /* token of the last PROBE */
    bool hold_probes;
    bool hold_starts;
    bool hold_stops;
    bool hold_checks; /* directors wait after their last visit, as they do to watch for crashes */
    struct world_director directors[WORLD_DIRECTORS];
    uint64_t deadline; /* when the next restart is due */
    bool ready;
    bool exited;
    uint32_t replies;
    struct buf value; /* the value of the last successful reply to an update */
};

static const struct sup_failure world_lacks = {.code = ERR_NOBEHAVIOR, .declined = true};

static inline void world_line(struct world *w, const char *format, ...) __attribute__((format(printf, 2, 3)));
static inline void world_line(struct world *w, const char *format, ...)
{
    char line[1024];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    buf_append(&w->trace, line, strlen(line));
    buf_append_u8(&w->trace, '\n');
}

static inline struct world_proc *world_proc_of(struct world *w, struct pid pid)
{
    assert_in_range(pid.slot, 1, w->proc_count);
    return &w->procs[pid.slot - 1];
}

/* Returns the live process of a child. */
static inline struct world_proc *world_find(struct world *w, const char *id)
{
    struct world_proc *found = NULL;
    for (uint32_t i = 0; i < w->proc_count; i++)
        if (w->procs[i].live && strcmp(w->procs[i].id, id) == 0)
            found = &w->procs[i];
    return found;
}

static inline void world_event(struct world *w, const struct sup_event *e)
{
    char ids[512] = "";
    switch (e->type) {
    case EVENT_SUPERVISOR_STARTED:
        world_line(w, "+ supervisor_started");
        break;
    case EVENT_SUPERVISOR_STOPPED:
        world_line(w, "+ supervisor_stopped %s", e->reason);
        break;
    case EVENT_CHILD_STARTED:
        world_line(w, "+ started %s", e->child_id);
        break;
    case EVENT_CHILD_STOPPED:
        world_line(w, "+ stopped %s %s", e->child_id, e->reason);
        break;
    case EVENT_CHILD_RESTARTED:
        world_line(w, "+ restarted %s %u %s", e->child_id, e->attempt, e->reason);
        break;
    case EVENT_CHILD_MIGRATED:
        world_line(w, "+ migrated %s %u->%u", e->child_id, e->from_node, e->node);
        break;
    case EVENT_CHILD_PENDING:
        world_line(w, "+ pending %s: %s", e->child_id, e->reason);
        break;
    case EVENT_NODE_FAILURE_DETECTED:
        for (size_t i = 0; i < e->affected_count; i++)
            snprintf(ids + strlen(ids), sizeof ids - strlen(ids), " %s", e->affected[i]);
        world_line(w, "+ node_failure %u:%s", e->node, ids);
        break;
    }
}

static inline void world_error_text(const struct sup_reply *r, char *out, size_t size)
{
    char cause[256] = "";
    struct read value;
    assert_int_equal(term_check(r->error, r->error_len, 0), 0);
    if (read_find(r->error, r->error_len, "cause", &value)) {
        cause[0] = ' ';
        term_reason_text(value.at, (size_t)(value.end - value.at), cause + 1, sizeof cause - 1);
    }
    snprintf(out, size, "%s%s", err_name(r->code), cause);
}

static inline void world_read_visits(struct world_director *d, const struct sup_reply *r)
{
    struct read list;
    read_init(&list, r->value, r->value_len);
    assert_int_equal(read_array(&list, &d->visit_count), OK);
    assert_in_range(d->visit_count, 0, sizeof d->visits / sizeof d->visits[0]);
    d->visit_next = 0;

    for (uint32_t i = 0; i < d->visit_count; i++) {
        const uint8_t *visit;
        const char *id;
        size_t len, id_len;
        assert_int_equal(read_skip(&list, &visit, &len), OK);
        assert_true(read_find_string(visit, len, "id", &id, &id_len));
        snprintf(d->visits[i], sizeof d->visits[i], "%.*s", (int)id_len, id);
    }
}

static inline void world_reply_to_director(struct world *w, const struct sup_reply *r)
{
    struct world_director *d = &w->directors[r->requester - WORLD_FIRST_DIRECTOR];
    assert_true(d->awaits_reply);
    d->awaits_reply = false;
    if (r->code != OK && !d->failure[0])
        world_error_text(r, d->failure, sizeof d->failure);

    if (d->last_step == DIRECTOR_OPEN && r->code == OK) {
        world_read_visits(d, r);
    } else if (d->last_step == DIRECTOR_OPEN || d->last_step == DIRECTOR_CLOSE) {
        d->last_step = DIRECTOR_CLOSE; /* a refused update needs no "close" */
        w->replies++;
        world_line(w, "reply 1 %s", d->failure[0] ? d->failure : "ok");
    }
}

static inline void world_reply(struct world *w, const struct sup_reply *r)
{
    char error[320];
    if (r->requester == 0)
        return; /* there is no requester */

    if (r->value) {
        assert_int_equal(term_check(r->value, r->value_len, 0), 0);
        buf_clear(&w->value);
        buf_append(&w->value, r->value, r->value_len);
    }

    if (r->requester >= WORLD_FIRST_DIRECTOR) {
        world_reply_to_director(w, r);
        return;
    }

    w->replies++;
    if (r->code == 0) {
        world_line(w, r->child_id ? "reply %d ok %s" : "reply %d ok", (int)r->requester, r->child_id);
        return;
    }

    world_error_text(r, error, sizeof error);
    world_line(w, "reply %d %s", (int)r->requester, error);
}

static inline void world_take_start(struct world *w, const struct sup_start *a)
{
    assert_in_range(w->start_count, 0, WORLD_PROCS - 1);
    /* A child must never have two processes. */
    assert_null(world_find(w, a->child_id));
    struct world_start *s = &w->starts[w->start_count++];
    *s = (struct world_start){.token = a->token, .node = a->node, .root_epoch = a->root_epoch, .open = true};
    snprintf(s->id, sizeof s->id, "%s", a->child_id);
    world_line(w, "start %s@%u", a->child_id, a->node);
}

static inline void world_take_stop(struct world *w, const struct sup_stop_action *a)
{
    struct world_proc *p = world_proc_of(w, a->pid);
    assert_true(p->live);
    assert_false(p->stopping);
    p->stopping = true;
    w->stops[w->stop_count++] = a->pid;

    if (a->brutal)
        world_line(w, "stop %s kill", a->child_id);
    else if (a->timeout_ms == TIME_INFINITY)
        world_line(w, "stop %s infinity", a->child_id);
    else
        world_line(w, "stop %s %d", a->child_id, (int)a->timeout_ms);
}

static inline void world_exit(struct world *w, const struct sup_exit *e)
{
    char reason[256];
    term_reason_text(e->reason, e->len, reason, sizeof reason);
    world_line(w, e->start_failed ? "exit %s, start failed" : "exit %s", reason);
    w->exited = true;
    for (uint32_t i = 0; i < w->proc_count; i++)
        assert_false(w->procs[i].live);
}

static inline void world_unit(struct world *w, const struct sup_unit *u)
{
    char reason[256] = "";
    if (u->status != UNIT_RUNNING)
        term_reason_text(u->reason, u->len, reason, sizeof reason);
    if (u->status == UNIT_RUNNING)
        world_line(w, "unit %s running", u->child_id);
    else if (u->status == UNIT_RESTARTING)
        world_line(w, "unit %s restarting %d %s", u->child_id, (int)u->retry_in_ms, reason);
    else
        world_line(w, "unit %s ended %s", u->child_id, reason);
}

static inline void world_cancel(struct world *w, uint64_t token)
{
    for (uint32_t i = 0; i < w->start_count; i++) {
        if (w->starts[i].token != token)
            continue;
        w->starts[i].cancelled = true;
        world_line(w, "cancel %s", w->starts[i].id);
    }
}

/* Records the time of the next restart in the trace, if that time has changed. */
static inline void world_note_restarts(struct world *w)
{
    uint64_t next = TIME_INFINITY;
    const struct sup_child *info;
    for (const struct sup_child *c = children_first(w->sup); c; c = children_next(w->sup, c)) {
        info = c;
        if (child_retry_ms(info) && child_retry_ms(info) < next && w->sup->phase == PHASE_READY)
            next = child_retry_ms(info);
    }

    if (next == w->deadline || w->exited)
        return;
    w->deadline = next;
    if (next == TIME_INFINITY)
        world_line(w, "timer off");
    else
        world_line(w, "timer %d", (int)(next - w->now));
}

static inline void world_drain(struct world *w)
{
    const struct sup_action *a;
    while ((a = sup_next_action(w->sup)) != NULL) {
        assert_true(!w->exited || a->type == SUP_REPLY);
        switch (a->type) {
        case SUP_SELECT:
            w->asked = a->as.select.token;
            world_line(w, "ask %s", a->as.select.child_id);
            break;
        case SUP_PROBE:
            w->probed = a->as.start.token;
            if (!w->hold_probes)
                sup_probed(w->sup, w->now, w->probed,
                           w->lacking >> a->as.start.node & 1 ? &world_lacks : NULL);
            break;
        case SUP_START:
            world_take_start(w, &a->as.start);
            break;
        case SUP_CANCEL:
            world_cancel(w, a->as.cancel.token);
            break;
        case SUP_PREPARE:
            for (uint32_t i = 0; w->hold_handovers && i < a->as.prepare.count; i++)
                world_line(w, "%s %s", a->as.prepare.is_cancelled ? "release" : "prepare",
                           a->as.prepare.children[i].id);
            w->preparing[w->prepare_count++] = a->as.prepare.token;
            break;
        case SUP_MONITOR:
            break;
        case SUP_STOP:
            world_take_stop(w, &a->as.stop);
            break;
        case SUP_KILL:
            world_line(w, "kill %s", a->as.stop.child_id);
            break;
        case SUP_TIMER:
            break; /* also set for starts and stops; world_note_restarts records the restart timers */
        case SUP_READY:
            w->ready = true;
            world_line(w, "ready");
            break;
        case SUP_REPLY:
            world_reply(w, &a->as.reply);
            break;
        case SUP_EVENT:
            world_event(w, &a->as.event);
            break;
        case SUP_RELEASE:
            world_line(w, "release %u", (unsigned)(a->as.release.len / 13));
            break;
        case SUP_UNIT:
            world_unit(w, &a->as.unit);
            break;
        case SUP_LOG_ERROR:
            break; /* affects only the log, which ../test_info_log.c tests */
        case SUP_EXIT:
            world_exit(w, &a->as.exit);
            break;
        }
    }

    const char *broken = sup_check(w->sup);
    if (broken)
        fail_msg("broken invariant: %s", broken);
    world_note_restarts(w);
}

static inline void world_answer_start(struct world *w, struct world_start *s, int code, bool refused)
{
    struct buf why = literal("\"no luck\"");
    assert_true(s->open);
    s->open = false;

    if (code != 0) {
        struct sup_failure f = {.code = code,
                                .detail = why.data,
                                .detail_len = why.len,
                                .refused = refused,
                                .draining = refused && w->drains,
                                .declined = code == ERR_NOBEHAVIOR,
                                .superseded = code == ERR_SUPERSEDED};
        sup_start_failed(w->sup, w->now, s->token, &f);
    } else {
        assert_in_range(w->proc_count, 0, WORLD_PROCS - 1);
        struct world_proc *p = &w->procs[w->proc_count++];
        memset(p, 0, sizeof *p);
        p->pid = (struct pid){s->node, w->proc_count, 7};
        p->live = true;
        memcpy(p->id, s->id, sizeof p->id);
        struct sup_started started = {.pid = p->pid, .worker = 1};
        sup_started(w->sup, w->now, s->token, &started);
    }

    world_drain(w);
    buf_fini(&why);
}

static inline void world_gone(struct world *w, struct world_proc *p, const char *reason)
{
    struct buf term = literal(reason);
    assert_true(p->live);
    p->live = false;
    p->stopping = false;
    sup_exited(w->sup, w->now, p->pid, term.data, term.len,
               strstr(reason, "normal") ? SUP_VOLUNTARY : SUP_EXITED);
    world_drain(w);
    buf_fini(&term);
}

static inline int world_scripted(struct world *w, const char *id)
{
    for (int i = 0; i < 8; i++) {
        if (w->fail_times[i] > 0 && strcmp(w->fail_id[i], id) == 0) {
            w->fail_times[i]--;
            return w->fail_code;
        }
    }
    return 0;
}

static inline struct pid world_pid_of(uint32_t requester)
{
    return (struct pid){0, requester, 9};
}

/* Sends one step of an open update. `id` is NULL unless the step is a visit. */
static inline void world_send_step(struct world *w, uint32_t who, const char *step, const char *id)
{
    char text[96];
    snprintf(text, sizeof text, id ? "{ step = \"%s\", id = \"%s\" }" : "{ step = \"%s\" }", step, id);
    struct buf term = literal(text);
    sup_update(w->sup, w->now, who,
               &(struct sup_update_request){term.data, term.len, NULL, 0, "sup", world_pid_of(who)});
    world_drain(w);
    buf_fini(&term);
}

/* Takes a director's next step. Returns false if it has to wait. */
static inline bool world_direct(struct world *w, uint32_t who)
{
    struct world_director *d = &w->directors[who - WORLD_FIRST_DIRECTOR];
    if (d->last_step == DIRECTOR_GONE || d->awaits_reply)
        return false;

    if (d->last_step == DIRECTOR_CLOSE) {
        d->last_step = DIRECTOR_GONE;
        sup_monitored_exited(w->sup, w->now, world_pid_of(who));
        world_drain(w);
        return true;
    }

    bool must_stop = d->failure[0] && !d->is_undo;
    if (must_stop && d->reverts) {
        d->last_step = DIRECTOR_OPEN;
        d->is_undo = true;
    } else if (!must_stop && d->visit_next < d->visit_count) {
        d->last_step = DIRECTOR_VISIT;
    } else if (must_stop || d->is_undo || d->is_command || d->last_step == DIRECTOR_CHECK) {
        d->last_step = DIRECTOR_CLOSE;
    } else if (w->hold_checks) {
        return false;
    } else {
        d->last_step = DIRECTOR_CHECK;
    }

    static const char *const steps[] = {[DIRECTOR_OPEN] = "revert",
                                        [DIRECTOR_VISIT] = "turn",
                                        [DIRECTOR_CHECK] = "check",
                                        [DIRECTOR_CLOSE] = "close"};
    d->awaits_reply = true;
    world_send_step(w, who, steps[d->last_step],
                    d->last_step == DIRECTOR_VISIT ? d->visits[d->visit_next++] : NULL);
    return true;
}

static inline bool world_step(struct world *w)
{
    if (!w->hold_stops && w->stop_next < w->stop_count) {
        struct world_proc *p = world_proc_of(w, w->stops[w->stop_next++]);
        if (p->live)
            world_gone(w, p, "\"shutdown\"");
        return true;
    }

    if (!w->hold_starts && w->start_next < w->start_count) {
        struct world_start *s = &w->starts[w->start_next++];
        if (!s->open)
            return true;
        bool refused = s->node == w->refusing;
        int code = refused                     ? ERR_NOCONNECTION
                   : w->lacking >> s->node & 1 ? ERR_NOBEHAVIOR
                                               : world_scripted(w, s->id);
        world_answer_start(w, s, s->cancelled ? ERR_SHUTDOWN : code, refused);
        return true;
    }

    if (w->prepare_next < w->prepare_count && !w->hold_handovers) {
        while (w->prepare_next < w->prepare_count)
            sup_prepared(w->sup, w->now, w->preparing[w->prepare_next++]);
        world_drain(w);
        return true;
    }

    for (uint32_t i = 0; i < WORLD_DIRECTORS; i++)
        if (world_direct(w, WORLD_FIRST_DIRECTOR + i))
            return true;
    return false;
}

/* Runs until no further progress is possible without input from the test. */
static inline void world_run(struct world *w)
{
    world_drain(w);
    while (world_step(w)) {
    }
}

static inline void world_expect(struct world *w, const char *trace)
{
    buf_append_u8(&w->trace, 0);
    assert_string_equal((const char *)w->trace.data, trace);
    buf_clear(&w->trace);
}

static inline void world_forget(struct world *w)
{
    buf_clear(&w->trace);
}

/* Like world_expect, but ignores the events and the timers, and separates the lines with commas. */
static inline void world_expect_steps(struct world *w, const char *expected)
{
    char text[1024] = "", *rest;
    buf_append_u8(&w->trace, 0);
    for (char *line = strtok_r((char *)w->trace.data, "\n", &rest); line; line = strtok_r(NULL, "\n", &rest))
        if (line[0] != '+' && strncmp(line, "timer", 5) != 0)
            snprintf(text + strlen(text), sizeof text - strlen(text), "%s%s", text[0] ? ", " : "", line);
    assert_string_equal(text, expected);
    world_forget(w);
}

static inline size_t world_nodes(struct sup_nodes *port, const struct candidate **out)
{
    const struct world *w = container_of(port, struct world, port);
    *out = w->nodes;
    return w->node_count;
}

static inline struct world *world_new_as(enum sup_role role, const char *spec_text)
{
    static const char *const ids[WORLD_NODES] = {"a@h:1", "b@h:2", "c@h:3", "d@h:4"};
    struct world *w = calloc(1, sizeof *w);
    struct buf term = literal(spec_text);
    struct sup_spec *spec = NULL;
    struct field_error error;
    assert_non_null(w);
    if (sup_spec_read(&spec, role, NULL, term.data, term.len, &error) != 0)
        fail_msg("%s", error.message);
    buf_fini(&term);

    w->now = 1000;
    w->deadline = TIME_INFINITY;
    w->refusing = SUP_NO_NODE;
    w->fail_code = ERR_INITFAILED;
    for (uint32_t i = 0; i < WORLD_NODES; i++)
        w->nodes[i] = (struct candidate){.node = i, .id = ids[i], .local = i == 0, .connected = true};
    w->node_count = 1;
    buf_init(&w->trace);
    w->port.get = world_nodes;

    struct sup_options options = {
        .id = "sup", .seed = 42, .now_ms = w->now, .wall_ms = 5000000, .nodes = &w->port};
    sup_new(&w->sup, &spec, &options);
    assert_null(spec);
    return w;
}

static inline struct world *world_new(const char *spec_text)
{
    return world_new_as(ROLE_PLAIN, spec_text);
}

static inline void world_start(struct world *w)
{
    sup_start(w->sup, w->now);
    world_run(w);
}

/* Returns a supervisor that has started and is ready, with an empty trace. */
static inline struct world *world_started(const char *spec_text)
{
    struct world *w = world_new(spec_text);
    world_start(w);
    assert_true(w->ready);
    world_forget(w);
    return w;
}

/* Like world_started, with the given number of nodes connected. */
static inline struct world *world_cluster(const char *spec, uint32_t nodes)
{
    struct world *w = world_new(spec);
    w->node_count = nodes;
    world_start(w);
    assert_true(w->ready);
    world_forget(w);
    return w;
}

static inline void world_delete(struct world *w)
{
    sup_delete(w->sup);
    buf_fini(&w->trace);
    buf_fini(&w->value);
    free(w);
}

static inline void world_fail(struct world *w, const char *id, int times)
{
    for (int i = 0; i < 8; i++) {
        if (w->fail_times[i] > 0)
            continue;
        snprintf(w->fail_id[i], sizeof w->fail_id[i], "%s", id);
        w->fail_times[i] = times;
        return;
    }
}

/* Ends the child's process, without running the actions that follow from the exit. */
static inline void world_end(struct world *w, const char *id, const char *reason)
{
    struct world_proc *p = world_find(w, id);
    assert_non_null(p);
    world_gone(w, p, reason);
}

/* `how` is a set of enum sup_how. */
static inline void world_end_as(struct world *w, const char *id, const char *reason, unsigned how)
{
    struct world_proc *p = world_find(w, id);
    struct buf term = literal(reason);
    assert_non_null(p);
    p->live = false;
    sup_exited(w->sup, w->now, p->pid, term.data, term.len, how);
    world_run(w);
    buf_fini(&term);
}

static inline void world_crash(struct world *w, const char *id)
{
    world_end(w, id, "{ code = \"error\", message = \"boom\" }");
    world_run(w);
}

static inline void world_pass(struct world *w, uint64_t ms)
{
    w->now += ms;
    w->deadline = TIME_INFINITY;
    sup_tick(w->sup, w->now);
    world_run(w);
}

static inline void world_start_child(struct world *w, uint64_t who, const char *term_text)
{
    struct buf term = literal(term_text);
    sup_start_child(w->sup, w->now, who, term.data, term.len);
    world_run(w);
    buf_fini(&term);
}

static inline void world_terminate_child(struct world *w, uint64_t who, const char *id)
{
    sup_end_child(w->sup, w->now, who, id, strlen(id), false);
    world_run(w);
}

static inline void world_stop_child(struct world *w, uint64_t who, const char *id)
{
    sup_end_child(w->sup, w->now, who, id, strlen(id), true);
    world_run(w);
}

static inline void world_restart_child(struct world *w, uint64_t who, const char *id)
{
    sup_restart_child(w->sup, w->now, who, id, strlen(id), NULL, 0, RESTART_BY_PROGRAM);
    world_run(w);
}

static inline void world_stop(struct world *w, uint64_t who, const char *reason)
{
    struct buf term = literal(reason);
    sup_stop(w->sup, w->now, who, term.data, term.len);
    world_run(w);
    buf_fini(&term);
}

/* Sends the first request of an update. `outdated` has the ids of children, each a single letter. */
static inline void world_open_update(struct world *w, uint32_t who, const char *fields, const char *outdated)
{
    struct pid pids[8];
    struct buf text;
    size_t count = strlen(outdated);
    buf_init(&text);

    buf_printf(&text, "{ %s outdated = {", fields);
    for (size_t i = 0; i < count; i++) {
        pids[i] = world_find(w, (char[]){outdated[i], 0})->pid;
        buf_printf(&text, "\"pid of %c\",", outdated[i]);
    }
    buf_append(&text, "} }", 4);

    struct buf term = literal((const char *)text.data);
    sup_update(w->sup, w->now, who,
               &(struct sup_update_request){term.data, term.len, pids, count, "sup", world_pid_of(who)});
    buf_fini(&term);
    buf_fini(&text);
    world_run(w);
}

/* Runs a whole update, with a director if it needs one. */
static inline void world_request_update(struct world *w, const char *fields, const char *outdated)
{
    if (strstr(fields, "dry_run = true") || sup_is_share(w->sup)) {
        world_open_update(w, 1, fields, outdated);
        return;
    }

    uint32_t i = 0;
    while (i < WORLD_DIRECTORS - 1 && w->directors[i].last_step != DIRECTOR_GONE)
        i++;
    assert_int_equal(w->directors[i].last_step, DIRECTOR_GONE);

    w->directors[i] = (struct world_director){.last_step = DIRECTOR_OPEN,
                                              .awaits_reply = true,
                                              .reverts = strstr(fields, "reload = ") == NULL &&
                                                         strstr(fields, "purpose = ") == NULL,
                                              .is_command = strstr(fields, "purpose = ") != NULL,
                                              .is_undo = strstr(fields, "undo = true") != NULL};
    world_open_update(w, WORLD_FIRST_DIRECTOR + i, fields, outdated);
}

#define WORLD_UPDATE(w, spec, more) world_request_update(w, "spec = " spec ", " more, "")

/* Ends the starts that are in progress on a lost node. */
static inline void world_lose_starts(struct world *w, uint32_t node)
{
    for (uint32_t i = w->start_next; i < w->start_count; i++)
        if (w->starts[i].node == node)
            w->starts[i].open = false;
}

static inline void world_lose_node(struct world *w, uint32_t node)
{
    for (uint32_t i = 0; i < w->proc_count; i++) {
        if (w->procs[i].pid.node == node)
            w->procs[i].live = w->procs[i].stopping = false;
    }
    w->nodes[node].connected = false;
    world_lose_starts(w, node);
    sup_node_lost(w->sup, w->now, node);
    world_run(w);
}

static inline void world_return_node(struct world *w, uint32_t node)
{
    w->nodes[node].connected = true;
    sup_node_up(w->sup, w->now);
    world_run(w);
}

/* Asserts the children's states, given in start order in the form "a:running b:stopped". */
static inline void world_expect_children(struct world *w, const char *expected)
{
    char text[1024] = "";
    const struct sup_child *info;
    for (const struct sup_child *c = children_first(w->sup); c; c = children_next(w->sup, c)) {
        info = c;
        snprintf(text + strlen(text), sizeof text - strlen(text), "%s%s:%s", text[0] ? " " : "", info->id,
                 child_status_name(info->status));
    }
    assert_string_equal(text, expected);
}

#endif
