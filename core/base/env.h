/* env.h - time and randomness, passed in. Production fills it from the operating system, the simulator from a
 * seed.
 * Owns:    nothing.
 * Threads: `now_ns` and `wall_ms` any; `random` any (production) or the simulator's only thread.
 * Rule:    only incarnations, alarms and the age of request ids depend on the wall clock. */
#ifndef BASE_ENV_H
#define BASE_ENV_H

#include <stdbool.h>
#include <stdint.h>

struct env {
    uint64_t (*now_ns)(void *ctx);  /* monotonic */
    uint64_t (*wall_ms)(void *ctx); /* since 1970, for people and incarnations */
    uint64_t (*random)(void *ctx);  /* 64 unpredictable bits */
    void *ctx;
    bool simulated; /* state machines check their invariants after every step */
    /* Monotonic, and counts the time for which the machine was suspended. NULL: the same as now_ns. */
    uint64_t (*boot_ns)(void *ctx);
};

/* The operating system's clocks and getrandom. */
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
