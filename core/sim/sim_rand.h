/* sim_rand.h - the only source of randomness in a simulated run. Every nondeterministic choice is derived
 * from the seed.
 * Owns:    nothing.
 * Threads: one. */
#ifndef SIM_SIM_RAND_H
#define SIM_SIM_RAND_H

#include <stdint.h>

#include "base/hash.h"

struct sim_rand {
    uint64_t state;
};

static inline uint64_t sim_rand_next(struct sim_rand *r)
{
    return hash_random(&r->state);
}

/* Returns a number from 0 to n-1. */
static inline uint64_t sim_rand_below(struct sim_rand *r, uint64_t n)
{
    return sim_rand_next(r) % n;
}

/* Returns a number from `low` to `high`, inclusive. */
static inline uint64_t sim_rand_between(struct sim_rand *r, uint64_t low, uint64_t high)
{
    return low + sim_rand_below(r, high - low + 1);
}

static inline bool sim_rand_percent(struct sim_rand *r, unsigned percent)
{
    return sim_rand_below(r, 100) < percent;
}

#endif
