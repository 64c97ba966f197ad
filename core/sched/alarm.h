/* alarm.h - what is told of workers in trouble: the events long_turn and worker_stuck, and their log lines.
 * Owns:    nothing.
 * Threads: any; `t` is the thread one runs on.
 * Fails:   an event that finds no memory is lost. */
#ifndef SCHED_ALARM_H
#define SCHED_ALARM_H

#include "proc/rt.h"

#define ALARM_WHO_MAX 512u

/* What people call a process: its path in the supervision tree, else a registered name, else "". It does not
 * ask the process, which may be stuck. The system thread only. */
void alarm_identify(struct rt *rt, struct pid pid, char out[ALARM_WHO_MAX]);

/* Reports a long turn. `pid` may be none, `traceback` NULL: not known. */
void alarm_long_turn(struct thread *t, uint32_t worker, struct pid pid, uint64_t age_ms,
                     const char *traceback);
/* A process is ended for what it does: runaway or out_of_memory. */
void alarm_ended(struct thread *t, struct pid pid, enum reason reason, const char *traceback);
/* A worker was lost with `count` processes; `pid` (or none) was the one running. The system thread only. */
void alarm_worker_lost(struct thread *t, uint32_t worker, struct pid pid, enum reason reason, uint32_t count);

#endif
