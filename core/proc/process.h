/* process.h - process creation, delivery of messages and signals, turns, and process information.
 * Threads: the thread of the process.
 * Fails:   functions that allocate return ERR_NOMEM. */
#ifndef PROC_PROCESS_H
#define PROC_PROCESS_H

#include "proc/ending.h"
#include "proc/proc.h"
#include "proc/wait.h"

/* --- making --- */

/* Puts a new process into its reserved slot: READY, in the run queue of this thread. `p` is zeroed memory of
 * the kind's choosing (a struct that begins with struct proc). `spawn` is the SPAWN message that asked for
 * it (taken: pending until process_started) or NULL for a process the core makes itself. */
void process_init(struct thread *t, struct proc *p, const struct proc_kind *kind, struct slot *slot,
                  struct pid pid, struct msg *spawn);
/* Called when init has returned: replies to the spawn with the pid. Any link or monitor that the spawn
 * requested was already created at init. */
void process_started(struct thread *t, struct proc *p);

/* --- arrival: called by send and by the inbox --- */

/* Begins a graceful stop with the reason in this STOP. The sender gets a reply when the process has
 * exited. Takes ownership of the STOP. */
void process_stop(struct thread *t, struct proc *p, struct msg *stop);
/* Like process_stop, for the STOP that is queued in the mailbox, regardless of other queued messages. */
void process_heed_stop(struct thread *t, struct proc *p);
/* Delivers a message or signal to p, which runs on t. Takes ownership of the message. */
void process_deliver(struct thread *t, struct proc *p, struct msg *msg);
/* The part of deliver that system processes share: true if the message was one of LINK, UNLINK, MONITOR, DEMONITOR,
 * ANSWERED, GET_INFO, KILL and is dealt with. */
bool process_deliver_signal(struct thread *t, struct proc *p, struct msg *msg);
/* True if this PARENT_EXIT was sent because this host is leaving the supervisor's cluster. In that case
 * the supervisor is notified. */
bool process_leaves(struct proc *p, const struct msg *m);

/* --- turns: called by kinds --- */

/* Answers a CALL beyond the limit of pending calls with `overloaded`. Takes it. */
void process_refuse_call(struct thread *t, struct proc *p, struct msg *call);
/* Fails a CALL with OWNER_REQUEST that came to a process without a record. Takes it. */
void process_refuse_request_id(struct thread *t, struct proc *p, struct msg *m);
/* Ends the turn. The process becomes IDLE, WAITING (if it has a wait), or READY at the end of the run
 * queue (if it has messages left or is exiting). */
void process_end_turn(struct thread *t, struct proc *p);
/* The following four functions run a called process directly, inside the waiting caller's turn. They
 * bypass the mailbox and the run queue. process_begin makes an idle or new process RUNNING immediately. */
static inline void process_begin(struct proc *p)
{
    ASSERT((p->state == PROC_IDLE || p->state == PROC_READY) && !(p->flags & PROC_EXITING));
    if (p->state == PROC_READY)
        list_remove(&p->run);
    p->state = PROC_RUNNING;
}
/* True when p still waits for the reply to this request. */
static inline bool process_awaits(const struct proc *p, uint64_t ref)
{
    const struct wait *w = p->wait;
    return w && w->kind == WAIT_REPLY && w->ref == ref && !w->woken && !(p->flags & PROC_EXITING);
}
/* Records that p has its reply, which the kind passes on directly. */
static inline void process_answer(struct proc *p)
{
    p->wait->answered = p->wait->woken = true;
}
/* Makes p RUNNING if its wait is over. False, with nothing changed: it still waits, or is exiting. */
static inline bool process_go_on(struct proc *p)
{
    if (!p->wait || !p->wait->woken || (p->flags & PROC_EXITING))
        return false;
    ASSERT(p->state == PROC_READY || p->state == PROC_WAITING);
    if (p->state == PROC_READY)
        list_remove(&p->run);
    p->state = PROC_RUNNING;
    return true;
}

/* --- describing --- */

/* The table of dozor.info, as a term. */
int process_info(struct thread *t, struct proc *p, struct buf *out);
/* Formats, for the log, the supervisor of p and the number of earlier processes of this child. Unknown
 * values are empty strings. */
void process_describe_child(const struct nodes *nodes, const struct proc *p, char parent[PID_TEXT_MAX],
                            char attempt[12]);

#endif
