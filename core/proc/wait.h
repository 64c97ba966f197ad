/* wait.h - lets a process wait for a reply, a message or a timeout (struct wait), and delivers replies.
 * Threads: the thread of the process. */
#ifndef PROC_WAIT_H
#define PROC_WAIT_H

#include "proc/proc.h"

/* Sets the timeout of a wait, counted from now. */
void process_time_wait(struct thread *t, struct wait *w, uint64_t timeout_ns);
/* Prepares a RUNNING process to wait; process_end_turn then makes it WAITING. `w` is a zeroed struct owned by
 * the caller, with `kind`, `ref` and `target` set. timeout_ns is relative; TIME_FOREVER means no timeout. The
 * timer is armed lazily, so a short wait never arms it. */
static inline void process_wait(struct thread *t, struct proc *p, struct wait *w, uint64_t timeout_ns)
{
    ASSERT(p->state == PROC_RUNNING && !p->wait);
    p->wait = w;
    w->proc = p;
    w->woken = w->timed = w->addressed = w->relays = false;
    w->listed = w->kind == WAIT_REPLY && !nodes_is_self(&t->rt->nodes, w->target.node);
    if (w->listed)
        list_push_back(&t->remote_waits, &w->remote);
    if (timeout_ns != TIME_FOREVER)
        process_time_wait(t, w, timeout_ns);
}
/* Call once the call of this wait has been sent to a name on another node. Copies the strings, so that a
 * CALL_ENDED can follow the call. Without memory, the callee gets no such signal. */
void process_name_callee(struct wait *w, const char *node, size_t node_len, const char *name,
                         size_t name_len);
/* Cleans up a finished wait after its result has been read. Stops the timer and unlinks the wait, so that the
 * caller can reuse the wait's memory. An unread reply is freed. If the request got no reply, the callee is
 * sent a CALL_ENDED. */
void process_unwait(struct thread *t, struct proc *p);

/* Ends the wait that this REPLY answers, or discards the reply if there is no such wait. Takes ownership of
 * the message. */
void process_on_reply(struct thread *t, struct proc *p, struct msg *reply);
/* Notifies `callee` that `caller` no longer waits for its reply to the request `ref`. */
void process_abandon_call(struct thread *t, struct pid caller, struct pid callee, uint64_t ref,
                          bool timed_out);
/* Completes the request `ref` that `caller` sent to `callee`. `by` is the process that replied. If the reply
 * did not come from `callee`, then `callee` is notified that the request is no longer pending. If the request
 * is a SPAWN that is still in progress, the notification cancels the start. */
void process_end_call(struct thread *t, struct pid caller, struct pid callee, uint64_t ref, struct pid by);
/* Sets MSG_DELEGATED if that applies. Call before p removes the pending call and sends `reply`. */
static inline void process_mark_if_delegated(const struct thread *t, const struct proc *p, struct msg *reply)
{
    if (!nodes_is_self(&t->rt->nodes, reply->to.node) && !calls_find(&p->calls, reply->to, reply->ref))
        reply->flags |= MSG_DELEGATED;
}
/* Discards a REPLY that arrived too late. If the reply announces a new process, that process is stopped. */
void process_drop_late(struct thread *t, struct msg *reply);

#endif
