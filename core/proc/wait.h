/* wait.h - a process waits for a reply, a message or a time (struct wait), and the reply reaches it.
 * Threads: the one the process lives on. */
#ifndef PROC_WAIT_H
#define PROC_WAIT_H

#include "proc/proc.h"

/* Gives a wait a timeout, counted from now. */
void process_time_wait(struct thread *t, struct wait *w, uint64_t timeout_ns);
/* The process (RUNNING) will wait. `w` is the kind's memory, zeroed, with kind, ref and target set;
 * timeout_ns relative, TIME_FOREVER none. process_end_turn then makes it WAITING. The timer is only armed when
 * the wait lasts. */
static inline void process_wait(struct thread *t, struct proc *p, struct wait *w, uint64_t timeout_ns)
{
    ASSERT(p->state == PROC_RUNNING && !p->wait);
    p->wait = w;
    w->proc = p;
    w->woken = w->timed = w->addressed = false;
    w->listed = w->kind == WAIT_REPLY && !nodes_is_self(&t->rt->nodes, w->target.node);
    if (w->listed)
        list_push_back(&t->remote_waits, &w->remote);
    if (timeout_ns != TIME_FOREVER)
        process_time_wait(t, w, timeout_ns);
}
/* The wait is over and its result read: stops its timer, unlinks it; the memory is the kind's again. A reply
 * not taken is freed. When the question was not answered, the one asked is told (ANSWERED). */
void process_unwait(struct thread *t, struct proc *p);

/* Ends the wait that this REPLY answers; drops it if there is none. Takes it. */
void process_on_reply(struct thread *t, struct proc *p, struct msg *reply);
/* Ends the question `ref` of `asker`, which `by` has answered, or nobody (none). `asked` is told unless it
 * has answered itself; a start under way is cancelled by that. */
void process_end_call(struct thread *t, struct pid asker, struct pid asked, uint64_t ref, struct pid by);
/* Takes a REPLY that comes too late. If it tells of a new process, that is stopped. */
void process_drop_late(struct thread *t, struct msg *reply);

#endif
