/* timer.h - the timers of one thread.
 * Owns:    nothing; a timer lives inside its owner, which stops it before it goes away.
 * Threads: the thread it was started on only.
 * Fails:   ERR_NOMEM on start. */
#ifndef PROC_TIMER_H
#define PROC_TIMER_H

#include "base/heap.h"
#include "base/list.h"
#include "proc/rt.h"

struct timer {
    struct heap_node node;
    struct list lazy;                                    /* thread.lazy, until it is armed */
    uint64_t timeout_ns;                                 /* of a lazy one, until it is armed */
    void (*fire)(struct thread *t, struct timer *timer); /* the timer is stopped already */
};

static inline void timer_init(struct timer *timer, void (*fire)(struct thread *, struct timer *))
{
    heap_node_init(&timer->node);
    list_init(&timer->lazy);
    timer->fire = fire;
}
/* due_ns on the host's monotonic clock; an already started timer moves. TIME_FOREVER: stopped. */
int timer_start(struct thread *t, struct timer *timer, uint64_t due_ns);
/* The same; aborts when out of memory. */
void timer_start_must(struct thread *t, struct timer *timer, uint64_t due_ns);
/* Starts a timer that is due `timeout_ns` after the thread next checks its timers, never earlier. A timer
 * that is stopped before that check needs neither a clock read nor a heap operation. */
void timer_start_lazy(struct thread *t, struct timer *timer, uint64_t timeout_ns);
void timer_stop(struct thread *t, struct timer *timer);
/* Arms the lazy timers, then fires all timers that are due at now_ns. Returns the number fired. */
unsigned timers_run(struct thread *t, uint64_t now_ns);
/* When the next one is due, TIME_FOREVER when none is. */
uint64_t timers_next(const struct thread *t);

#endif
