/* sim_run.h - one run of `dozor sim`: complete hosts in one thread, with clocks and a network that are
 * determined by a seed.
 * Owns:    all state of the run. Crashed hosts are not freed, because the OS process exits with the run.
 * Threads: one.
 * Fails:   if a check is violated, the run fails with a message.
 * A run has four phases: storm (faults are injected), calm (the faults have healed), settled (the checks of
 * dozor.sim must pass) and end (every host is stopped gracefully). With --upgrade, the storm includes a
 * rolling upgrade, and normally its rollback. */
#ifndef CLI_SIM_RUN_H
#define CLI_SIM_RUN_H

#include <stdint.h>
#include "api/host.h"
#include "cli/boot.h"
#include "sim/sim_disk.h"
#include "sim/sim_env.h"
#include "sim/sim_faults.h"
#include "vm/hooks/crashes.h"

/* The default length of the calm phase. This is long enough to detect failures, to reconnect (attempts are up
 * to 30 s apart), and to stop superseded copies. */
#define SIM_CALM_MS 60000u

/* One version of the code for `dozor sim --upgrade`. Its nodes run with `dir_fd` as the working directory, so
 * all relative paths lead to that version's files. */
struct sim_code {
    const char *name; /* "old" or "new" */
    int dir_fd;
    const struct up_settings *up;
};

struct sim_options {
    uint64_t seed;
    uint64_t storm_ms;
    uint64_t calm_ms;
    unsigned kinds; /* the kinds of faults to inject */
    bool swarm;     /* the seed chooses `store_connections`, unless the config sets it */
    bool trace;
    const struct up_settings *up; /* the cluster config, with its paths resolved */
    const struct string_list *behaviors;
    const char *dir;                            /* the directory of the script or of the config */
    const struct sim_code *old_code, *new_code; /* NULL without --upgrade; both list the same nodes */
    bool skips_rollback;
    /* For sim_run_alone: */
    const char *code;
    const struct string_list *args;
    struct coverage *coverage; /* may be NULL */
};

enum sim_phase { SIM_STORM, SIM_CALM, SIM_SETTLED, SIM_END, SIM_ALONE };

struct sim_node;

/* A check that a script registered with dozor.sim.check. */
struct sim_checked {
    const struct sim_node *node; /* the incarnation of the node that registered the check */
    char *name;
    uint64_t held; /* times the check has passed since the settled phase began */
};

struct sim_run {
    struct sim_options options;
    struct sim_rand rand;
    uint64_t now_ns;
    struct sim_trace trace;
    struct sim_net *net;
    struct sim_faults faults;
    char fault_names[128];                 /* see vm_simulation.faults */
    struct sim_node *nodes[SIM_HOSTS_MAX]; /* NULL: the node is down */
    uint64_t database_users;               /* a bit mask of the hosts whose store is the shared database */
    struct sim_disk disks[SIM_HOSTS_MAX];  /* the users of the database share the element of the first one */
    struct sim_disk leases[SIM_HOSTS_MAX]; /* indexed like `disks` */
    struct sim_disk deaths[SIM_HOSTS_MAX]; /* indexed like `disks` */
    struct sim_disk wills[SIM_HOSTS_MAX];  /* one for each host */
    uint64_t store_broken_until_ns[SIM_HOSTS_MAX];
    uint64_t store_hung_until_ns[SIM_HOSTS_MAX];
    uint32_t hung_connections[SIM_HOSTS_MAX];        /* see vm_simulation.hangs */
    struct sim_disk notes;                           /* values given to dozor.sim.remember */
    struct sim_disk stubs;                           /* stubs installed by test.stub and test.http */
    const struct sim_code *installed[SIM_HOSTS_MAX]; /* the code that each host runs at its next start */
    const struct sim_code *entered;                  /* the code whose directory is the working directory */
    const char *deployment;                          /* "upgrade" or "rollback"; NULL before the upgrade */
    uint32_t lives;
    enum sim_phase phase;
    struct sim_checked *checked;
    uint32_t checked_count;
    struct crash_tally crashes;
    bool failed;
    /* For `dozor test`: bit masks of the nodes to switch on or off after the current step, and the log output
     * since the last read. */
    uint64_t switched_on, switched_off;
    struct buf log;
    struct term_copy attributes[SIM_HOSTS_MAX]; /* for `dozor test`: what test.start_node has given */
    /* For `dozor test`: the paths that the tests have given to dozor.load_plugin. */
    struct string_list plugins;
    uint64_t wall_shift_ms; /* what vm_simulation.set_wall_ms has added to the wall clocks, modulo 2^64 */
};

/* One incarnation of a simulated host. */
struct sim_node {
    struct sim_run *run;
    int index;
    const struct sim_code *code; /* NULL without --upgrade */
    const struct up_settings *up;
    const struct up_node *config;
    struct sim_env own;
    struct vm_simulation simulation;
    dz_host *host;
    struct boot boot;
    struct sim_station *station; /* NULL: not in a cluster */
    uint16_t listen_port;
    bool dead;     /* the host has crashed and is no longer running */
    bool finished; /* the host has completed its graceful shutdown */
    int exit_code;
};

/* Returns 0, or 1 if a check failed. Sets *hash to the hash of the run's trace. */
int sim_run_once(const struct sim_options *options, uint64_t *hash);
/* Runs Lua code on the first node, without faults and with exact clocks, until the code shuts that node down.
 * The Lua code controls when other nodes start and crash. Returns the first node's exit code. */
int sim_run_alone(const struct sim_options *options);
/* Returns the simulated duration of a run. */
uint64_t sim_run_ms(const struct sim_options *options);
void sim_run_fail(struct sim_run *run, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Starts a host, which joins the cluster and runs its script. */
struct sim_node *sim_node_new(struct sim_run *run, int index);
/* Crashes a host without notifying the other hosts. */
void sim_node_crash(struct sim_node *n);
/* Returns the earliest time at which a thread of the node has work, and sets *thread to that thread. Returns
 * SIM_NEVER if no thread has work. */
uint64_t sim_node_next(struct sim_node *n, uint32_t *thread);
void sim_node_step(struct sim_node *n, uint32_t thread);

#endif
