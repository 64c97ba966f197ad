/* watchdog_driver.h - monitors the workers from the system thread. A process that runs too long without
 * yielding is first reported and then interrupted. If the process still keeps running, the worker is
 * abandoned (loss.h). The hooks implement the interruption.
 * Threads: watchdog_driver_enable before the scheduler starts; watchdog_driver_exhausted on the worker's own
 *          thread, even inside an allocator; the other functions on any thread. */
#ifndef SCHED_WATCHDOG_DRIVER_H
#define SCHED_WATCHDOG_DRIVER_H

#include "sched/state.h"

/* Call before sched_start. */
void watchdog_driver_enable(struct sched *s, uint64_t max_turn_ms, const struct watchdog_hooks *hooks);
/* Describes the limit on a turn of this worker, and how to raise it. The text is empty without a watchdog. */
void watchdog_driver_describe_limit(const struct worker *w, char *out, size_t cap);
/* Abandons a worker that has exhausted its memory. If the thread is running core code, the function returns,
 * because the thread will leave the core soon. Otherwise the function never returns. */
void watchdog_driver_exhausted(struct worker *w);

/* Notifies the watchdog that a KILL was posted to a process of this worker. If the process is currently
 * running, it is interrupted. */
void watchdog_driver_note_kill(struct worker *w, struct pid target);
/* Call before killing a process. If it has its own worker and is blocked in C code, it then keeps that worker
 * until the code returns, as a computation does. */
void watchdog_driver_spare(struct sched *s, struct pid pid);

/* Reports the currently running process with its traceback, even if the process has only just begun to run.
 * Skips a blocked thread, because the signal would interrupt its system call.
 * Any thread; never blocks. */
void watchdog_driver_trace(struct worker *w);

#endif
