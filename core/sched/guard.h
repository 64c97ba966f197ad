/* guard.h - watches the workers from the system thread. Long turns are reported, then interrupted; a worker whose
 * turn still does not end is given up (loss.h). The hooks know how to interrupt a thread.
 * Threads: guard_enable before the start; guard_exhausted the worker's own, also inside an allocator; the rest any. */
#ifndef SCHED_GUARD_H
#define SCHED_GUARD_H

#include "sched/state.h"

/* Before sched_start. */
void guard_enable(struct sched *s, uint64_t max_turn_ms, const struct guard_hooks *hooks);
/* Gives up the worker, which has used up its memory. Returns if the thread is inside the core, which it
 * leaves soon. Otherwise it never returns. */
void guard_exhausted(struct worker *w);

/* A KILL was posted to a process of this worker. If the process is in a turn, that is interrupted. */
void guard_note_kill(struct worker *w, struct pid target);

/* Reports the running turn with its traceback, however short it is. Any thread; never blocks. */
void guard_trace(struct worker *w);

#endif
