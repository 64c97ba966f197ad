/* actor.h - a kind of process for tests, with callbacks written in C, and messages that carry one integer.
 * Owns:    its processes.
 * Threads: a process belongs to the thread that created it.
 * A callback takes ownership of the message that it receives. */
#ifndef TESTS_ACTOR_H
#define TESTS_ACTOR_H

#include "../base/check.h"
#include "base/alloc.h"
#include "base/buf.h"
#include "proc/handover.h"
#include "proc/process.h"
#include "proc/send.h"
#include "term/build.h"
#include "term/read.h"

struct actor;
struct actor_role {
    void (*init)(struct thread *t, struct actor *a);
    void (*message)(struct thread *t, struct actor *a, struct msg *m);
    /* Called when proc.wait has ended, before it is cleaned up. */
    void (*resume)(struct thread *t, struct actor *a);
    void (*terminate)(struct thread *t, struct actor *a);
    void (*gone)(struct thread *t, struct actor *a);
};

struct actor {
    struct proc proc; /* must be the first member */
    const struct actor_role *role;
    void *data;
    struct pid peer;
    struct wait wait;
    int64_t n;
    char name;
};

static inline struct actor *actor_of(struct proc *p)
{
    return (struct actor *)(void *)p;
}

/* --- messages --- */

static inline struct msg *actor_msg(enum msg_kind kind, struct pid from, struct pid to, uint64_t ref,
                                    int64_t n)
{
    struct buf buf;
    struct build b;
    buf_init(&buf);
    build_init(&b, &buf);
    build_int(&b, n);
    assert_int_equal(build_done(&b), 0);
    struct msg *m = msg_new_copy(kind, buf.data, buf.len);
    buf_fini(&buf);
    assert_non_null(m);
    m->from = from;
    m->to = to;
    m->ref = ref;
    return m;
}

static inline int actor_send(struct thread *t, enum msg_kind kind, struct pid from, struct pid to,
                             uint64_t ref, int64_t n)
{
    struct msg *m = actor_msg(kind, from, to, ref, n);
    int err = proc_send(t, &m);
    msg_free(m);
    return err;
}

static inline int64_t actor_int(const struct msg *m)
{
    struct read r;
    int64_t n = 0;
    read_init(&r, m->data, m->len);
    assert_int_equal(read_int(&r, &n), 0);
    return n;
}

/* --- the process kind --- */

static inline void actor_end(struct thread *t, struct actor *a)
{
    struct proc *p = &a->proc;
    bool finishes = !(p->flags & PROC_STARTED) || (p->flags & (PROC_NO_TERMINATE | PROC_PLAIN));
    if (!finishes && !(p->flags & PROC_TERMINATING)) {
        if (p->wait)
            process_unwait(t, p);
        p->flags |= PROC_TERMINATING;
        if (a->role->terminate)
            a->role->terminate(t, a);
    } else if (!finishes && p->wait && p->wait->woken) {
        a->role->resume(t, a);
    }
    if (p->wait && !(p->flags & PROC_NO_TERMINATE) && !finishes)
        process_end_turn(t, p);
    else
        process_finish(t, p);
}

static inline void actor_run(struct thread *t, struct proc *p)
{
    struct actor *a = actor_of(p);
    struct msg *m;
    bool begun = p->flags & PROC_STARTED;
    if (!(p->flags & PROC_EXITING) && p->wait && p->wait->woken)
        a->role->resume(t, a);
    else if (!(p->flags & PROC_EXITING) && !begun && a->role->init)
        a->role->init(t, a);
    if (!(p->flags & PROC_EXITING) && !begun && !p->wait)
        process_started(t, p);
    for (int i = 0; i < 64 && !(p->flags & PROC_EXITING) && !p->wait; i++) {
        if (p->role & ROLE_LEAVING)
            handover_sift(t, p);
        if (!(m = process_take(p)))
            break;
        a->role->message(t, a, m);
    }
    if (p->flags & PROC_EXITING)
        actor_end(t, a);
    else
        process_end_turn(t, p);
}

static inline void actor_dispose(struct thread *t, struct proc *p)
{
    struct actor *a = actor_of(p);
    if (a->role->gone)
        a->role->gone(t, a);
    mem_free(a);
}

static inline void actor_describe(struct thread *t, struct proc *p, const char **behavior, size_t *memory)
{
    (void)t;
    (void)p;
    *behavior = "actor";
    *memory += sizeof(struct actor);
}

static const struct proc_kind actor_kind = {
    .name = "actor", .run = actor_run, .dispose = actor_dispose, .describe = actor_describe};

/* --- creation --- */

static inline struct actor *actor_alloc(const struct actor_role *role, char name, void *data)
{
    struct actor *a = zalloc_must(1, sizeof *a);
    a->role = role;
    a->name = name;
    a->data = data;
    return a;
}

/* Creates an actor. Call it on the thread that the actor will run on. */
static inline struct actor *actor_new(struct thread *t, const struct actor_role *role, char name, void *data)
{
    struct slot *slot;
    struct pid pid;
    uint32_t node = atomic_load_explicit(&t->rt->nodes.self, memory_order_acquire);
    assert_int_equal(table_reserve(&t->rt->table, t->index, RANK_USER, node, &slot, &pid), 0);
    struct actor *a = actor_alloc(role, name, data);
    process_init(t, &a->proc, &actor_kind, slot, pid, NULL);
    return a;
}

/* Sends a call with the number n to `to`, and waits for the reply. Call it while `a` is running. */
static inline void actor_call(struct thread *t, struct actor *a, struct pid to, int64_t n,
                              uint64_t timeout_ns)
{
    a->wait = (struct wait){.kind = WAIT_REPLY, .ref = rt_next_ref(t->rt), .target = to};
    process_wait(t, &a->proc, &a->wait, timeout_ns);
    assert_int_equal(actor_send(t, MSG_CALL, a->proc.pid, to, a->wait.ref, n), 0);
}

static inline void actor_sleep(struct thread *t, struct actor *a, uint64_t ns)
{
    a->wait = (struct wait){.kind = WAIT_TIME};
    process_wait(t, &a->proc, &a->wait, ns);
}

#endif
