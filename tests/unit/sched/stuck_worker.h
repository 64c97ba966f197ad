/* stuck_worker.h - a scheduler with real threads and one stuck worker. The hooks that inspect the threads are
 * fakes.
 * Owns:    the runtime, the stuck process, another process on the same worker, their supervisor, and a
 *          process that watches both.
 * Threads: the hooks run on the system thread; everything else runs on the test's thread. */
#ifndef TESTS_SCHED_STUCK_WORKER_H
#define TESTS_SCHED_STUCK_WORKER_H

#include <sched.h>
#include <string.h>
#include <unistd.h>

#include "proc/links.h"
#include "proc/request.h"
#include "sched/watchdog_driver.h"
#include "sched/loss.h"
#include "world.h"

#define LIMIT_MS 100u

struct stuck_worker {
    struct world world;
    struct pid stuck, neighbour, watcher, parent;
    /* Counts of the watchdog's requests: */
    _Atomic int64_t reports, ends, ends_before_taken, taken, failed;
    _Atomic int64_t blocked; /* the process has become stuck */
    pthread_mutex_t inside;  /* the stuck process is blocked inside the core while the test holds this */
    _Atomic bool exhausts;   /* the stuck process exhausts the worker's memory */
    _Atomic bool deaf;       /* the stuck thread ignores interruptions */
    _Atomic bool spared_until_stop; /* the stuck turn does not age until another thread has stopped */
    _Atomic bool killed;            /* the stuck process exited because it was killed */
    /* Counts of the notifications received after the exit: */
    _Atomic int64_t downs, exits, notices, told_pids, fresh, tasks;
    _Atomic uint32_t running_slot;
    _Atomic int how_stuck, how_neighbour;
};

/* --- the hooks --- */

static inline void interrupt(void *ctx, struct worker *w)
{
    struct stuck_worker *s = ctx;
    struct watched *d = &w->watched;
    assert_int_equal(w->thread.index, 1);
    assert_int_not_equal(atomic_load(&d->requested_turn), 0);
    uint32_t requests = atomic_load(&d->requests);
    atomic_fetch_add(requests & INTERRUPT_END ? &s->ends : &s->reports, 1);
    atomic_store(&d->received, !atomic_load(&s->deaf));
}

/* The watchdog counts only the CPU time of a thread in a debugger. That keeps it from interrupting the turns
 * that are not stuck, however long they wait for a CPU. */
static inline bool is_in_debugger(void *ctx, struct worker *w)
{
    struct stuck_worker *s = ctx;
    if (w->thread.index != 1 || w->replaces || !atomic_load(&s->blocked))
        return true;
    return atomic_load(&s->spared_until_stop) && !atomic_load(&s->world.stopped);
}

static inline void take(void *ctx, struct worker *w)
{
    struct stuck_worker *s = ctx;
    assert_true(section_is_closed(&w->section) && section_is_empty(&w->section));
    atomic_store(&s->ends_before_taken, atomic_load(&s->ends));
    atomic_fetch_add(&s->taken, 1);
}

static inline void failed(void *ctx, struct thread *t, const char *why)
{
    struct stuck_worker *s = ctx;
    (void)t;
    assert_non_null(why);
    atomic_fetch_add(&s->failed, 1);
}

/* --- the processes --- */

/* On a CAST, blocks the worker forever. */
static inline void victim_message(struct thread *t, struct actor *a, struct msg *m)
{
    struct stuck_worker *s = a->data;
    struct section *section = &worker_of_thread(t)->section;
    bool block = m->kind == MSG_CAST;
    msg_free(m);
    atomic_store(&s->blocked, block);
    if (block) {
        pthread_mutex_lock(&s->inside);
        pthread_mutex_unlock(&s->inside);
        section_leave(section, false);
    }
    if (block && atomic_load(&s->exhausts))
        watchdog_driver_exhausted(worker_of_thread(t));
    while (block)
        pause();
}

static inline void victim_gone(struct thread *t, struct actor *a)
{
    struct stuck_worker *s = a->data;
    (void)t;
    if (a->name == 's')
        atomic_store(&s->how_stuck, a->proc.exit_how);
    if (a->name == 'n')
        atomic_store(&s->how_neighbour, a->proc.exit_how);
}

static const struct actor_role victim_role = {.message = victim_message, .gone = victim_gone};

static inline void watcher_init(struct thread *t, struct actor *a)
{
    struct stuck_worker *s = a->data;
    uint64_t ref;
    assert_int_equal(process_monitor(t, &a->proc, s->stuck, &ref), 0);
    a->proc.flags |= PROC_TRAPS;
    assert_int_equal(process_link(t, &a->proc, s->neighbour), 0);
    atomic_fetch_add(&s->tasks, 1);
}

static inline bool says(struct thread *t, const struct msg *m, enum reason why)
{
    const struct blob *reason = t->rt->reasons[why];
    return m->len == reason->len && memcmp(m->data, reason->data, m->len) == 0;
}

static inline void watcher_message(struct thread *t, struct actor *a, struct msg *m)
{
    struct stuck_worker *s = a->data;
    if (m->kind == MSG_DOWN && says(t, m, REASON_KILLED) && pid_eq(m->from, s->stuck))
        atomic_store(&s->killed, true);
    if (m->kind == MSG_DOWN && says(t, m, REASON_WORKER_STUCK) && pid_eq(m->from, s->stuck))
        atomic_fetch_add(&s->downs, 1);
    if (m->kind == MSG_EXIT && says(t, m, REASON_WORKER_STUCK) && pid_eq(m->from, s->neighbour))
        atomic_fetch_add(&s->exits, 1);
    msg_free(m);
}

static const struct actor_role watcher_role = {.init = watcher_init, .message = watcher_message};

static inline void parent_handle(struct thread *t, struct system_process *n, struct msg *m)
{
    struct stuck_worker *s = n->data;
    assert_int_not_equal(m->kind, MSG_CHILD_EXIT);
    if (m->kind == MSG_STOP)
        system_process_finish(t, n, t->rt->reasons[REASON_SHUTDOWN]);
    if (m->kind == MSG_NOTICE && m->operation == REQ_WORKER_LOST) {
        struct read r;
        uint32_t fields;
        const char *bytes;
        size_t len;
        read_init(&r, m->data, m->len);
        assert_int_equal(read_array(&r, &fields), 0);
        assert_int_equal(read_skip(&r, NULL, NULL), 0);
        assert_int_equal(read_string(&r, &bytes, &len), 0);
        atomic_store(&s->told_pids, (int64_t)(len / sizeof(struct pid)));
        atomic_store(&s->running_slot, m->from.slot);
        atomic_fetch_add(&s->notices, 1);
    }
    msg_free(m);
}

static inline void parent_end(struct thread *t, struct system_process *n)
{
    struct stuck_worker *s = n->data;
    (void)t;
    atomic_fetch_add(&s->world.done, 1);
}

static const struct system_process_ops parent_ops = {
    .name = "parent", .handle = parent_handle, .end = parent_end};

/* --- the fixture --- */

static inline void setup(struct world *world, struct worker *w)
{
    struct stuck_worker *s = (struct stuck_worker *)(void *)world;
    if (w->thread.index != 1)
        return;
    if (w->replaces) {
        atomic_fetch_add(&s->fresh, 1);
        return;
    }
    struct actor *stuck = actor_new(&w->thread, &victim_role, 's', s);
    struct actor *neighbour = actor_new(&w->thread, &victim_role, 'n', s);
    stuck->proc.parent = neighbour->proc.parent = s->parent;
    s->stuck = stuck->proc.pid;
    s->neighbour = neighbour->proc.pid;
}

static inline void make_watcher(struct thread *t, void *arg)
{
    struct stuck_worker *s = arg;
    s->watcher = actor_new(t, &watcher_role, 'w', s)->proc.pid;
}

static inline void count_task(struct thread *t, void *arg)
{
    struct stuck_worker *s = arg;
    assert_int_equal(t->index, 1);
    assert_true(worker_of_thread(t)->replaces);
    atomic_fetch_add(&s->tasks, 1);
}

static inline struct stuck_worker *stuck_worker_new(uint64_t limit_ms)
{
    struct stuck_worker *s = zalloc_must(1, sizeof *s);
    struct watchdog_hooks hooks = {s, interrupt, is_in_debugger, take, failed};
    pthread_mutex_init(&s->inside, NULL);
    s->world.setup = setup;
    world_init(&s->world, 2, true);
    assert_int_equal(
        system_process_new(&s->world.foreign, &parent_ops, s, RANK_HELPER, NULL, &s->parent, NULL, NULL), 0);
    watchdog_driver_enable(&s->world.sched, limit_ms, &hooks);
    assert_int_equal(sched_start(&s->world.sched), 0);
    thread_post_must(&s->world.foreign, 2, make_watcher, s);
    assert_true(world_reaches(&s->tasks, 1));
    return s;
}

static inline void stuck_worker_block(struct stuck_worker *s)
{
    /* The watcher's monitor and link were sent earlier through the same inbox, so they arrive first. */
    assert_int_equal(actor_send(&s->world.foreign, MSG_CAST, PID_NONE, s->stuck, 0, 0), 0);
    assert_true(world_reaches(&s->blocked, 1));
}

static inline void stuck_worker_kill(struct stuck_worker *s, struct pid pid)
{
    proc_send_signal(&s->world.foreign, MSG_KILL, PID_NONE, pid, 0, s->world.rt.reasons[REASON_KILLED]);
}

static inline void stuck_worker_delete(struct stuck_worker *s)
{
    proc_send_signal(&s->world.foreign, MSG_STOP, PID_NONE, s->parent, 0, NULL);
    assert_true(world_reaches(&s->world.done, 1));
    world_stop(&s->world);
    mem_free(s);
}

#endif
