/* sim_env.h - the environment of a simulated host: a clock, a random number generator, a log that writes to
 * the trace, and the scheduling of the host's threads.
 * Owns:    nothing.
 * Threads: one real thread steps all simulated threads of the host. */
#ifndef SIM_SIM_ENV_H
#define SIM_SIM_ENV_H

#include "base/env.h"
#include "base/log.h"
#include "sched/sched.h"
#include "sim/sim_clock.h"
#include "sim/sim_net.h"
#include "sim/sim_rand.h"
#include "sim/sim_trace.h"

/* A thread's pending work, cached at the last check. */
struct sim_ahead {
    uint64_t change; /* the cache is valid while this equals sim_env.change */
    uint64_t due_local_ns;
    bool ready;
};

struct sim_env {
    struct sim_clock clock;
    struct sim_rand rand;
    uint64_t wall_offset_ms;
    struct sim_trace *trace;
    const char *name; /* the host's name in the trace */
    bool silent;      /* the host appears dead to other hosts; its log is dropped */
    uint64_t frozen_until_ns;
    uint64_t busy_until_ns[THREADS_MAX];
    uint64_t change; /* counts events that may give a thread of the host work */
    struct sim_ahead ahead[THREADS_MAX];
    uint64_t stepped_ns; /* with an exact clock: the time of the last step */
    uint32_t turns;      /* with an exact clock: steps since all threads were last idle */
};

/* The clock starts at a random value and runs up to 0.25 % fast or slow. The wall clock has a different
 * offset in each incarnation of a host. All these values are drawn from the random number generator `run`.
 * The caller keeps ownership of `name`. */
void sim_env_init(struct sim_env *e, struct sim_rand *run, struct sim_trace *trace, const char *name);
/* Switches the host's clock to exact mode. Running code then takes negligible time, so time advances mainly
 * while all threads are waiting. */
void sim_env_be_exact(struct sim_env *e);
/* Returns the Unix time that a wall clock without an offset shows. */
uint64_t sim_env_true_wall_ms(const struct sim_env *e);
/* These functions return the env and log interfaces that the core uses. Both results point to `e`. */
struct env sim_env_of(struct sim_env *e);
struct log sim_env_log(struct sim_env *e, enum log_level level);

/* Returns the true time at which the thread next has work. If work is queued, the result is the current time.
 * Otherwise the result is the time at which a timer is due or data arrives at `station`. `station` is the
 * system thread's network endpoint, or NULL. The time is postponed while the thread is busy or frozen.
 * Returns SIM_NEVER if no work is pending. A result at or after `limit_ns` need not be exact. */
uint64_t sim_env_next(struct sim_env *e, uint32_t thread, struct worker *w, const struct sim_station *station,
                      uint64_t limit_ns);
/* Call this function after code outside the host has sent a message to one of the host's processes. */
static inline void sim_env_changed(struct sim_env *e)
{
    e->change++;
}
/* Runs one step of the thread, and marks the thread as busy for the simulated duration of that step. The
 * duration is usually microseconds, but occasionally much longer (as with garbage collection or preemption by
 * another program). */
void sim_env_step(struct sim_env *e, struct worker *w, struct sim_rand *run);

#endif
