/* sim_run.h - one run of `dozor sim`: whole hosts in one thread, on clocks and a network that a seed decides.
 * Owns:    everything of the run; hosts that crashed are left as they stand, for the process ends with the
 *          run.
 * Threads: one.
 * Fails:   what is not true of the run makes it fail, in words.
 * A run has four phases: the storm (faults come), the calm (they have healed), settled (the checks of
 * dozor.sim must hold), the end (every host is stopped in order). */
#ifndef CLI_SIM_RUN_H
#define CLI_SIM_RUN_H

#include <stdbool.h>
#include <stdint.h>
#include "api/host.h"
#include "cli/boot.h"
#include "sim/sim_disk.h"
#include "sim/sim_env.h"
#include "sim/sim_faults.h"

/* The default calm: time for failure detection, for redials up to 30 s apart, and for superseded copies to stop. */
#define SIM_CALM_MS 60000u

struct sim_options {
    uint64_t seed;
    uint64_t storm_ms;
    uint64_t calm_ms;
    unsigned kinds; /* of faults */
    bool trace;
    const struct up_settings *up; /* the cluster; its paths are complete */
    const struct string_list *behaviors;
    const char *dir; /* the script's, or the config's */
    /* For sim_run_alone: */
    const char *code;
    const struct string_list *args;
};

enum sim_phase { SIM_STORM, SIM_CALM, SIM_SETTLED, SIM_END, SIM_ALONE };

struct sim_node;

/* A check that a script gave to dozor.sim.check. */
struct sim_checked {
    const struct sim_node *node; /* the life it was said in */
    char *name;
    uint64_t held; /* how often, since all has settled */
};

struct sim_run {
    struct sim_options options;
    struct sim_rand rand;
    uint64_t now_ns;
    struct sim_trace trace;
    struct sim_net *net;
    struct sim_faults faults;
    struct sim_node *nodes[SIM_HOSTS_MAX]; /* NULL: down */
    struct sim_disk disks[SIM_HOSTS_MAX];  /* with a database for all it is the first */
    struct sim_disk leases[SIM_HOSTS_MAX]; /* the same */
    struct sim_disk deaths[SIM_HOSTS_MAX]; /* the same */
    struct sim_disk wills[SIM_HOSTS_MAX];  /* one for each host */
    uint64_t store_broken_until_ns[SIM_HOSTS_MAX];
    struct sim_disk notes; /* values given to dozor.sim.remember */
    struct sim_disk stubs; /* what test.stub and test.http have replaced */
    uint32_t lives;
    enum sim_phase phase;
    struct sim_checked *checked;
    uint32_t checked_count;
    bool failed;
    /* Of `dozor test`: nodes to switch on or off after this turn, as bits, and the log since it was last
     * read. */
    uint64_t switched_on, switched_off;
    struct buf log;
};

/* One life of a simulated host. */
struct sim_node {
    struct sim_run *run;
    int index;
    const struct up_node *config;
    struct sim_env own;
    struct vm_simulation simulation;
    dz_host *host;
    struct boot boot;
    struct sim_station *station; /* NULL: in no cluster */
    uint16_t listen_port;
    bool dead;     /* crashed: it does nothing any more */
    bool finished; /* its orderly stop is through */
    int exit_code;
};

/* 0, or 1 when something was not true; *hash is that of the run's trace. */
int sim_run_once(const struct sim_options *options, uint64_t *hash);
/* No faults: Lua code runs on the first node until it shuts that down, and says when others start and crash. Clocks are
 * exact. Gives its exit code. */
int sim_run_alone(const struct sim_options *options);
/* How much time goes by in it. */
uint64_t sim_run_ms(const struct sim_options *options);
void sim_run_fail(struct sim_run *run, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* The host starts, joins, runs its script. */
struct sim_node *sim_node_new(struct sim_run *run, int index);
/* Ends a host without any notice to the others. */
void sim_node_crash(struct sim_node *n);
/* When its next thread has something to do, and which; SIM_NEVER. */
uint64_t sim_node_next(struct sim_node *n, uint32_t *thread);
void sim_node_step(struct sim_node *n, uint32_t thread);

#endif
