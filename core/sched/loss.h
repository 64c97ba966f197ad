/* loss.h - a worker that is lost: its processes end, another worker takes its place.
 * Owns:    nothing.
 * Threads: the system thread's.
 * Fails:   when no new worker can be made the host is told to end (guard_hooks.failed). */
#ifndef SCHED_LOSS_H
#define SCHED_LOSS_H

#include "sched/state.h"

/* The host ends with this many lost workers: stack, heap and some descriptors of each are gone for good. */
#define LOST_MAX 8u

/* The section of `w` is closed and empty: its thread does nothing to the core any more. Ends its processes
 * (reason worker_stuck or out_of_memory), tells each supervisor once, and puts a fresh worker in its place unless
 * the scheduler stops. Nothing of the old one is freed: its thread may be anywhere. The guard's lock of the worker
 * is held. */
void loss_of_worker(struct worker *system, struct worker *w);

#endif
