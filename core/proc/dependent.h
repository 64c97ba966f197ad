/* dependent.h - processes that belong to another one. A dependent ends with its parent, whatever the reason,
 * and the parent has ended when all its dependents have. Owns:    nothing: a dependent is a marked monitor of
 * the parent (links.h). Threads: the parent's own. Fails:   never: without memory for the record the
 * dependent is killed. */
#ifndef PROC_DEPENDENT_H
#define PROC_DEPENDENT_H

#include "proc/proc.h"

/* Makes `dependent` a dependent of p, which becomes its parent unless it has one. `shutdown_ms`: the time it
 * has to end in; 0: not known. */
void dependent_add(struct thread *t, struct proc *p, struct pid dependent, uint64_t shutdown_ms);
/* The same for `parent`, another process of this host: `by` hands over a dependent of its own. */
void dependent_give(struct thread *t, struct proc *by, struct pid parent, struct pid dependent,
                    uint64_t shutdown_ms);
/* Handles the MSG_DEPENDENT that dependent_give has sent. */
void dependent_on_message(struct thread *t, struct proc *p, const struct msg *m);

/* p ends, and its dependents are told to end. True: some are still alive. p then stays, as PROC_ENDED, until
 * the last one is gone. */
bool dependent_end_all(struct thread *t, struct proc *p);
/* Stops waiting for the dependents of p. */
void dependent_forget_all(struct proc *p);
/* For a p that waits for its dependents, when its supervisor is gone (hurry) or it is killed (kill_all). No
 * effect on any other p. */
void dependent_hurry(struct thread *t, struct proc *p);
void dependent_kill_all(struct thread *t, struct proc *p);

/* True when this DOWN comes from a dependent; its record is removed. If the dependent was a supervisor that
 * gave up, p is stopped for the same reason. */
bool dependent_down(struct thread *t, struct proc *p, const struct msg *m);
/* The last dependent of p is gone: process_finish is due. */
bool dependent_is_last(const struct proc *p);
static inline bool dependent_is_awaited(const struct proc *p)
{
    return p->state == PROC_ENDED;
}

#endif
