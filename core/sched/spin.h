/* spin.h - decides how long an idle thread spins before it sleeps.
 * Owns:    the history of recent waits.
 * Threads: one at a time. Pure: takes durations and returns a duration.
 * Fails:   never.
 * If two threads exchange messages and both sleep, every wait takes 20-60 us. Neither thread would then ever
 * observe a short wait. A thread therefore periodically runs a trial with a longer spin, and continues the
 * trial as long as the longer spin helps. */
#ifndef SCHED_SPIN_H
#define SCHED_SPIN_H

#include <stdint.h>

#define SPIN_SCORE_MAX  8u  /* maximum number of short waits that are remembered */
#define SPIN_TRY_EVERY  64u /* number of sleeps between two trials of a longer spin */
#define SPIN_TRY_WAITS  8u  /* number of waits in a trial, as long as spinning succeeds */
#define SPIN_TRY_FACTOR 4u  /* factor by which a trial lengthens the spin */

struct spin {
    uint64_t limit_ns; /* 0: never spin */
    uint32_t score;    /* number of recent short waits; 0: sleep immediately */
    uint32_t sleeps;   /* waits since the last trial of a longer spin */
    uint32_t tries;    /* waits remaining in the current trial */
};

void spin_init(struct spin *s, uint64_t limit_ns);
/* Returns how long the thread should spin in the wait that is about to begin. */
uint64_t spin_limit_ns(struct spin *s);
/* Records how long this thread waited until another thread gave it work. Pass UINT64_MAX if the event loop or
 * a timer ended the wait. */
void spin_waited(struct spin *s, uint64_t waited_ns);

#endif
