/* deadline.h - sheds the calls to an address that an overloaded child could not answer in time.
 * Owns:    msg.expires_ms and msg.sheds_ms.
 * Threads: the thread that owns the message or the process.
 * Fails:   never.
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

/* Gives a call a deadline. A timeout of more than 12 days counts as none. */
void deadline_set(struct msg *call, uint64_t now_ms, uint64_t timeout_ms);
/* Returns the time until the call's deadline, which is at least 1, or 0 if the call has no deadline. */
uint32_t deadline_remaining_ms(const struct msg *call, uint64_t now_ms);

bool deadline_shed_if_late(struct thread *t, struct proc *p, struct msg *call);
/* Call after taking a call from the mailbox. If the call must not be started, fails it with `overloaded`,
 * frees it and returns true. */
static inline bool deadline_shed(struct thread *t, struct proc *p, struct msg *call)
{
    return call->expires_ms && deadline_shed_if_late(t, p, call);
}

/* Call when a process has been held up by something other than its own work, such as an unavailable store.
 * The calls in its mailbox are then treated as if they had just arrived, with the time that they have left. */
void deadline_excuse(struct thread *t, struct proc *p);

#endif
