/* standin.h - lets workers handle the system thread's messages and event loop in place of that thread.
 * Owns:    the right to run the system thread's scheduler rounds. Either the system thread holds this right,
 *          or one worker holds it between two of that worker's rounds.
 * Threads: documented per function.
 * Fails:   never.
 *
 * Without this module, a request to a supervisor or a wait for another node would need two thread switches.
 * These take 20 to 60 us, or milliseconds on a busy machine. So when the system thread is idle and has
 * recently received messages, it lets the workers run its rounds ("lends" the rounds):
 *
 * - A worker that has sent a message to a supervisor and is now idle runs one round of the system thread.
 *   This is called a visit.
 * - A worker that has other processes to run wakes the system thread instead.
 * - If a tick passes without a visit, the system thread takes the rounds back, checks for work, and lends the
 *   rounds again. After several idle ticks the system thread sleeps in its event loop.
 *
 * If a waiting worker repeatedly receives messages from the system thread, the worker also takes over the
 * system thread's event loop. The worker polls that loop while sleeping. No thread holds the rounds between
 * two visits. A long-running process on a worker therefore delays the system thread's work by at most two
 * ticks. */
#ifndef SCHED_STANDIN_H
#define SCHED_STANDIN_H

#include "sched/state.h"

#define STANDIN_TICK_MS  1u       /* how often the system thread checks whether it is needed */
#define STANDIN_CYCLE_NS 1000000u /* maximum gap between consecutive waits of a worker */
#define STANDIN_CYCLES   8u /* consecutive waits after which a worker takes over the system thread's loop */

/* Called when the system thread is idle. Lets the workers run the system thread's rounds, and returns true
 * once the system thread has resumed control. Returns false immediately if lending the rounds would not
 * help. */
bool standin_lend(struct worker *system);
/* Records that the system thread, or a worker acting for it, has sent a message to `w`. */
void standin_note_fed(struct worker *w);
/* Called after a worker has put a message into the system thread's inbox. Returns true if the worker will
 * process the message after the worker's own round. In that case the system thread need not be woken. */
bool standin_leave(struct thread *from);
/* Called between two scheduler rounds of the worker. Processes the messages that the worker posted to the
 * system thread, or wakes the system thread. */
void standin_serve(struct worker *w);
/* Called before the worker sleeps in its event loop. Makes the worker also poll the system thread's loop, for
 * as long as the worker is responsible for that loop. */
void standin_before_sleep(struct worker *w);
/* Called between two steps of idle work. Polls the system thread's loop if this worker is responsible for
 * it. */
void standin_glance(struct worker *w);
/* True if this worker is polling the system thread's loop. Such a worker should sleep rather than spin. Call
 * it on the worker's own thread only. */
bool standin_is(const struct worker *w);

#endif
