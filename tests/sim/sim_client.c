#include "sim_client.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "cluster/state.h"
#include "fault_alloc.h"
#include "proc/links.h"
#include "proc/process.h"
#include "proc/request.h"
#include "proc/send.h"
#include "sim_message.h"
#include "sim_spec.h"
#include "supervisor/supervisor.h"

#define ROOTS_MAX 6u
#define SUPS_MAX  64u
#define MONITORS  24u

enum doing { SLEEPING, CALLING, STARTING, ASKING, STOPPING };

struct monitor {
    uint64_t ref; /* 0: free */
    struct sim_kid_record *kid;
};

struct sim_client {
    struct proc proc; /* must be the first member */
    struct sim_life *life;
    struct list all;
    uint64_t uid;
    uint64_t number; /* the sequence number of the client's last message */
    struct wait wait;
    enum doing doing;
    struct sim_kid_record *kid; /* while CALLING, the callee */
    uint64_t asked;             /* the sequence number of the pending call */
    uint64_t since_ns;          /* when the client began to wait */
    uint64_t timeout_ns;
    char what[160];
    struct monitor monitors[MONITORS];
};

static struct sim_client *client_of(struct proc *p)
{
    return (struct sim_client *)(void *)p;
}

static struct sim_rand *chance(const struct sim_client *c)
{
    return &c->life->sim->rand;
}

/* --- waiting --- */

static uint64_t wait_for(struct thread *t, struct sim_client *c, enum doing doing, struct pid target,
                         uint64_t timeout_ns)
{
    bool sleeps = doing == SLEEPING;
    c->doing = doing;
    c->since_ns = c->life->sim->now_ns;
    c->timeout_ns = timeout_ns;
    c->wait = (struct wait){.kind = sleeps ? WAIT_TIME : WAIT_REPLY, .target = target};
    c->wait.ref = sleeps ? 0 : rt_next_ref(t->rt);
    process_wait(t, &c->proc, &c->wait, timeout_ns);
    return c->wait.ref;
}

static void nap(struct thread *t, struct sim_client *c)
{
    uint64_t most = c->life->sim->phase == SIM_STORM ? 60 : 2000;
    wait_for(t, c, SLEEPING, PID_NONE, sim_rand_between(chance(c), 1, most) * SIM_MS);
}

static void ask(struct thread *t, struct sim_client *c, struct msg *m, enum doing doing, struct pid to,
                uint64_t timeout_ns)
{
    m->from = c->proc.pid;
    m->to = to;
    m->ref = wait_for(t, c, doing, to, timeout_ns);
    c->life->sim->check.asked++;
    if (proc_send(t, &m)) {
        msg_free(m);
        process_unwait(t, &c->proc);
        c->life->sim->check.answered++;
        nap(t, c);
    }
}

/* --- children --- */

static struct sim_kid_record *any_kid(struct sim_client *c, struct pid *pid)
{
    struct sim_check *check = &c->life->sim->check;
    if (check->live_count == 0)
        return NULL;
    struct sim_kid_record *kid = check->live[sim_rand_below(chance(c), check->live_count)];
    *pid = sim_life_translate(kid->life, kid->pid, c->life);
    return kid;
}

static void call_kid(struct thread *t, struct sim_client *c)
{
    struct pid pid;
    struct sim_kid_record *kid = any_kid(c, &pid);
    if (!kid) {
        nap(t, c);
        return;
    }
    struct sim_message value = {c->uid, c->number += 2};
    c->asked = value.number;
    c->kid = kid;
    c->life->sim->check.calls++;
    snprintf(c->what, sizeof c->what, "call of %.60s", kid->path->text);
    ask(t, c, sim_message_new(MSG_CALL, &value), CALLING, pid, sim_rand_between(chance(c), 5, 4000) * SIM_MS);
}

static void cast_kids(struct thread *t, struct sim_client *c)
{
    struct pid pid;
    struct sim_kid_record *kid = any_kid(c, &pid);
    uint64_t most = sim_rand_percent(chance(c), 10) ? 20 : 5;
    for (uint64_t i = sim_rand_between(chance(c), 1, most); kid && i > 0; i--) {
        struct sim_message value = {c->uid, c->number += 2};
        struct msg *m = sim_message_new(MSG_CAST, &value);
        m->from = c->proc.pid;
        m->to = pid;
        proc_send(t, &m);
        msg_free(m);
        c->life->sim->check.casts++;
    }
    nap(t, c);
}

/* --- monitors --- */

static void watch_kid(struct thread *t, struct sim_client *c)
{
    struct pid pid;
    struct monitor *m = &c->monitors[sim_rand_below(chance(c), MONITORS)];
    if (m->ref) {
        if (sim_rand_percent(chance(c), 30) && process_demonitor(t, &c->proc, m->ref))
            m->ref = 0;
    } else {
        struct sim_kid_record *kid = any_kid(c, &pid);
        if (kid && process_monitor(t, &c->proc, pid, &m->ref) == 0)
            m->kid = kid;
        else
            m->ref = 0;
    }
    nap(t, c);
}

static void take_down(struct sim_client *c, const struct msg *msg)
{
    c->life->sim->check.downs++;
    for (uint32_t i = 0; i < MONITORS; i++) {
        struct monitor *m = &c->monitors[i];
        if (m->ref != msg->ref)
            continue;
        char reason[64];
        term_reason_text(msg->data, msg->len, reason, sizeof reason);
        if (m->kid->life && strcmp(reason, "noconnection") != 0)
            sim_fail(c->life->sim, "a monitor says that %s is down (%s), which lives", m->kid->path->text,
                     reason);
        m->ref = 0;
        return;
    }
    sim_fail(c->life->sim, "a monitor fires that was not set, or fires twice (client %llu)",
             (unsigned long long)c->uid);
}

/* --- supervisors --- */

static void start_root(struct thread *t, struct sim_client *c)
{
    struct sim *sim = c->life->sim;
    struct buf spec;
    struct build b;
    char name[16];
    bool named = sim_rand_percent(chance(c), 70);
    if (sim_life_supervisors(c->life, true, NULL, 0) >= ROOTS_MAX || !c->life->joined) {
        nap(t, c);
        return;
    }
    snprintf(name, sizeof name, "root%u", (unsigned)sim_rand_below(chance(c), SIM_ROOT_NAMES));
    buf_init(&spec);
    build_init(&b, &spec);
    sim_spec_supervisor(sim, &b, named ? name : NULL, 0);
    int err = build_done(&b);
    ASSERT(!err);
    struct spawn s = {
        .what = SPAWN_SUPERVISOR, .spec = spec.data, .spec_len = spec.len, .timeout_ms = TIME_FOREVER};
    struct msg *m = spawn_pack(&t->rt->nodes, &s);
    buf_fini(&spec);
    m->from = c->proc.pid;
    m->ref = wait_for(t, c, STARTING, PID_NONE, TIME_FOREVER);
    sim->check.asked++;
    snprintf(c->what, sizeof c->what, "start of %s", named ? name : "a root");
    sim_note(sim, "h%d client %llu: %s", c->life->index, (unsigned long long)c->uid, c->what);
    err = spawn_send(t, t->index, &m, NULL);
    ASSERT(!err);
}

static bool any_supervisor(struct sim_client *c, bool roots, struct pid *pid, const struct supervisor **found)
{
    struct pid pids[SUPS_MAX];
    struct sim *sim = c->life->sim;
    struct sim_life *l = sim->lives[sim_rand_below(chance(c), sim->options.hosts)];
    size_t n = l ? sim_life_supervisors(l, roots, pids, SUPS_MAX) : 0;
    if (n == 0)
        return false;
    struct pid own = pids[sim_rand_below(chance(c), n)];
    *pid = sim_life_translate(l, own, c->life);
    *found = sim_life_supervisor(l, own);
    return true;
}

/* Looks up a random root name on this host. */
static bool any_name(struct sim_client *c, struct pid *pid)
{
    char name[16];
    int len = snprintf(name, sizeof name, "root%u", (unsigned)sim_rand_below(chance(c), SIM_ROOT_NAMES));
    *pid = globals_whereis(&c->life->cluster->globals, name, (size_t)len);
    return !pid_is_none(*pid);
}

static void __attribute__((format(printf, 3, 4)))
describe_asked(struct sim_client *c, struct pid pid, const char *format, ...)
{
    char text[PID_TEXT_MAX];
    va_list ap;
    va_start(ap, format);
    int n = vsnprintf(c->what, sizeof c->what, format, ap);
    va_end(ap);
    pid_format(&c->life->rt.nodes, pid, text);
    snprintf(c->what + n, sizeof c->what - (size_t)n, " %.90s", text);
}

static void build_request(struct sim_client *c, struct build *b, enum request code, const char *id)
{
    if (code == REQ_START_CHILD)
        sim_spec_child(c->life->sim, b, id, 2);
    else if (code == REQ_TERMINATE_CHILD || code == REQ_RESTART_CHILD || code == REQ_CHILD)
        build_cstring(b, id);
    else
        build_nil(b);
}

static void note_restart(struct sim_client *c, const struct supervisor *s, const char *id)
{
    char path[400];
    int len = snprintf(path, sizeof path, "%.*s/%s", (int)s->path.len, (const char *)s->path.data, id);
    struct sim_path *p = sim_check_path(&c->life->sim->check, path, (size_t)len);
    p->by_hand = true;
    p->asked++;
}

static void ask_supervisor(struct thread *t, struct sim_client *c)
{
    static const enum request codes[] = {REQ_START_CHILD,    REQ_START_CHILD, REQ_TERMINATE_CHILD,
                                         REQ_RESTART_CHILD,  REQ_CHILDREN,    REQ_CHILD,
                                         REQ_COUNT_CHILDREN, REQ_STATS};
    struct buf data;
    struct build b;
    struct pid pid;
    const struct supervisor *found;
    char id[8];
    if (!any_supervisor(c, false, &pid, &found)) {
        nap(t, c);
        return;
    }
    enum request code = codes[sim_rand_below(chance(c), sizeof codes / sizeof codes[0])];
    snprintf(id, sizeof id, "c%u", (unsigned)sim_rand_below(chance(c), SIM_CHILD_IDS + 2));
    buf_init(&data);
    build_init(&b, &data);
    build_request(c, &b, code, id);
    int err = build_done(&b);
    ASSERT(!err);
    if (code == REQ_RESTART_CHILD)
        note_restart(c, found, id);
    struct msg *m = msg_new_copy(MSG_REQUEST, data.data, data.len);
    buf_fini(&data);
    m->operation = (uint16_t)code;
    describe_asked(c, pid, "request %d %s of", (int)code, id);
    sim_note(c->life->sim, "h%d client %llu: %s", c->life->index, (unsigned long long)c->uid, c->what);
    ask(t, c, m, ASKING, pid, TIME_FOREVER);
}

static void stop_supervisor(struct thread *t, struct sim_client *c)
{
    struct pid pid;
    const struct supervisor *found;
    if (!(sim_rand_percent(chance(c), 50) ? any_name(c, &pid) : any_supervisor(c, true, &pid, &found))) {
        nap(t, c);
        return;
    }
    struct msg *m = msg_new_blob(MSG_STOP, t->rt->reasons[REASON_SHUTDOWN]);
    describe_asked(c, pid, "stop of");
    sim_note(c->life->sim, "h%d client %llu: %s", c->life->index, (unsigned long long)c->uid, c->what);
    ask(t, c, m, STOPPING, pid, TIME_FOREVER);
}

/* --- turns --- */

/* A local call must fail promptly when the callee exits, because only other processes' turns can delay the error. */
static void check_timeout(struct sim_client *c)
{
    struct sim *sim = c->life->sim;
    const struct sim_kid_record *kid = c->kid;
    if (c->doing != CALLING || kid->life || kid->life_number != c->life->number)
        return;
    uint64_t since =
        kid->gone_ns > c->life->own.frozen_until_ns ? kid->gone_ns : c->life->own.frozen_until_ns;
    if (sim->now_ns - since > 1000 * SIM_MS)
        sim_fail(sim, "%s timed out, %llu ms after the end of the one called", c->what,
                 (unsigned long long)((sim->now_ns - kid->gone_ns) / SIM_MS));
}

static void check_reply(struct sim_client *c)
{
    struct msg *m = c->wait.reply;
    struct sim_message value;
    uint64_t waited = c->life->sim->now_ns - c->since_ns;
    if (c->wait.timed_out && waited + waited / 100 + SIM_MS < c->timeout_ns)
        sim_fail(c->life->sim, "%s timed out too early", c->what);
    if (c->wait.timed_out)
        check_timeout(c);
    if (c->doing != CALLING || !m || (m->flags & MSG_FAILED))
        return;
    sim_message_read(m->data, m->len, &value);
    if (value.client != c->uid || value.number != c->asked + 1)
        sim_fail(c->life->sim, "%s got the answer to another question", c->what);
}

static void note_reply(struct sim_client *c)
{
    char text[200] = "nothing";
    const struct msg *m = c->wait.reply;
    if (c->doing == CALLING || c->doing == SLEEPING)
        return;
    if (m && (m->flags & MSG_FAILED))
        term_reason_text(m->data, m->len, text, sizeof text);
    else if (m)
        snprintf(text, sizeof text, "%u bytes", m->len);
    sim_note(c->life->sim, "h%d client %llu: %s -> %s", c->life->index, (unsigned long long)c->uid, c->what,
             text);
}

static void do_something(struct thread *t, struct sim_client *c)
{
    uint64_t dice = sim_rand_below(chance(c), 100);
    if (c->life->sim->phase != SIM_STORM)
        nap(t, c);
    else if (dice < 45)
        call_kid(t, c);
    else if (dice < 60)
        cast_kids(t, c);
    else if (dice < 80)
        watch_kid(t, c);
    else if (dice < 85)
        ask_supervisor(t, c);
    else if (dice < 91)
        start_root(t, c);
    else if (dice < 92 && sim_rand_percent(chance(c), 20))
        stop_supervisor(t, c);
    else
        nap(t, c);
}

static void live(struct thread *t, struct sim_client *c)
{
    struct proc *p = &c->proc;
    struct msg *m;
    if (p->wait && p->wait->woken) {
        c->life->sim->check.answered += c->doing != SLEEPING;
        check_reply(c);
        note_reply(c);
        process_unwait(t, p);
    }
    while (!p->wait && (m = process_take(p)) != NULL) {
        if (m->kind == MSG_DOWN)
            take_down(c, m);
        msg_free(m);
    }
    if (!p->wait)
        do_something(t, c);
}

/* Allocation failures are injected only into the core, never into the client's own code. */
static void run(struct thread *t, struct proc *p)
{
    struct sim_client *c = client_of(p);
    if (p->flags & PROC_EXITING) { /* the host is stopping, so the pending reply is no longer expected */
        c->life->sim->check.answered += p->wait && c->doing != SLEEPING;
        process_finish(t, p);
        return;
    }
    fault_alloc_pause();
    live(t, c);
    fault_alloc_resume();
    process_end_turn(t, p);
}

static void dispose(struct thread *t, struct proc *p)
{
    (void)t;
    list_remove(&client_of(p)->all);
    mem_free(p);
}

static void describe(struct thread *t, struct proc *p, const char **behavior, size_t *memory)
{
    (void)t, (void)p;
    *behavior = "client";
    *memory += sizeof(struct sim_client);
}

static const struct proc_kind client_kind = {
    .name = "client", .run = run, .dispose = dispose, .describe = describe};

void sim_client_new(struct sim_life *l, struct thread *t)
{
    struct slot *slot;
    struct pid pid;
    uint32_t node = atomic_load_explicit(&t->rt->nodes.self, memory_order_acquire);
    struct sim_client *c = zalloc_must(1, sizeof *c);
    int err = table_reserve(&t->rt->table, t->index, RANK_USER, node, &slot, &pid);
    ASSERT(!err);
    c->life = l;
    c->uid = ++l->sim->check.uid;
    list_push_back(&l->clients, &c->all);
    process_init(t, &c->proc, &client_kind, slot, pid, NULL);
    process_started(t, &c->proc);
}

void sim_client_check_settled(struct sim_life *l)
{
    list_each(&l->clients, it)
    {
        struct sim_client *c = list_entry(it, struct sim_client, all);
        uint64_t waited_ms = (l->sim->now_ns - c->since_ns) / SIM_MS;
        if (c->proc.wait && c->doing != SLEEPING && waited_ms > SIM_GRACE_MS / 2)
            sim_fail(l->sim, "h%d client %llu: no answer to %s for %llu ms", l->index,
                     (unsigned long long)c->uid, c->what, (unsigned long long)waited_ms);
        for (uint32_t i = 0; i < MONITORS; i++)
            if (c->monitors[i].ref && !c->monitors[i].kid->life &&
                l->sim->now_ns - c->monitors[i].kid->gone_ns > SIM_GRACE_MS / 2 * SIM_MS)
                sim_fail(l->sim, "h%d client %llu: its monitor of %s never fired", l->index,
                         (unsigned long long)c->uid, c->monitors[i].kid->path->text);
    }
}
