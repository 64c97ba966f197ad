/* world.h - a runtime with real threads for tests of the scheduler.
 * Owns:    the runtime, the scheduler, a thread context for the test itself (foreign).
 * Threads: the test's thread, unless noted otherwise. */
#ifndef TESTS_WORLD_H
#define TESTS_WORLD_H

#include <time.h>

#include "../proc/actor.h"
#include "sched/sched.h"
#include "waiting.h"

struct world {
    struct env env;
    struct rt rt;
    struct sched sched;
    struct thread foreign;
    struct sched_hooks hooks;
    /* Called on each thread before its first scheduler round. */
    void (*setup)(struct world *world, struct worker *w);
    _Atomic int started;
    _Atomic int stopped;
    _Atomic int64_t count;
    _Atomic int64_t done;
    struct pid pids[8];
};

static inline void world_end_process(void *ctx, struct thread *t, struct proc *p)
{
    (void)ctx;
    process_begin_exit(t, p, t->rt->reasons[REASON_SHUTDOWN], PROC_NO_TERMINATE);
    process_finish(t, p);
}

static inline int world_thread_start(void *ctx, struct worker *w)
{
    struct world *world = ctx;
    if (world->setup)
        world->setup(world, w);
    atomic_fetch_add(&world->started, 1);
    return 0;
}

static inline void world_thread_stop(void *ctx, struct worker *w)
{
    struct world *world = ctx;
    sched_each_process(w, world_end_process, world);
    atomic_fetch_add(&world->stopped, 1);
}

static inline void world_init(struct world *world, uint32_t workers, bool threads)
{
    env_system(&world->env);
    assert_int_equal(rt_init(&world->rt, &world->env, NULL), 0);
    if (!world->hooks.thread_start)
        world->hooks.thread_start = world_thread_start;
    world->hooks.thread_stop = world_thread_stop;
    world->hooks.ctx = world;
    struct sched_options options = {.workers = workers, .spin_us = 20, .threads = threads};
    assert_int_equal(sched_init(&world->sched, &world->rt, &options, &world->hooks), 0);
    thread_init(&world->foreign, &world->rt, THREAD_FOREIGN);
    world->rt.ports.ctx = world;
}

static inline void world_start(struct world *world, uint32_t workers)
{
    world_init(world, workers, true);
    assert_int_equal(sched_start(&world->sched), 0);
}

static inline void world_fini(struct world *world)
{
    assert_int_equal(atomic_load(&world->rt.table.count), 0);
    sched_fini(&world->sched);
    thread_fini(&world->foreign);
    rt_fini(&world->rt);
}

static inline void world_stop(struct world *world)
{
    sched_stop(&world->sched);
    world_fini(world);
}

/* Sends itself a new message each time, so that the process is never idle. */
static inline void restless_message(struct thread *t, struct actor *a, struct msg *m)
{
    msg_free(m);
    actor_send(t, MSG_CAST, a->proc.pid, a->proc.pid, 0, 0);
}

static const struct actor_role restless_role = {.message = restless_message};

/* Waits until *value is at least `least`. Returns false at the time limit. Any thread. */
static inline bool world_reaches(_Atomic int64_t *value, int64_t least)
{
    struct timespec limit = time_limit_from_now();
    while (atomic_load(value) < least) {
        if (time_limit_passed(limit))
            return false;
        pause_briefly();
    }
    return true;
}

#endif
