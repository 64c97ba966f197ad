/* sim_faults.h - injects faults into a simulated cluster, one after another, each for a limited time.
 * Owns:    the end time of each fault.
 * Threads: one. */
#ifndef SIM_SIM_FAULTS_H
#define SIM_SIM_FAULTS_H

#include "sim/sim_net.h"
#include "sim/sim_trace.h"

enum sim_fault {
    SIM_CUT,       /* two hosts lose their connections */
    SIM_STALL,     /* traffic from one host to another is blocked, with no error reported */
    SIM_PARTITION, /* like SIM_STALL, between two groups, in one direction or both */
    SIM_FREEZE,    /* a host is paused for a while */
    SIM_CRASH,     /* a host stops abruptly and restarts later */
    SIM_SLOW,      /* the latency from one host to another increases from now on */
    SIM_POWER,     /* one host or all hosts lose power, and may lose unflushed disk writes */
    SIM_STORE,     /* one host or all hosts cannot use the store for a while */
    SIM_TANGLE,    /* each direction between two hosts is blocked or left open at random */
    SIM_STOP,      /* a host stops gracefully and starts again, as in a rolling restart */
    SIM_DRIFT,     /* clocks run up to 5 % too fast or too slow; applied when a host starts */
    SIM_HANG,      /* a host's connection for records hangs, while its connection for the lease works */
    SIM_FAULTS
};
#define SIM_ALL_FAULTS  ((1u << SIM_FAULTS) - 1)
#define SIM_CORE_FAULTS ((1u << SIM_POWER) - 1) /* faults for hosts without Lua or a store */
/* The faults that need at least two hosts. */
#define SIM_PAIR_FAULTS                                                                                      \
    (1u << SIM_CUT | 1u << SIM_STALL | 1u << SIM_PARTITION | 1u << SIM_SLOW | 1u << SIM_TANGLE)

/* Returns the name of a fault, such as "cut", or NULL if `fault` is out of range. */
const char *sim_fault_name(unsigned fault);

/* Returns the subset of `kinds` that a run with this seed uses in swarm testing. Every third seed, starting
 * with 1, gets only faults that lose nothing: graceful stops, and perhaps latency and drift. */
unsigned sim_faults_subset(unsigned kinds, uint64_t seed);

/* The interface through which faults act on the hosts. */
struct sim_world {
    void *ctx;
    unsigned hosts;
    unsigned kinds; /* enabled faults: a mask of 1 << enum sim_fault */
    const uint64_t *now_ns;
    struct sim_rand *rand;
    struct sim_net *net;
    struct sim_trace *trace;
    bool (*is_up)(void *ctx, int host);
    void (*freeze)(void *ctx, int host, uint64_t until_ns);
    void (*crash)(void *ctx, int host, bool power_cut);
    void (*start)(void *ctx, int host);
    void (*break_store)(void *ctx, int host, uint64_t until_ns); /* NULL without SIM_STORE */
    /* Makes the host's current connection for records hang forever. NULL without SIM_HANG. */
    void (*hang_connection)(void *ctx, int host);
    /* Hangs the host's current and new connections for records until `until_ns`. NULL without SIM_HANG. */
    void (*hang_store)(void *ctx, int host, uint64_t until_ns);
    void (*stop)(void *ctx, int host); /* NULL without SIM_STOP; must later call sim_faults_stopped */
    void (*troubled)(void *ctx);       /* called when a fault begins or ends */
};

struct sim_faults {
    struct sim_world world;
    uint64_t soonest_ns;                             /* the earliest of the times below */
    uint64_t next_ns;                                /* when the next fault begins */
    uint64_t until_ns[SIM_HOSTS_MAX][SIM_HOSTS_MAX]; /* when each blocked direction reopens */
    uint64_t back_ns[SIM_HOSTS_MAX];                 /* when each host that is down restarts */
    int stopping;                                    /* the host that is stopping gracefully, or -1 */
};

void sim_faults_init(struct sim_faults *f, const struct sim_world *world);
/* Returns the next time at which a fault begins or ends. */
static inline uint64_t sim_faults_next(const struct sim_faults *f)
{
    return f->soonest_ns;
}
void sim_faults_step(struct sim_faults *f);
/* Schedules a host that exited on its own to restart at `at_ns`. */
void sim_faults_bring_back(struct sim_faults *f, int host, uint64_t at_ns);
/* Stops a host gracefully, as SIM_STOP does. Does nothing if the host is down, or if a host is still stopping
 * or has not started again. */
void sim_faults_stop(struct sim_faults *f, int host);
/* Call this function when a host has stopped. Returns true if sim_faults_stop requested the stop; the host
 * then restarts after a delay. */
bool sim_faults_stopped(struct sim_faults *f, int host);
/* Ends all faults and injects no new ones. */
void sim_faults_heal(struct sim_faults *f);

#endif
