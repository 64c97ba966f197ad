/* worker.h - one thread of the scheduler: how it is made, started and ended. A thread with nothing to do
 * spins for a moment if its recent waits were short, then sleeps in its loop.
 * Owns:    the struct worker, its loop and its thread.
 * Threads: new, start, await, join and delete the owner's; ask_stop any.
 * Fails:   ERR_NOMEM, ERR_IO. */
#ifndef SCHED_WORKER_H
#define SCHED_WORKER_H

#include "sched/round.h"

/* `inbox`: that of the lost worker which this one replaces, or NULL. It stays the caller's on failure. */
int worker_new(struct sched *s, uint32_t index, struct inbox *inbox, struct worker **out);
/* After worker_join: frees the messages in the inbox and closes the loop's handles. Of a lost worker only
 * the inbox is freed. */
void worker_delete(struct worker *w);
/* Starts the thread, or without threads calls thread_start. */
int worker_start(struct worker *w);
/* Waits until thread_start has returned and gives its result. Once for each worker_start that returned 0.
 */
int worker_await(struct worker *w);
/* The thread ends after its present round. */
void worker_ask_stop(struct worker *w);
/* Waits for that; without threads calls thread_stop. Nothing happens when the worker does not run. */
void worker_join(struct worker *w);
#endif
