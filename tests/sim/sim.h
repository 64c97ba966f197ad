/* sim.h - one run of the simulator: the hosts, the network, the clock and the random number generator.
 * Owns:    all of these.
 * Threads: one; the threads of all hosts are stepped in an order that the seed determines.
 * A run has three phases. In the storm, the workload runs and faults are injected. In the calm, all faults
 * are repaired, children stop failing and clients finish. In the final phase, every supervisor and host is
 * stopped, and nothing may be leaked. */
#ifndef TESTS_SIM_H
#define TESTS_SIM_H

#include "sim_check.h"
#include "sim_intensity.h"
#include "sim/sim_net.h"
#include "sim/sim_rand.h"
#include "sim/sim_trace.h"

struct sim_life;

struct sim_options {
    uint64_t seed;
    unsigned hosts;
    uint64_t time_ms; /* duration of the storm (the phase with faults) */
    bool trace;
    bool faults;
    bool load;
    /* While faults are injected, an allocation fails about once per this many steps; 0: never. */
    unsigned scarce;
    /* For batches of runs: a successful run prints nothing, and no trace or hash is needed. */
    bool quiet;
};

enum sim_phase { SIM_STORM, SIM_CALM, SIM_END };

struct sim {
    struct sim_options options;
    struct sim_rand rand;
    /* A separate generator, so that runs without allocation failures are unaffected. */
    struct sim_rand scarcity;
    uint64_t now_ns;
    uint64_t alloc_failed_ns; /* the time of the last turn in which an allocation failed; 0: none has */
    struct sim_trace trace;
    struct sim_net *net;
    struct sim_check check;
    struct sim_intensity intensity;
    struct sim_life *lives[SIM_HOSTS_MAX]; /* NULL: the host is down */
    uint32_t life_count;
    uint64_t names; /* number of names assigned to children so far */
    enum sim_phase phase;
    bool failed;
};

/* Returns 0 if all invariants held. Prints any failures, and then the hash of the run. `hash` may be NULL. */
int sim_run(const struct sim_options *options, uint64_t *hash);
/* Returns the simulated duration of a run with these options. */
uint64_t sim_simulated_ms(const struct sim_options *options);
/* Reports that an invariant was violated. */
void sim_fail(struct sim *sim, const char *format, ...) __attribute__((format(printf, 2, 3)));
#define sim_note(sim, ...)                                                                                   \
    do {                                                                                                     \
        if (sim_trace_records_notes(&(sim)->trace))                                                          \
            sim_trace_note(&(sim)->trace, __VA_ARGS__);                                                      \
    } while (0)

#endif
