/* sched.h - the threads of a host: the system thread and the workers, each with an event loop, an inbox
 * and a run queue.
 * Owns:    the threads, their loops and their inboxes.
 * Threads: init, start, stop and fini on the owner's thread; add_worker and post on any thread.
 * Fails:   ERR_NOMEM, ERR_IO (a thread or loop cannot be created), ERR_TOOLARGE (more than THREADS_MAX),
 *          ERR_SHUTDOWN. */
#ifndef SCHED_SCHED_H
#define SCHED_SCHED_H

#include "proc/send.h"
#include "proc/system_process.h"
#include "sched/watchdog_driver.h"
#include "sched/round.h"

/* Sets rt->ports.post, deliver, choose_thread, spread and sched. On failure, everything allocated is freed. */
int sched_init(struct sched *s, struct rt *rt, const struct sched_options *options,
               const struct sched_hooks *hooks);
/* Starts all threads (or, without threads, calls thread_start for each) and waits until every thread_start
 * has returned. If one thread fails to start, the other threads are stopped and the error is returned. */
int sched_start(struct sched *s);
/* Stops the workers and then the system thread, and joins all these threads. Each thread finishes its current
 * round first. Must not be called from one of these threads. Messages may still be posted afterwards, but are
 * not delivered. */
void sched_stop(struct sched *s);
/* Like sched_stop, but abandons the workers that have not stopped at the deadline, and returns their number.
 * Such a thread may be inside the core, so neither the scheduler nor the runtime may then be freed. */
uint32_t sched_stop_until(struct sched *s, uint64_t deadline_ns);
/* Frees undelivered messages and closes the loops. Call before rt_fini, when no thread can post any more. */
void sched_fini(struct sched *s);
/* Adds a worker for the script, commands or the dashboard. Processes spawned from this worker stay here,
 * unless this worker is clearly busier than the others. No other process is placed on this worker. Returns
 * the worker's index, or an error. */
int sched_add_home(struct sched *s);
/* Reserves a worker for `own_worker`: either a new worker, or one whose owner has exited. Returns the
 * worker's index, or an error. Then call sched_own with the owner's pid, or with PID_NONE to release the
 * worker. choose_thread never picks this worker. `rank` is the owner's. Only a user's workers are limited
 * to THREADS_USER, and a service gets a protected worker. Returns ERR_OVERLOADED if no descriptor or thread is
 * free. */
int sched_add_worker(struct sched *s, enum rank rank);
/* Like sched_add_worker, but reserves a compute thread: a worker for dozor.compute. Its turns have
 * no time limit and are never reported as long. A kill ends them, and so does the scheduler's stop. */
int sched_add_compute_worker(struct sched *s);
void sched_own(struct sched *s, uint32_t thread, struct pid owner);
/* Returns the index of the protected worker that all listeners share, or an error. The first call adds it. */
int sched_listener_worker(struct sched *s);
/* Returns the first shared worker from *position on that is not clearly busier than another, and advances
 * *position past it. A worker that is a few milliseconds into a turn counts as busy. Any thread. */
uint32_t sched_rotate(struct sched *s, uint32_t *position);
/* Returns the age of the thread's current turn if that is a turn of `pid`, and otherwise 0. Any thread. */
uint64_t sched_turn_ns(struct rt *rt, uint32_t thread, struct pid pid, uint64_t now_ns);

#endif
