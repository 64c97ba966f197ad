/* lease.h - pauses guarded processes while the host's lease is not valid.
 * Owns:    rt.lease_until_ns, and each thread's list of paused processes.
 * Threads: lease_set any; the other functions the thread of the process.
 * Fails:   never.
 *
 * A process is guarded (ROLE_GUARDED) if it is durable, a unit of a shared supervisor, or supervised by such a unit on
 * the same node. Its kind calls lease_allows when the message or reply is already there, just before the turn begins or
 * resumes. So a node that wakes from a freeze handles nothing that was sent after another node took the process over.
 * A paused process can still be stopped, and `terminate` always runs. */
#ifndef PROC_LEASE_H
#define PROC_LEASE_H

#include "proc/proc.h"

bool lease_is_valid(const struct rt *rt);

/* True if the process may begin or resume a turn now. */
static inline bool lease_allows(const struct rt *rt, const struct proc *p)
{
    return __builtin_expect(!(p->role & ROLE_GUARDED), 1) || (p->flags & PROC_EXITING) || lease_is_valid(rt);
}

/* Ends the turn of a running process that lease_allows has refused. It becomes ready again when the lease is renewed, or
 * when it has to end. */
void lease_pause(struct thread *t, struct proc *p);
/* Puts a paused process back into the run queue; does nothing for any other. */
void lease_resume(struct thread *t, struct proc *p);

/* Sets the time on env_boot_ns until which the lease is valid. 0: there is no lease. TIME_FOREVER: it never expires. */
void lease_set(struct thread *t, uint64_t until_ns);

#endif
