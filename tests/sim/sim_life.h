/* sim_life.h - one life of one simulated host: the real core from rt to cluster, put together as core/host does it, without
 * threads, sockets and Lua.
 * Owns:    all of the core's objects of that host; the station on the network.
 * Threads: one steps them all. */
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
    struct map up; /* identities of the nodes it has been told are up */
    bool ending;   /* it is dead for all others; what it still does nobody sees */
    bool joined;
    bool cluster_stopped;
};

/* The host starts, with all others as seeds. */
struct sim_life *sim_life_new(struct sim *sim, int index);
/* As kill -9: from one moment to the next nobody is there. Frees it. */
void sim_life_crash(struct sim_life *l);
/* When thread i next has something to do, SIM_NEVER; not before limit_ns it does not matter when. */
uint64_t sim_life_next(struct sim_life *l, uint32_t i, uint64_t limit_ns);
void sim_life_step(struct sim_life *l, uint32_t i);
/* A pid of one host as another one names it. */
struct pid sim_life_translate(struct sim_life *from, struct pid pid, struct sim_life *to);
/* Pids of its supervisors, `cap` at most; without `out` only how many there are. */
size_t sim_life_supervisors(struct sim_life *l, bool roots, struct pid *out, size_t cap);

/* The supervisor with this pid of its own; NULL when there is none. */
struct supervisor *sim_life_supervisor(struct sim_life *l, struct pid pid);

static inline struct thread *sim_life_thread(struct sim_life *l, uint32_t i)
{
    return &l->sched.workers[i]->thread;
}

#endif
