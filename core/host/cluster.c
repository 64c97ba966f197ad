/* A node that leaves announces it, and waits while the supervisors of other nodes stop and replace their
 * children here. As a last resort, the node stops the remaining children itself, and only then sends GOODBYE.
 * Their supervisors restart them when they receive the GOODBYE, so this order keeps a child from running
 * twice. */
#include "host/cluster.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "base/utf8.h"
#include "cluster/cluster.h"
#include "cluster/placement.h"
#include "proc/links.h"
#include "proc/send.h"
#include "sched/sched.h"

struct leaver {
    struct list all;
    struct host_cluster *cluster;
    void (*done)(void *ctx, struct thread *t);
    void *ctx;
};

static struct worker *system_worker(struct host_cluster *c)
{
    return c->sched->workers[THREAD_SYSTEM];
}

static struct thread *system_thread(struct host_cluster *c)
{
    return &system_worker(c)->thread;
}

void host_cluster_init(struct host_cluster *c)
{
    c->drain_ms = CLUSTER_DRAIN_MS;
    list_init(&c->leaving);
}

void host_cluster_fini(struct host_cluster *c)
{
    ASSERT(c->state == CLUSTER_OFF && !c->transport && list_empty(&c->leaving));
}

bool host_cluster_is_on(const struct host_cluster *c)
{
    return cluster_status(c->cluster) != CLUSTER_STOPPED;
}

/* --- replies --- */

static void reply_error(struct thread *t, const struct msg *m, int code, const char *field,
                        const char *message)
{
    struct build b = BUILD_EMPTY;
    size_t map = build_open_map(&b);
    build_kstring(&b, "code", err_name(code));
    build_kstring(&b, "message", message);
    if (field && *field)
        build_kstring(&b, "field", field);
    build_close_map(&b, map);

    proc_send_built_error(t, m->to, m->from, m->ref, code, &b);
}

static void reply_node_id(struct host_cluster *c, struct thread *t)
{
    struct build b = BUILD_EMPTY;
    build_cstring(&b, c->node_id);
    proc_send_built_reply(t, c->start_request->to, c->start_request->from, c->start_request->ref, &b);

    msg_free(c->start_request);
    c->start_request = NULL;
}

/* --- starting --- */

static void reply_to_leavers(struct host_cluster *c)
{
    struct list *node;
    while ((node = list_pop_front(&c->leaving)) != NULL) {
        struct leaver *l = list_entry(node, struct leaver, all);
        l->done(l->ctx, system_thread(c));
        mem_free(l);
    }
}

/* A failed start gets its reply only after the transport has closed, so the caller can retry at once. */
static void transport_closed(void *ctx)
{
    struct host_cluster *c = ctx;
    c->network->delete (c->transport);
    c->transport = NULL;
    c->state = CLUSTER_OFF;
    cluster_settings_fini(&c->settings);

    if (c->start_request)
        reply_error(system_thread(c), c->start_request, c->failure, NULL, c->why);
    msg_free(c->start_request);
    c->start_request = NULL;

    reply_to_leavers(c);
}

/* Replies to the start request. If the start was cancelled, transport_closed replies instead. */
static void first_exchange_done(void *ctx)
{
    struct host_cluster *c = ctx;
    if (c->state != CLUSTER_JOINING)
        return;

    c->state = CLUSTER_ON;
    reply_node_id(c, system_thread(c));
}

/* The listen address is the `listen` setting, which defaults to the node's host and port. */
static void listen_address(const struct cluster_settings *s, char *host, size_t size, uint16_t *port)
{
    const char *colon = s->listen ? strrchr(s->listen, ':') : NULL;
    const char *from = s->listen ? s->listen : s->host;
    size_t len = colon ? (size_t)(colon - s->listen) : strlen(s->host);

    /* An IPv6 address is written in brackets. */
    if (len >= 2 && from[0] == '[' && from[len - 1] == ']') {
        from++;
        len -= 2;
    }

    snprintf(host, size, "%.*s", (int)len, from);
    *port = (uint16_t)(colon ? strtoul(colon + 1, NULL, 10) : s->port);
}

/* On error, c->why may contain an explanation. */
static int new_transport(struct host_cluster *c, const struct cluster_settings *s, const char *host,
                         uint16_t port)
{
    struct transport_uv_config config = {
        .loop = &system_worker(c)->loop,
        .env = c->rt->env,
        .log = c->rt->log,
        .events = cluster_events(),
        .ctx = c->cluster,
        .listen_host = host,
        .listen_port = port,
        .secret = s->secret,
        .secret_len = s->secret ? strlen(s->secret) : 0,
        .accepted_secret = s->accepted_secret,
        .tls_cert = s->tls_cert,
        .tls_key = s->tls_key,
        .tls_ca = s->tls_ca,
        .insecure = s->insecure,
        .host_id = nodes_get(&c->rt->nodes, 0)->host_id,
        .redial_base_ms = (uint32_t)s->reconnect_base_delay_ms,
        .redial_max_ms = (uint32_t)s->reconnect_max_delay_ms,
        .why = c->why,
        .why_size = sizeof c->why,
    };

    if (utf8_has_stray_end(config.secret, config.secret_len))
        log_warn(config.log, "the cluster's secret " UTF8_STRAY_END ", which is part of it", NULL);

    c->why[0] = 0;
    return c->network->make(c->network_ctx, &c->transport, &config);
}

static int start_cluster(struct host_cluster *c, const struct cluster_settings *s, const char **why)
{
    uint64_t incarnation = cluster_incarnation(c->cluster);
    struct cluster_config config = {
        .node_id = c->node_id,
        .incarnation = incarnation,
        .seeds = (const char *const *)s->seeds.items,
        .seed_count = s->seeds.count,
        .heartbeat_ms = (uint32_t)s->heartbeat_interval_ms,
        .suspect_ms = (uint32_t)s->suspect_after_ms,
        .down_ms = (uint32_t)s->down_after_ms,
        .attributes = s->attributes.data,
        .attributes_len = s->attributes.len,
    };

    int err = cluster_config_check(&config, why);
    if (!err)
        err = c->network->start(c->transport, c->node_id, incarnation);
    if (!err)
        err = cluster_start(c->cluster, c->network->base(c->transport), &config, first_exchange_done, c);
    return err;
}

/* Prefixes the system's error message in c->why with the listen address. */
static void explain_address(struct host_cluster *c, int err)
{
    char host[256], reason[200];
    uint16_t port;
    listen_address(&c->settings, host, sizeof host, &port);

    snprintf(reason, sizeof reason, "%.199s", c->why[0] ? c->why : err_text(err));
    snprintf(c->why, sizeof c->why, "cannot listen on %s:%u: %s", host, port, reason);
}

/* Called with the result of opening the listener. The transport must be closed even if opening failed. */
static void opened(void *ctx, int err, uint16_t port)
{
    struct host_cluster *c = ctx;
    const struct cluster_settings *s = &c->settings;
    const char *why = NULL;
    if (c->state != CLUSTER_JOINING) /* the node is leaving, and `leave` will close the transport */
        return;

    if (err) {
        explain_address(c, err);
    } else {
        snprintf(c->node_id, sizeof c->node_id, "%s@%s:%u", s->node_name, s->host,
                 s->port ? (unsigned)s->port : (unsigned)port);
        log_fd_set_node(c->log_to, c->node_id);
        err = start_cluster(c, s, &why);
        snprintf(c->why, sizeof c->why, "%s", why ? why : err_text(err));
    }

    cluster_settings_fini(&c->settings);
    if (!err)
        return;

    c->failure = err;
    c->state = CLUSTER_LEAVING;
    c->network->close(c->transport, transport_closed, c);
}

static void start_with(struct host_cluster *c, struct thread *t, struct msg *msg)
{
    const struct cluster_settings *s = &c->settings;
    char host[256];
    uint16_t port;
    listen_address(s, host, sizeof host, &port);

    int err = new_transport(c, s, host, port);
    if (err) {
        reply_error(t, msg, err, s->tls_cert ? "tls" : NULL, c->why[0] ? c->why : err_text(err));
        msg_free(msg);
        cluster_settings_fini(&c->settings);
        return;
    }

    c->state = CLUSTER_JOINING;
    c->start_request = msg;
    c->network->open(c->transport, opened, c);
}

void host_cluster_start(struct host_cluster *c, struct thread *t, struct msg *msg)
{
    struct field_error error;
    char text[NODE_ID_MAX + 64];
    if (c->state != CLUSTER_OFF) {
        snprintf(text, sizeof text, "this host is already running as node %s", nodes_self_id(&t->rt->nodes));
        reply_error(t, msg, ERR_STARTED, NULL, text);
        msg_free(msg);
        return;
    }

    cluster_settings_init(&c->settings);
    int err = cluster_settings_read(&c->settings, msg->data, msg->len, "", &error);
    if (err) {
        reply_error(t, msg, err, error.field, error.message);
        msg_free(msg);
        cluster_settings_fini(&c->settings);
    } else {
        start_with(c, t, msg);
    }
}

/* --- the local children of remote supervisors --- */

enum drain_stage {
    DRAIN_AWAITING, /* their supervisors are stopping the children */
    DRAIN_STOPPING, /* the last resort: this node is stopping them, all at once */
    DRAIN_KILLING,
};

struct drain {
    struct host_cluster *cluster;
    void (*done)(struct thread *t, void *arg); /* runs on the system thread */
    void *arg;
    struct pid *children;
    uint32_t count;
    enum drain_stage stage;
    _Atomic uint64_t limit; /* the ref of the timer request for the current deadline */
    _Atomic uint32_t users; /* references: monitors, the timer, end_adopted tasks and drain_children */
    _Atomic uint32_t left;  /* live children, pending end_adopted tasks, and 1 for drain_children */
    _Atomic bool over;      /* `done` has been posted */
};

static void cluster_stopped(void *ctx)
{
    struct host_cluster *c = ctx;
    c->network->close(c->transport, transport_closed, c);
}

static void say_goodbye(struct thread *t, void *arg)
{
    struct host_cluster *c = arg;
    (void)t;
    cluster_stop(c->cluster, cluster_stopped, c);
}

static void drain_unref(void *ctx)
{
    struct drain *d = ctx;
    /* acq_rel: all uses by other threads must happen before the memory is freed. */
    if (atomic_fetch_sub_explicit(&d->users, 1, memory_order_acq_rel) > 1)
        return;
    mem_free(d->children);
    mem_free(d);
}

static void drain_end(struct drain *d, struct thread *t)
{
    /* relaxed: the flag only selects one caller, and publishes no data. */
    if (!atomic_exchange_explicit(&d->over, true, memory_order_relaxed))
        thread_post_must(t, THREAD_SYSTEM, d->done, d->arg);
}

static void drain_count_down(struct drain *d, struct thread *t)
{
    /* acq_rel: the last caller must see the value of `limit`. */
    if (atomic_fetch_sub_explicit(&d->left, 1, memory_order_acq_rel) > 1)
        return;

    drain_end(d, t);
    if (requests_cancel(d->cluster->requests, atomic_load_explicit(&d->limit, memory_order_relaxed)))
        drain_unref(d);
}

static void on_child_gone(void *ctx, struct thread *t, struct pid pid, const uint8_t *reason, size_t len)
{
    (void)pid;
    (void)reason;
    (void)len;
    drain_count_down(ctx, t);
}

static void on_drain_timeout(void *ctx, struct thread *t, int err, const uint8_t *data, size_t len);

static int set_limit(struct drain *d, struct thread *t, uint64_t ms)
{
    uint64_t limit;
    int err = requests_open(d->cluster->requests, t, ms, on_drain_timeout, d, &limit);
    if (!err)
        atomic_store_explicit(&d->limit, limit, memory_order_relaxed);
    return err;
}

static void log_if_alive(struct drain *d, struct pid pid, const char *message)
{
    struct rt *rt = d->cluster->rt;
    char process[PID_TEXT_MAX], child[PLACEMENT_PATH_MAX + 1] = "";
    struct buf path;
    if (!table_find(&rt->table, pid))
        return;

    pid_format(&rt->nodes, pid, process);
    buf_init(&path);
    cluster_placed_path(d->cluster->cluster, pid, &path);
    if (path.len > 0)
        child[spawn_show_path((struct str){(const char *)path.data, path.len}, child)] = 0;
    log_warn(rt->log, message, "child", child, "process", process, NULL);
    buf_fini(&path);
}

/* In DRAIN_STOPPING, the deadline kills the remaining children. Any other deadline ends the wait. The calls
 * never overlap, so `stage` needs no lock. */
static void on_drain_timeout(void *ctx, struct thread *t, int err, const uint8_t *data, size_t len)
{
    struct drain *d = ctx;
    (void)data;
    (void)len;

    bool again = err != ERR_CLOSED && d->stage == DRAIN_STOPPING;
    d->stage = DRAIN_KILLING;
    for (uint32_t i = 0; again && i < d->count; i++) {
        log_if_alive(d, d->children[i], "a child did not exit before its node had to leave, and was killed");
        proc_send_signal(t, MSG_KILL, PID_NONE, d->children[i], 0, NULL);
    }

    if (again && set_limit(d, t, CLUSTER_KILL_MS) == OK)
        return;

    drain_end(d, t);
    drain_unref(d);
}

static void await_child(struct drain *d, struct thread *t, struct pid pid)
{
    atomic_fetch_add_explicit(&d->users, 1, memory_order_relaxed);
    atomic_fetch_add_explicit(&d->left, 1, memory_order_relaxed);
    if (requests_monitor(d->cluster->requests, t, pid, on_child_gone, drain_unref, d, NULL)) {
        drain_count_down(d, t);
        drain_unref(d);
    }
}

static void end_child(void *ctx, struct thread *t, struct pid pid)
{
    struct msg *m = msg_new_must(MSG_PARENT_EXIT, t->rt->reasons[REASON_NOCONNECTION], 0);
    m->to = pid;
    m->exit_how = EXIT_NODE_LOST;
    await_child(ctx, t, pid);
    proc_send_must(t, m);
}

/* Stops this thread's processes that were created by another node's start function. Such processes are not in
 * the placement table. */
static void end_adopted(struct thread *t, void *arg)
{
    struct drain *d = arg;
    links_each_adopted(t, end_child, d);
    drain_count_down(d, t);
    drain_unref(d);
}

/* Announces the departure, and runs `d->done` when the children have exited or the time is up. If there is no
 * memory for the timer, `done` runs immediately; leaving the cluster also stops the children. */
static void drain_children(struct drain *d, struct thread *t, uint64_t limit_ms)
{
    struct host_cluster *c = d->cluster;
    bool is_last_resort = d->stage == DRAIN_STOPPING;
    uint32_t threads = is_last_resort ? atomic_load_explicit(&c->sched->count, memory_order_acquire) : 0;

    cluster_begin_leaving(c->cluster);
    d->count = cluster_remote_children(c->cluster, &d->children);

    atomic_init(&d->users, 2 + threads);
    atomic_init(&d->left, 1 + threads);
    if (set_limit(d, t, limit_ms)) {
        drain_end(d, t);
        drain_unref(d);
    }

    for (uint32_t i = 0; i < d->count; i++) {
        if (is_last_resort) {
            log_if_alive(d, d->children[i], "a child is still running, so its leaving node is stopping it");
            end_child(d, t, d->children[i]);
        } else {
            await_child(d, t, d->children[i]);
        }
    }

    for (uint32_t i = 0; i < threads; i++) {
        if (rt_thread_computes(t->rt, i)) { /* it has no children, and a computation would delay it */
            drain_count_down(d, t);
            drain_unref(d);
        } else {
            thread_post_must(t, i, end_adopted, d);
        }
    }

    drain_count_down(d, t);
    drain_unref(d);
}

static struct drain *drain_new(struct host_cluster *c, enum drain_stage stage,
                               void (*done)(struct thread *t, void *arg), void *arg)
{
    struct drain *d = zalloc_must(1, sizeof *d);
    d->cluster = c;
    d->stage = stage;
    d->done = done;
    d->arg = arg;
    return d;
}

void host_cluster_await_children(struct host_cluster *c, struct thread *t, uint64_t limit_ms,
                                 void (*done)(struct thread *t, void *arg), void *arg)
{
    if (c->state == CLUSTER_OFF || c->state == CLUSTER_LEAVING)
        thread_post_must(t, THREAD_SYSTEM, done, arg);
    else
        drain_children(drain_new(c, DRAIN_AWAITING, done, arg), t, limit_ms);
}

/* --- leaving --- */

static void leave(struct thread *t, void *arg)
{
    struct leaver *l = arg;
    struct host_cluster *c = l->cluster;
    list_push_back(&c->leaving, &l->all);

    if (c->state == CLUSTER_OFF) {
        reply_to_leavers(c);
    } else if (c->state != CLUSTER_LEAVING) {
        c->state = CLUSTER_LEAVING;
        /* transport_closed reports this failure if a start request is still waiting. */
        c->failure = ERR_SHUTDOWN;
        snprintf(c->why, sizeof c->why, "the node was stopped before it finished joining the cluster");
        drain_children(drain_new(c, DRAIN_STOPPING, say_goodbye, c), t, c->drain_ms);
    }
}

void host_cluster_leave(struct host_cluster *c, struct thread *t, void (*done)(void *ctx, struct thread *t),
                        void *ctx)
{
    struct leaver *l = zalloc_must(1, sizeof *l);
    list_init(&l->all);
    l->cluster = c;
    l->done = done;
    l->ctx = ctx;

    thread_post_must(t, THREAD_SYSTEM, leave, l);
}
