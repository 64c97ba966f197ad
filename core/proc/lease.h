/* lease.h - pauses guarded processes while the host's lease is not valid.
 * Owns:    the fields rt.lease_*, and each thread's lists of paused processes and held waits.
 * Threads: lease_set, lease_extend and lease_fence run on any thread; the other functions run on the thread
 *          of the process.
 * Fails:   never.
 *
 * Three kinds of process are guarded (ROLE_GUARDED): durable processes, units, and processes supervised by a
 * unit. A unit is a child of a shared supervisor, or that supervisor's whole tree. A descendant that runs on
 * another node than its unit is a remote child, and depends on the lease of the node that it runs on.
 * lease_allows is called just before a guarded process starts or resumes running, when its message or reply
 * has already arrived. So if a node freezes and another node takes the process over, the old copy never
 * handles a message sent after the takeover. A paused process can still be stopped, and its `terminate`
 * callback always runs.
 *
 * A lease that has lapsed may be renewed, and its processes then resume. A lease that is lost ends its
 * generation: its processes never resume, so the node can take a new lease while they are still exiting.
 *
 * The timeout of a guarded process's request excludes the time without a valid lease, unless the process is
 * stopping. That time is added when the timer fires. If the lease is not valid then, the wait is *held*: the
 * rest of its timeout begins at the next renewal. */
#ifndef PROC_LEASE_H
#define PROC_LEASE_H

#include "proc/proc.h"

bool lease_is_valid(const struct rt *rt);
/* True if the host competes for leases in a shared store, whether or not it has a valid one. */
static inline bool lease_is_needed(const struct rt *rt)
{
    /* relaxed: the result may be stale immediately anyway. */
    return atomic_load_explicit(&rt->lease_until_ns, memory_order_relaxed) != TIME_FOREVER;
}

static inline uint8_t lease_generation(const struct rt *rt)
{
    /* seq_cst: pairs with the increment in lease_fence. */
    return atomic_load_explicit(&rt->lease_generation, memory_order_seq_cst);
}
/* True if the process is guarded by a lease that the node has lost. */
static inline bool lease_is_lost(const struct rt *rt, const struct proc *p)
{
    return (p->role & ROLE_GUARDED) && p->lease_generation != lease_generation(rt);
}

/* True if the lease allows the process to start or resume running now. */
static inline bool lease_allows(const struct rt *rt, const struct proc *p)
{
    if (__builtin_expect(!(p->role & ROLE_GUARDED), 1) || (p->flags & PROC_EXITING))
        return true;
    /* The order matters: lease_fence precedes a new lease, so a thread that sees one sees both. */
    return lease_is_valid(rt) && !lease_is_lost(rt, p);
}

/* True if the process is paused, or is in a held wait and so cannot continue without a lease either. */
static inline bool lease_is_awaited(const struct proc *p)
{
    return (p->role & ROLE_PAUSED) || (p->state == PROC_WAITING && p->wait->timed && p->wait->is_held);
}

/* Returns the total time without a valid lease. It includes a lapse by the time that the lease is renewed. */
static inline uint64_t lease_lapsed_ns(const struct rt *rt)
{
    /* relaxed: the store precedes that of the expiry time, which lease_is_valid loads. */
    return atomic_load_explicit(&rt->lease_lapsed_ns, memory_order_relaxed);
}
/* True if the timeouts of the process's requests exclude that time. */
static inline bool lease_extends_timeouts(const struct proc *p)
{
    return (p->role & ROLE_GUARDED) && !(p->flags & (PROC_EXITING | PROC_STOP_MAILED));
}
/* Call when the timer of a wait has fired. Returns true if the wait goes on, because the lease has lapsed. */
bool lease_extend_wait(struct thread *t, struct wait *w);

/* Pauses a running process after lease_allows has returned false for it. The process becomes ready again when
 * the lease is renewed, or when the process must exit. */
void lease_pause(struct thread *t, struct proc *p);
/* Puts a paused process back into the run queue. Does nothing if the process is not paused. */
void lease_resume(struct thread *t, struct proc *p);

/* Sets the time at which the lease expires, on the env_boot_ns clock. 0 means that there is no lease, and
 * TIME_FOREVER means that the lease never expires. */
void lease_set(struct thread *t, uint64_t until_ns);
/* Postpones the expiry time, unless the lease of this generation has been lost. */
void lease_extend(struct thread *t, uint8_t generation, uint64_t until_ns);
/* Ends the generation of a lost lease. The caller must stop the guarded processes. */
void lease_fence(struct thread *t);

#endif
