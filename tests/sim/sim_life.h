/* sim_life.h - one simulated host, from its start until it stops or crashes. It runs the real core, from rt
 * to cluster, assembled as in core/host but without threads, sockets or Lua.
 * Owns:    all of the host's core objects, and its station on the simulated network.
 * Threads: one thread steps all hosts. */
#ifndef TESTS_SIM_LIFE_H
#define TESTS_SIM_LIFE_H

#include "base/map.h"
#include "cluster/cluster.h"
#include "sched/sched.h"
#include "sim.h"
#include "sim/sim_env.h"
#include "supervisor/driver.h"

#define SIM_WORKERS 2u
#define SIM_THREADS (SIM_WORKERS + 1)

struct supervisor;

struct sim_life {
    struct sim *sim;
    int index;
    uint32_t number;
    char id[32];
    char name[8];
    struct sim_env own;
    struct env env;
    struct log log;
    struct rt rt;
    struct sched sched;
    struct cluster *cluster;
    struct driver driver;
    struct sim_station *station;
    struct list clients;
    struct map up; /* the nodes that have been reported to this host as up */
    bool ending;   /* the other hosts see this host as dead, and its remaining actions are invisible */
    bool joined;
    bool cluster_stopped;
};

/* Starts a host, with all other hosts as its seeds. */
struct sim_life *sim_life_new(struct sim *sim, int index);
/* Crashes the host instantly, like kill -9, and frees it. */
void sim_life_crash(struct sim_life *l);
/* Returns the time at which thread i next has work, or SIM_NEVER. A result at or after limit_ns need not be
 * exact. */
uint64_t sim_life_next(struct sim_life *l, uint32_t i, uint64_t limit_ns);
void sim_life_step(struct sim_life *l, uint32_t i);
/* Converts a pid from one host's representation to another's. */
struct pid sim_life_translate(struct sim_life *from, struct pid pid, struct sim_life *to);
/* Stores up to `cap` pids of the host's supervisors in `out`. If `out` is NULL, only counts the
 * supervisors. */
size_t sim_life_supervisors(struct sim_life *l, bool roots, struct pid *out, size_t cap);

/* Returns the host's supervisor with this pid, or NULL. */
struct supervisor *sim_life_supervisor(struct sim_life *l, struct pid pid);

static inline struct thread *sim_life_thread(struct sim_life *l, uint32_t i)
{
    return &l->sched.workers[i]->thread;
}

#endif
