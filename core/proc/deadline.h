/* deadline.h - sheds the calls to an address that an overloaded child could not answer in time, and
 * remembers the callers that have stopped waiting while their calls were queued.
 * Owns:    msg.expires_ms, msg.sheds_ms and msg.queued_ms; proc.abandoned, and the signals in it.
 * Threads: the thread that owns the message or the process.
 * Fails:   never; without memory, an abandoned call looks awaited.
 *
 * A call is not started once its caller has stopped waiting. With that rule alone, an overloaded child would
 * begin each call just before its deadline, and still answer none in time. A call is therefore also refused
 * if it has spent half its timeout in the mailbox, and another call is waiting behind it. Calls to a pid have
 * no deadline, as in OTP.
 *
 * The times are the low 32 bits of env_now_ms, so they are valid only on this host. A deadline travels to
 * another node as the time remaining. */
#ifndef PROC_DEADLINE_H
#define PROC_DEADLINE_H

#include "proc/proc.h"

/* A call's times, relative to now. */
struct deadline {
    uint32_t remaining_ms; /* time until the caller stops waiting; 0: no deadline */
    uint32_t patience_ms;  /* time until the call may be refused in favour of a later call in the queue */
    uint32_t age_ms;       /* since the caller first made the call, including any earlier attempts */
};

/* Returns the deadline for a call with this timeout, of which `remaining_ms` is left. The difference was
 * spent while the child was starting or moving. A timeout of more than 12 days gives no deadline. */
struct deadline deadline_of_timeout(uint64_t timeout_ms, uint64_t remaining_ms);
/* Stores the deadline in the message, and records when the message was sent. For a message that is not a
 * call, pass a deadline whose `remaining_ms` is 0. */
void deadline_set(struct msg *call, uint64_t now_ms, struct deadline deadline);
struct deadline deadline_get(const struct msg *call, uint64_t now_ms);
/* Returns the age of a message to an address. The age of a call counts from when the call was made, and
 * excludes the time on the network. The age of any other message counts from when it was sent on this node,
 * or arrived from another node. Returns 0 if the message has no timestamp, as for a message to a pid, or a
 * call that bypassed the mailbox. */
static inline uint32_t deadline_age_ms(const struct msg *m, uint64_t now_ms)
{
    int32_t age_ms = m->queued_ms ? (int32_t)((uint32_t)now_ms - m->queued_ms) : 0;
    return age_ms > 0 ? (uint32_t)age_ms : 0;
}

bool deadline_shed_if_late(struct thread *t, struct proc *p, struct msg *call);
/* Call after taking a call from the mailbox. If the call must not be started, fails it with `overloaded`,
 * frees it and returns true. */
static inline bool deadline_shed(struct thread *t, struct proc *p, struct msg *call)
{
    return call->expires_ms && deadline_shed_if_late(t, p, call);
}

/* Call when a process was delayed by something other than its own work, such as an unavailable store. The
 * calls that are now in its mailbox are then no longer refused for having waited half their timeout. They are
 * refused only if their callers stop waiting. */
void deadline_excuse(struct proc *p);
static inline void deadline_excuse_one(struct msg *m)
{
    if (m->expires_ms)
        m->sheds_ms = m->expires_ms;
}

/* A CALL_ENDED overtakes the mailbox, and searching the mailbox for each signal would be quadratic under
 * overload. So a signal that matches no pending call is kept, and is applied once its call cannot be queued any
 * more. The call is still handled, as in OTP. `aside` is the first message that a handover has set aside, or
 * NULL. */

/* Takes ownership of such a signal. Keeps at most twice as many as the process had queued messages, plus a
 * few. */
void deadline_note_abandoned(struct proc *p, struct msg *signal, const struct msg *aside);
/* True if the caller of this pending call has stopped waiting. */
bool deadline_is_abandoned(const struct proc *p, const struct msg *call);
/* If no message is queued, removes the abandoned calls from the pending ones, and frees all signals. The
 * process must not be inside a turn. */
void deadline_settle_abandoned(struct proc *p, const struct msg *aside);

#endif
