/* sim.c - `dozor sim`: runs a cluster under the simulator, once for each seed. lua/dozor/cli/sim.lua starts
 * one OS process per run, which executes this command again with `--one SEED`.
 * Threads: the main thread.
 * Fails:   with exit code 2 after a usage error, and 1 if a run fails. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/ascii.h"
#include "base/err.h"
#include "cli/check_config.h"
#include "cli/cli.h"
#include "cli/node_config.h"
#include "cli/sim_run.h"
#include "term/build.h"

#define JOBS_MAX   64u
#define DAY_MS     (24u * 3600u * 1000u)
#define PATH_BYTES 4096
#define HASH_FD    3 /* the descriptor to which a run's process writes its trace hash */

struct sim {
    struct sim_options run;
    struct up_settings up;
    const char *old_dir; /* --upgrade */
    struct up_settings old_up;
    struct sim_code old_code, new_code;
    struct string_list behaviors;
    char dir[PATH_BYTES];
    uint64_t runs, first, nodes, jobs;
    bool single; /* --seed */
    bool replay;
    bool has_faults; /* --faults */
    bool stop;       /* --stop */
    bool here;       /* --one: this process executes a single run */
    int argc;
    char **argv;
};

/* --- options --- */

static int parse_seed(void *ctx, const char *value, struct buf *why)
{
    struct sim *sim = ctx;
    sim->single = true;
    return cli_parse_number(&sim->first, value, 0, UINT64_MAX, why);
}

static bool find_fault(const char *word, size_t len, unsigned *kind)
{
    const char *name;
    for (*kind = 0; (name = sim_fault_name(*kind)) != NULL; ++*kind)
        if (ascii_equals(word, len, name))
            return true;
    return false;
}

static int parse_faults(void *ctx, const char *value, struct buf *why)
{
    struct sim *sim = ctx;
    unsigned kind;
    sim->has_faults = true;
    sim->run.kinds = 0;
    if (strcmp(value, "none") == 0)
        return OK;

    while (*value) {
        size_t len = strcspn(value, ",");
        if (!find_fault(value, len, &kind)) {
            buf_printf(why,
                       "unknown fault '%.*s'; expected cut, stall, partition, freeze, crash, slow, power, "
                       "store, tangle, stop, drift, hang or none",
                       (int)len, value);
            return ERR_CONFIG;
        }

        sim->run.kinds |= 1u << kind;
        value += len + (value[len] == ',');
    }
    return OK;
}

static int parse_behaviors(void *ctx, const char *value, struct buf *why)
{
    return cli_parse_directory(&((struct sim *)ctx)->behaviors, value, why);
}

static int parse_upgrade(void *ctx, const char *value, struct buf *why)
{
    if (!cli_is_directory(value)) {
        buf_printf(why, "%s is not a directory; expected a checkout of the old version", value);
        return ERR_CONFIG;
    }
    ((struct sim *)ctx)->old_dir = value;
    return OK;
}

static int parse_one(void *ctx, const char *value, struct buf *why)
{
    struct sim *sim = ctx;
    sim->here = true;
    return cli_parse_number(&sim->run.seed, value, 0, UINT64_MAX, why);
}

static const struct cli_option sim_options[] = {
    {"--runs", "N", "number of runs, each with a different seed (default 100)",
     .offset = offsetof(struct sim, runs), .least = 1, .most = UINT32_MAX},
    {"--first", "S", "seed of the first run (default 1)", .offset = offsetof(struct sim, first),
     .most = UINT64_MAX},
    {"--seed", "S", "run only this seed", .take = parse_seed},
    {"--stop", NULL, "stop after the first failed run", .offset = offsetof(struct sim, stop)},
    {"--trace", NULL, "print a trace of the run's events", .offset = offsetof(struct sim, run.trace)},
    {"--replay", NULL, "run the seed twice and check that both runs are identical",
     .offset = offsetof(struct sim, replay)},
    {"--time-ms", "MS", "simulated time during which faults are injected (default 30000)",
     .offset = offsetof(struct sim, run.storm_ms), .least = 1, .most = DAY_MS},
    {"--calm-ms", "MS", "simulated time allowed for recovery before the checks run (default 60000)",
     .offset = offsetof(struct sim, run.calm_ms), .least = 1, .most = DAY_MS},
    {"--faults", "KIND,...",
     "faults to inject: cut, stall, partition, freeze, crash, slow, power, store, tangle, stop, drift, "
     "hang or none (default: all)",
     .take = parse_faults},
    {"--swarm", NULL, "let each seed choose its own subset of the faults, and its store_connections",
     .offset = offsetof(struct sim, run.swarm)},
    {"--upgrade", "OLD_DIR",
     "start with the code in OLD_DIR, upgrade each node to the current directory's code, and roll back",
     .take = parse_upgrade},
    {"--no-rollback", NULL, "with --upgrade, stay on the new code, for example because it raises a version",
     .offset = offsetof(struct sim, run.skips_rollback)},
    {"--nodes", "N", "treat the file as a script and run it on this many nodes",
     .offset = offsetof(struct sim, nodes), .least = 1, .most = SIM_HOSTS_MAX},
    {"--behaviors", "DIR", "also search this directory for behaviours (may be repeated)",
     .take = parse_behaviors},
    {"--jobs", "N", "number of parallel runs (default: one per core)", .offset = offsetof(struct sim, jobs),
     .least = 1, .most = JOBS_MAX},
    {"--one", "S", NULL, .take = parse_one}, /* used by sim.lua for each run's process */
    {0},
};

/* --- the cluster --- */

/* Builds a config that runs the script on each of `nodes` nodes. */
static int make_config(const char *path, uint64_t nodes, struct up_settings *up)
{
    struct build b = BUILD_EMPTY;
    struct field_error error = {.message = ""};
    char id[32];

    build_map(&b, 1);
    build_key(&b, "nodes");
    build_array(&b, (uint32_t)nodes);
    for (uint64_t i = 1; i <= nodes; i++) {
        snprintf(id, sizeof id, "n%" PRIu64 "@127.0.0.1:%" PRIu64, i, 4000 + i);
        build_map(&b, 2);
        build_kstring(&b, "id", id);
        build_kstring(&b, "script", path);
    }

    int err = build_done(&b);
    err = err ? err : up_settings_read(up, b.buf->data, b.buf->len, &error);
    build_fini(&b);

    if (err)
        return cli_fail(EXIT_FAILED, "%s", error.message[0] ? error.message : err_text(err));
    return 0;
}

static int read_nodes(const struct sim *sim, const char *path, struct up_settings *up)
{
    struct buf value;
    buf_init(&value);
    int code = sim->nodes ? make_config(path, sim->nodes, up)
                          : cli_read_config(path, "; use --nodes N to run a script on N nodes", up, &value);
    code = code ? code : node_config_check(path, up, NULL, SECRET_OPTIONAL);
    if (!code && !sim->nodes && !sim->here) /* a run's process relies on the check by its parent */
        code = check_config_supervisors(
            &(struct config_check){path, &value, up, .is_start = true, .directories = sim->behaviors});
    buf_fini(&value);
    if (code)
        return code;

    if (up->node_count > SIM_HOSTS_MAX)
        return cli_fail(EXIT_FAILED, "%s: cannot simulate more than %d nodes", path, SIM_HOSTS_MAX);

    /* The working directory is searched last, so that it cannot hide a behaviour of the config. */
    int err = OK;
    for (size_t i = 0; i < up->node_count && !err && strcmp(sim->dir, ".") != 0; i++)
        err = string_list_push(&up->nodes[i].behaviors, "behaviors", strlen("behaviors"));
    return err ? cli_fail(EXIT_FAILED, "%s", err_text(err)) : 0;
}

static int read_cluster(struct sim *sim, const char *path)
{
    char beside[PATH_BYTES + 16];
    cli_directory_of(path, sim->dir, sizeof sim->dir);
    int code = read_nodes(sim, path, &sim->up);
    if (code)
        return code;

    snprintf(beside, sizeof beside, "%s/behaviors", sim->dir);
    int err = string_list_push(&sim->behaviors, beside, strlen(beside));
    return err ? cli_fail(EXIT_FAILED, "%s", err_text(err)) : 0;
}

/* --- the old version --- */

static bool is_same_cluster(const struct up_settings *a, const struct up_settings *b)
{
    bool same = a->node_count == b->node_count && strcmp(a->host.store, b->host.store) == 0;
    for (size_t i = 0; same && i < a->node_count; i++)
        same = strcmp(a->nodes[i].id, b->nodes[i].id) == 0;
    return same;
}

/* The caller has changed the working directory to that of the old version. */
static int read_old_cluster(struct sim *sim, const char *path)
{
    struct stat old_dir, new_dir;
    if (stat(sim->dir, &old_dir) != 0 || access(path, R_OK) != 0)
        return cli_fail(EXIT_FAILED, "--upgrade: %s/%s: %s; both versions need this file", sim->old_dir, path,
                        strerror(errno));
    if (fstatat(sim->new_code.dir_fd, sim->dir, &new_dir, 0) == 0 && old_dir.st_dev == new_dir.st_dev &&
        old_dir.st_ino == new_dir.st_ino)
        return cli_fail(
            EXIT_USAGE,
            "--upgrade: %s/%s is the new version's own file; expected a checkout of the old version",
            sim->old_dir, path);

    if (read_nodes(sim, path, &sim->old_up))
        return cli_fail(EXIT_FAILED, "--upgrade: cannot use the config in %s", sim->old_dir);
    if (!is_same_cluster(&sim->up, &sim->old_up))
        return cli_fail(EXIT_FAILED, "--upgrade: %s/%s must have the same node ids and the same store as %s",
                        sim->old_dir, path, path);
    return 0;
}

static int prepare_upgrade(struct sim *sim, const char *path)
{
    const int flags = O_RDONLY | O_DIRECTORY | O_CLOEXEC;
    if (path[0] == '/')
        return cli_fail(EXIT_USAGE, "--upgrade: %s must be a relative path, because it is also read in %s",
                        path, sim->old_dir);

    sim->old_code = (struct sim_code){"old", open(sim->old_dir, flags), &sim->old_up};
    sim->new_code = (struct sim_code){"new", open(".", flags), &sim->up};
    sim->run.old_code = &sim->old_code;
    sim->run.new_code = &sim->new_code;
    sim->run.kinds &= ~(1u << SIM_STOP); /* the deployment stops the nodes */
    sim->run.swarm |= !sim->has_faults;  /* so that some runs have no fault that could excuse a failed call */

    if (sim->new_code.dir_fd < 0 || sim->old_code.dir_fd < 0 || fchdir(sim->old_code.dir_fd) != 0)
        return cli_fail(EXIT_FAILED, "--upgrade: %s: %s", sim->old_dir, strerror(errno));
    int code = read_old_cluster(sim, path);
    if (fchdir(sim->new_code.dir_fd) != 0)
        return cli_fail(EXIT_FAILED, "cannot return to the current directory: %s", strerror(errno));
    return code;
}

/* --- one run, in this process --- */

static int run_here(struct sim *sim)
{
    uint64_t hash = 0;
    sim->run.up = &sim->up;
    sim->run.behaviors = &sim->behaviors;
    sim->run.dir = sim->dir;
    if (sim->run.swarm)
        sim->run.kinds = sim_faults_subset(sim->run.kinds, sim->run.seed);

    setvbuf(stdout, NULL, _IOLBF, 0); /* line-buffered, so that an aborted run loses no output */
    int failed = sim_run_once(&sim->run, &hash);
    fflush(stdout);

    int written = dprintf(HASH_FD, "%016" PRIx64, hash);
    /* Crashed hosts cannot be shut down, so the process exits without any cleanup. */
    _exit(written > 0 && !failed ? 0 : 1);
}

/* --- all runs, one OS process each --- */

static int run_all(const struct sim *sim)
{
    struct build b = BUILD_EMPTY;
    char first[24];
    snprintf(first, sizeof first, "%" PRIu64, sim->first);

    build_map(&b, 9);
    build_key(&b, "words");
    string_list_write(&b, &(struct string_list){sim->argv, (size_t)sim->argc});
    build_kstring(&b, "first", first);
    build_kint(&b, "runs", (int64_t)sim->runs);
    build_kint(&b, "jobs", (int64_t)sim->jobs);
    build_kint(&b, "run_ms", (int64_t)sim_run_ms(&sim->run));
    build_kbool(&b, "single", sim->single);
    build_kbool(&b, "replay", sim->replay);
    build_kbool(&b, "trace", sim->run.trace);
    build_kbool(&b, "stop", sim->stop);

    int code = cli_run_lua("dozor.cli.sim", &b);
    build_fini(&b);
    return code;
}

/* --- the command --- */

static int begin(struct sim *sim, const char *path)
{
    int code = 0;
    if (sim->replay && !sim->single)
        return cli_fail(EXIT_USAGE, "--replay requires --seed");
    if (sim->run.trace && !sim->single)
        return cli_fail(EXIT_USAGE, "--trace requires --seed");
    if (sim->run.skips_rollback && !sim->old_dir)
        return cli_fail(EXIT_USAGE, "--no-rollback requires --upgrade");
    if (access(path, R_OK) != 0)
        return cli_fail(EXIT_FAILED, "%s: %s", path, strerror(errno));

    code = read_cluster(sim, path);
    if (!code && sim->old_dir)
        code = prepare_upgrade(sim, path);

    if (!code && sim->here)
        return run_here(sim);
    return code ? code : run_all(sim);
}

static int sim_main(int argc, char **argv)
{
    struct sim sim;
    int first = 0;
    long cpus = sysconf(_SC_NPROCESSORS_ONLN);

    memset(&sim, 0, sizeof sim);
    sim.argc = argc;
    sim.argv = argv;
    sim.runs = 100;
    sim.first = 1;
    if (cpus < 1)
        sim.jobs = 1;
    else if (cpus > (long)JOBS_MAX)
        sim.jobs = JOBS_MAX;
    else
        sim.jobs = (uint64_t)cpus;
    sim.run.storm_ms = 30000;
    sim.run.calm_ms = SIM_CALM_MS;
    sim.run.kinds = SIM_ALL_FAULTS;

    int code = cli_parse(&cli_sim, argc, argv, &sim, NULL, &first);
    if (!code)
        code = begin(&sim, argv[first]);

    if (sim.run.old_code) {
        close(sim.old_code.dir_fd);
        close(sim.new_code.dir_fd);
    }
    up_settings_fini(&sim.old_up);
    up_settings_fini(&sim.up);
    string_list_fini(&sim.behaviors);
    return code < 0 ? 0 : code;
}

const struct cli_command cli_sim = {
    .name = "sim",
    .usage = "sim [OPTION...] CONFIG.lua",
    .summary = "run a cluster under simulated faults",
    .help =
        "Simulates a cluster many times. In each run, a seed determines the clocks, the network and all\n"
        "random choices. Connections break, clocks drift, stores fail, and nodes stall, freeze, crash,\n"
        "restart and lose power. After the faults stop, every check registered with dozor.sim.check\n"
        "must pass. Running a failed seed again reproduces the failure.\n"
        "CONFIG.lua is the same cluster config that `dozor up` takes. With --nodes N, it can be any script.",
    .options = sim_options,
    .missing = "missing config or script",
    .most = 1,
    .main = sim_main,
};
