/* sched.h - the threads of a host: the system thread and the workers, each with a loop, an inbox and a run queue.
 * Owns:    the threads, their loops and their inboxes.
 * Threads: init, start, stop and fini the owner's; add_worker and post any.
 * Fails:   ERR_NOMEM, ERR_IO (no thread, no loop), ERR_TOOLARGE (more than THREADS_MAX), ERR_SHUTDOWN. */
#ifndef SCHED_SCHED_H
#define SCHED_SCHED_H

#include "proc/send.h"
#include "proc/system_process.h"
#include "sched/guard.h"
#include "sched/round.h"

/* Fills rt->ports.post, deliver, choose_thread and sched. On failure nothing is left behind. */
int sched_init(struct sched *s, struct rt *rt, const struct sched_options *options,
               const struct sched_hooks *hooks);
/* Starts all threads (or, without threads, calls thread_start for each) and waits until every thread_start
 * has returned. When one fails the others are stopped and its error is returned. */
int sched_start(struct sched *s);
/* Stops the workers, then the system thread, each after its present round, and joins them. Call from none of
 * them. Messages may still be posted; nobody takes them any more. */
void sched_stop(struct sched *s);
/* Frees what was never delivered and closes the loops. Before rt_fini; nobody may post any more. */
void sched_fini(struct sched *s);
/* Adds a worker for the script, commands or the dashboard. Processes spawned from it stay there unless it is
 * clearly busier than others; nothing else is placed there. Returns its index, or an error. */
int sched_add_home(struct sched *s);
/* Reserves a worker for `own_worker`: a new one, or one whose owner has ended. Returns its index, or an
 * error. sched_own then names its owner, or frees it with no pid. choose_thread never picks it.
 * Only the host's `internal` workers go beyond THREADS_USER. */
int sched_add_worker(struct sched *s, bool internal);
void sched_own(struct sched *s, uint32_t thread, struct pid owner);

#endif
