/* guard.h - monitors the workers from the system thread. A process that runs too long without yielding is
 * first reported and then interrupted. If the process still keeps running, the worker is abandoned (loss.h).
 * The hooks implement the interruption.
 * Threads: guard_enable before the scheduler starts; guard_exhausted on the worker's own thread, even inside
 *          an allocator; the other functions on any thread. */
#ifndef SCHED_GUARD_H
#define SCHED_GUARD_H

#include "sched/state.h"

/* Call before sched_start. */
void guard_enable(struct sched *s, uint64_t max_turn_ms, const struct guard_hooks *hooks);
/* Abandons a worker that has exhausted its memory. If the thread is running core code, the function returns,
 * because the thread will leave the core soon. Otherwise the function never returns. */
void guard_exhausted(struct worker *w);

/* Notifies the guard that a KILL was posted to a process of this worker. If the process is currently running,
 * it is interrupted. */
void guard_note_kill(struct worker *w, struct pid target);

/* Reports the currently running process with its traceback, even if the process has only just begun to run.
 * Any thread; never blocks. */
void guard_trace(struct worker *w);

#endif
