#include "sim.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "fault_alloc.h"
#include "proc/send.h"
#include "sim/sim_faults.h"
#include "sim_dump.h"
#include "sim_life.h"

/* Long enough for failure detection, redials up to 30 s apart, backoffs, and stopping superseded processes. */
#define CALM_MS      90000u
#define END_MS       30000u
#define ROOTS_MAX    256u /* per host */
#define FAILS_WITHIN 12u

void sim_fail(struct sim *sim, const char *format, ...)
{
    char text[600];
    va_list ap;
    va_start(ap, format);
    vsnprintf(text, sizeof text, format, ap);
    va_end(ap);
    sim_note(sim, "FAILED: %s", text);
    printf("seed %" PRIu64 " at %.3f ms: %s\n", sim->options.seed, (double)sim->now_ns / 1e6, text);
    sim->failed = true;
}

/* --- time --- */

struct turn {
    struct sim_life *life; /* NULL: the network, or a fault */
    uint32_t thread;
    uint64_t at_ns;
};

/* Returns the thread or network event that is due first. Ties between hosts are broken randomly. */
static struct turn next_turn(struct sim *sim)
{
    struct turn best = {NULL, 0, sim_net_next(sim->net)};
    unsigned first = (unsigned)sim_rand_below(&sim->rand, sim->options.hosts);
    for (unsigned k = 0; k < sim->options.hosts; k++) {
        struct sim_life *l = sim->lives[(first + k) % sim->options.hosts];
        for (uint32_t i = 0; l && i < SIM_THREADS; i++) {
            uint64_t at = sim_life_next(l, i, best.at_ns);
            if (at < best.at_ns)
                best = (struct turn){l, i, at};
        }
    }
    return best;
}

/* Occasionally schedules a failure for one of the next step's first allocations. A step with fewer allocations is unaffected. */
static void order_failure(struct sim *sim)
{
    const struct sim_options *o = &sim->options;
    if (o->scarce && sim->phase == SIM_STORM && sim_rand_below(&sim->scarcity, o->scarce) == 0)
        fault_alloc_fail_at(1 + sim_rand_below(&sim->scarcity, FAILS_WITHIN));
}

static void take_turn(struct sim *sim, const struct turn *turn)
{
    order_failure(sim);
    if (turn->life)
        sim_life_step(turn->life, turn->thread);
    else
        sim_net_step(sim->net);
    if (fault_alloc_failed()) {
        sim->alloc_failed_ns = sim->now_ns;
        sim_note(sim, "an allocation failed");
    }
    fault_alloc_fail_at(0);
}

static void run_until(struct sim *sim, struct sim_faults *faults, uint64_t end_ns)
{
    while (!sim->failed) {
        struct turn turn = next_turn(sim);
        uint64_t fault = sim_faults_next(faults);
        uint64_t next = turn.at_ns < fault ? turn.at_ns : fault;
        if (next > end_ns)
            break;
        if (next > sim->now_ns)
            sim->now_ns = next;
        if (fault <= turn.at_ns)
            sim_faults_step(faults);
        else
            take_turn(sim, &turn);
        sim_check_now(&sim->check);
    }
    if (sim->now_ns < end_ns && !sim->failed)
        sim->now_ns = end_ns;
}

/* --- faults --- */

static bool is_up(void *ctx, int host)
{
    return ((struct sim *)ctx)->lives[host] != NULL;
}

static void freeze(void *ctx, int host, uint64_t until_ns)
{
    ((struct sim *)ctx)->lives[host]->own.frozen_until_ns = until_ns;
}

static void crash(void *ctx, int host, bool power_cut)
{
    struct sim *sim = ctx;
    struct sim_life *l = sim->lives[host];
    (void)power_cut; /* these hosts have no disks */
    sim->lives[host] = NULL;
    sim_life_crash(l);
}

static void start(void *ctx, int host)
{
    struct sim *sim = ctx;
    sim->lives[host] = sim_life_new(sim, host);
}

static void troubled(void *ctx)
{
    struct sim *sim = ctx;
    sim->check.troubled_ns = sim->now_ns;
}

static void begin_faults(struct sim_faults *f, struct sim *sim)
{
    struct sim_world world = {.ctx = sim,
                              .hosts = sim->options.hosts,
                              .kinds = sim->options.faults ? SIM_CORE_FAULTS : 0,
                              .now_ns = &sim->now_ns,
                              .rand = &sim->rand,
                              .net = sim->net,
                              .trace = &sim->trace,
                              .is_up = is_up,
                              .freeze = freeze,
                              .crash = crash,
                              .start = start,
                              .troubled = troubled};
    sim_faults_init(f, &world);
}

/* --- the phases of a run --- */

static void stop_roots(struct sim_life *l)
{
    struct pid pids[ROOTS_MAX];
    struct thread t;
    size_t n = sim_life_supervisors(l, true, pids, ROOTS_MAX);
    thread_init(&t, &l->rt, THREAD_FOREIGN);
    sim_env_changed(&l->own);
    for (size_t i = 0; i < n; i++)
        proc_send_signal(&t, MSG_STOP, PID_NONE, pids[i], 0, l->rt.reasons[REASON_SHUTDOWN]);
}

static void play(struct sim *sim)
{
    struct sim_faults faults;
    begin_faults(&faults, sim);
    for (unsigned i = 0; i < sim->options.hosts; i++)
        sim->lives[i] = sim_life_new(sim, (int)i);
    run_until(sim, &faults, sim->options.time_ms * SIM_MS);
    sim->phase = SIM_CALM;
    sim_note(sim, "calm");
    sim_faults_heal(&faults);
    run_until(sim, &faults, sim->now_ns + (uint64_t)CALM_MS * SIM_MS);
    if (!sim->failed)
        sim_check_settled(&sim->check);
    sim->phase = SIM_END;
    sim_note(sim, "the end");
    for (unsigned i = 0; i < sim->options.hosts && !sim->failed; i++)
        stop_roots(sim->lives[i]);
    run_until(sim, &faults, sim->now_ns + (uint64_t)END_MS * SIM_MS);
    if (!sim->failed)
        sim_check_nothing_left(&sim->check);
}

static void clean_up(struct sim *sim)
{
    for (unsigned i = 0; i < sim->options.hosts; i++) {
        struct sim_life *l = sim->lives[i];
        sim->lives[i] = NULL;
        if (l)
            sim_life_crash(l);
    }
    sim_net_delete(sim->net);
    sim_intensity_fini(&sim->intensity);
    sim_check_fini(&sim->check);
}

static void tell(const struct sim *sim, uint64_t carried)
{
    printf("seed %" PRIu64 ": %s, %u lives, %" PRIu64 " children started, %" PRIu64 " calls, %" PRIu64
           " casts, %" PRIu64 " downs, %" PRIu64 " parcels, %" PRIu64 " steps",
           sim->options.seed, sim->failed ? "FAILED" : "ok", sim->life_count, sim->check.starts,
           sim->check.calls, sim->check.casts, sim->check.downs, carried, sim->trace.steps);
    if (!sim->options.quiet)
        printf(", hash %016" PRIx64, sim->trace.hash);
    printf("\n");
}

uint64_t sim_simulated_ms(const struct sim_options *options)
{
    return options->time_ms + CALM_MS + END_MS;
}

int sim_run(const struct sim_options *options, uint64_t *hash)
{
    struct sim *sim = zalloc_must(1, sizeof *sim);
    size_t blocks = fault_alloc_live();
    sim->options = *options;
    sim->rand.state = options->seed;
    sim->scarcity.state = ~options->seed;
    sim_trace_init(&sim->trace, options->trace, &sim->now_ns);
    sim->trace.silent = options->quiet;
    sim_check_init(&sim->check, sim);
    sim_intensity_init(&sim->intensity, sim);
    sim->net = sim_net_new(&sim->rand, &sim->now_ns);
    play(sim);
    if (sim->failed && options->trace)
        sim_dump(sim);
    uint64_t carried = sim_net_carried(sim->net);
    clean_up(sim);
    if (!sim->failed && fault_alloc_live() != blocks)
        sim_fail(sim, "%zu blocks of memory were not freed", fault_alloc_live() - blocks);
    if (sim->failed || !options->quiet)
        tell(sim, carried);
    int result = sim->failed;
    if (hash)
        *hash = sim->trace.hash;
    mem_free(sim);
    return result;
}
