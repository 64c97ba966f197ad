#include "sim/sim_env.h"

#include <stdio.h>

#define PPM             2500 /* maximum drift of a clock, in parts per million */
#define BORN_WALL_MS    1700000000000u
#define LINE_MAX_BYTES  900
#define TURNS_PER_LEVEL 10000u /* consecutive turns after which a turn costs more time on an exact clock */

/* --- env and log --- */

static uint64_t now_ns(void *ctx)
{
    return sim_clock_local(&((struct sim_env *)ctx)->clock);
}

uint64_t sim_env_true_wall_ms(const struct sim_env *e)
{
    return BORN_WALL_MS + *e->clock.now_ns / SIM_MS;
}

static uint64_t wall_ms(void *ctx)
{
    const struct sim_env *e = ctx;
    return sim_env_true_wall_ms(e) + e->wall_offset_ms;
}

static uint64_t chance(void *ctx)
{
    return sim_rand_next(&((struct sim_env *)ctx)->rand);
}

static void sink(void *ctx, enum log_level level, const char *text, const struct log_field *fields,
                 size_t count)
{
    struct sim_env *e = ctx;
    char line[LINE_MAX_BYTES];
    if (e->silent || !sim_trace_records_notes(e->trace))
        return;

    size_t n = (size_t)snprintf(line, sizeof line, "%s", text);
    for (size_t i = 0; i < count && n < sizeof line; i++)
        n += (size_t)snprintf(line + n, sizeof line - n, " %s=%s", fields[i].name, fields[i].value);
    sim_trace_note(e->trace, "%s log %s: %s", e->name, log_level_name(level), line);
}

void sim_env_init(struct sim_env *e, struct sim_rand *run, struct sim_trace *trace, const char *name)
{
    *e = (struct sim_env){.trace = trace, .name = name, .change = 1};
    e->rand.state = sim_rand_next(run);
    e->clock = (struct sim_clock){.now_ns = trace->now_ns, .born_ns = *trace->now_ns};
    e->clock.base_ns = sim_rand_between(run, 1, 1000000) * 1000000000u;
    e->clock.ppm = (int64_t)sim_rand_below(run, 2 * PPM + 1) - PPM;
    e->wall_offset_ms = sim_rand_below(run, 6000);
}

void sim_env_be_exact(struct sim_env *e)
{
    /* Align the clock so that its milliseconds begin at the same moments as those of the true time. */
    e->clock.base_ns += e->clock.born_ns % SIM_MS;
    e->clock.ppm = 0;
    e->clock.exact = true;
}

struct env sim_env_of(struct sim_env *e)
{
    return (struct env){.now_ns = now_ns, .wall_ms = wall_ms, .random = chance, .ctx = e, .simulated = true};
}

struct log sim_env_log(struct sim_env *e, enum log_level level)
{
    return (struct log){.sink = sink, .ctx = e, .level = level};
}

/* --- turns --- */

static bool is_ready(const struct worker *w)
{
    return !mpsc_empty(&w->inbox->queue) || !list_empty(&w->thread.runq);
}

static uint64_t latest(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static const struct sim_ahead *ahead_of(struct sim_env *e, uint32_t thread, struct worker *w)
{
    struct sim_ahead *a = &e->ahead[thread];
    if (a->change != e->change) {
        a->ready = is_ready(w);
        a->due_local_ns = sched_next_ns(w);
        a->change = e->change;
    }
    return a;
}

uint64_t sim_env_next(struct sim_env *e, uint32_t thread, struct worker *w, const struct sim_station *station,
                      uint64_t limit_ns)
{
    uint64_t earliest = latest(e->busy_until_ns[thread], e->frozen_until_ns);
    if (earliest >= limit_ns)
        return limit_ns;

    const struct sim_ahead *a = ahead_of(e, thread, w);
    uint64_t due = a->ready ? *e->clock.now_ns : sim_clock_true(&e->clock, a->due_local_ns);
    if (station) {
        uint64_t arrival_ns = sim_station_next(station);
        due = arrival_ns < due ? arrival_ns : due;
    }

    return due == SIM_NEVER ? due : latest(due, earliest);
}

static uint64_t cost_ns(struct sim_rand *r, bool system)
{
    uint64_t dice = sim_rand_below(r, 10000);
    if (dice < 2 && !system)
        return sim_rand_between(r, 1, 150) * SIM_MS;
    if (dice < 60)
        return sim_rand_between(r, 100, 3000) * 1000u;
    return sim_rand_between(r, 1000, 30000);
}

/* The simulated duration of a turn grows while the host stays busy, so that a loop that polls the clock
 * eventually finishes. */
static uint64_t exact_cost_ns(struct sim_env *e)
{
    static const uint64_t costs_ns[] = {1, SIM_MS / 100, SIM_MS / 10, SIM_MS};
    uint64_t now = *e->clock.now_ns;
    if (now > e->stepped_ns + SIM_MS)
        e->turns = 0;
    e->stepped_ns = now;

    uint32_t level = e->turns++ / TURNS_PER_LEVEL;
    return costs_ns[level < 3 ? level : 3];
}

void sim_env_step(struct sim_env *e, struct worker *w, struct sim_rand *run)
{
    uint32_t thread = w->thread.index;
    sched_step(w);
    sim_env_changed(e);
    e->busy_until_ns[thread] =
        *e->clock.now_ns + (e->clock.exact ? exact_cost_ns(e) : cost_ns(run, thread == THREAD_SYSTEM));
}
