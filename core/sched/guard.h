/* guard.h - monitors the workers from the system thread. A long turn is reported, then interrupted. If the
 * turn still does not end, the worker is abandoned (loss.h). The hooks implement the interruption.
 * Threads: guard_enable before the scheduler starts; guard_exhausted on the worker's own thread, even
 *          inside an allocator; the other functions on any thread. */
#ifndef SCHED_GUARD_H
#define SCHED_GUARD_H

#include "sched/state.h"

/* Call before sched_start. */
void guard_enable(struct sched *s, uint64_t max_turn_ms, const struct guard_hooks *hooks);
/* Abandons a worker that has exhausted its memory. Returns only if the thread is inside the core, which it
 * will soon leave; otherwise it never returns. */
void guard_exhausted(struct worker *w);

/* Notifies the guard that a KILL was posted to a process of this worker. If the process is in a turn, the
 * turn is interrupted. */
void guard_note_kill(struct worker *w, struct pid target);

/* Reports the running turn with its traceback, regardless of its duration. Any thread; never blocks. */
void guard_trace(struct worker *w);

#endif
