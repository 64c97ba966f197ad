/* rig.h - a runtime with three threads that the test steps manually. It has its own clock and a journal of
 * events.
 * Owns:    the runtime, the threads and their inboxes.
 * Threads: one.
 * The test fails if anything is still alive at the end. */
#ifndef TESTS_RIG_H
#define TESTS_RIG_H

#include <stdio.h>
#include <string.h>

#include "actor.h"
#include "base/err.h"
#include "proc/links.h"
#include "proc/delay.h"
#include "proc/inbox.h"
#include "proc/system_process.h"
#include "proc/spawn.h"

#define RIG_THREADS 3
#define RIG_MS      1000000ull
#define REMOTE_NODE "far@10.0.0.2:4000"

struct rig {
    struct env env;
    struct rt rt;
    struct thread threads[RIG_THREADS];
    struct mpsc inbox[RIG_THREADS];
    uint64_t now_ns;
    uint64_t seed;
    int wire_error;  /* the error that the `wire` callback returns; 0: it accepts the message */
    uint32_t remote; /* the number of REMOTE_NODE's host */
    /* The role of the actor that a SPAWN creates; NULL: the SPAWN is rejected. */
    const struct actor_role *born;
    int overflows;
    int crashes;
    size_t len;
    char journal[4096];
};

/* --- the journal --- */

__attribute__((format(printf, 2, 3))) static inline void rig_note(struct rig *rig, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    int n = vsnprintf(rig->journal + rig->len, sizeof rig->journal - rig->len, format, args);
    va_end(args);
    assert_true(n >= 0 && rig->len + (size_t)n + 1 < sizeof rig->journal);
    rig->len += (size_t)n;
    rig->journal[rig->len++] = ';';
    rig->journal[rig->len] = 0;
}

/* Asserts that the journal entries since the last check equal `text`. */
#define rig_expect(rig, text)                                                                                \
    do {                                                                                                     \
        assert_string_equal((rig)->journal, text);                                                           \
        (rig)->len = 0;                                                                                      \
        (rig)->journal[0] = 0;                                                                               \
    } while (0)

/* --- the default actor, which replies to calls, exits when stopped and records every event --- */

static inline const char *rig_payload(const struct msg *m, char *out, size_t cap)
{
    if (m->len == 0)
        return "-";
    term_reason_text(m->data, m->len, out, cap);
    return out;
}

static inline void rig_message(struct thread *t, struct actor *a, struct msg *m)
{
    static const char *const names[] = {
        [MSG_SEND] = "send",     [MSG_CAST] = "cast",
        [MSG_CALL] = "call",     [MSG_INFO] = "info",
        [MSG_STOP] = "stop",     [MSG_REQUEST] = "request",
        [MSG_NOTICE] = "notice", [MSG_DOWN] = "down",
        [MSG_EXIT] = "exit",     [MSG_CHILD_EXIT] = "child_exit",
    };
    char text[128];
    assert_true(m->kind < sizeof names / sizeof names[0] && names[m->kind]);
    rig_note(a->data, "%c %s %s", a->name, names[m->kind], rig_payload(m, text, sizeof text));
    if (m->kind == MSG_CALL || m->kind == MSG_REQUEST) {
        struct pid from = m->from;
        uint64_t ref = m->ref;
        calls_add(&a->proc.calls, m);
        if (actor_int(m) < 0)
            return; /* the reply is sent later, or never */
        int err = proc_send_reply(t, a->proc.pid, from, ref, m->data, m->len);
        if (err)
            proc_send_error(t, a->proc.pid, from, ref, err, NULL);
        msg_free(calls_remove(&a->proc.calls, from, ref));
    } else if (m->kind == MSG_STOP) {
        struct blob *reason = m->blob ? blob_ref(m->blob) : blob_new(m->data, m->len);
        calls_add(&a->proc.calls, m);
        process_begin_exit(t, &a->proc, reason ? reason : t->rt->reasons[REASON_SHUTDOWN], 0);
        blob_unref(reason);
    } else {
        msg_free(m);
    }
}

static inline void rig_resume(struct thread *t, struct actor *a)
{
    struct wait *w = a->proc.wait;
    char text[128];
    if (w->reply)
        rig_note(a->data, "%c %s %s", a->name, w->reply->flags & MSG_FAILED ? "failed" : "reply",
                 rig_payload(w->reply, text, sizeof text));
    else
        rig_note(a->data, "%c %s", a->name, w->timed_out ? "timeout" : "woken");
    process_unwait(t, &a->proc);
}

static inline void rig_terminate(struct thread *t, struct actor *a)
{
    (void)t;
    char text[128];
    term_reason_text(a->proc.exit->data, a->proc.exit->len, text, sizeof text);
    rig_note(a->data, "%c terminate %s", a->name, text);
}

static inline void rig_gone(struct thread *t, struct actor *a)
{
    (void)t;
    rig_note(a->data, "%c gone", a->name);
}

static const struct actor_role rig_role = {
    .message = rig_message, .resume = rig_resume, .terminate = rig_terminate, .gone = rig_gone};

/* --- ports --- */

static inline void rig_post(void *ctx, struct thread *from, uint32_t thread, struct msg *m)
{
    (void)from;
    struct rig *rig = ctx;
    assert_true(thread < RIG_THREADS);
    mpsc_push(&rig->inbox[thread], &m->node);
}

static inline int rig_wire(void *ctx, struct thread *from, struct msg **take)
{
    (void)from;
    struct rig *rig = ctx;
    if (rig->wire_error)
        return rig->wire_error;
    rig_note(rig, "wire %d", (*take)->kind);
    msg_free(*take);
    *take = NULL;
    return 0;
}

static inline void rig_spawn(void *ctx, struct thread *t, struct slot *slot, struct msg *m)
{
    struct rig *rig = ctx;
    struct spawn s;
    assert_int_equal(spawn_unpack(&rig->rt.nodes, m, &s), 0);
    struct pid owner, from = m->from, pid = m->to;
    if (!rig->born) {
        struct buf buf;
        struct build b;
        buf_init(&buf);
        build_init(&b, &buf);
        error_build(&b, ERR_NOBEHAVIOR, NULL);
        process_refuse(t, slot, m, buf.data, buf.len);
        buf_fini(&buf);
        return;
    }
    struct actor *a = actor_alloc(rig->born, 'n', rig);
    process_init(t, &a->proc, &actor_kind, slot, pid, m);
    int err = spawn_apply(t, &a->proc, &s, from, &owner);
    if (err) {
        struct blob *reason = blob_new_string(err_name(err));
        process_begin_exit(t, &a->proc, reason, 0);
        blob_unref(reason);
    }
}

static inline void rig_overflow(void *ctx, struct thread *t, struct pid pid)
{
    (void)t;
    (void)pid;
    ((struct rig *)ctx)->overflows++;
}

static inline void rig_crashed(void *ctx, struct thread *t, struct proc *p, struct blob *reason)
{
    (void)t;
    assert_ptr_equal(p->exit, reason);
    ((struct rig *)ctx)->crashes++;
}

static inline uint64_t rig_now(void *ctx)
{
    return ((struct rig *)ctx)->now_ns;
}

static inline uint64_t rig_wall(void *ctx)
{
    return ((struct rig *)ctx)->now_ns / RIG_MS;
}

static inline uint64_t rig_random(void *ctx)
{
    return check_random(&((struct rig *)ctx)->seed);
}

/* --- setup, stepping and teardown --- */

static inline void rig_init(struct rig *rig)
{
    memset(rig, 0, sizeof *rig);
    rig->now_ns = 1000 * RIG_MS;
    rig->born = &rig_role;
    rig->env = (struct env){.now_ns = rig_now, .wall_ms = rig_wall, .random = rig_random, .ctx = rig};
    assert_int_equal(rt_init(&rig->rt, &rig->env, NULL), 0);
    rig->rt.ports = (struct ports){.ctx = rig,
                                   .remote = rig,
                                   .post = rig_post,
                                   .deliver = inbox_arrive,
                                   .wire = rig_wire,
                                   .spawn = rig_spawn,
                                   .overflow = rig_overflow,
                                   .crashed = rig_crashed};
    for (uint32_t i = 0; i < RIG_THREADS; i++) {
        thread_init(&rig->threads[i], &rig->rt, i);
        mpsc_init(&rig->inbox[i]);
    }
    assert_int_equal(nodes_learn(&rig->rt.nodes, 7, REMOTE_NODE, strlen(REMOTE_NODE), &rig->remote), 0);
}

/* Returns a pid on another node. */
static inline struct pid rig_remote_pid(struct rig *rig)
{
    return (struct pid){rig->remote, 5, 1};
}

static inline bool rig_drain(struct rig *rig, uint32_t thread)
{
    struct mpsc_node *node;
    bool any = false;
    while ((node = mpsc_pop(&rig->inbox[thread]))) {
        inbox_deliver(&rig->threads[thread], container_of(node, struct msg, node));
        any = true;
    }
    return any;
}

static inline bool rig_run_process(struct thread *t)
{
    struct list *node = list_pop_front(&t->runq);
    if (!node)
        return false;
    struct proc *p = list_entry(node, struct proc, run);
    assert_int_equal(p->state, PROC_READY);
    p->state = PROC_RUNNING;
    t->in_turn = true;
    p->kind->run(t, p);
    t->in_turn = false;
    return true;
}

/* Steps all threads until they are idle. */
static inline void rig_turn(struct rig *rig)
{
    bool any = true;
    while (any) {
        any = false;
        for (uint32_t i = 0; i < RIG_THREADS; i++) {
            struct thread *t = &rig->threads[i];
            t->now_ns = rig->now_ns;
            any |= rig_drain(rig, i);
            any |= timers_run(t, rig->now_ns) > 0;
            any |= rig_run_process(t);
        }
    }
}

static inline void rig_pass_ms(struct rig *rig, uint64_t ms)
{
    rig->now_ns += ms * RIG_MS;
    rig_turn(rig);
}

/* Creates a default actor that has finished its init. */
static inline struct actor *rig_actor(struct rig *rig, uint32_t thread, char name)
{
    struct actor *a = actor_new(&rig->threads[thread], &rig_role, name, rig);
    rig_turn(rig);
    assert_int_equal(a->proc.state, PROC_IDLE);
    return a;
}

/* Creates an actor with the given role. The actor may not have finished its init. */
static inline struct actor *rig_actor_as(struct rig *rig, uint32_t thread, char name,
                                         const struct actor_role *role)
{
    struct actor *a = actor_new(&rig->threads[thread], role, name, rig);
    rig_turn(rig);
    return a;
}

/* Between these two calls, the test acts as the running process. */
static inline void rig_enter(struct actor *a)
{
    if (a->proc.state == PROC_READY)
        list_remove(&a->proc.run);
    assert_true(a->proc.state == PROC_READY || a->proc.state == PROC_IDLE);
    a->proc.state = PROC_RUNNING;
}

static inline void rig_leave(struct rig *rig, uint32_t thread, struct actor *a)
{
    process_end_turn(&rig->threads[thread], &a->proc);
    rig_turn(rig);
}

static inline void rig_signal(struct rig *rig, enum msg_kind kind, struct pid from, struct pid to,
                              uint64_t ref)
{
    proc_send_signal(&rig->threads[0], kind, from, to, ref, rig->rt.reasons[REASON_SHUTDOWN]);
    rig_turn(rig);
}

/* Reports the loss of the remote node in the same order as the cluster does: first to the thread, then to the
 * system processes. */
static inline void rig_lose_remote(struct rig *rig)
{
    struct msg *m = msg_new(MSG_NODE_LOST, 0);
    m->ref = rig->remote;
    inbox_deliver(&rig->threads[THREAD_SYSTEM], m);
    system_process_node_lost(&rig->threads[THREAD_SYSTEM], rig->remote, false);
}

/* Kills the remaining processes in slot order, without journal entries, and then checks that nothing has
 * leaked. */
static inline void rig_fini(struct rig *rig)
{
    struct pid pid;
    for (uint32_t index = 0; table_next(&rig->rt.table, &index, &pid);)
        proc_send_signal(&rig->threads[0], MSG_KILL, PID_NONE, pid, 0, NULL);
    rig_turn(rig);
    assert_int_equal(atomic_load(&rig->rt.table.count), 0);
    delay_drop_all(&rig->threads[0]); /* discard delayed messages to processes that have exited */
    for (uint32_t i = 0; i < RIG_THREADS; i++) {
        assert_true(list_empty(&rig->threads[i].runq));
        assert_true(list_empty(&rig->threads[i].lazy));
        assert_int_equal(timers_next(&rig->threads[i]), TIME_FOREVER);
        thread_fini(&rig->threads[i]);
    }
    rt_fini(&rig->rt);
}

/* Makes `a` call `to`. A timeout of 0 means no timeout. */
static inline void rig_call(struct rig *rig, struct actor *a, uint32_t thread, struct pid to, int64_t n,
                            uint64_t timeout_ms)
{
    rig_enter(a);
    actor_call(&rig->threads[thread], a, to, n, timeout_ms ? timeout_ms * RIG_MS : TIME_FOREVER);
    rig_leave(rig, thread, a);
}

#endif
