/* worker.h - creates, starts and stops one thread of the scheduler. An idle thread spins briefly if its
 * recent waits were short, then sleeps in its event loop.
 * Owns:    the struct worker, its loop and its thread.
 * Threads: new, start, await, join and delete on the owner's thread; request_stop on any thread.
 * Fails:   ERR_NOMEM, ERR_IO. */
#ifndef SCHED_WORKER_H
#define SCHED_WORKER_H

#include "sched/round.h"

/* `inbox` is the inbox of the lost worker being replaced, or NULL. On failure the caller still owns the
 * inbox. */
int worker_new(struct sched *s, uint32_t index, struct inbox *inbox, struct worker **out);
/* Frees the messages in the inbox and closes the loop's handles. For a lost worker, frees only the inbox.
 * Call it after worker_join. */
void worker_delete(struct worker *w);
/* Creates a thread whose stack is large enough for any Lua code. Returns 0 or an error of libuv. */
int worker_create_thread(uv_thread_t *id, uv_thread_cb body, void *arg);
/* Starts the thread. If the scheduler runs without threads, calls thread_start instead. */
int worker_start(struct worker *w);
/* Waits for thread_start to finish and returns its result. Call once for each successful worker_start. */
int worker_await(struct worker *w);
/* Asks the thread to stop after its current scheduler round. */
void worker_request_stop(struct worker *w);
/* Waits for the thread to stop; without threads, calls thread_stop. Does nothing if the worker is not
 * running. */
void worker_join(struct worker *w);
/* Like worker_join, but returns false if the thread has not stopped at the deadline. The thread is then
 * abandoned, and may still use any memory of its host. */
bool worker_join_until(struct worker *w, uint64_t deadline_ns);
#endif
