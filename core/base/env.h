/* env.h - an injectable source of time and randomness. In production the values come from the operating
 * system; the simulator derives them from a seed.
 * Threads: any thread may call `now_ns` and `wall_ms`. In production, any thread may also call `random`; in a
 *          simulation, only the simulator's thread may call it.
 * Rule:    only incarnations, alarms and the age of request ids depend on the wall clock. */
#ifndef BASE_ENV_H
#define BASE_ENV_H

#include <stdint.h>

struct env {
    uint64_t (*now_ns)(void *ctx);  /* monotonic */
    uint64_t (*wall_ms)(void *ctx); /* since 1970; for display and for incarnations */
    uint64_t (*random)(void *ctx);  /* 64 unpredictable bits */
    void *ctx;
    bool simulated; /* if true, state machines check their invariants after every step */
    /* A monotonic clock that includes the time during which the machine was suspended. If NULL, now_ns is
     * used. */
    uint64_t (*boot_ns)(void *ctx);
};

/* Fills `env` with the operating system's clocks and getrandom. */
void env_system(struct env *env);

static inline uint64_t env_now_ns(const struct env *env)
{
    return env->now_ns(env->ctx);
}
static inline uint64_t env_now_ms(const struct env *env)
{
    return env->now_ns(env->ctx) / 1000000u;
}
static inline uint64_t env_boot_ns(const struct env *env)
{
    return (env->boot_ns ? env->boot_ns : env->now_ns)(env->ctx);
}
static inline uint64_t env_wall_ms(const struct env *env)
{
    return env->wall_ms(env->ctx);
}
static inline uint64_t env_random(const struct env *env)
{
    return env->random(env->ctx);
}

#endif
