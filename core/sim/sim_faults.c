#include "sim/sim_faults.h"

#include <string.h>

#define HEALTHY_DELAY_NS  100000u
#define HEALTHY_JITTER_NS 200000u
#define RESTART_MS        3000u /* maximum delay before a restart after a graceful stop */

/* Faults are drawn from this array, so a fault that is listed twice is twice as likely. */
static const enum sim_fault deck[] = {SIM_CUT,    SIM_CUT,   SIM_STALL, SIM_PARTITION, SIM_PARTITION,
                                      SIM_FREEZE, SIM_CRASH, SIM_SLOW,  SIM_POWER,     SIM_STORE,
                                      SIM_TANGLE, SIM_STOP,  SIM_STOP,  SIM_HANG};

const char *sim_fault_name(unsigned fault)
{
    static const char *const names[] = {"cut",   "stall", "partition", "freeze", "crash", "slow",
                                        "power", "store", "tangle",    "stop",   "drift", "hang"};
    return fault < SIM_FAULTS ? names[fault] : NULL;
}

unsigned sim_faults_subset(unsigned kinds, uint64_t seed)
{
    struct sim_rand rand = {.state = ~seed}; /* independent of the run's own random numbers */
    unsigned chosen = (unsigned)sim_rand_next(&rand);
    if (seed % 3 == 1)
        chosen = (chosen & (1u << SIM_SLOW | 1u << SIM_DRIFT)) | 1u << SIM_STOP;
    return kinds & chosen;
}

static struct sim_rand *chance(const struct sim_faults *f)
{
    return f->world.rand;
}

static uint64_t now(const struct sim_faults *f)
{
    return *f->world.now_ns;
}

static int any_host(const struct sim_faults *f)
{
    return (int)sim_rand_below(chance(f), f->world.hosts);
}

static int other_than(const struct sim_faults *f, int host)
{
    int n = (int)f->world.hosts;
    return (host + 1 + (int)sim_rand_below(chance(f), (uint64_t)n - 1)) % n;
}

/* Returns a random duration for a fault. A short fault goes unnoticed, a medium one makes nodes suspect, and
 * a long one ends sessions. */
static uint64_t random_duration_ns(const struct sim_faults *f)
{
    static const uint64_t most_ms[] = {300, 1500, 4000, 9000, 25000};
    return sim_rand_between(chance(f), 1, most_ms[sim_rand_below(chance(f), 5)]) * SIM_MS;
}

static void block(struct sim_faults *f, int from, int to, uint64_t until_ns)
{
    sim_net_way(f->world.net, from, to)->blocked = true;
    f->until_ns[from][to] = until_ns;
}

/* --- faults --- */

static void cut(struct sim_faults *f)
{
    int a = any_host(f), b = other_than(f, a);
    sim_trace_note(f->world.trace, "fault: the connections between h%d and h%d are cut", a, b);
    sim_net_cut(f->world.net, a, b);
}

static void stall(struct sim_faults *f)
{
    int a = any_host(f), b = other_than(f, a);
    uint64_t ns = random_duration_ns(f);
    sim_trace_note(f->world.trace, "fault: h%d -> h%d stalls for %llu ms", a, b,
                   (unsigned long long)(ns / SIM_MS));
    block(f, a, b, now(f) + ns);
}

static void partition(struct sim_faults *f)
{
    uint64_t until = now(f) + random_duration_ns(f);
    /* `side` is a bit set of hosts that is neither empty nor complete. */
    uint64_t side = 1 + sim_rand_below(chance(f), (1u << f->world.hosts) - 2);
    bool one_way = sim_rand_percent(chance(f), 30), cuts = sim_rand_percent(chance(f), 30);
    sim_trace_note(f->world.trace, "fault: partition %llx %s for %llu ms%s", (unsigned long long)side,
                   one_way ? "one way" : "both ways", (unsigned long long)((until - now(f)) / SIM_MS),
                   cuts ? ", connections lost" : "");

    for (unsigned a = 0; a < f->world.hosts; a++)
        for (unsigned b = 0; b < f->world.hosts; b++) {
            if (!(side >> a & 1) || (side >> b & 1))
                continue;

            if (cuts)
                sim_net_cut(f->world.net, (int)a, (int)b);
            block(f, (int)a, (int)b, until);
            if (!one_way)
                block(f, (int)b, (int)a, until);
        }
}

static void tangle(struct sim_faults *f)
{
    uint64_t ns = random_duration_ns(f);
    for (int a = 0; a < (int)f->world.hosts; a++)
        for (int b = 0; b < (int)f->world.hosts; b++) {
            if (a == b || !sim_rand_percent(chance(f), 35))
                continue;
            sim_trace_note(f->world.trace, "fault: h%d -> h%d is blocked for %llu ms", a, b,
                           (unsigned long long)(ns / SIM_MS));
            block(f, a, b, now(f) + ns);
        }
}

static void freeze(struct sim_faults *f)
{
    int host = any_host(f);
    uint64_t ns = random_duration_ns(f);
    if (!f->world.is_up(f->world.ctx, host))
        return;

    sim_trace_note(f->world.trace, "fault: h%d freezes for %llu ms", host, (unsigned long long)(ns / SIM_MS));
    f->world.freeze(f->world.ctx, host, now(f) + ns);
}

static void take_host_down(struct sim_faults *f, int host, uint64_t ns, bool power_cut)
{
    if (!f->world.is_up(f->world.ctx, host))
        return;

    sim_trace_note(f->world.trace, "fault: h%d %s, back in %llu ms", host,
                   power_cut ? "loses power" : "crashes", (unsigned long long)(ns / SIM_MS));
    f->back_ns[host] = now(f) + ns;
    if (f->stopping == host)
        f->stopping = -1;
    f->world.crash(f->world.ctx, host, power_cut);
}

static void crash(struct sim_faults *f)
{
    int host = any_host(f);
    take_host_down(f, host, random_duration_ns(f), false);
}

/* Cuts the power of either one host or all hosts, with equal probability. */
static void cut_power(struct sim_faults *f)
{
    int host = any_host(f);
    bool all = sim_rand_percent(chance(f), 50);
    for (int i = 0; i < (int)f->world.hosts; i++)
        if (all || i == host)
            take_host_down(f, i, random_duration_ns(f), true);
}

/* Makes the store unavailable to either one host or all hosts, with equal probability. */
static void break_store(struct sim_faults *f)
{
    int host = any_host(f);
    uint64_t ns = random_duration_ns(f);
    bool all = sim_rand_percent(chance(f), 50);

    for (int i = 0; i < (int)f->world.hosts; i++) {
        if (!all && i != host)
            continue;
        sim_trace_note(f->world.trace, "fault: h%d cannot use the store for %llu ms", i,
                       (unsigned long long)(ns / SIM_MS));
        f->world.break_store(f->world.ctx, i, now(f) + ns);
    }
}

static void hang(struct sim_faults *f)
{
    int host = any_host(f);
    uint64_t ns = random_duration_ns(f);
    if (sim_rand_percent(chance(f), 50)) {
        sim_trace_note(f->world.trace, "fault: h%d's connection for records hangs", host);
        f->world.hang_connection(f->world.ctx, host);
        return;
    }

    sim_trace_note(f->world.trace, "fault: all h%d's connections for records hang for %llu ms", host,
                   (unsigned long long)(ns / SIM_MS));
    f->world.hang_store(f->world.ctx, host, now(f) + ns);
}

void sim_faults_stop(struct sim_faults *f, int host)
{
    if (f->stopping >= 0 || !f->world.is_up(f->world.ctx, host))
        return;

    sim_trace_note(f->world.trace, "fault: h%d is asked to stop", host);
    f->stopping = host;
    f->world.stop(f->world.ctx, host);
}

static void stop(struct sim_faults *f)
{
    sim_faults_stop(f, any_host(f));
}

static void slow_down(struct sim_faults *f)
{
    int a = any_host(f), b = other_than(f, a);
    struct sim_net_way *w = sim_net_way(f->world.net, a, b);
    w->delay_ns = sim_rand_between(chance(f), 10000, 60 * SIM_MS);
    w->jitter_ns = sim_rand_between(chance(f), 1000, 20 * SIM_MS);

    sim_trace_note(f->world.trace, "fault: h%d -> h%d now has a latency of %u us", a, b,
                   (unsigned)(w->delay_ns / 1000));
}

/* The deck is truncated after the last enabled fault. Appending a new fault to the deck therefore does not
 * change any run that leaves that fault disabled. */
static enum sim_fault draw(struct sim_faults *f)
{
    size_t count = sizeof deck / sizeof deck[0];
    enum sim_fault kind;
    while (!(f->world.kinds >> deck[count - 1] & 1))
        count--;

    do {
        kind = deck[sim_rand_below(chance(f), count)];
    } while (!(f->world.kinds >> kind & 1));
    return kind;
}

static void inject_fault(struct sim_faults *f)
{
    static void (*const injectors[SIM_FAULTS])(struct sim_faults *) = {
        [SIM_CUT] = cut,       [SIM_STALL] = stall,    [SIM_PARTITION] = partition, [SIM_FREEZE] = freeze,
        [SIM_CRASH] = crash,   [SIM_SLOW] = slow_down, [SIM_POWER] = cut_power,     [SIM_STORE] = break_store,
        [SIM_TANGLE] = tangle, [SIM_STOP] = stop,      [SIM_HANG] = hang,
    };

    injectors[draw(f)](f);
    f->world.troubled(f->world.ctx);
    f->next_ns = now(f) + sim_rand_between(chance(f), 50, 6000) * SIM_MS;
}

/* --- recovery --- */

static void restart_host(struct sim_faults *f, int host)
{
    f->back_ns[host] = SIM_NEVER;
    if (f->stopping == host)
        f->stopping = -1;
    f->world.start(f->world.ctx, host);
    f->world.troubled(f->world.ctx);
}

static void open_way(struct sim_faults *f, int a, int b)
{
    sim_net_way(f->world.net, a, b)->blocked = false;
    f->until_ns[a][b] = SIM_NEVER;
    f->world.troubled(f->world.ctx);
}

static void open_ways(struct sim_faults *f, bool all)
{
    for (int a = 0; a < SIM_HOSTS_MAX; a++)
        for (int b = 0; b < SIM_HOSTS_MAX; b++)
            if (f->until_ns[a][b] != SIM_NEVER && (all || f->until_ns[a][b] <= now(f)))
                open_way(f, a, b);
}

static void find_soonest(struct sim_faults *f)
{
    uint64_t next = f->next_ns;
    for (int a = 0; a < SIM_HOSTS_MAX; a++) {
        next = f->back_ns[a] < next ? f->back_ns[a] : next;
        for (int b = 0; b < SIM_HOSTS_MAX; b++)
            next = f->until_ns[a][b] < next ? f->until_ns[a][b] : next;
    }
    f->soonest_ns = next;
}

void sim_faults_init(struct sim_faults *f, const struct sim_world *world)
{
    memset(f, 0, sizeof *f);
    f->world = *world;
    f->stopping = -1;
    f->next_ns =
        world->kinds & ~(1u << SIM_DRIFT) ? sim_rand_between(world->rand, 200, 8000) * SIM_MS : SIM_NEVER;

    for (int a = 0; a < SIM_HOSTS_MAX; a++) {
        f->back_ns[a] = SIM_NEVER;
        for (int b = 0; b < SIM_HOSTS_MAX; b++)
            f->until_ns[a][b] = SIM_NEVER;
    }

    find_soonest(f);
}

void sim_faults_step(struct sim_faults *f)
{
    open_ways(f, false);
    for (int i = 0; i < SIM_HOSTS_MAX; i++)
        if (f->back_ns[i] <= now(f))
            restart_host(f, i);

    if (f->next_ns <= now(f))
        inject_fault(f);
    find_soonest(f);
}

void sim_faults_bring_back(struct sim_faults *f, int host, uint64_t at_ns)
{
    f->back_ns[host] = at_ns;
    find_soonest(f);
}

bool sim_faults_stopped(struct sim_faults *f, int host)
{
    if (f->stopping != host)
        return false;
    sim_faults_bring_back(f, host, now(f) + sim_rand_between(chance(f), 1, RESTART_MS) * SIM_MS);
    return true;
}

void sim_faults_heal(struct sim_faults *f)
{
    f->next_ns = SIM_NEVER;
    open_ways(f, true);

    for (int a = 0; a < SIM_HOSTS_MAX; a++)
        for (int b = 0; b < SIM_HOSTS_MAX; b++)
            *sim_net_way(f->world.net, a, b) =
                (struct sim_net_way){.delay_ns = HEALTHY_DELAY_NS, .jitter_ns = HEALTHY_JITTER_NS};

    for (int i = 0; i < (int)f->world.hosts; i++) {
        if (f->back_ns[i] != SIM_NEVER)
            restart_host(f, i);
        if (f->world.is_up(f->world.ctx, i))
            f->world.freeze(f->world.ctx, i, now(f));
        if (f->world.break_store)
            f->world.break_store(f->world.ctx, i, now(f));
        if (f->world.hang_store)
            f->world.hang_store(f->world.ctx, i, now(f));
    }

    f->world.troubled(f->world.ctx);
    find_soonest(f);
}
