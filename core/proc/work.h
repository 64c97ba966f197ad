/* work.h - counts the work of each supervisor's children on this host, and finds the oldest unfinished work.
 * Owns:    an account for each supervisor (account.h), and a struct work_owner for each child.
 * Threads: the functions that take `rt` run on any thread; the others on the thread of the process.
 * Fails:   ERR_NOMEM. The failure of an unsupervised process is not counted if its account cannot be
 *          allocated.
 *
 * A piece of *work* is a message, a workflow's attempt, or a *job*. A child supervisor is a job if it was
 * added at run time and is not permanent. Any other child is a job if it is temporary.
 *
 * The work of a child includes the work of its *parts*. These are the processes that the child spawns with a
 * link, its event handlers and, for a server, its connections and their handlers. A child and its parts share
 * one *owner*, which points to the account of the child's supervisor. */
#ifndef PROC_WORK_H
#define PROC_WORK_H

#include "proc/account.h"
#include "proc/proc.h"

#define WORK_LIMIT_MS 60000u /* the default of max_work_ms */

/* Attaches the new child p to its supervisor's account, whose key is p->path up to the last slash. `limit_ms`
 * is the child's max_work_ms; 0 selects the default. If the supervisor is itself a job on this host, or a
 * descendant of such a job, p is attached to the account of the job's supervisor instead. */
int work_join(struct thread *t, struct proc *p, uint64_t limit_ms, bool is_job);
/* If `spawner` is a child on this host or a part of one, makes p a part of that child. The work of p then
 * counts as the child's work. */
int work_inherit(struct thread *t, struct proc *p, struct pid spawner);
/* Returns the supervisor whose account counts the work of this local process, or PID_NONE if the process is
 * neither a child nor a part of a child. For a descendant of a job, the result is the job's supervisor. */
struct pid work_supervisor_of(struct rt *rt, struct pid pid);
/* Prepares p, the hidden process that runs an event handler. If the subscriber belongs to a child, makes p a
 * part of that child. The events that p handles then count as finished work in the account of the child's
 * supervisor, although the work of other hidden processes is not counted. */
int work_begin_subscription(struct thread *t, struct proc *p, struct pid subscriber);
/* Returns the path of the child that p is a part of, or "" if p is a child itself or belongs to none. The
 * string is valid until p's owner changes. */
const char *work_part_of(const struct proc *p);
/* Returns the writer id (base/metrics.h) for an update of a metric by the process `p`. `p` may be NULL. The
 * id also determines how long a gauge's value lasts. If a child sets a labelled gauge, the gauge's value is
 * valid only until the child's process exits. However, if the child is a job or is running `terminate`, the
 * value is a final result, and remains after the exit. Marks a child as a writer, so that its exit is
 * counted in rt.writer_exits. */
uint64_t work_metric_writer(struct proc *p, bool sets_gauge);
/* Counts the outcome of an exiting process, and removes it from its account. Call it before the slot is
 * freed. */
void work_leave(struct thread *t, struct proc *p);

/* Two flags replace the low bits of the time in slot.work_began_ns. The time and the flags share one word, so
 * that beginning or ending a handler takes a single store. Another thread therefore never reads the time of
 * one piece of work with the flags of another. The flags change the time by at most 3 ns. */
#define WORK_IS_NOT_CALL 1u
#define WORK_IS_RUNNING  2u /* keeps the word nonzero even if the time is 0, because 0 means idle */

/* Call when a handler begins. The atomic operations in this file are relaxed, because other threads read the
 * values only for statistics. */
static inline void work_begin(const struct thread *t, struct proc *p, enum work_kind kind)
{
    uint64_t began_ns = t->now_ns | WORK_IS_RUNNING | WORK_IS_NOT_CALL;
    if (kind == WORK_CALL)
        began_ns &= ~(uint64_t)WORK_IS_NOT_CALL;
    atomic_store_explicit(&p->slot->work_began_ns, began_ns, memory_order_relaxed);
}
static inline void work_count(struct proc *p, enum work_kind kind)
{
    if (!p->tally)
        return;
    uint64_t finished = atomic_load_explicit(&p->tally->finished[kind], memory_order_relaxed);
    atomic_store_explicit(&p->tally->finished[kind], finished + 1, memory_order_relaxed);
}
/* Call when a handler has returned. If the process exits in the handler instead, work_leave counts the
 * outcome. */
static inline void work_end(struct proc *p, enum work_kind kind)
{
    atomic_store_explicit(&p->slot->work_began_ns, 0, memory_order_relaxed);
    work_count(p, kind);
}
/* A child that runs a function has no handler, so a message counts as finished when it is received. */
static inline void work_receive(struct proc *p)
{
    if (p->path && (p->flags & PROC_PLAIN))
        work_count(p, WORK_OTHER);
}

/* Begins a workflow's attempt in p, which is a part of that workflow. If `limit_ms` is 0, the workflow's own
 * limit applies. With `will_retry`, a failure of the attempt is added to the totals, but does not count as a
 * recent failure. */
int work_begin_attempt(struct thread *t, struct proc *p, uint64_t limit_ms, bool will_retry);
/* Makes p a pool, whose members are the processes that it spawns from now on. */
int work_begin_pool(struct thread *t, struct proc *p);
/* Records whether calls are queued in the pool p. While calls are queued, a member that waits in a handler
 * counts as having unfinished work, as if the calls were in the member's own mailbox. */
void work_set_backlog(struct proc *p, bool has_backlog);
/* Counts the current work of p as failed. The failure counts as a failed call if p runs a behaviour and has a
 * pending call. */
void work_fail(struct thread *t, struct proc *p, const char *reason);
/* Counts an error of the event handler that p runs. Does nothing if p is one of the host's own services. */
void work_fail_event(struct thread *t, const struct proc *p, const char *reason);
/* Counts a message that the full mailbox of this process has dropped. */
void work_drop(struct rt *rt, struct pid pid);
/* Counts undeliverable messages to the addresses of a supervisor's children. The supervisor need not exist.
 * If `reason` is NULL, the messages are added to the totals, but do not count as recent failures. */
void work_drop_addressed(struct rt *rt, const char *supervisor, uint64_t count, const char *reason);

/* Returns for how long the process has been running on this thread without a pause, or 0. */
typedef uint64_t work_turn_ns(struct rt *rt, uint32_t thread, struct pid pid, uint64_t now_ns);
/* Appends the list of accounts (dozor.inspect.Account in lua/dozor/inspect/work.lua). Waits for no worker. */
void work_report(struct rt *rt, work_turn_ns *turn_ns, struct build *b);

#endif
