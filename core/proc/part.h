/* part.h - processes that belong to another one. A part ends with its whole, whatever the reason, and the whole has
 * ended when all its parts have.
 * Owns:    nothing: a part is a marked monitor of the whole (links.h).
 * Threads: the whole's own.
 * Fails:   never: without memory for the record the part is killed. */
#ifndef PROC_PART_H
#define PROC_PART_H

#include "proc/proc.h"

/* Makes `part` a part of p, which becomes its parent unless it has one. `shutdown_ms`: the time it has to
 * end in; 0: not known. */
void part_add(struct thread *t, struct proc *p, struct pid part, uint64_t shutdown_ms);
/* The same for `whole`, another process of this host: `by` hands over a part of its own. */
void part_give(struct thread *t, struct proc *by, struct pid whole, struct pid part, uint64_t shutdown_ms);
/* Handles the PART that part_give has sent. */
void part_on_message(struct thread *t, struct proc *p, const struct msg *m);

/* p ends, and its parts are told to end. True: some are still alive. p then stays, as PROC_ENDED, until the
 * last one is gone. */
bool part_end_all(struct thread *t, struct proc *p);
/* Stops waiting for the parts of p. */
void part_forget_all(struct proc *p);
/* For a p that waits for its parts, when its supervisor is gone (hurry) or it is killed (kill_all). No
 * effect on any other p. */
void part_hurry(struct thread *t, struct proc *p);
void part_kill_all(struct thread *t, struct proc *p);

/* True when this DOWN comes from a part; its record is removed. If the part was a supervisor that gave up,
 * p is stopped for the same reason. */
bool part_down(struct thread *t, struct proc *p, const struct msg *m);
/* The last part of p is gone: process_finish is due. */
bool part_is_last(const struct proc *p);
static inline bool part_is_kept(const struct proc *p)
{
    return p->state == PROC_ENDED;
}

#endif
