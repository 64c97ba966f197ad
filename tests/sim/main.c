/* main.c - the command line of the simulator.
 * Owns:    nothing.
 *
 *   dozor-sim --seed S [--time-ms MS] [--hosts N] [--no-faults] [--no-load] [--trace]   one run
 *   dozor-sim --runs N [--first S] [--stop | --caught] [--jobs N]
 *       runs seeds S .. S + N - 1 in parallel; --stop stops at the first failure, and --caught requires a failure
 *   dozor-sim --seed S --replay                                                      two runs, whose hashes must match
 *   dozor-sim --regressions FILE                                                     the command lines in a file
 * With --scarce N an allocation fails about every N steps of the storm. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
#include "sim.h"

#define JOBS_MAX 64u

struct settings {
    struct sim_options run;
    uint64_t seeds;
    bool replay;
    bool stop;
    bool caught; /* the command succeeds only if a seed fails */
    unsigned jobs;
    const char *regressions;
};

static int usage(void)
{
    fprintf(stderr, "usage: dozor-sim [--seed S | --runs N [--first S] [--stop | --caught] [--jobs N] | "
                    "--regressions FILE]\n"
                    "                 [--time-ms MS] [--hosts N] [--no-faults] [--no-load] [--scarce N] "
                    "[--trace] [--replay]\n");
    return 2;
}

/* Parses the command-line arguments. Returns false if an argument is invalid. */
static bool read_words(struct settings *s, int argc, char **argv)
{
    for (int i = 0; i < argc; i++) {
        const char *value = i + 1 < argc ? argv[i + 1] : NULL;
        if (strcmp(argv[i], "--trace") == 0)
            s->run.trace = true;
        else if (strcmp(argv[i], "--no-faults") == 0)
            s->run.faults = false;
        else if (strcmp(argv[i], "--no-load") == 0)
            s->run.load = false;
        else if (strcmp(argv[i], "--replay") == 0)
            s->replay = true;
        else if (strcmp(argv[i], "--stop") == 0)
            s->stop = true;
        else if (strcmp(argv[i], "--caught") == 0)
            s->stop = s->caught = true;
        else if (!value)
            return false;
        else if (strcmp(argv[i], "--seed") == 0 || strcmp(argv[i], "--first") == 0)
            s->run.seed = strtoull(argv[++i], NULL, 10);
        else if (strcmp(argv[i], "--runs") == 0)
            s->seeds = strtoull(argv[++i], NULL, 10);
        else if (strcmp(argv[i], "--time-ms") == 0)
            s->run.time_ms = strtoull(argv[++i], NULL, 10);
        else if (strcmp(argv[i], "--hosts") == 0)
            s->run.hosts = (unsigned)strtoul(argv[++i], NULL, 10);
        else if (strcmp(argv[i], "--scarce") == 0)
            s->run.scarce = (unsigned)strtoul(argv[++i], NULL, 10);
        else if (strcmp(argv[i], "--jobs") == 0)
            s->jobs = (unsigned)strtoul(argv[++i], NULL, 10);
        else if (strcmp(argv[i], "--regressions") == 0)
            s->regressions = argv[++i];
        else
            return false;
    }
    return s->run.hosts >= 2 && s->run.hosts <= SIM_HOSTS_MAX && s->jobs >= 1 && s->jobs <= JOBS_MAX;
}

static void defaults(struct settings *s)
{
    long cpus = sysconf(_SC_NPROCESSORS_ONLN);
    *s = (struct settings){.jobs = cpus < 1          ? 1
                                   : cpus > JOBS_MAX ? JOBS_MAX
                                                     : (unsigned)cpus,
                           .run = {.seed = 1, .hosts = 5, .time_ms = 60000, .faults = true, .load = true}};
}

static void tell_how_to_replay(const struct sim_options *o)
{
    printf("  replay: dozor-sim --seed %" PRIu64 " --time-ms %" PRIu64 " --hosts %u%s%s", o->seed, o->time_ms,
           o->hosts, o->faults ? "" : " --no-faults", o->load ? "" : " --no-load");
    if (o->scarce)
        printf(" --scarce %u", o->scarce);
    printf(" --trace\n");
}

/* Starts a run in a child process, so that an abort affects only that run. */
static pid_t begin_apart(const struct sim_options *o)
{
    fflush(stdout);
    pid_t pid = fork();
    if (pid != 0)
        return pid;
    int result = sim_run(o, NULL);
    fflush(stdout);
    _exit(result);
}

static int run_apart(const struct sim_options *o)
{
    int status = 0;
    pid_t pid = begin_apart(o);
    if (pid > 0 && waitpid(pid, &status, 0) == pid && status == 0)
        return 0;
    tell_how_to_replay(o);
    return 1;
}

/* --- running many seeds in parallel --- */

/* The number of seeds that one child process runs. Forking for each seed would take more than a tenth of the total time. */
#define BATCH 50u

/* The progress of a job, in memory that its child process shares with the parent. */
struct progress {
    volatile uint64_t seed; /* the seed that is running */
    volatile uint64_t good; /* the number of seeds that passed, over all processes of this job */
};

struct job {
    pid_t pid;    /* 0: the job is idle */
    uint64_t end; /* one past the last seed of the batch */
};

struct crowd {
    struct settings *settings;
    struct job jobs[JOBS_MAX];
    struct progress *progress; /* one entry for each job */
    uint64_t begun, failures, first_failure;
};

static uint64_t real_ms(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000 + (uint64_t)t.tv_nsec / 1000000;
}

/* Runs a batch of seeds. The process exits at the first failure, and leaves the remaining seeds to a new process. */
static void run_batch(const struct sim_options *first, uint64_t end, struct progress *progress)
{
    struct sim_options o = *first;
    int result = 0;
    for (; o.seed < end && !result; o.seed++) {
        progress->seed = o.seed;
        result = sim_run(&o, NULL);
        progress->good += !result;
    }
    fflush(stdout);
    _exit(result);
}

static void begin_job(struct crowd *c, unsigned i, uint64_t seed, uint64_t end)
{
    struct sim_options o = c->settings->run;
    o.seed = seed;
    fflush(stdout);
    c->progress[i].seed = seed;
    c->jobs[i] = (struct job){fork(), end};
    if (c->jobs[i].pid == 0)
        run_batch(&o, end, &c->progress[i]);
    if (c->jobs[i].pid < 0) {
        perror("dozor-sim: fork");
        exit(2);
    }
}

/* Batches are smaller near the end, to balance the jobs, and with --stop, so that the run ends soon after a failure. */
static uint64_t batch_size(const struct crowd *c)
{
    uint64_t share = (c->settings->seeds - c->begun) / c->settings->jobs / 4 + 1;
    uint64_t most = c->settings->stop ? BATCH / 10 : BATCH;
    return share < most ? share : most;
}

static void begin_one(struct crowd *c)
{
    unsigned i = 0;
    uint64_t seed = c->settings->run.seed + c->begun, n = batch_size(c);
    while (c->jobs[i].pid)
        i++;
    c->begun += n;
    begin_job(c, i, seed, seed + n);
}

static void end_one(struct crowd *c)
{
    int status = 0;
    unsigned i = 0;
    pid_t pid = waitpid(-1, &status, 0);
    while (i < c->settings->jobs && c->jobs[i].pid != pid)
        i++;
    if (i == c->settings->jobs)
        return;
    struct sim_options o = c->settings->run;
    struct job job = c->jobs[i];
    c->jobs[i].pid = 0;
    o.seed = c->progress[i].seed;
    if (status == 0)
        return;
    tell_how_to_replay(&o);
    if (c->failures++ == 0 || o.seed < c->first_failure)
        c->first_failure = o.seed;
    if (o.seed + 1 < job.end && !c->settings->stop)
        begin_job(c, i, o.seed + 1, job.end);
}

static unsigned running(const struct crowd *c)
{
    unsigned n = 0;
    for (unsigned i = 0; i < c->settings->jobs; i++)
        n += c->jobs[i].pid != 0;
    return n;
}

static uint64_t ended(const struct crowd *c)
{
    uint64_t n = c->failures;
    for (unsigned i = 0; i < c->settings->jobs; i++)
        n += c->progress[i].good;
    return n;
}

static int run_many(struct settings *s)
{
    struct crowd c = {.settings = s};
    uint64_t began = real_ms();
    c.progress =
        mmap(NULL, JOBS_MAX * sizeof *c.progress, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (c.progress == MAP_FAILED) {
        perror("dozor-sim: mmap");
        return 2;
    }
    s->run.quiet = true;
    for (;;) {
        bool more = c.begun < s->seeds && !(c.failures && s->stop);
        if (more && running(&c) < s->jobs)
            begin_one(&c);
        else if (running(&c))
            end_one(&c);
        else
            break;
    }
    uint64_t count = ended(&c);
    double seconds = (double)(real_ms() - began + 1) / 1000;
    printf("%" PRIu64 " seeds, %" PRIu64
           " failed; %.0f schedules a minute, %.0f simulated seconds a second\n",
           count, c.failures, (double)count * 60 / seconds,
           (double)(count * sim_simulated_ms(&s->run)) / 1000 / seconds);
    if (s->caught && c.failures)
        printf("caught by seed %" PRIu64 ", the %" PRIu64 ". tried\n", c.first_failure,
               c.first_failure - s->run.seed + 1);
    return s->caught ? !c.failures : c.failures > 0;
}

/* Each line of the file contains options, followed by '#' and a description of the bug. */
static int run_regressions(const char *path)
{
    char line[512];
    int failures = 0, count = 0;
    FILE *f = fopen(path, "r");
    if (!f) {
        fprintf(stderr, "cannot read %s\n", path);
        return 2;
    }
    while (fgets(line, sizeof line, f)) {
        struct settings s;
        char *words[32], *save = NULL;
        int n = 0;
        line[strcspn(line, "#\n")] = 0;
        for (char *w = strtok_r(line, " ", &save); w && n < 32; w = strtok_r(NULL, " ", &save))
            words[n++] = w;
        defaults(&s);
        if (n == 0)
            continue;
        failures += !read_words(&s, n, words) || run_apart(&s.run);
        count++;
    }
    fclose(f);
    printf("%d regressions, %d failed\n", count, failures);
    return failures > 0;
}

int main(int argc, char **argv)
{
    struct settings s;
    setvbuf(stdout, NULL, _IOFBF, 1 << 16);
    defaults(&s);
    if (!read_words(&s, argc - 1, argv + 1))
        return usage();
    if (s.regressions)
        return run_regressions(s.regressions);
    if (s.seeds)
        return run_many(&s);
    uint64_t hash = 0, again = 0;
    int failed = sim_run(&s.run, &hash);
    if (s.replay)
        failed |= sim_run(&s.run, &again) || hash != again;
    if (s.replay && hash != again)
        printf("the same seed, another run\n");
    if (failed)
        tell_how_to_replay(&s.run);
    return failed;
}
