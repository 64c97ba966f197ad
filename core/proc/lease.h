/* lease.h - pauses guarded processes while the host's lease is not valid.
 * Owns:    rt.lease_until_ns, and each thread's list of paused processes.
 * Threads: lease_set runs on any thread; the other functions run on the thread of the process.
 * Fails:   never.
 *
 * A process is guarded (ROLE_GUARDED) if it is durable, if it is a unit (a child of a shared supervisor, or
 * its whole tree), or if a unit on the same node supervises it. The code that runs the process calls
 * lease_allows after the message or reply has arrived, just before the process starts or resumes running. A
 * node that resumes after being frozen therefore never handles a message that was sent after another node
 * took the process over. A paused process can still be stopped, and its `terminate` callback always runs. */
#ifndef PROC_LEASE_H
#define PROC_LEASE_H

#include "proc/proc.h"

bool lease_is_valid(const struct rt *rt);

/* True if the lease allows the process to start or resume running now. */
static inline bool lease_allows(const struct rt *rt, const struct proc *p)
{
    return __builtin_expect(!(p->role & ROLE_GUARDED), 1) || (p->flags & PROC_EXITING) || lease_is_valid(rt);
}

/* Pauses a running process after lease_allows has returned false for it. The process becomes ready again when
 * the lease is renewed, or when the process must exit. */
void lease_pause(struct thread *t, struct proc *p);
/* Puts a paused process back into the run queue. Does nothing if the process is not paused. */
void lease_resume(struct thread *t, struct proc *p);

/* Sets the time at which the lease expires, on the env_boot_ns clock. 0 means that there is no lease, and
 * TIME_FOREVER means that the lease never expires. */
void lease_set(struct thread *t, uint64_t until_ns);

#endif
