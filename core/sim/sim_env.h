/* sim_env.h - what a simulated host has instead of the world: a clock, chance, a log that goes into the
 * trace, and when its threads come to their turns.
 * Owns:    nothing.
 * Threads: one steps all of the host's. */
#ifndef SIM_SIM_ENV_H
#define SIM_SIM_ENV_H

#include "base/env.h"
#include "base/log.h"
#include "sched/sched.h"
#include "sim/sim_clock.h"
#include "sim/sim_net.h"
#include "sim/sim_rand.h"
#include "sim/sim_trace.h"

/* The work that a thread had ahead when it was last looked at. */
struct sim_ahead {
    uint64_t change; /* good while sim_env.change is the same */
    uint64_t due_local_ns;
    bool ready;
};

struct sim_env {
    struct sim_clock clock;
    struct sim_rand rand;
    uint64_t wall_offset_ms;
    struct sim_trace *trace;
    const char *name; /* the host's, in the trace */
    bool silent;      /* dead for all others; its log is dropped */
    uint64_t frozen_until_ns;
    uint64_t busy_until_ns[THREADS_MAX];
    uint64_t change; /* counts events that may give a thread of the host work */
    struct sim_ahead ahead[THREADS_MAX];
    uint64_t stepped_ns; /* with an exact clock: the last turn, */
    uint32_t turns;      /* and how many there were since all had nothing to do */
};

/* The clock starts anywhere and runs up to 0.25 % too fast or too slow, and the wall clocks of one host's
 * lives disagree: all of it by the chance of the run. `name` stays the caller's. */
void sim_env_init(struct sim_env *e, struct sim_rand *run, struct sim_trace *trace, const char *name);
/* From now on its clock is exact, and turns take no time to speak of: it passes while everybody waits. */
void sim_env_be_exact(struct sim_env *e);
/* As the core wants them; both point to `e`. */
struct env sim_env_of(struct sim_env *e);
struct log sim_env_log(struct sim_env *e, enum log_level level);

/* When the thread next has something to do, by the true clock: now while something waits, else when its
 * timers are due or something comes to its station (the system thread's, NULL: none); later while it is busy
 * or frozen. SIM_NEVER when nothing is ahead; not before `limit_ns` it does not matter when. */
uint64_t sim_env_next(struct sim_env *e, uint32_t thread, struct worker *w, const struct sim_station *station,
                      uint64_t limit_ns);
/* Something was sent to a process of the host from outside of its turns. */
static inline void sim_env_changed(struct sim_env *e)
{
    e->change++;
}
/* One turn of the thread, and how long it is busy with it: microseconds, now and then much longer (a
 * collection, another program). */
void sim_env_step(struct sim_env *e, struct worker *w, struct sim_rand *run);

#endif
