/* spin.h - how long a thread with nothing to do should spin before it sleeps.
 * Owns:    the memory of how the recent waits ended.
 * Threads: one at a time. Pure: durations in, a duration out.
 * Fails:   never.
 * Two threads that answer each other while both sleep wait 20-60 us each time, so neither would ever see a
 * short wait: now and then a thread tries a longer spin, and goes on trying while it helps. */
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
    uint32_t score;    /* short waits of late; 0: sleep at once */
    uint32_t sleeps;   /* waits since the last try */
    uint32_t tries;    /* waits left of the try */
};

void spin_init(struct spin *s, uint64_t limit_ns);
/* How long to spin in the wait that begins now. */
uint64_t spin_limit_ns(struct spin *s);
/* Records how long a wait lasted until another thread had work for this one. UINT64_MAX: the loop or a
 * timer ended it. */
void spin_waited(struct spin *s, uint64_t waited_ns);

#endif
