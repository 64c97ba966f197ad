/* backoff.h - how long to wait before the next restart of a child.
 * Threads: any; everything here is pure. */
#ifndef SUPERVISOR_MACHINE_BACKOFF_H
#define SUPERVISOR_MACHINE_BACKOFF_H

#include <stdint.h>

struct backoff {
    uint64_t first_ms; /* 0 disables backoff: the child restarts immediately */
    uint64_t max_ms;   /* TIME_INFINITY for no maximum; even then, a delay never exceeds a year */
    double factor;     /* >= 1 */
    double jitter;     /* 0..1: the maximum fraction by which the delay is shortened or lengthened */
    uint64_t reset_after_ms;
};

/* Returns the delay before a restart. `step` is the number of consecutive restarts so far (0 for the first
 * restart). `random` is 64 unpredictable bits. The delay is randomly scaled by a factor between 1 - jitter
 * and 1 + jitter, and never exceeds max_ms. */
uint64_t backoff_delay(const struct backoff *backoff, uint32_t step, uint64_t random);

/* Returns the backoff step for the next restart of a child that ran for `ran_ms`. The step is reset to 0 if
 * the child ran for at least reset_after_ms. */
uint32_t backoff_step_after(const struct backoff *backoff, uint32_t step, uint64_t ran_ms);

#endif
