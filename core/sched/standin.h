/* standin.h - lets workers process the system thread's messages and event loop on its behalf.
 * Owns:    the right to run the system thread's rounds, held by that thread or by one worker between its
 *          own rounds.
 * Threads: documented per function.
 * Fails:   never.
 *
 * A request to a supervisor, or a wait for another node, would otherwise need two thread switches: 20 to
 * 60 us, or milliseconds on a busy machine. So the system thread lends its rounds to the workers when it is
 * idle and has recently received messages:
 *
 *     worker  has sent to a supervisor and is idle -> runs a round of the system thread (a "visit")
 *     worker  has other processes to run -> wakes the system thread
 *     system  no visit for a tick -> takes the rounds back, checks for work, and lends them again; after
 *             several idle ticks it sleeps in its loop
 *
 * A waiting worker that repeatedly receives messages from the system thread also takes over that thread's
 * event loop, and watches it while sleeping. No thread holds the rounds between two visits, so a long turn on
 * a worker delays the system thread's work by at most two ticks. */
#ifndef SCHED_STANDIN_H
#define SCHED_STANDIN_H

#include "sched/state.h"

#define STANDIN_TICK_MS  1u       /* how often the system thread checks whether it is needed */
#define STANDIN_CYCLE_NS 1000000u /* maximum gap between consecutive waits of a worker */
#define STANDIN_CYCLES   8u       /* consecutive waits after which the worker takes over the loop */

/* Called when the system thread is idle. If lending its rounds may help, lends them and returns true after
 * taking them back. Otherwise returns false immediately. */
bool standin_lend(struct worker *system);
/* Records that a round of the system thread has sent a message to `w`. */
void standin_note_fed(struct worker *w);
/* Called after a worker has put a message into the system thread's inbox. Returns true if the worker will
 * process the message after its own round, so the system thread need not be woken. */
bool standin_leave(struct thread *from);
/* Called between two rounds of the worker: processes the messages that it posted to the system thread, or
 * wakes the system thread. */
void standin_serve(struct worker *w);
/* Called before the worker sleeps in its loop: makes it watch the system thread's loop for as long as that
 * loop is lent to it. */
void standin_before_sleep(struct worker *w);
/* Between two steps of idle work: polls the system thread's loop, if this worker watches it. */
void standin_glance(struct worker *w);
/* True if this worker watches the system thread's loop; it should then sleep rather than spin. The
 * worker's own thread only. */
bool standin_is(const struct worker *w);

#endif
