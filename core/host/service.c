#include "host/service.h"
#include "base/ascii.h"
#include "host/ranking.h"

#include <string.h>
#include <sys/resource.h>
#include <uv.h>

#include "base/alloc.h"
#include "base/err.h"
#include "base/line_queue.h"
#include "cluster/cluster.h"
#include "dozor.h"
#include "host/cluster.h"
#include "host/requests.h"
#include "host/shutdown.h"
#include "net/tls.h"
#include "proc/process.h"
#include "proc/request.h"
#include "sched/alarm.h"
#include "sched/round.h"
#include "proc/send.h"
#include "serve/listener.h"
#include "supervisor/driver.h"
#include "term/build.h"
#include "sched/dump.h"
#include "term/read.h"

struct service {
    struct proc proc;
    struct service_parts parts;
};

struct service_request {
    struct thread *t;
    struct pid from;
    struct read value;
    struct build reply;
    const char *why; /* the message for an error reply, or NULL for the error's default message */
};

/* Builds the reply in q->reply, or returns an error. */
typedef int (*request_handler)(struct service_parts *host, struct service_request *q);

/* --- the cluster --- */

struct leaving {
    struct host_shutdown *shutdown;
    struct msg *request; /* the CLUSTER_STOP request */
};

/* Replies to cluster.stop. The host may now have no work left, in which case it shuts down. */
static void left(void *ctx, struct thread *t)
{
    struct leaving *l = ctx;
    proc_send_reply(t, l->request->to, l->request->from, l->request->ref, NULL, 0);
    host_shutdown_check(l->shutdown, t);
    msg_free(l->request);
    mem_free(l);
}

static void on_children_stopped(struct thread *t, void *arg)
{
    struct leaving *l = arg;
    host_cluster_leave(l->shutdown->cluster, t, left, l);
}

static void leave_cluster(struct service_parts *host, struct thread *t, struct msg *m)
{
    struct leaving *l = alloc_must(sizeof *l);
    *l = (struct leaving){host->shutdown, m};
    host_cluster_await_children(host->cluster, t, host->shutdown->timeout_ms, on_children_stopped, l);
}

static int node_record(struct service_parts *host, struct service_request *q)
{
    const char *id;
    size_t len;
    if (read_string(&q->value, &id, &len)) {
        q->why = "a node id must be a string like name@host:port";
        return ERR_ARGUMENT;
    }

    cluster_node(host->cluster->cluster, &q->reply, id, len);
    return OK;
}

static int dial(struct service_parts *host, struct service_request *q)
{
    const uint8_t *data = q->value.at;
    size_t len = (size_t)(q->value.end - data), id_len;
    const char *id;
    struct read r;
    uint64_t incarnation;
    if (!read_find_string(data, len, "id", &id, &id_len) || !read_find(data, len, "incarnation", &r) ||
        read_uint(&r, &incarnation))
        return ERR_ARGUMENT;

    build_nil(&q->reply);
    return cluster_dial(host->cluster->cluster, id, id_len, incarnation);
}

static int connect_to_address(struct service_parts *host, struct service_request *q)
{
    const char *text;
    char address[NET_MAX_NODE_ID + 1];
    size_t len;
    if (read_string(&q->value, &text, &len) || len >= sizeof address)
        return ERR_ARGUMENT;
    snprintf(address, sizeof address, "%.*s", (int)len, text);

    build_nil(&q->reply);
    int err = cluster_connect(host->cluster->cluster, address);
    if (err == ERR_CONFIG)
        q->why = "this host is not in a cluster; call dozor.cluster.start first";
    else if (err == ERR_OVERLOADED)
        q->why = "too many connection attempts are in progress, or this node has too many peers";
    return err;
}

static int node_records(struct service_parts *host, struct service_request *q)
{
    cluster_nodes(host->cluster->cluster, &q->reply);
    return OK;
}

static int status(struct service_parts *host, struct service_request *q)
{
    build_cstring(&q->reply, cluster_status_name(cluster_status(host->cluster->cluster)));
    return OK;
}

/* The cluster layer sends the reply, once every node knows the name. */
static void register_name(struct service_parts *host, struct thread *t, const struct msg *m)
{
    struct read name, pid;
    const char *s;
    size_t len;
    struct pid p;
    if (!read_find(m->data, m->len, "name", &name) || read_string(&name, &s, &len) || len == 0 ||
        len > NAME_BYTES_MAX || !read_find(m->data, m->len, "pid", &pid) ||
        read_pid_of(&pid, &t->rt->nodes, &p) || pid_is_none(p))
        proc_send_error(t, m->to, m->from, m->ref, ERR_ARGUMENT,
                        "the name must be a string of 1 to 255 bytes, and its process must be a pid");
    else
        cluster_global_register(host->cluster->cluster, s, len, p, m->from, m->ref,
                                read_field_is_true(m->data, m->len, "is_required"));
}

static int unregister_name(struct service_parts *host, struct service_request *q)
{
    const char *s;
    size_t len;
    bool had =
        read_string(&q->value, &s, &len) == OK && cluster_global_unregister(host->cluster->cluster, s, len);
    build_bool(&q->reply, had);
    return OK;
}

static int names(struct service_parts *host, struct service_request *q)
{
    cluster_global_names(host->cluster->cluster, &q->reply);
    return OK;
}

/* --- older copies --- */

struct superseding {
    struct pid by, from;
    uint64_t ref;
    _Atomic uint32_t left;  /* live copies, plus 1 for await_copies */
    _Atomic uint32_t users; /* references: the monitors and await_copies */
};

static void superseding_unref(void *ctx)
{
    struct superseding *w = ctx;
    /* acq_rel: all reads by other users must happen before the memory is freed. */
    if (atomic_fetch_sub_explicit(&w->users, 1, memory_order_acq_rel) == 1)
        mem_free(w);
}

static void copy_ended(void *ctx, struct thread *t, struct pid pid, const uint8_t *reason, size_t len)
{
    struct superseding *w = ctx;
    (void)pid, (void)reason, (void)len;
    /* relaxed: only the count is shared. */
    if (atomic_fetch_sub_explicit(&w->left, 1, memory_order_relaxed) == 1)
        proc_send_small_reply(t, w->by, w->from, w->ref, NULL, 0);
}

/* Replies once all processes in `found` have exited. On error, the caller must send the reply. */
static int await_copies(struct service_parts *host, struct thread *t, const struct msg *m,
                        const struct buf *found)
{
    const struct pid *pids = (const struct pid *)(const void *)found->data;
    uint32_t count = (uint32_t)(found->len / sizeof *pids);
    struct superseding *w = alloc_must(sizeof *w);
    int err = OK;
    *w = (struct superseding){m->to, m->from, m->ref, count + 1, 1};

    for (uint32_t i = 0; i < count && !err; i++) {
        /* relaxed: this function already holds a reference. */
        atomic_fetch_add_explicit(&w->users, 1, memory_order_relaxed);
        err = requests_monitor(host->requests, t, pids[i], copy_ended, superseding_unref, w, NULL);
        if (err)
            superseding_unref(w);
    }

    /* This removes the function's own count, and replies if no copy is left. */
    copy_ended(w, t, PID_NONE, NULL, 0);
    superseding_unref(w);
    return err;
}

static void supersede(struct service_parts *host, struct thread *t, const struct msg *m)
{
    const char *path;
    size_t len;
    int64_t token;
    struct buf found;
    int err = ERR_FORMAT;
    buf_init(&found);
    if (read_find_string(m->data, m->len, "path", &path, &len) &&
        read_find_int(m->data, m->len, "token", &token) && (uint64_t)token <= SUP_TOKEN_MAX)
        err = cluster_supersede(host->cluster->cluster, path, len, (uint64_t)token * SUP_TOKEN_STEP, &found);
    err = err ? err : await_copies(host, t, m, &found);

    if (err == ERR_FORMAT)
        proc_send_error(t, m->to, m->from, m->ref, ERR_ARGUMENT,
                        "expected { path = string, token = integer below 2^53 }");
    else if (err)
        proc_send_error(t, m->to, m->from, m->ref, err, NULL);
    buf_fini(&found);
}

/* --- the host --- */

static int supervisors(struct service_parts *host, struct service_request *q)
{
    size_t cap = driver_list(host->driver, false, NULL, 0) + 16;
    struct pid *pids = mem_zalloc(cap, sizeof *pids);
    size_t count = pids ? driver_list(host->driver, false, pids, cap) : 0;
    if (count > cap)
        count = cap;

    build_array(&q->reply, (uint32_t)count);
    for (size_t i = 0; i < count; i++)
        build_pid_of(&q->reply, &q->t->rt->nodes, pids[i]);

    mem_free(pids);
    return pids ? OK : ERR_NOMEM;
}

static int add_hook(struct service_parts *host, struct service_request *q)
{
    enum shutdown_step step = SHUTDOWN_HOOKS;
    const char *stage;
    size_t len;
    if (read_string(&q->value, &stage, &len) == OK) {
        if (ascii_equals(stage, len, "units")) {
            step = SHUTDOWN_UNITS;
        } else if (ascii_equals(stage, len, "last")) {
            step = SHUTDOWN_LAST;
        } else {
            q->why = "the stage of a shutdown hook must be nil, \"units\" or \"last\"";
            return ERR_ARGUMENT;
        }
    }

    build_nil(&q->reply);
    return host_shutdown_add_hook(host->shutdown, q->from, step);
}

static void build_certificates(const struct host_cluster *c, struct build *b)
{
    const struct tls_certificate *chain = NULL;
    struct transport *transport = c->transport ? c->network->base(c->transport) : NULL;
    uint32_t count = transport ? transport->ops->certificates(transport, &chain) : 0;

    build_key(b, "certificates");
    tls_build_chain(b, chain, count);
}

static void build_cluster_stats(struct service_parts *host, struct build *b)
{
    struct cluster_stats s;
    cluster_stats(host->cluster->cluster, &s);

    build_key(b, "cluster");
    build_map(b, 9);
    build_certificates(host->cluster, b);
    build_kbool(b, "has_seeds", cluster_has_seeds(host->cluster->cluster));
    build_kbool(b, "awaits_seeds", cluster_awaits_seeds(host->cluster->cluster));
    build_kint(b, "messages_in", (int64_t)s.messages_in);
    build_kint(b, "messages_out", (int64_t)s.messages_out);
    build_kint(b, "malformed", (int64_t)s.malformed);
    build_kint(b, "bounced", (int64_t)s.bounced);
    build_kint(b, "superseded", (int64_t)s.superseded);
    build_kint(b, "late_spawns", (int64_t)s.late_spawns);
}

/* Describes the worker's current turn if the watchdog considers it too long. Otherwise writes nil. */
static void build_long_turn(struct worker *w, struct build *b)
{
    const struct watched *d = &w->watched;
    struct rt *rt = w->sched->rt;
    struct pid pid = worker_running(w);
    uint64_t age_ms = d->watch.age_ns / 1000000u;
    char name[ALARM_NAME_MAX];
    /* acquire: pairs with the release in sched_turn_begin and _end. */
    if (age_ms < WATCHDOG_REPORT_MS || d->lost ||
        atomic_load_explicit(&w->turn, memory_order_acquire) != d->watch.turn) {
        build_nil(b);
        return;
    }

    alarm_identify(rt, pid, name);
    build_map(b, 3);
    build_kint(b, "ms", (int64_t)age_ms);
    build_kstring(b, "process_name", *name ? name : NULL);
    build_kpid(b, "pid", &rt->nodes, pid);
}

/* Leaves out the compute threads, because commands and health checks send requests to each listed worker. */
static void build_worker_stats(struct service_parts *host, struct build *b)
{
    struct worker *listed[THREADS_MAX];
    uint32_t count = 0, threads = atomic_load_explicit(&host->sched->count, memory_order_acquire);
    for (uint32_t i = THREAD_WORKER; i < threads; i++)
        if (!worker_computes(sched_worker(host->sched, i)))
            listed[count++] = sched_worker(host->sched, i);

    build_key(b, "workers");
    build_array(b, count);
    for (uint32_t i = 0; i < count; i++) {
        struct worker *w = listed[i];
        build_map(b, 5);
        build_kint(b, "index", w->thread.index);
        build_key(b, "long_turn");
        build_long_turn(w, b);
        build_kint(b, "memory_bytes",
                   (int64_t)atomic_load_explicit(&w->thread.lua_bytes, memory_order_relaxed));
        build_kint(b, "live_bytes",
                   (int64_t)atomic_load_explicit(&w->thread.lua_live_bytes, memory_order_relaxed));
        build_kint(b, "load", atomic_load_explicit(&w->load, memory_order_relaxed));
    }
}

static void build_memory_stats(struct headroom *h, struct build *b)
{
    if (!h->is_open)
        return;

    struct headroom_reading node = headroom_read(h);
    build_key(b, "memory");
    build_map(b, 5);
    build_kint(b, "used_bytes", (int64_t)node.used);
    build_kint(b, "limit_bytes", (int64_t)node.limit);
    build_kint(b, "refusals", (int64_t)atomic_load_explicit(&h->refusals, memory_order_relaxed));
    build_kbool(b, "is_short", headroom_is_short(node));
    build_kbool(b, "has_refused", headroom_has_refused(h));
}

static int stats(struct service_parts *host, struct service_request *q)
{
    struct rt *rt = q->t->rt;
    struct build *b = &q->reply;
    size_t rss = 0;
    struct rlimit files = {0};
    uv_resident_set_memory(&rss);
    (void)getrlimit(RLIMIT_NOFILE, &files);

    size_t map = build_open_map(b);
    build_kstring(b, "version", DZ_VERSION);
    build_kint(b, "expect_nodes", (int64_t)host->expect_nodes);
    build_kbool(b, "script_runs", host_shutdown_script_runs(host->shutdown));
    build_kbool(b, "is_shutdown_announced", atomic_load(&host->shutdown->is_announced));
    build_kint(b, "workers_lost", host->sched->watchdog.lost_count);
    build_kstring(b, "node_id", nodes_self_id(&rt->nodes));
    build_kint(b, "processes", atomic_load_explicit(&rt->table.count, memory_order_relaxed));
    build_kint(b, "uptime_ms", (int64_t)((env_now_ns(rt->env) - host->started_ns) / 1000000u));
    build_kint(b, "memory_bytes", (int64_t)rss);
    build_kint(b, "max_fds", (int64_t)files.rlim_cur);

    build_memory_stats(&host->sched->headroom, b);
    build_worker_stats(host, b);
    build_cluster_stats(host, b);
    build_key(b, "servers");
    listeners_build(host->listeners, b);
    build_close_map(b, map);

    return OK;
}

static int log_lines(struct service_parts *host, struct service_request *q)
{
    struct buf text;
    int64_t after = 0;
    uint64_t total = 0;
    buf_init(&text);
    if (read_int(&q->value, &after) || after < 0)
        after = 0;
    if (host->log)
        (void)line_queue_read(host->log, (uint64_t)after, &text, &total);

    build_map(&q->reply, 2);
    build_key(&q->reply, "text");
    build_string(&q->reply, (const char *)text.data, text.len);
    build_kint(&q->reply, "total", (int64_t)total);

    buf_fini(&text);
    return OK;
}

static int drain(struct service_parts *host, struct service_request *q)
{
    bool on;
    q->why = "expected true or false";
    if (read_bool(&q->value, &on))
        return ERR_ARGUMENT;

    cluster_set_draining(host->cluster->cluster, q->t, on);
    build_nil(&q->reply);
    return OK;
}

static int keep_socket(struct service_parts *host, struct service_request *q)
{
    const char *address;
    size_t len;
    build_nil(&q->reply);
    if (read_string(&q->value, &address, &len) == OK)
        return listeners_keep(host->listeners, address, len);
    listeners_release(host->listeners);
    return OK;
}

static int protect_supervisors(struct service_parts *host, struct service_request *q)
{
    q->why = "expected a process of this node";
    if (!nodes_is_self(&q->t->rt->nodes, q->from.node))
        return ERR_ARGUMENT;

    build_nil(&q->reply);
    return driver_protect(host->driver, q->from);
}

static int running(struct service_parts *host, struct service_request *q)
{
    ranking_running(host->sched, &q->reply);
    return OK;
}

static int dump(struct service_parts *host, struct service_request *q)
{
    struct buf text;
    buf_init(&text);
    sched_dump(host->sched, &text);
    build_string(&q->reply, (const char *)text.data, text.len);
    buf_fini(&text);
    return OK;
}

/* --- the process --- */

static void dispatch(struct service_parts *host, struct thread *t, const struct msg *m)
{
    static const request_handler handlers[] = {
        [REQ_CLUSTER_NODES] = node_records,
        [REQ_CLUSTER_NODE] = node_record,
        [REQ_CLUSTER_DIAL] = dial,
        [REQ_CLUSTER_STATUS] = status,
        [REQ_GLOBAL_UNREGISTER] = unregister_name,
        [REQ_GLOBAL_NAMES] = names,
        [REQ_SUPERVISORS] = supervisors,
        [REQ_STATS_HOST] = stats,
        [REQ_ON_SHUTDOWN] = add_hook,
        [REQ_LOG_LINES] = log_lines,
        [REQ_DRAIN] = drain,
        [REQ_RUNNING] = running,
        [REQ_DUMP] = dump,
        [REQ_PROTECT_SUPERVISORS] = protect_supervisors,
        [REQ_KEEP_SOCKET] = keep_socket,
        [REQ_CLUSTER_CONNECT] = connect_to_address,
    };

    bool known = m->operation < sizeof handlers / sizeof handlers[0] && handlers[m->operation];
    struct service_request q = {.t = t,
                                .from = m->from,
                                .reply = BUILD_EMPTY,
                                .why = known ? NULL : "the host does not support this request"};
    read_init(&q.value, m->data, m->len);

    int err = known ? handlers[m->operation](host, &q) : ERR_ARGUMENT;
    if (err)
        proc_send_error(t, m->to, m->from, m->ref, err, q.why);
    else
        proc_send_built_reply(t, m->to, m->from, m->ref, &q.reply);
    build_fini(&q.reply); /* a handler may fail after it has built a value */
}

/* Takes ownership of the message. */
static void on_request(struct service_parts *host, struct thread *t, struct msg *m)
{
    if (m->operation == REQ_CLUSTER_START && !host_shutdown_begun(host->shutdown)) {
        host_cluster_start(host->cluster, t, m);
        return;
    }
    if (m->operation == REQ_CLUSTER_STOP) {
        leave_cluster(host, t, m);
        return;
    }

    if (m->operation == REQ_CLUSTER_START)
        proc_send_error(t, m->to, m->from, m->ref, ERR_SHUTDOWN, "the host is shutting down");
    else if (m->operation == REQ_GLOBAL_REGISTER)
        register_name(host, t, m);
    else if (m->operation == REQ_SUPERSEDE)
        supersede(host, t, m);
    else if (m->operation == REQ_PROCESSES)
        ranking_request(host->sched, t, m);
    else
        dispatch(host, t, m);
    msg_free(m);
}

/* Takes ownership of the message. STOP and exit signals do not stop the service, which lives as long as the
 * system thread. */
static void on_message(struct service *s, struct thread *t, struct msg *m)
{
    if (m->kind == MSG_REQUEST) {
        on_request(&s->parts, t, m);
        return;
    }

    if (m->kind == MSG_CALL)
        proc_send_error(t, m->to, m->from, m->ref, ERR_UNHANDLED, NULL);
    msg_free(m);
}

static void run(struct thread *t, struct proc *p)
{
    struct service *s = (struct service *)(void *)p;
    struct msg *m;
    if (p->flags & PROC_EXITING) {
        process_finish(t, p);
        return;
    }

    while ((m = process_take(p)) != NULL)
        on_message(s, t, m);
    process_end_turn(t, p);
}

static void dispose(struct thread *t, struct proc *p)
{
    (void)t;
    mem_free(p);
}

static void describe(struct thread *t, struct proc *p, const char **behavior, size_t *memory)
{
    (void)t, (void)p;
    *behavior = "$system";
    *memory = sizeof(struct service);
}

static const struct proc_kind service_kind = {
    .name = "service", .run = run, .dispose = dispose, .describe = describe};

int service_start(const struct service_parts *parts, struct thread *t)
{
    struct slot *slot;
    struct pid pid;
    struct service *s = mem_zalloc(1, sizeof *s);
    if (!s)
        return ERR_NOMEM;
    s->parts = *parts;

    int err = table_reserve(&t->rt->table, t->index, RANK_ESSENTIAL, 0, &slot, &pid);
    if (err) {
        mem_free(s);
        return err;
    }

    process_init(t, &s->proc, &service_kind, slot, pid, NULL);
    s->proc.flags |= PROC_TRAPS;
    process_started(t, &s->proc);
    t->rt->system = pid;
    return OK;
}

void service_end(struct thread *t)
{
    struct slot *slot = table_find(&t->rt->table, t->rt->system);
    if (!slot || !slot->proc)
        return;

    struct proc *p = slot->proc;
    process_begin_exit(t, p, t->rt->reasons[REASON_SHUTDOWN], PROC_NO_TERMINATE);
    process_finish(t, p);
}
