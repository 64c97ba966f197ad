/* standin.h - workers that serve the system thread's messages and its loop in its stead.
 * Owns:    who has the system thread's rounds: it itself, or one worker between its own.
 * Threads: as each says.
 * Fails:   never.
 *
 * A process that asks a supervisor, and one that waits for another node, would each need two changes of threads: 20 to
 * 60 us, and milliseconds on a busy machine. So the system thread lends its rounds when it has nothing to do and had
 * messages a short while ago:
 *
 *     worker  has sent something to a supervisor, and has nothing else to do -> visits: runs the system thread's round
 *     worker  has other processes to run -> wakes the system thread
 *     system  no visit for a tick -> takes the rounds back, looks around, and lends them again; after some quiet
 *             ticks it sleeps in its loop
 *
 * A worker that the system thread has fed again and again while it waited gets the loop, too: it watches that in its
 * sleep. Between two visits the rounds are nobody's, so a long turn of a worker holds up the system thread's work for
 * two ticks at most. */
#ifndef SCHED_STANDIN_H
#define SCHED_STANDIN_H

#include "sched/state.h"

#define STANDIN_TICK_MS  1u       /* how often the system thread looks whether it is needed */
#define STANDIN_CYCLE_NS 1000000u /* between two waits of a worker that count as one pattern */
#define STANDIN_CYCLES   8u       /* so many in a row, and the worker gets the loop */

/* The system thread has nothing to do. Lends its rounds if that may be of use, and returns true when it has them
 * back; false at once if not. */
bool standin_lend(struct worker *system);
/* The system thread's rounds have sent `w` something. */
void standin_note_fed(struct worker *w);
/* A worker has put a message into the system thread's inbox. True: the worker will serve it after its
 * round, so the system thread need not be woken. */
bool standin_leave(struct thread *from);
/* Between two rounds of the worker: serves the messages it left for the system thread, or wakes that. */
void standin_serve(struct worker *w);
/* The worker is about to sleep in its loop: has it watch the system thread's as long as that is lent to it. */
void standin_before_sleep(struct worker *w);
/* Between two steps of idle work: polls the system thread's loop, if this worker watches it. */
void standin_glance(struct worker *w);
/* Does this worker watch the system thread's loop? Then it should sleep rather than spin. The worker's own. */
bool standin_is(const struct worker *w);

#endif
