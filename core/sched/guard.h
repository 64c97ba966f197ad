/* guard.h - watches the workers from the system thread. Long turns are reported, then interrupted; a worker whose
 * turn still does not end is given up (loss.h). The hooks know how to interrupt a thread.
 * Threads: guard_enable before the start; guard_exhausted the worker's own, also inside an allocator; the rest any. */
#ifndef SCHED_GUARD_H
#define SCHED_GUARD_H

#include "sched/state.h"

/* Before sched_start. */
void guard_enable(struct sched *s, uint64_t max_turn_ms, const struct guard_hooks *hooks);
/* The worker has used up its memory: it is lost. Returns where the thread is inside the core, which it leaves
 * soon; else it stands still. */
void guard_exhausted(struct worker *w);

/* A KILL was posted to a process of this worker. One whose turn goes on is interrupted: a kill waits for nobody's
 * code. */
void guard_note_kill(struct worker *w, struct pid target);

/* Has the turn under way told of, with its traceback, however short it is. Any thread; waits for nobody. */
void guard_trace(struct worker *w);

#endif
