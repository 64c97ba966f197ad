/* spin.h - decides how long an idle thread spins before it sleeps.
 * Owns:    the history of recent waits.
 * Threads: one at a time. Pure: takes durations and returns a duration.
 * Fails:   never.
 * If two threads exchange messages and both sleep, every wait takes 20-60 us, so neither would ever
 * observe a short wait. A thread therefore periodically tries a longer spin, and continues as long as that
 * helps. */
#ifndef SCHED_SPIN_H
#define SCHED_SPIN_H

#include <stdbool.h>
#include <stdint.h>

#define SPIN_SCORE_MAX  8u  /* short waits remembered */
#define SPIN_TRY_EVERY  64u /* sleeps between two tries */
#define SPIN_TRY_WAITS  8u  /* waits that a try lasts while they succeed */
#define SPIN_TRY_FACTOR 4u  /* how much longer a try spins */

struct spin {
    uint64_t limit_ns; /* 0: never spin */
    uint32_t score;    /* recent short waits; 0: sleep immediately */
    uint32_t sleeps;   /* waits since the last try */
    uint32_t tries;    /* waits remaining in the current try */
};

void spin_init(struct spin *s, uint64_t limit_ns);
/* How long to spin in the wait that begins now. */
uint64_t spin_limit_ns(struct spin *s);
/* Records how long a wait lasted until another thread had work for this one. UINT64_MAX: the loop or a
 * timer ended it. */
void spin_waited(struct spin *s, uint64_t waited_ns);

#endif
