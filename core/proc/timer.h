/* timer.h - the timers of one thread.
 * Owns:    nothing. A timer is embedded in its owner's struct, and must be stopped before that struct is
 *          freed.
 * Threads: only the thread on which the timer was started.
 * Fails:   ERR_NOMEM when a timer is started. */
#ifndef PROC_TIMER_H
#define PROC_TIMER_H

#include "base/heap.h"
#include "base/list.h"
#include "proc/rt.h"

struct timer {
    struct heap_node node;
    struct list lazy;    /* entry in thread.lazy until the timer is armed */
    uint64_t timeout_ns; /* the timeout of a lazy timer that is not armed yet */
    void (*fire)(struct thread *t, struct timer *timer); /* called after the timer has been stopped */
};

static inline void timer_init(struct timer *timer, void (*fire)(struct thread *, struct timer *))
{
    heap_node_init(&timer->node);
    list_init(&timer->lazy);
    timer->fire = fire;
}
/* Starts the timer, or reschedules it if it is running. `due_ns` is a time on the host's monotonic clock;
 * TIME_FOREVER stops the timer. */
int timer_start(struct thread *t, struct timer *timer, uint64_t due_ns);
/* Like timer_start, but aborts when out of memory. */
void timer_start_must(struct thread *t, struct timer *timer, uint64_t due_ns);
/* Starts a timer that never fires early. `timeout_ns` is counted from the next time the thread checks its
 * timers. A timer that is stopped before that check needs neither a clock read nor a heap operation. */
void timer_start_lazy(struct thread *t, struct timer *timer, uint64_t timeout_ns);
void timer_stop(struct thread *t, struct timer *timer);
/* Arms the lazy timers. */
void timers_arm(struct thread *t, uint64_t now_ns);
/* Arms the lazy timers, then fires all timers that are due at now_ns. Returns the number fired. */
unsigned timers_run(struct thread *t, uint64_t now_ns);
/* Returns the time at which the next timer is due, or TIME_FOREVER if no timer is running. */
uint64_t timers_next(const struct thread *t);

#endif
