/* process.h - making processes, how messages and signals act on them, their turns, and their info.
 * Threads: the one the process lives on.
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
/* init returned: answers the spawn with the pid; `links` and monitor as the spawn asked were made at init. */
void process_started(struct thread *t, struct proc *p);

/* --- arrival: called by send and by the inbox --- */

/* Begins an orderly end, for the reason in this STOP. The sender gets a reply at the end. Takes the STOP. */
void process_stop(struct thread *t, struct proc *p, struct msg *stop);
/* The same for the STOP that waits in the mailbox, whatever else is there. */
void process_heed_stop(struct thread *t, struct proc *p);
/* The message or signal reaches the process it is for (p lives on t). Takes the message. */
void process_deliver(struct thread *t, struct proc *p, struct msg *msg);
/* The part of deliver that system processes share: true if the message was one of LINK, UNLINK, MONITOR, DEMONITOR,
 * ANSWERED, GET_INFO, KILL and is dealt with. */
bool process_deliver_signal(struct thread *t, struct proc *p, struct msg *msg);
/* True when this PARENT_EXIT comes because this host leaves the supervisor's cluster. The supervisor is
 * then told so. */
bool process_leaves(struct proc *p, const struct msg *m);

/* --- turns: called by kinds --- */

/* Answers a CALL beyond the limit of pending calls with `overloaded`. Takes it. */
void process_refuse_call(struct thread *t, struct proc *p, struct msg *call);
/* Fails a CALL with OWNER_REQUEST that came to a process without a record. Takes it. */
void process_refuse_request_id(struct thread *t, struct proc *p, struct msg *m);
/* The turn is over: IDLE, READY (messages left, exiting; goes to the end of the run queue) or WAITING (has a
 * wait). */
void process_end_turn(struct thread *t, struct proc *p);
/* The following four let a process run within the turn of one that waits for its answer, past mailbox and
 * run queue. process_begin: a process that is idle or new is RUNNING at once. */
static inline void process_begin(struct proc *p)
{
    ASSERT((p->state == PROC_IDLE || p->state == PROC_READY) && !(p->flags & PROC_EXITING));
    if (p->state == PROC_READY)
        list_remove(&p->run);
    p->state = PROC_RUNNING;
}
/* True when p still waits for the answer to this question. */
static inline bool process_awaits(const struct proc *p, uint64_t ref)
{
    const struct wait *w = p->wait;
    return w && w->kind == WAIT_REPLY && w->ref == ref && !w->woken && !(p->flags & PROC_EXITING);
}
/* Notes that p has its answer, which the kind hands over. */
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
/* For the log: its supervisor, and how many processes the child had before; empty where that is not known. */
void process_describe_child(const struct nodes *nodes, const struct proc *p, char parent[PID_TEXT_MAX],
                            char attempt[12]);

#endif
