/* visit.h - lets a thread run a sleeping worker itself, instead of waking that worker's thread.
 * Owns:    struct lending of each worker, and the list of due visits of each carrier.
 * Threads: the thread that is running the worker, unless a function states otherwise.
 * Fails:   visit_init, if no descriptor is free.
 *
 * Waking a thread costs many times as much as a typical message. So a worker whose recent rounds were brief
 * *lends* itself while its thread, the *sleeper*, waits. A sender does not wake a lent worker, provided that the
 * sender's own rounds have recently ended soon after their messages. After its round, the sender's thread *visits*
 * the receiver, which means that it runs one of the receiver's rounds. The system thread takes part like any
 * worker. A chain of requests on a lightly loaded node therefore stays on one thread. Under load, rounds grow
 * longer, and each worker runs on its own thread again.
 *
 * The sender's round or the visit may turn out to be long. So before either, a kernel timer, the *nudge*, is set to
 * wake the sleeper. Further visits postpone it. A sleeper that wakes for any reason, and finds a visitor in its
 * home, takes the visitor's home in exchange. A long turn therefore delays another worker by at most NUDGE_NS.
 *
 * A *pinned* worker (worker_pin) is never lent, and its thread visits only the system thread, whose rounds are
 * bounded.
 *
 * A message from another node wakes two threads if its receiver is not lent. So after a series of such messages,
 * the receiver *watches* the system thread's loop while it sleeps, and the system thread's sleeper waits only for
 * its nudge.
 *
 * README.md has a diagram of who holds a worker, and explains why no wakeup is lost. */
#ifndef SCHED_VISIT_H
#define SCHED_VISIT_H

#include "sched/state.h"

/* Limits the average round of a worker that is lent, and the time for which several ready workers share a thread.
 * A batch of 64 remote calls must exceed it, or the two nodes take turns instead of working at the same time. */
#define BRIEF_NS 30000u
#define LAG_NS   250000u /* limits a sender's average time from its first message to the end of its round */
#define TINY_NS  8000u   /* limits the average round of a sender whose other work could run in parallel */
#define NUDGE_NS 1000000u

/* Returns 0 or an error of libuv. Call both functions while no thread is running the worker. */
int visit_init(struct worker *w);
void visit_fini(struct worker *w);

/* Runs one round of the worker, and records how long it has taken. Takes a recent time, and returns the current
 * time. */
uint64_t visit_step(struct worker *w, uint64_t now_ns);
/* Called after `from` has posted a message to `w`. Plans a visit, or else wakes `w`. With `may_wait`, the wakeup
 * is left to worker_wake_later. */
void visit_or_wake(struct worker *from, struct worker *w, bool may_wait);
/* Makes the visits that are due, between two rounds of the thread's home. The home may have changed afterwards.
 * Takes and returns the time, like visit_step. */
uint64_t visit_due(struct carrier *c, uint64_t now_ns);

/* True if the worker will lend itself during its next sleep. */
bool visit_may_lend(const struct worker *w);
/* Lends the thread's home, whose `asleep` is ASLEEP_LENT, until its loop has an event or a timer that is due. The
 * caller must then run that loop. Returns false if the thread now has another home, and must not touch `w`. */
bool visit_lend(struct worker *w);

/* True if the worker must sleep in visit_watch, and should not spin. */
bool visit_is_watcher(const struct worker *w);
/* Sleeps until the loop of `w` or of the system thread has an event, and in the second case visits the system
 * thread. Returns true if the caller must run the loop of `w`. */
bool visit_watch(struct worker *w);

#endif
