/* round.h - one round of a thread: deliver the messages in its inbox, fire timers, give ready processes their turns
 * for a slice of time, poll its loop. The simulator has no threads: it calls sched_step itself, and no loop is polled.
 * Threads: the worker's own, unless a function says otherwise. */
#ifndef SCHED_ROUND_H
#define SCHED_ROUND_H

#include "sched/state.h"

#define SLICE_TURNS     64u      /* messages one process may handle before its neighbours run */
#define SLICE_STRETCHES 1024u    /* stretches of turns in one round */
#define SLICE_NS        1000000u /* how long one round may run processes */
#define SLICE_LOOKS     16u      /* turns between two looks at the clock; a power of two */
#define SLICE_GLANCES   4u       /* turns between two looks at the cheap, coarse clock */
#define INBOX_BATCH     4096u    /* messages of the inbox delivered in one round */
#define LOAD_MAX        256u

/* Wakes the thread if it sleeps. Publish its work first, with seq_cst. Any thread. */
void worker_wake(struct worker *w);
/* The process whose turn it is; none between turns. Any thread: the turn may just have ended. */
struct pid worker_running(struct worker *w);
/* True when the thread has something to do. Called after setting `asleep`, it finds all work that producers
 * have published without a signal (seq_cst). */
bool worker_has_work(struct worker *w);

/* One round of a thread without waiting. True if anything happened. */
bool sched_step(struct worker *w);
/* When the thread next has something to do by itself (timers), TIME_FOREVER never. */
uint64_t sched_next_ns(struct worker *w);
/* Calls visit for every process that lives on this worker; visit may end it, and should
 * not start any. In thread_stop, or by the owner after sched_stop. */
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

/* The next ready process of this thread, RUNNING, in a turn of its own; NULL when none. */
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
/* The same if the next one is of this kind: for kinds that run several of their processes in one go (vm). */
static inline struct proc *sched_next_of(struct worker *w, const struct proc_kind *kind)
{
    struct list *head = &w->thread.runq;
    if (list_empty(head) || list_entry(head->next, struct proc, run)->kind != kind)
        return NULL;
    return sched_next(w);
}
/* True when the slice is used up or a timer is due. Reads the clock. */
bool sched_slice_over(struct worker *w);
/* The slice was over some time ago: turns take long. Then nothing more is run in this round. */
bool sched_slice_overrun(struct worker *w);
/* True when a process has to pause because the slice is overrun. Ask before each of its turns but the
 * first. */
static inline bool sched_must_pause(struct worker *w, uint32_t turns_left)
{
    return turns_left % SLICE_GLANCES == SLICE_GLANCES - 1 && sched_slice_overrun(w);
}
/* True when the present stretch of turns has to end: slice used up, messages in the inbox, timer due. It reads the
 * clock only now and then. Ask once between two turns. */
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
