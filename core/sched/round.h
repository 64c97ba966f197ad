/* round.h - one scheduling round of a thread: deliver the messages in its inbox, fire timers, run ready
 * processes for one time slice, and poll the event loop. If a timer is due, a worker also polls first, so that
 * no timeout overtakes an earlier arrival. The simulator has no threads: it calls sched_step directly, and no
 * event loop is polled.
 * Threads: the thread that is running the worker, unless a function states otherwise. */
#ifndef SCHED_ROUND_H
#define SCHED_ROUND_H

#include "sched/state.h"

#define SLICE_TURNS     64u      /* maximum messages that one process handles before other processes run */
#define SLICE_STRETCHES 1024u    /* maximum batches of consecutive turns (process runs) in one round */
#define SLICE_NS        1000000u /* how long one scheduler round may spend running processes */
#define LOOP_EVERY_NS   1000000u /* how often a busy thread polls its event loop */
#define SLICE_LOOKS     16u      /* process runs between two reads of the clock; a power of two */
#define SLICE_GLANCES   4u       /* process runs between two reads of the cheap, coarse clock */
#define INBOX_BATCH     4096u    /* maximum inbox messages delivered in a round in which no timer is due */
#define OWED_MESSAGES   256u     /* maximum messages that wait for a delayed wakeup */
#define LOAD_MAX        256u

/* Wakes the thread if it is sleeping. The caller must first publish the work with seq_cst ordering. Any
 * thread. */
void worker_wake(struct worker *w);
/* Like worker_wake, for a caller that is running a round of the worker `from`. Also records how long the
 * wakeup takes, so that visit_step can subtract that time from the round's duration. A wakeup can be slow,
 * because the woken thread may displace the caller from the caller's core. */
void worker_wake_from(struct worker *from, struct worker *w);
/* Makes `from` wake `thread` at its next worker_wake_owed, or once it has delayed OWED_MESSAGES wakeups. In a burst
 * of messages, a receiver that shares the sender's core would otherwise displace it after every few. */
void worker_wake_later(struct worker *from, uint32_t thread);
/* Runs at the start and at the end of each round, and a thread does not sleep while it owes a wakeup. */
void worker_wake_owed(struct worker *from);
/* Returns the process that the worker is currently running, or PID_NONE. Any thread may call this function,
 * but the result may be stale immediately. */
struct pid worker_running(struct worker *w);
/* True if the thread has work to do. When called after `asleep` has been set, the function sees all published
 * work, even if the producer did not wake the thread (seq_cst). */
bool worker_has_work(struct worker *w);

/* Runs one scheduler round without blocking. Returns true if any work was done. */
bool sched_step(struct worker *w);
/* Like sched_step, but takes the current time from `now_ns`. Use this function if you have just read the
 * clock. */
bool sched_step_at(struct worker *w, uint64_t now_ns);
/* Returns the time at which the thread's next timer is due, or TIME_FOREVER. */
uint64_t sched_next_ns(struct worker *w);
/* Calls `visit` for every process on this worker. `visit` may end the process but should not start any.
 * Call it from thread_stop, or from the scheduler's owner after sched_stop. */
void sched_each_process(struct worker *w, void (*visit)(void *ctx, struct thread *t, struct proc *p),
                        void *ctx);

/* Mark the start and end of a turn (one run of a process) that was not started by the scheduler. An event
 * loop callback is an example. sched_next calls sched_turn_begin itself. `pid` is PID_NONE for other work
 * that may run user code. */
static inline void sched_turn_begin_for(struct worker *w, struct pid pid)
{
    w->thread.in_turn = true;
    /* relaxed, release: these stores pair with the watchdog, which loads `turn` first (acquire) and the other
     * fields afterwards. */
    atomic_store_explicit(&w->turn_of, (uint64_t)pid.slot << 32 | pid.gen, memory_order_relaxed);
    atomic_store_explicit(&w->turn_started_ns, w->thread.now_ns, memory_order_relaxed);
    atomic_store_explicit(&w->turn, ++w->turns, memory_order_release);
}
static inline void sched_turn_begin(struct worker *w, const struct proc *p)
{
    sched_turn_begin_for(w, p->pid);
}
void sched_turn_end(struct worker *w);

/* Dequeues the next ready process of this thread, sets its state to RUNNING and begins its turn. Returns NULL
 * if no process is ready. */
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
/* Like sched_next, but only if the next process is of this kind. The vm layer uses it to run several Lua
 * processes in one batch. */
static inline struct proc *sched_next_of(struct worker *w, const struct proc_kind *kind)
{
    struct list *head = &w->thread.runq;
    if (list_empty(head) || list_entry(head->next, struct proc, run)->kind != kind)
        return NULL;
    return sched_next(w);
}
/* True if the time slice is used up or a timer is due. Reads the clock. */
bool sched_slice_over(struct worker *w);
/* True if slow processes have run well past the end of the time slice. In that case no further process runs
 * in this scheduler round. */
bool sched_slice_overrun(struct worker *w);
/* True if the process must pause because the time slice has been overrun. Call it before each message in a
 * batch except the first. */
static inline bool sched_must_pause(struct worker *w, uint32_t turns_left)
{
    return turns_left % SLICE_GLANCES == SLICE_GLANCES - 1 && sched_slice_overrun(w);
}
/* True if the scheduler must stop running the current batch of messages. This happens when the time slice is
 * used up, the inbox has messages, or a timer is due. Reads the clock only every few calls. Call it once
 * between any two turns. */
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
