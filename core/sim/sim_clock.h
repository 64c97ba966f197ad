/* sim_clock.h - the clock of one simulated host. The clock starts at an arbitrary value and runs slightly
 * fast or slow. In exact mode, the clock reports whole milliseconds.
 * Owns:    nothing.
 * Threads: one. */
#ifndef SIM_SIM_CLOCK_H
#define SIM_SIM_CLOCK_H

#include <stdint.h>

#define SIM_NEVER UINT64_MAX
#define SIM_MS    UINT64_C(1000000)

struct sim_clock {
    const uint64_t *now_ns; /* the simulation's true (global) time */
    uint64_t born_ns;       /* the true time at which this clock showed base_ns */
    uint64_t base_ns;
    int64_t ppm;       /* drift in parts per million; positive is fast */
    uint64_t ahead_ns; /* extra time added during host teardown, while the true time stands still */
    bool exact;
};

static inline uint64_t sim_clock_local(const struct sim_clock *c)
{
    uint64_t passed = *c->now_ns - c->born_ns;
    uint64_t shown =
        c->base_ns + passed + (uint64_t)((int64_t)(passed / 1000u) * c->ppm / 1000) + c->ahead_ns;
    return c->exact ? shown - shown % SIM_MS : shown;
}

/* Converts a local clock reading to the simulation's true time. Returns the true time at which the clock will
 * have reached local_ns. Returns the current true time if the clock has already reached local_ns. */
static inline uint64_t sim_clock_true(const struct sim_clock *c, uint64_t local_ns)
{
    uint64_t shown = sim_clock_local(c);
    if (local_ns == SIM_NEVER)
        return SIM_NEVER;
    if (local_ns <= shown)
        return *c->now_ns;
    uint64_t left = local_ns - shown;
    if (c->exact) /* both clocks show whole milliseconds at the same time */
        return *c->now_ns - *c->now_ns % SIM_MS + (left + SIM_MS - 1) / SIM_MS * SIM_MS;
    return *c->now_ns + left - (uint64_t)((int64_t)(left / 1000u) * c->ppm / 1000) + left / 10000u + 2000u;
}

#endif
