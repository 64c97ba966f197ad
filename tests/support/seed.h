/* seed.h - the seeds of a randomised test. They are fixed, unless scripts/nightly sets the variable SEED. */
#ifndef TESTS_SEED_H
#define TESTS_SEED_H

#include <stdint.h>
#include <stdlib.h>

/* Returns `fixed` plus the value of SEED. */
static inline uint64_t test_seed(uint64_t fixed)
{
    const char *offset = getenv("SEED");
    return fixed + (offset ? strtoull(offset, NULL, 10) : 0);
}

#endif
