#include "sim_life.h"

#include <stdio.h>
#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "proc/delay.h"
#include "proc/system_process.h"
#include "proc/send.h"
#include "sim_client.h"
#include "sim_ports.h"

#define CLIENTS     3
#define MOST_ROUNDS 5000

/* --- setup --- */

static void set_up_core(struct sim_life *l)
{
    struct sched_hooks hooks = {.ctx = l};
    struct sched_options options = {.workers = SIM_WORKERS};
    struct cluster_callbacks callbacks;
    struct place_ports ports;
    l->env = sim_env_of(&l->own);
    l->log = sim_env_log(&l->own, LOG_INFO);
    int err = rt_init(&l->rt, &l->env, &l->log);
    ASSERT(!err);
    err = sched_init(&l->sched, &l->rt, &options, &hooks);
    ASSERT(!err);
    sim_ports_fill_rt(l);
    sim_ports_fill_cluster(l, &callbacks);
    err = cluster_new(&l->cluster, &l->rt, sim_life_thread(l, THREAD_SYSTEM), &callbacks);
    ASSERT(!err);
    cluster_fill_ports(l->cluster, &l->rt.ports);
    cluster_fill_place(l->cluster, &ports);
    driver_init(&l->driver, &l->rt, &ports);
    err = sched_start(&l->sched);
    ASSERT(!err);
    sim_services_start(l, sim_life_thread(l, THREAD_SYSTEM));
}

static void joined(void *ctx)
{
    struct sim_life *l = ctx;
    l->joined = true;
    if (!l->ending)
        sim_note(l->sim, "h%d has joined", l->index);
}

static void join(struct sim_life *l)
{
    char ids[SIM_HOSTS_MAX][32];
    const char *seeds[SIM_HOSTS_MAX];
    uint64_t incarnation = cluster_incarnation(l->cluster);
    for (unsigned i = 0; i < l->sim->options.hosts; i++) {
        snprintf(ids[i], sizeof ids[i], "h%u@127.0.0.1:%u", i, 4000 + i);
        seeds[i] = ids[i];
    }
    struct transport_uv_config carrier = {.env = &l->env,
                                          .log = &l->log,
                                          .events = cluster_events(),
                                          .ctx = l->cluster,
                                          .host_id = nodes_get(&l->rt.nodes, 0)->host_id};
    l->station = sim_station_new(l->sim->net, l->index, &l->own.clock, &carrier);
    int err = sim_station_start(l->station, l->id, incarnation);
    ASSERT(!err);
    struct cluster_config config = {
        .node_id = l->id, .incarnation = incarnation, .seeds = seeds, .seed_count = l->sim->options.hosts};
    err = cluster_start(l->cluster, sim_station_transport(l->station), &config, joined, l);
    ASSERT(!err);
}

struct sim_life *sim_life_new(struct sim *sim, int index)
{
    struct sim_life *l = zalloc_must(1, sizeof *l);
    l->sim = sim;
    l->index = index;
    l->number = ++sim->life_count;
    snprintf(l->id, sizeof l->id, "h%d@127.0.0.1:%d", index, 4000 + index);
    list_init(&l->clients);
    map_init(&l->up);
    snprintf(l->name, sizeof l->name, "h%d", index);
    sim_env_init(&l->own, &sim->rand, &sim->trace, l->name);
    set_up_core(l);
    join(l);
    for (uint32_t i = 0; i < CLIENTS && sim->options.load; i++)
        sim_client_new(l, sim_life_thread(l, 1 + i % SIM_WORKERS));
    sim_note(sim, "h%d starts, life %u, clock %+lld ppm", index, l->number, (long long)l->own.clock.ppm);
    return l;
}

/* --- teardown --- */

static bool kill_all(struct sim_life *l)
{
    struct thread t;
    bool any = false;
    thread_init(&t, &l->rt, THREAD_FOREIGN);
    for (uint32_t i = 1; i < l->rt.table.chunk_count * TABLE_CHUNK; i++) {
        struct slot *slot = table_slot(&l->rt.table, i);
        uint32_t gen = slot ? atomic_load(&slot->gen) : 0;
        if (gen % 2 == 0)
            continue;
        any = true;
        struct pid pid = {slot->node, i, gen};
        proc_send_signal(&t, MSG_KILL, PID_NONE, pid, 0, l->rt.reasons[REASON_KILLED]);
    }
    return any;
}

static void stopped(void *ctx)
{
    ((struct sim_life *)ctx)->cluster_stopped = true;
}

static bool step_all(struct sim_life *l)
{
    bool any = sim_station_step(l->station);
    for (uint32_t i = 0; i < SIM_THREADS; i++)
        any |= sched_step(l->sched.workers[i]);
    return any;
}

/* Frees a host that the other hosts already consider dead. For a real host, the OS would reclaim this memory. */
static void take_apart(struct sim_life *l)
{
    cluster_stop(l->cluster, stopped, l);
    int round = 0;
    bool busy = true;
    for (; round < MOST_ROUNDS && (busy || !l->cluster_stopped); round++) {
        busy = kill_all(l);
        busy |= step_all(l);
        l->own.clock.ahead_ns += 20 * SIM_MS;
    }
    if (round == MOST_ROUNDS)
        sim_fail(l->sim, "h%d cannot be taken apart", l->index);
}

void sim_life_crash(struct sim_life *l)
{
    l->ending = l->own.silent = true;
    sim_check_life_lost(&l->sim->check, l);
    sim_station_mute(l->station);
    take_apart(l);
    delay_drop_all(sim_life_thread(l, THREAD_SYSTEM));
    sched_stop(&l->sched);
    cluster_delete(l->cluster);
    driver_fini(&l->driver);
    sched_fini(&l->sched);
    rt_fini(&l->rt);
    sim_station_delete(l->station);
    map_fini(&l->up);
    mem_free(l);
}

/* --- time --- */

uint64_t sim_life_next(struct sim_life *l, uint32_t i, uint64_t limit_ns)
{
    return sim_env_next(&l->own, i, l->sched.workers[i], i == THREAD_SYSTEM ? l->station : NULL, limit_ns);
}

void sim_life_step(struct sim_life *l, uint32_t i)
{
    sim_trace_step(&l->sim->trace, l->sim->now_ns ^ (uint64_t)l->index << 56 ^ (uint64_t)i << 48);
    if (i == THREAD_SYSTEM)
        sim_station_step(l->station);
    sim_env_step(&l->own, l->sched.workers[i], &l->sim->rand);
}

/* --- pids --- */

struct pid sim_life_translate(struct sim_life *from, struct pid pid, struct sim_life *to)
{
    char text[PID_TEXT_MAX];
    struct pid seen;
    if (from == to)
        return pid;
    size_t len = pid_format(&from->rt.nodes, pid, text);
    int err = pid_parse(&to->rt.nodes, text, len, &seen);
    ASSERT(!err);
    return seen;
}

size_t sim_life_supervisors(struct sim_life *l, bool roots, struct pid *out, size_t cap)
{
    size_t n = driver_list(&l->driver, roots, out, cap);
    return n < cap || !out ? n : cap;
}

struct supervisor *sim_life_supervisor(struct sim_life *l, struct pid pid)
{
    const struct system_process *n = system_process_find(&l->rt, pid);
    return n && strcmp(n->ops->name, "supervisor") == 0 ? n->data : NULL;
}
