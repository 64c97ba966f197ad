/* remote_spawns.h - processes on host 0 that spawn processes on other hosts.
 * Owns:    nothing.
 * Threads: one. */
#ifndef TESTS_CLUSTER_REMOTE_SPAWNS_H
#define TESTS_CLUSTER_REMOTE_SPAWNS_H

#include "world.h"

/* The parameters of a spawn request. */
struct spawn_options {
    uint32_t weight;
    const char *path;
    uint64_t epoch[3];
    int depth;
    uint64_t timeout_ms;
    bool hashed;
    bool own_worker;
};

static inline size_t pack_epoch(const struct spawn_options *options, char *out)
{
    for (int i = 0; i < options->depth; i++)
        for (int k = 0; k < 8; k++)
            out[i * 8 + k] = (char)(options->epoch[i] >> (56 - 8 * k));
    return (size_t)options->depth * 8;
}

/* Makes actor a on host 0 request a process from host `to`, and wait for the reply. */
static inline struct pid spawn(struct world *w, struct actor *a, int to, const struct spawn_options *options)
{
    struct host *h = &w->hosts[0];
    struct thread *t = &h->runtime.threads[1];
    struct pid cancel = PID_NONE;
    char epoch[24];
    char hash[32] = {0};
    struct spawn s = {.what = SPAWN_BEHAVIOR, .name = {"thing", 5}, .timeout_ms = options->timeout_ms};
    if (!s.timeout_ms)
        s.timeout_ms = 10000;
    if (options->path) {
        s.path = (struct str){options->path, strlen(options->path)};
        s.epoch = (struct str){epoch, pack_epoch(options, epoch)};
    }
    s.flags = options->own_worker ? SPAWN_OWN_WORKER : 0;
    s.weight = options->weight;
    if (options->hashed)
        s.hash = (struct str){hash, sizeof hash};
    struct msg *m = spawn_pack(&h->runtime.rt.nodes, &s);
    m->from = a->proc.pid;
    m->ref = rt_next_ref(&h->runtime.rt);
    uint64_t ref = m->ref;
    stepped_enter(a);
    const char *id = w->hosts[to].id;
    int err = cluster_spawn_remote(h->cluster, t, id, strlen(id), &m, &cancel);
    assert_int_equal(err, 0);
    assert_null(m);
    a->wait = (struct wait){.kind = WAIT_REPLY, .ref = ref, .target = cancel};
    process_wait(t, &a->proc, &a->wait, TIME_FOREVER);
    process_end_turn(t, &a->proc);
    return cancel;
}

static inline void slow_init(struct thread *t, struct actor *a)
{
    actor_sleep(t, a, 3000 * STEPPED_MS);
}

static inline void slow_resume(struct thread *t, struct actor *a)
{
    process_unwait(t, &a->proc);
}

static const struct actor_role slow_role = {
    .init = slow_init,
    .message = stepped_message,
    .resume = slow_resume,
    .terminate = stepped_terminate,
    .gone = stepped_gone,
};

/* A `terminate` callback that does not finish immediately. */
static inline void lingering_terminate(struct thread *t, struct actor *a)
{
    stepped_terminate(t, a);
    actor_sleep(t, a, 500 * STEPPED_MS);
}

static const struct actor_role lingering_role = {
    .message = stepped_message,
    .resume = slow_resume,
    .terminate = lingering_terminate,
    .gone = stepped_gone,
};

static inline void begin(struct world *w, int count)
{
    world_init(w, count);
    world_mesh(w);
}

#endif
