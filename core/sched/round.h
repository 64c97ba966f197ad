/* round.h - one scheduling round of a thread: deliver the messages in its inbox, fire timers, run ready
 * processes for one time slice, and poll the event loop. The simulator has no threads: it calls sched_step
 * directly, and no event loop is polled.
 * Threads: the worker's own thread, unless a function states otherwise. */
#ifndef SCHED_ROUND_H
#define SCHED_ROUND_H

#include "sched/state.h"

#define SLICE_TURNS     64u      /* messages one process may handle before other processes run */
#define SLICE_STRETCHES 1024u    /* batches of consecutive turns in one round */
#define SLICE_NS        1000000u /* how long one round may run processes */
#define SLICE_LOOKS     16u      /* turns between two reads of the clock; a power of two */
#define SLICE_GLANCES   4u       /* turns between two reads of the cheap, coarse clock */
#define INBOX_BATCH     4096u    /* messages of the inbox delivered in one round */
#define LOAD_MAX        256u

/* Wakes the thread if it sleeps. Publish its work first, with seq_cst. Any thread. */
void worker_wake(struct worker *w);
/* Returns the process that is in a turn, or none between turns. Any thread; the turn may have ended by the
 * time this returns. */
struct pid worker_running(struct worker *w);
/* True when the thread has something to do. Called after setting `asleep`, it finds all work that producers
 * have published without a signal (seq_cst). */
bool worker_has_work(struct worker *w);

/* Runs one round without blocking. Returns true if any work was done. */
bool sched_step(struct worker *w);
/* Returns the time at which the thread's next timer is due, or TIME_FOREVER. */
uint64_t sched_next_ns(struct worker *w);
/* Calls `visit` for every process on this worker. `visit` may end the process but should not start any.
 * Call it from thread_stop, or from the scheduler's owner after sched_stop. */
void sched_each_process(struct worker *w, void (*visit)(void *ctx, struct thread *t, struct proc *p),
                        void *ctx);

/* Marks the begin and end of a turn that the scheduler cannot see, such as a callback of the loop.
 * sched_next begins a turn by itself. */
static inline void sched_turn_begin(struct worker *w, const struct proc *p)
{
    w->thread.in_turn = true;
    /* relaxed, release: pair with the watchdog, which reads the turn first (acquire) and the rest after it. */
    atomic_store_explicit(&w->turn_of, (uint64_t)p->pid.slot << 32 | p->pid.gen, memory_order_relaxed);
    atomic_store_explicit(&w->turn_started_ns, w->thread.now_ns, memory_order_relaxed);
    atomic_store_explicit(&w->turn, ++w->turns, memory_order_release);
}
void sched_turn_end(struct worker *w);

/* Dequeues the next ready process of this thread, marks it RUNNING and begins its turn. Returns NULL if no
 * process is ready. */
static inline struct proc *sched_next(struct worker *w)
{
    struct list *node = list_pop_front(&w->thread.runq);
    if (!node)
        return NULL;
    struct proc *p = list_entry(node, struct proc, run);
    ASSERT(p->state == PROC_READY);
    p->state = PROC_RUNNING;
    sched_turn_begin(w, p);
    return p;
}
/* Like sched_next, but only if the next process is of this kind. For kinds that run several of their
 * processes in one batch (vm). */
static inline struct proc *sched_next_of(struct worker *w, const struct proc_kind *kind)
{
    struct list *head = &w->thread.runq;
    if (list_empty(head) || list_entry(head->next, struct proc, run)->kind != kind)
        return NULL;
    return sched_next(w);
}
/* True when the slice is used up or a timer is due. Reads the clock. */
bool sched_slice_over(struct worker *w);
/* True if slow turns have run well past the end of the slice. No further turn runs in this round. */
bool sched_slice_overrun(struct worker *w);
/* True when a process has to pause because the slice is overrun. Call before each of its turns but the
 * first. */
static inline bool sched_must_pause(struct worker *w, uint32_t turns_left)
{
    return turns_left % SLICE_GLANCES == SLICE_GLANCES - 1 && sched_slice_overrun(w);
}
/* True if the current batch of turns must end because the slice is used up, the inbox has messages, or a
 * timer is due. Reads the clock only every few calls. Call it once between two turns. */
static inline bool sched_should_yield(struct worker *w)
{
    if (w->slice_left == 0)
        return true;
    w->slice_left--;
    if (!mpsc_empty(&w->inbox->queue))
        return true;
    return (w->slice_left % SLICE_LOOKS == 0 && sched_slice_over(w)) || sched_must_pause(w, w->slice_left);
}

#endif
