/* world.h - up to five hosts, each a test runtime (../proc/stepped_runtime.h) with a cluster layer. The hosts
 * are connected by an in-memory network, and share a clock that only the test advances.
 * Owns:    the hosts and the network.
 * Threads: one.
 * The test fails if anything is still alive at the end. */
#ifndef TESTS_WORLD_H
#define TESTS_WORLD_H

#include "../proc/stepped_runtime.h"
#include "cluster/cluster.h"
#include "cluster/state.h"
#include "mem_transport.h"
#include "proc/groups/broadcast.h"
#include "proc/request.h"

#ifndef WORLD_HOSTS
#define WORLD_HOSTS 5
#endif
#ifndef WORLD_STEP_MS
#define WORLD_STEP_MS 5
#endif

struct host {
    struct stepped_runtime runtime;
    struct cluster *cluster;
    struct mem_net *net;
    int index;
    char id[32];
    int done;
    int stopped;
    bool has_hash;
    uint8_t hash[32];
};

struct world {
    struct mem_net net;
    struct host hosts[WORLD_HOSTS];
    int count;
};

/* --- the ports that supervisors use --- */

static inline struct place_ports place_ports(struct cluster *c)
{
    struct place_ports ports;
    cluster_fill_place(c, &ports);
    return ports;
}

static inline uint64_t root_epoch(struct cluster *c, const char *path, size_t len)
{
    return place_ports(c).root_epoch(c, path, len);
}

static inline int placed(struct cluster *c, const char *path, size_t path_len, const char *epoch,
                         size_t epoch_len, struct pid pid)
{
    return place_ports(c).placed(c, path, path_len, epoch, epoch_len, pid);
}

static inline bool place_waits(struct cluster *c, const char *path, size_t path_len, const char *epoch,
                               size_t epoch_len)
{
    return place_ports(c).place_waits(c, path, path_len, epoch, epoch_len);
}

/* --- callbacks --- */

static inline uint32_t world_spread(struct rt *rt, struct pid supervisor, const char *behavior, size_t len,
                                    bool repeats)
{
    (void)rt, (void)supervisor, (void)behavior, (void)len, (void)repeats;
    return 1;
}

static inline uint32_t world_threads(void *ctx)
{
    (void)ctx;
    return STEPPED_THREADS;
}

static inline void world_up(void *ctx, uint32_t node, const char *id, const char *reason)
{
    struct host *h = ctx;
    (void)node;
    stepped_note(&h->runtime, "up %c %s", id[0], reason);
}

static inline void world_down(void *ctx, uint32_t node, const char *id, const char *reason)
{
    struct host *h = ctx;
    (void)node;
    stepped_note(&h->runtime, "down %c %s", id[0], reason);
}

static inline bool world_hash(void *ctx, const char *name, size_t len, uint8_t hash[32])
{
    struct host *h = ctx;
    (void)name;
    (void)len;
    memcpy(hash, h->hash, sizeof h->hash);
    return h->has_hash;
}

/* --- setup --- */

/* Gives the host a new host id, which must be unique among the hosts. */
static inline void world_set_host_id(struct stepped_runtime *runtime, uint64_t host_id)
{
    struct ports ports = runtime->rt.ports;
    rt_fini(&runtime->rt);
    runtime->seed = host_id + 1;
    assert_int_equal(rt_init(&runtime->rt, &runtime->env, NULL), 0);
    nodes_fini(&runtime->rt.nodes);
    assert_int_equal(nodes_init(&runtime->rt.nodes, 1000 + host_id), 0);
    runtime->rt.ports = ports;
}

static inline void host_init(struct world *w, int index)
{
    struct host *h = &w->hosts[index];
    struct cluster_callbacks callbacks = {
        .ctx = h,
        .thread_count = world_threads,
        .behavior_hash = world_hash,
        .node_up = world_up,
        .node_down = world_down,
    };
    stepped_init(&h->runtime);
    world_set_host_id(&h->runtime, (uint64_t)index);
    h->net = &w->net;
    h->index = index;
    h->done = h->stopped = 0;
    h->has_hash = false;
    snprintf(h->id, sizeof h->id, "%c%s@127.0.0.1:%d", 'a' + index % 26, index < 26 ? "" : "x", 4000 + index);
    h->runtime.rt.ports.spread = world_spread;
    assert_int_equal(cluster_new(&h->cluster, &h->runtime.rt, &h->runtime.threads[0], &callbacks), 0);
    cluster_fill_ports(h->cluster, &h->runtime.rt.ports);
}

static inline void world_init(struct world *w, int count)
{
    memset(w, 0, sizeof *w);
    mem_net_init(&w->net);
    w->count = count;
    for (int i = 0; i < count; i++)
        host_init(w, i);
    w->net.now_ns = w->hosts[0].runtime.now_ns;
}

/* --- time --- */

static inline void world_settle(struct world *w)
{
    mem_net_step(&w->net, w->hosts[0].runtime.now_ns);
    do {
        for (int i = 0; i < w->count; i++)
            stepped_turn(&w->hosts[i].runtime);
    } while (mem_net_step(&w->net, w->hosts[0].runtime.now_ns));
}

static inline void world_run(struct world *w, uint64_t ms)
{
    for (uint64_t passed = 0; passed < ms; passed += WORLD_STEP_MS) {
        for (int i = 0; i < w->count; i++)
            w->hosts[i].runtime.now_ns += WORLD_STEP_MS * STEPPED_MS;
        world_settle(w);
    }
}

/* --- cluster start and stop --- */

static inline void world_done(void *ctx)
{
    ((struct host *)ctx)->done++;
}

static inline void world_stopped(void *ctx)
{
    ((struct host *)ctx)->stopped++;
}

static inline void host_start(struct host *h, const char *const *seeds, size_t seed_count)
{
    uint64_t incarnation = cluster_incarnation(h->cluster);
    struct cluster_config config = {
        .node_id = h->id,
        .incarnation = incarnation,
        .seeds = seeds,
        .seed_count = seed_count,
    };
    uint64_t host_id = nodes_get(&h->runtime.rt.nodes, 0)->host_id;
    struct transport *t =
        mem_net_start(h->net, h->index, h->id, incarnation, host_id, cluster_events(), h->cluster);
    assert_int_equal(cluster_start(h->cluster, t, &config, world_done, h), 0);
}

/* Starts host 0, and then the other hosts with host 0 as their only seed. Afterwards every host knows every
 * other host. */
static inline void world_mesh(struct world *w)
{
    const char *seeds[] = {w->hosts[0].id};
    for (int i = 0; i < w->count; i++)
        host_start(&w->hosts[i], seeds, 1);
    world_run(w, 50);
    for (int i = 0; i < w->count; i++) {
        assert_int_equal(w->hosts[i].done, 1);
        assert_int_equal(view_candidates(&w->hosts[i].cluster->view, NULL, 0), w->count);
        w->hosts[i].runtime.len = 0;
        w->hosts[i].runtime.journal[0] = 0;
    }
}

/* Clears everything that has been recorded so far. */
static inline void world_forget(struct world *w)
{
    for (int i = 0; i < w->count; i++) {
        w->hosts[i].runtime.len = 0;
        w->hosts[i].runtime.journal[0] = 0;
    }
}

/* Disconnects hosts 0 and 1 from each other. */
static inline void world_separate(struct world *w)
{
    mem_net_cut(&w->net, 0, 1, true);
    world_run(w, 4000);
}

static inline void world_meet(struct world *w)
{
    mem_net_cut(&w->net, 0, 1, false);
    world_run(w, 50);
}

#define host_expect(w, i, text) stepped_expect(&(w)->hosts[i].runtime, text)

static inline void host_fini(struct host *h)
{
    if (cluster_status(h->cluster) != CLUSTER_STOPPED)
        cluster_stop(h->cluster, world_stopped, h);
    stepped_turn(&h->runtime);
    struct pid pid;
    for (uint32_t index = 0; table_next(&h->runtime.rt.table, &index, &pid);)
        proc_send_signal(&h->runtime.threads[0], MSG_KILL, PID_NONE, pid, 0, NULL);
    stepped_turn(&h->runtime);
    cluster_delete(h->cluster);
    stepped_fini(&h->runtime);
}

static inline void world_fini(struct world *w)
{
    for (int i = 0; i < w->count; i++)
        host_fini(&w->hosts[i]);
    mem_net_fini(&w->net);
}

/* --- processes --- */

static inline struct actor *host_actor(struct world *w, int i, char name)
{
    return stepped_actor(&w->hosts[i].runtime, 1, name);
}

/* Converts a pid from one host's representation to another's. */
static inline struct pid world_pid(struct world *w, int from, struct pid pid, int to)
{
    char text[PID_TEXT_MAX];
    struct pid seen;
    size_t len = pid_format(&w->hosts[from].runtime.rt.nodes, pid, text);
    assert_int_equal(pid_parse(&w->hosts[to].runtime.rt.nodes, text, len, &seen), 0);
    return seen;
}

/* Prepares a broadcast from host `from` to actors of host `to`. The caller must release its roster. */
static inline struct broadcast world_broadcast(struct world *w, int from, int to, struct actor **members,
                                               uint32_t count)
{
    struct pid pids[8];
    assert_true(count <= 8);
    for (uint32_t i = 0; i < count; i++)
        pids[i] = world_pid(w, to, members[i]->proc.pid, from);
    return (struct broadcast){.roster = blob_new((const uint8_t *)pids, count * sizeof *pids),
                              .group = 0x0708};
}

static inline void host_call(struct world *w, int i, struct actor *a, struct pid to, int64_t n)
{
    stepped_enter(a);
    actor_call(&w->hosts[i].runtime.threads[1], a, to, n, 5000 * STEPPED_MS);
    process_end_turn(&w->hosts[i].runtime.threads[1], &a->proc);
    world_settle(w);
}

#endif
