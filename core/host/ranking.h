/* ranking.h - finds the busiest processes. Each thread ranks its own processes, which avoids sending a
 * request to each of, say, 100,000 processes.
 * Owns:    no persistent state.
 * Threads: the system thread sends the request; each thread replies for its own processes.
 * Fails:   if memory runs out, the reply is an error table. */
#ifndef HOST_RANKING_H
#define HOST_RANKING_H

#include "sched/sched.h"

#define RANKING_MAX  1000u
#define RANKING_PAGE 10000u

/* Handles the request { thread =, by =, limit =, marks = }. The reply is { count =, list =, marks = }, where
 * `list` contains dozor.info tables, each with a `score`, highest score first.
 * `by` is "mailbox", "memory" or "handled". Given the `marks` of an earlier reply, "handled" counts only the
 * messages handled since that reply. If `by` is "behavior", the result is a map with the totals of each
 * behaviour, such as { meter = { processes =, messages =, bytes = } }; `messages` counts queued messages.
 * If `by` is "outdated", `marks` is an encoded map from the names of behaviours to revisions. The reply is
 * { list =, next_slot = }, with { pid =, behavior =, supervisor =, spawner = } for at most RANKING_PAGE
 * processes that run another revision. Unless `next_slot` is 0, a request with it as `first_slot` gets the
 * next page. If `by` is "live_state", the reply lists the children with live state (proc/handover.h) in the same way.
 * A thread that is running a long handler replies after the handler returns. */
void ranking_request(struct sched *s, struct thread *t, const struct msg *m);
/* Writes the list of the processes that are handling a message right now, at most one per thread. */
void ranking_running(struct sched *s, struct build *b);

#endif
