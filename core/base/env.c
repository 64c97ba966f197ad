#include "base/env.h"

#include <errno.h>
#include <stddef.h>
#include <sys/random.h>
#include <time.h>

#include "base/assert.h"

static uint64_t read_ns(clockid_t clock)
{
    struct timespec t;
    ASSERT(clock_gettime(clock, &t) == 0);
    return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

static uint64_t system_now_ns(void *ctx)
{
    (void)ctx;
    return read_ns(CLOCK_MONOTONIC);
}

static uint64_t system_boot_ns(void *ctx)
{
    (void)ctx;
    return read_ns(CLOCK_BOOTTIME);
}

static uint64_t system_wall_ms(void *ctx)
{
    (void)ctx;
    struct timespec t;
    ASSERT(clock_gettime(CLOCK_REALTIME, &t) == 0);
    return (uint64_t)t.tv_sec * 1000u + (uint64_t)t.tv_nsec / 1000000u;
}

static uint64_t system_random(void *ctx)
{
    (void)ctx;
    uint64_t v;
    ssize_t got;

    /* Reads of up to 256 bytes are never short. Only the wait for entropy after boot can be interrupted. */
    do
        got = getrandom(&v, sizeof v, 0);
    while (got < 0 && errno == EINTR);
    ASSERT(got == (ssize_t)sizeof v);
    return v;
}

void env_system(struct env *env)
{
    env->now_ns = system_now_ns;
    env->boot_ns = system_boot_ns;
    env->wall_ms = system_wall_ms;
    env->random = system_random;
    env->ctx = NULL;
    env->simulated = false;
}
