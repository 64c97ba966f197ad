/* visit.h - lets a thread run a sleeping worker itself, instead of waking that worker's thread.
 * Owns:    struct lending of each worker, and each thread's list of planned visits (in struct carrier).
 * Threads: the thread that is running the worker, unless a function states otherwise.
 * Fails:   visit_init, if no descriptor is free.
 *
 * Waking a thread costs many times as much as handling a typical message. So a worker whose recent rounds
 * (round.h) were brief *lends* itself while it sleeps, which means that another thread may run the worker.
 * The worker's own thread is then called the *sleeper*. A worker that sends a message to a lent worker does
 * not wake the sleeper, provided that the sender's recent rounds have ended soon after sending their
 * messages. Instead, the sender's thread finishes its round and then *visits* the receiver: the thread runs
 * one of the receiver's rounds. The system thread visits and is visited like any worker. A chain of requests
 * on a lightly loaded node therefore stays on one thread. Under load, rounds grow longer, and each worker
 * runs on its own thread again.
 *
 * The sender's round or the visit may turn out to be long. A kernel timer, the *nudge*, is therefore set in
 * advance to wake the sleeper. Further visits postpone the nudge. A thread's own worker is called its *home*
 * (carrier.h). If the sleeper wakes for any reason while another thread is visiting the sleeper's home, the
 * two threads exchange their homes: the visiting thread keeps the worker that it is running, and the sleeper
 * takes over the visiting thread's home. A process that runs for a long time therefore delays another worker
 * by at most NUDGE_NS.
 *
 * A *pinned* worker (worker_pin) is never lent. Its thread may visit only the system thread, because a round
 * of the system thread takes a bounded time.
 *
 * If the receiver of a message from another node is not lent, the message wakes two threads: the system
 * thread and then the receiver's thread. So after a series of such messages, the receiver *watches* the
 * system thread: while the receiver sleeps, its thread also polls the system thread's event loop. The system
 * thread's sleeper then waits only for the nudge.
 *
 * README.md has a diagram that shows which thread *holds* (may run) a worker at each stage, and explains why
 * no wakeup is lost. */
#ifndef SCHED_VISIT_H
#define SCHED_VISIT_H

#include "sched/state.h"

/* A worker is lent only if its average round is shorter than this. */
#define LEND_NS 100000u
/* This lower limit applies instead of LEND_NS after a round that has taken several messages. It also limits
 * how long several workers that have work to do share one thread: after BRIEF_NS, the thread wakes them.
 *
 * Keep the value below the time that a batch of 64 remote calls takes. Otherwise the calling node and the
 * called node would take turns instead of working at the same time. */
#define BRIEF_NS 30000u
/* A sender visits a receiver only if, on average, the sender's rounds end less than this long after they send
 * their first message. */
#define LAG_NS 250000u
/* A sender that has other work to do visits a receiver only if the sender's average round is shorter than
 * this. With longer rounds, the receiver is woken, so that it runs in parallel with the sender. */
#define TINY_NS  8000u
#define NUDGE_NS 1000000u

/* visit_init returns 0 or a libuv error code. Call visit_init and visit_fini while no thread is running the
 * worker. */
int visit_init(struct worker *w);
void visit_fini(struct worker *w);

/* Runs one round of the worker, and records how long the round took. `now_ns` is a recent clock reading.
 * Returns the time after the round. */
uint64_t visit_step(struct worker *w, uint64_t now_ns);
/* Called after `from` has posted a message to `w`. Plans a visit, or else wakes `w`. With `may_wait`, the
 * wakeup is delayed through worker_wake_later. */
void visit_or_wake(struct worker *from, struct worker *w, bool may_wait);
/* Makes the visits that the thread has planned. Call it between two rounds of the thread's home. The thread
 * may have another home afterwards. `now_ns` is a recent clock reading. Returns the time after the visits. */
uint64_t visit_due(struct carrier *c, uint64_t now_ns);

/* True if the worker will lend itself during its next sleep. */
bool visit_may_lend(const struct worker *w);
/* Lends `w`, the thread's home, and sleeps until the loop of `w` has an event, a timer is due, or the nudge
 * expires. `w->asleep` must be ASLEEP_LENT. Returns true if the thread still holds `w`, in which case the
 * caller must run the loop of `w`. Returns false if the thread has another home, in which case the caller
 * must not touch `w`. */
bool visit_lend(struct worker *w);

/* True if the worker must sleep in visit_watch, and should not spin. */
bool visit_is_watcher(const struct worker *w);
/* Sleeps until either the loop of `w` or the system thread's loop has an event. If the system thread's loop
 * has an event, visits the system thread. Returns true if the caller must run the loop of `w`. */
bool visit_watch(struct worker *w);

#endif
