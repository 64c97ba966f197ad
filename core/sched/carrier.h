/* carrier.h - a *carrier* is an OS thread of the scheduler. A *worker* is not a thread, but a set of
 * processes with their inbox and event loop. A carrier *runs* a worker by executing its rounds (round.h).
 * Owns:    the scheduler's list of carriers, and their profile timers.
 * Threads: the carrier's own thread, unless a function states otherwise.
 * Fails:   carrier_new returns NULL if memory runs out.
 *
 * There is one carrier for each worker, and the "system thread" is also a worker, despite its name. Each
 * carrier normally runs one worker, which is called the carrier's *home*. However, a carrier may run other
 * workers briefly, and two carriers may exchange their homes (visit.h). Code must therefore use
 * worker_carrier to read whatever belongs to the OS thread, such as the thread's id, CPU clock or stack. For
 * the same reason, no thread-local variable can identify a worker. */
#ifndef SCHED_CARRIER_H
#define SCHED_CARRIER_H

#include "sched/state.h"

/* Returns the carrier for a thread that is about to be created for `home`. The carrier is new, unless an
 * earlier thread has failed to start `home`, in which case that thread's carrier is reused. Call this
 * function on the creating thread. If the creating thread has changed its priority or affinity, the function
 * pins `home` to the new thread (worker_pin), unless `home` is the system thread. */
struct carrier *carrier_new(struct worker *home);
/* Records the calling thread's ids in `c`, and records that the thread now runs its home (carrier_enter). */
void carrier_begin(struct carrier *c);
/* Marks the carrier as ended. Call this function when the thread has finished running its home and will never
 * run it again. */
void carrier_end(struct carrier *c);
/* Frees all carriers, except those whose threads are stuck and have therefore not called carrier_end. Call it
 * on the thread that owns the scheduler. */
void carrier_delete_all(struct sched *s);

/* Returns the priority and affinity of the calling thread. Any thread. */
struct thread_settings carrier_read_settings(void);

/* Sets the thread's home to the worker that the thread is running, and gives the thread that worker's
 * name. */
void carrier_settle(struct carrier *c);
/* Sets the name of the thread that is running `w`, as carrier_settle does. A thread that is visiting `w`
 * (visit.h) may get `w` as its new home, but calls carrier_settle only when the visit ends. Use this function
 * to rename that thread sooner. Any thread. */
void carrier_rename(const struct worker *w);
/* Returns the lowest stack address at which the calling thread may still resume a coroutine. Once the stack
 * has grown below that address, too little stack is left for the coroutine. Returns 0 if the stack's bounds
 * are unknown. Any thread. */
uintptr_t carrier_stack_floor(void);

/* Returns the thread that is running `w`, or that ran it last. Returns NULL if the scheduler has no threads.
 * Any thread. */
static inline struct carrier *worker_carrier(const struct worker *w)
{
    /* acquire: pairs with carrier_enter. */
    return atomic_load_explicit(&w->carrier, memory_order_acquire);
}

/* Returns the worker that the thread is running, or NULL. Safe in a signal handler. */
static inline struct worker *carrier_running(const struct carrier *c)
{
    /* acquire: pairs with carrier_enter, which a signal handler may have interrupted. */
    return atomic_load_explicit(&c->running, memory_order_acquire);
}

/* True if the calling thread is running `w`. Any thread. */
static inline bool worker_is_here(const struct worker *w)
{
    const struct carrier *c = worker_carrier(w);
    return c && pthread_equal(c->id, pthread_self()) && carrier_running(c) == w;
}

/* Records that the thread runs `w` from now on. No other thread may be running `w`. */
static inline void carrier_enter(struct carrier *c, struct worker *w)
{
    ASSERT(!carrier_running(c) && !w->is_entered);
    w->is_entered = true;

    /* release: these stores pair with worker_carrier and carrier_running. */
    atomic_store_explicit(&w->carrier, c, memory_order_release);
    atomic_store_explicit(&c->running, w, memory_order_release);
}

/* Records that the thread has stopped running `w`. Call it before another thread can take `w`. Afterwards,
 * this thread's signal handlers leave `w` alone. */
static inline void carrier_leave(struct carrier *c, struct worker *w)
{
    ASSERT(carrier_running(c) == w && worker_carrier(w) == c && w->is_entered);
    w->is_entered = false;
    /* relaxed: `w` is handed to another thread only by a later release operation. */
    atomic_store_explicit(&c->running, NULL, memory_order_relaxed);
}

/* Ties the worker permanently to the thread that runs it, so that no other thread runs the worker. Call this
 * function before foreign code, such as a C module, first runs on the worker, because such code may have
 * thread-local state. */
static inline void worker_pin(struct worker *w)
{
    /* relaxed: other threads use the flag only as a hint. */
    atomic_store_explicit(&w->is_pinned, true, memory_order_relaxed);
}

/* Any thread may call this function, but the result may be stale unless the calling thread is running the
 * worker. */
static inline bool worker_is_pinned(const struct worker *w)
{
    return atomic_load_explicit(&w->is_pinned, memory_order_relaxed);
}

#endif
