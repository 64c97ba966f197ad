/* process.h - process creation, delivery of messages and signals, turns, and process information.
 * Threads: the thread of the process.
 * Fails:   functions that allocate return ERR_NOMEM. */
#ifndef PROC_PROCESS_H
#define PROC_PROCESS_H

#include "proc/exit.h"
#include "proc/proc.h"
#include "proc/wait.h"

/* Calls `visit` for every process of this thread. `visit` may end the process but should not start any. */
void process_each(struct thread *t, void (*visit)(void *ctx, struct thread *t, struct proc *p), void *ctx);

/* --- creation --- */

/* Installs a new process in its reserved slot, sets its state to READY and adds the process to this thread's
 * run queue. `p` points to a zeroed struct, allocated by the caller, whose first member is a struct proc.
 * `spawn` is the SPAWN message that requested the process, or NULL if the core itself creates the process.
 * The process takes ownership of `spawn`, which remains a pending call until process_started. */
void process_init(struct thread *t, struct proc *p, const struct proc_kind *kind, struct slot *slot,
                  struct pid pid, struct msg *spawn);
/* Called when init has returned: replies to the spawn with the pid. Any link or monitor that the spawn
 * requested was created before init ran. */
void process_started(struct thread *t, struct proc *p);

/* --- delivery: called by send.c and inbox.c --- */

/* Begins a graceful stop with the reason in this STOP. The sender gets a reply when the process has
 * exited. Takes ownership of the STOP. */
void process_stop(struct thread *t, struct proc *p, struct msg *stop);
/* Takes the first STOP out of the mailbox, ahead of any earlier messages, and passes it to process_stop. */
void process_heed_stop(struct thread *t, struct proc *p);
/* Delivers a message or signal to p, which runs on t. Takes ownership of the message. */
void process_deliver(struct thread *t, struct proc *p, struct msg *msg);
/* The part of process_deliver that system processes also use. If the message is a LINK, UNLINK, MONITOR,
 * DEMONITOR, CALL_ENDED, GET_INFO or KILL, handles it and returns true. */
bool process_deliver_signal(struct thread *t, struct proc *p, struct msg *msg);
/* Returns true if p is not exiting yet and this PARENT_EXIT means that this host is leaving the supervisor's
 * cluster. In that case, sets p->exit_how to EXIT_NODE_LOST for the report to the supervisor. */
bool process_leaves(struct proc *p, const struct msg *m);

/* --- running a process: called by the implementations of struct proc_kind --- */

/* Replies `overloaded` to a CALL that exceeds the limit on pending calls. Takes ownership of the message. */
void process_refuse_call(struct thread *t, struct proc *p, struct msg *call);
/* Fails a CALL that has a request id (ACTIVATION_REQUEST), because the recipient has no record in the store.
 * Takes ownership of the message. */
void process_refuse_request_id(struct thread *t, struct proc *p, struct msg *m);
/* Ends the process's turn. A process with an unfinished wait enters the WAITING state. A process that has
 * finished waiting, has more messages or is exiting enters the READY state and goes to the end of the run
 * queue. Any other process enters the IDLE state. */
void process_end_turn(struct thread *t, struct proc *p);
/* The following four functions run the recipient of a call immediately, while the caller waits. They bypass
 * the mailbox and the run queue. process_begin makes an idle or new process RUNNING immediately. */
static inline void process_begin(struct proc *p)
{
    ASSERT((p->state == PROC_IDLE || p->state == PROC_READY) && !(p->flags & PROC_EXITING));
    if (p->state == PROC_READY)
        list_remove(&p->run);
    p->state = PROC_RUNNING;
}
/* True if p is still waiting for the reply to this request. */
static inline bool process_awaits(const struct proc *p, uint64_t ref)
{
    const struct wait *w = p->wait;
    return w && w->kind == WAIT_REPLY && w->ref == ref && !w->woken && !(p->flags & PROC_EXITING);
}
/* Marks p's call as answered. Used when the reply is passed to p directly instead of in a message. */
static inline void process_mark_replied(struct proc *p)
{
    p->wait->replied = p->wait->woken = true;
}
/* Makes p RUNNING if its wait is over. Returns false and changes nothing if p is still waiting or is
 * exiting. */
static inline bool process_try_resume(struct proc *p)
{
    if (!p->wait || !p->wait->woken || (p->flags & PROC_EXITING))
        return false;
    ASSERT(p->state == PROC_READY || p->state == PROC_WAITING);
    if (p->state == PROC_READY)
        list_remove(&p->run);
    p->state = PROC_RUNNING;
    return true;
}

/* --- process information --- */

/* Encodes the process's dozor.info table as a term. */
int process_info(struct thread *t, struct proc *p, struct buf *out);
/* Formats two values for the log: the supervisor of p, and the number of earlier instances of this child. An
 * unknown value is an empty string. */
void process_describe_child(const struct nodes *nodes, const struct proc *p, char parent[PID_TEXT_MAX],
                            char attempt[12]);

#endif
