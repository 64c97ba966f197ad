/* sim_faults.h - what goes wrong in a simulated cluster: one trouble after another, each for a while.
 * Owns:    when each trouble ends.
 * Threads: one. */
#ifndef SIM_SIM_FAULTS_H
#define SIM_SIM_FAULTS_H

#include "sim/sim_net.h"
#include "sim/sim_trace.h"

enum sim_fault {
    SIM_CUT,       /* two hosts lose their connections */
    SIM_STALL,     /* nothing gets through from one host to another, and nobody is told */
    SIM_PARTITION, /* the same between two groups, one way or both */
    SIM_FREEZE,    /* a host does nothing for a while */
    SIM_CRASH,     /* a host is gone from one moment to the next, and comes back later */
    SIM_SLOW,      /* from now on a way takes longer */
    SIM_POWER,     /* a host, or all of them, crash with their disks */
    SIM_STORE,     /* a host, or all of them, cannot use the store for a while */
    SIM_TANGLE,    /* each way between two hosts is blocked or not, by chance */
    SIM_STOP,      /* a host stops gracefully and starts again, as in a rolling restart */
    SIM_DRIFT,     /* clocks run up to 5 % too fast or too slow; the world applies this when a host starts */
    SIM_FAULTS
};
#define SIM_ALL_FAULTS  ((1u << SIM_FAULTS) - 1)
#define SIM_CORE_FAULTS ((1u << SIM_POWER) - 1) /* those for hosts without Lua and without a store */
#define SIM_PAIR_FAULTS                                                                                      \
    (1u << SIM_CUT | 1u << SIM_STALL | 1u << SIM_PARTITION | 1u << SIM_SLOW |                                \
     1u << SIM_TANGLE) /* for two hosts or more */

/* "cut", ...; NULL behind the last. */
const char *sim_fault_name(unsigned fault);

/* The hosts, as far as faults are concerned. */
struct sim_world {
    void *ctx;
    unsigned hosts;
    unsigned kinds; /* 1 << enum sim_fault */
    const uint64_t *now_ns;
    struct sim_rand *rand;
    struct sim_net *net;
    struct sim_trace *trace;
    bool (*is_up)(void *ctx, int host);
    void (*freeze)(void *ctx, int host, uint64_t until_ns);
    void (*crash)(void *ctx, int host, bool power_cut);
    void (*start)(void *ctx, int host);
    void (*break_store)(void *ctx, int host, uint64_t until_ns); /* NULL without SIM_STORE */
    void (*stop)(void *ctx, int host); /* NULL without SIM_STOP; the world calls sim_faults_stopped later */
    void (*troubled)(void *ctx);       /* something began or ended now */
};

struct sim_faults {
    struct sim_world world;
    uint64_t soonest_ns;                             /* of all that follows */
    uint64_t next_ns;                                /* the next trouble */
    uint64_t until_ns[SIM_HOSTS_MAX][SIM_HOSTS_MAX]; /* a blocked way opens again */
    uint64_t back_ns[SIM_HOSTS_MAX];                 /* a host that is down comes back */
    int stopping;                                    /* the host that is stopping gracefully, or -1 */
};

void sim_faults_init(struct sim_faults *f, const struct sim_world *world);
/* When something begins or ends. */
static inline uint64_t sim_faults_next(const struct sim_faults *f)
{
    return f->soonest_ns;
}
void sim_faults_step(struct sim_faults *f);
/* A host that went by itself comes back then. */
void sim_faults_bring_back(struct sim_faults *f, int host, uint64_t at_ns);
/* A host has ended. Returns true if SIM_STOP had asked it to; it then starts again after a while. */
bool sim_faults_stopped(struct sim_faults *f, int host);
/* Ends all faults, and begins no new ones. */
void sim_faults_heal(struct sim_faults *f);

#endif
