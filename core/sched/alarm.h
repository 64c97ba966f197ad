/* alarm.h - reports stuck and slow workers: the events long_turn and worker_stuck, and their log lines.
 * Threads: any; `t` is the calling thread.
 * Fails:   an event is dropped if it cannot be allocated. */
#ifndef SCHED_ALARM_H
#define SCHED_ALARM_H

#include "proc/rt.h"

#define ALARM_NAME_MAX 512u

/* Writes a display name for a process. The name is the process's path in the supervision tree, or a
 * registered name if there is no path, or "" if there is neither. The function sends no request to the
 * process, which may be stuck. Returns true if the name is a path. Call it on the system thread only. */
bool alarm_identify(struct rt *rt, struct pid pid, char out[ALARM_NAME_MAX]);

/* Reports that a process has been running for too long without yielding. Pass PID_NONE for an unknown `pid`,
 * and NULL for an unknown `traceback`. */
void alarm_long_turn(struct thread *t, uint32_t worker, struct pid pid, uint64_t age_ms,
                     const char *traceback);
/* Reports the loss of a worker that had `count` processes. `pid` is the process that was running, or
 * PID_NONE. Call it on the system thread only. */
void alarm_worker_lost(struct thread *t, uint32_t worker, struct pid pid, enum reason reason, uint32_t count);
/* Logs that the process is waiting at a debugger's prompt. System thread only. */
void alarm_prompt(struct thread *t, struct pid pid);

#endif
