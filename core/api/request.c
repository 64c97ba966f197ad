/* request.c - the sections "requests", "addresses" and "queries" of dozor.h. Each request has a struct
 * api_request, which is freed when the reply has been passed to the callback. */
#include "api/request.h"

#include <string.h>

#include "api/future.h"
#include "api/values.h"
#include "base/alloc.h"
#include "base/err.h"
#include "cluster/cluster.h"
#include "proc/request.h"
#include "proc/send.h"

#define SPAWN_LOCAL_MS  5000u
#define SPAWN_REMOTE_MS 10000u

struct api_request {
    struct dz_host *host;
    enum api_reply_kind kind;
    dz_done done;
    void *ctx;
    uint64_t number;   /* if `ctx` is a dz_future: the result of future_begin */
    struct pid target; /* the process to kill if the request times out, or PID_NONE */
    struct dz_conversion *conversions;
};

/* Returns the usual cause of an error that prevents a request from being sent, or NULL. */
static const char *usual_cause(int err)
{
    if (err == ERR_FORMAT)
        return "the builder must contain exactly one value: check the count of each map and array, and call "
               "dz_builder_clear before you build another value";
    if (err == ERR_CLOSED)
        return "the host is not running: call dz_host_start first, and send no request after the host has "
               "stopped";
    return NULL;
}

/* Gives a future the error of a request that was never sent. `message` may be NULL. */
static void end_unsent(dz_future *future, uint64_t number, int err, const char *message)
{
    struct build b = BUILD_EMPTY;
    error_build(&b, err, message ? message : usual_cause(err));
    dz_reader error = reader_over(b.buf->data, b.buf->len, NULL, NULL);
    future_end(future, number, err, build_done(&b) == OK ? &error : NULL);
    build_fini(&b);
}

/* Completes and frees the request. A NULL `value` means that the request was never sent. In that case a
 * dz_future still gets the error, but no other callback is called. */
static void finish(struct api_request *a, int err, const dz_reader *value)
{
    if (!a)
        return;

    if (a->done == dz_future_done && !value)
        end_unsent(a->ctx, a->number, err, NULL);
    else if (a->done == dz_future_done)
        future_end(a->ctx, a->number, err, value);
    else if (a->done && value)
        a->done(a->ctx, err, value);

    conversion_free_all(&a->conversions);
    mem_free(a);
}

static void finish_with_error(struct api_request *a, int err)
{
    struct build b = BUILD_EMPTY;
    error_build(&b, err, NULL);
    size_t len = build_done(&b) ? 0 : b.buf->len;
    dz_reader error = reader_over(b.buf->data, len, a->host, &a->conversions);
    finish(a, err, &error);
    build_fini(&b);
}

/* Copies a reply to REQ_STATS, and writes an unlimited intensity as "infinity", like public_stats in
 * runtime/request.lua. The reply omits an unlimited max_restarts, and has -1 for an unlimited within_ms. */
static void build_public_stats(dz_builder *b, dz_reader reply)
{
    uint32_t count = 0;
    bool is_unlimited = !dz_reader_find(&reply, "max_restarts", NULL);
    dz_reader_map(&reply, &count);
    dz_builder_map(b, count + is_unlimited);
    if (is_unlimited)
        build_kstring(&b->build, "max_restarts", "infinity");

    for (uint32_t i = 0; i < count; i++) {
        bool is_period = dz_reader_is(&reply, "within_ms");
        dz_builder_copy(b, &reply);
        dz_reader_skip(&reply);

        dz_reader value = reply;
        int64_t ms = 0;
        if (is_period && dz_reader_int(&value, &ms) && ms == -1)
            dz_builder_string(b, "infinity");
        else
            dz_builder_copy(b, &reply);
        dz_reader_skip(&reply);
    }
}

static void finish_with_stats(struct api_request *a, dz_reader reply)
{
    struct dz_builder b;
    builder_init(&b);
    build_public_stats(&b, reply);

    int err = dz_builder_error(&b);
    if (err) {
        finish_with_error(a, err);
    } else {
        dz_reader stats = reader_over(b.buf.data, b.buf.len, a->host, &a->conversions);
        finish(a, OK, &stats);
    }
    builder_fini(&b);
}

static void on_reply(void *ctx, struct thread *t, int err, const uint8_t *data, size_t len)
{
    struct api_request *a = ctx;
    dz_reader reader = reader_over(data, len, a->host, &a->conversions);
    if (err == ERR_TIMEOUT && !pid_is_none(a->target))
        proc_send_signal(t, MSG_KILL, PID_NONE, a->target, 0, t->rt->reasons[REASON_KILLED]);

    if (a->kind != API_REPLY_PLAIN && (err == ERR_NOPROC || err == ERR_UNHANDLED)) {
        finish_with_error(a, ERR_NOSUPERVISOR);
        return;
    }

    if (!err && a->kind == API_REPLY_STATS) {
        finish_with_stats(a, reader);
        return;
    }

    if (!err && a->kind == API_REPLY_NEW_CHILD)
        dz_reader_array(&reader, NULL);
    finish(a, err, &reader);
}

/* When out of memory, refuses the request and returns NULL. */
static struct api_request *api_request_new(struct dz_host *host, enum api_reply_kind kind, dz_done done,
                                           void *ctx)
{
    struct api_request *a = mem_zalloc(1, sizeof *a);
    if (!a) {
        (void)api_request_refuse(done, ctx, ERR_NOMEM);
        return NULL;
    }

    *a = (struct api_request){.host = host, .kind = kind, .done = done, .ctx = ctx};
    if (done == dz_future_done)
        a->number = future_begin(ctx, host);
    return a;
}

int api_request_check(const dz_host *host, const dz_builder *value, dz_done done, const void *ctx)
{
    if (done == dz_future_done && !ctx)
        return ERR_NOMEM; /* dz_future_new ran out of memory */
    if (!host)
        return ERR_ARGUMENT;
    if (value)
        return dz_builder_error(value);
    return OK;
}

static int refuse_because(dz_done done, void *ctx, int err, const char *message)
{
    /* A refused request is numbered like any other, so that a late reply to an earlier one is discarded. */
    if (done == dz_future_done && ctx)
        end_unsent(ctx, future_begin(ctx, NULL), err, message);
    return err;
}

int api_request_refuse(dz_done done, void *ctx, int err)
{
    return refuse_because(done, ctx, err, NULL);
}

/* Like api_request_refuse, for a request to an address. */
static int refuse_for_address(dz_done done, void *ctx, int err, const char *address)
{
    static const char hint[] = "the address must come from dz_address, and has the form \"<@supervisor/id>\"";
    return refuse_because(done, ctx, err, err == ERR_ARGUMENT && !gateway_is_address(address) ? hint : NULL);
}

/* Takes ownership of `a` and `m`, even on failure. If either is NULL, returns ERR_NOMEM. */
static int send_request(struct api_request *a, struct msg *m, struct pid to, uint64_t timeout_ms)
{
    struct thread t;
    int err = a && m ? OK : ERR_NOMEM;
    if (!err && !host_is_running(&a->host->core))
        err = ERR_CLOSED;

    if (!err) {
        host_thread(&a->host->core, &t);
        m->to = to;
        err = requests_send(&a->host->core.requests, &t, &m, timeout_ms, on_reply, a);
    }

    if (err)
        finish(a, err, NULL);
    msg_free(m);
    return err;
}

static struct msg *message_of(enum msg_kind kind, const dz_builder *value)
{
    return msg_new_copy(kind, value->buf.data, value->buf.len);
}

int api_request_send(dz_host *host, struct pid to, uint16_t code, const dz_builder *value,
                     enum api_reply_kind kind, dz_done done, void *ctx)
{
    static const uint8_t nil[] = {0xc0};
    struct msg *m = value ? message_of(MSG_REQUEST, value) : msg_new_copy(MSG_REQUEST, nil, sizeof nil);
    if (m)
        m->operation = code;
    return send_request(api_request_new(host, kind, done, ctx), m, to, TIME_FOREVER);
}

int dz_host_call(dz_host *host, dz_process to, const dz_builder *message, uint64_t timeout_ms, dz_done done,
                 void *ctx)
{
    struct pid pid;
    int err = api_request_check(host, message, done, ctx);
    /* A NULL builder means that dz_builder_new ran out of memory. */
    err = err || message ? err : ERR_NOMEM;
    err = err ? err : process_resolve(host, to, &pid);
    if (err)
        return api_request_refuse(done, ctx, err);

    return send_request(api_request_new(host, API_REPLY_PLAIN, done, ctx), message_of(MSG_CALL, message), pid,
                        timeout_ms);
}

int api_request_gateway(dz_host *host, const struct gateway_request *request, enum api_reply_kind kind,
                        dz_done done, void *ctx)
{
    struct msg *m;
    int err = api_request_check(host, request->value, done, ctx);
    err = err ? err : gateway_message(host, request, &m);
    if (err && request->operation == GATEWAY_CALL)
        return refuse_for_address(done, ctx, err, request->to);
    if (err)
        return api_request_refuse(done, ctx, err);

    return send_request(api_request_new(host, kind, done, ctx), m, m->to, request->timeout_ms);
}

int dz_host_call_address(dz_host *host, const char *address, const dz_builder *message, uint64_t timeout_ms,
                         const dz_call_options *options, dz_done done, void *ctx)
{
    struct gateway_request request = {GATEWAY_CALL, address, message, timeout_ms, options, 0};
    return message ? api_request_gateway(host, &request, API_REPLY_PLAIN, done, ctx)
                   : api_request_refuse(done, ctx, ERR_NOMEM);
}

int dz_host_enqueue(dz_host *host, const char *address, const dz_builder *message, uint64_t timeout_ms,
                    const char *id, dz_done done, void *ctx)
{
    dz_call_options options = {.size = sizeof options, .id = id};
    struct gateway_request request = {GATEWAY_ENQUEUE, address, message, timeout_ms, &options, 0};
    int err = id && !api_is_name(id) ? ERR_ARGUMENT : gateway_check_enqueue(address, message);
    return err ? refuse_for_address(done, ctx, err, address)
               : api_request_gateway(host, &request, API_REPLY_PLAIN, done, ctx);
}

int dz_host_query(dz_host *host, const char *supervisor, const dz_builder *options, dz_done done, void *ctx)
{
    struct gateway_request request = {GATEWAY_QUERY, supervisor, options, TIME_FOREVER, NULL, 0};
    return api_request_gateway(host, &request, API_REPLY_PLAIN, done, ctx);
}

int dz_host_count(dz_host *host, const char *supervisor, const dz_builder *where, uint64_t timeout_ms,
                  dz_done done, void *ctx)
{
    struct gateway_request request = {GATEWAY_COUNT, supervisor, where, timeout_ms, NULL, 0};
    return api_request_gateway(host, &request, API_REPLY_PLAIN, done, ctx);
}

int dz_host_stop_process(dz_host *host, dz_process process, const dz_builder *reason, uint64_t timeout_ms,
                         dz_done done, void *ctx)
{
    struct pid pid;
    const char *name = gateway_supervisor_name(host, process);
    if (name) {
        struct gateway_request request = {GATEWAY_STOP, name, reason, timeout_ms, NULL, 0};
        return api_request_gateway(host, &request, API_REPLY_PLAIN, done, ctx);
    }

    int err = api_request_check(host, reason, done, ctx);
    err = err ? err : process_resolve(host, process, &pid);
    if (err)
        return api_request_refuse(done, ctx, err);

    struct msg *m =
        reason ? message_of(MSG_STOP, reason) : msg_new_blob(MSG_STOP, host->core.rt.reasons[REASON_NORMAL]);
    if (m)
        m->stop_code = stop_code(timeout_ms);

    struct api_request *a = api_request_new(host, API_REPLY_PLAIN, done, ctx);
    if (a)
        a->target = pid;
    return send_request(a, m, pid, timeout_ms);
}

/* --- sending --- */

static int send_value(struct dz_host *host, enum msg_kind kind, dz_process to, const dz_builder *message)
{
    struct thread t;
    struct pid pid;
    int err = host ? dz_builder_error(message) : ERR_ARGUMENT;
    if (!err && !host_is_running(&host->core))
        err = ERR_CLOSED;
    if (err)
        return err;

    err = process_resolve(host, to, &pid);
    if (err)
        return err == ERR_NOPROC ? OK : err; /* a message to no process is dropped */

    struct msg *m = message_of(kind, message);
    if (!m)
        return ERR_NOMEM;

    host_thread(&host->core, &t);
    m->to = pid;
    m->from = host->core.requests.pid;
    err = proc_send(&t, &m);
    msg_free(m);
    return err;
}

int dz_host_send(dz_host *host, dz_process to, const dz_builder *message)
{
    return send_value(host, MSG_SEND, to, message);
}

int dz_host_cast(dz_host *host, dz_process to, const dz_builder *message)
{
    return send_value(host, MSG_CAST, to, message);
}

static int send_to_address(dz_host *host, enum gateway_operation operation, const char *address,
                           const dz_builder *message)
{
    struct gateway_request request = {.operation = operation, .to = address, .value = message};
    struct thread t;
    struct msg *m;
    int err = host ? dz_builder_error(message) : ERR_ARGUMENT;
    err = err ? err : gateway_message(host, &request, &m);
    if (err)
        return err;

    host_thread(&host->core, &t);
    m->from = host->core.requests.pid;
    err = proc_send(&t, &m);
    msg_free(m);
    return err;
}

int dz_host_send_address(dz_host *host, const char *address, const dz_builder *message)
{
    return send_to_address(host, GATEWAY_SEND, address, message);
}

int dz_host_cast_address(dz_host *host, const char *address, const dz_builder *message)
{
    return send_to_address(host, GATEWAY_CAST, address, message);
}

dz_process dz_host_find_process(dz_host *host, const char *name)
{
    if (!host || !api_is_name(name))
        return (dz_process)DZ_NO_PROCESS_INIT;
    return process_of(host, rt_whereis(&host->core.rt, name, strlen(name)));
}

/* --- starting --- */

/* Chooses a new worker for own_worker, the owning worker for a table behaviour, and otherwise any worker. */
static int choose_thread(struct host *host, const struct spawn *s)
{
    if (s->flags & SPAWN_OWN_WORKER)
        return sched_add_worker(&host->sched, RANK_USER);
    uint32_t owner = s->name.s ? behaviors_thread(&host->behaviors, s->name.s, s->name.len) : 0;
    return (int)(owner ? owner : host->rt.ports.spread(&host->rt, PID_NONE, s->name.s, s->name.len, false));
}

static int spawn_local(struct host *host, struct thread *t, const struct spawn *s, struct msg **take,
                       struct pid *pid)
{
    int thread = choose_thread(host, s);
    if (thread < 0)
        return thread;
    int err = spawn_send(t, (uint32_t)thread, take, pid);

    if (s->flags & SPAWN_OWN_WORKER)
        sched_own(&host->sched, (uint32_t)thread, err ? PID_NONE : *pid);
    return err;
}

int api_request_spawn(dz_host *host, const struct spawn *s, const char *node, dz_done done, void *ctx)
{
    struct host *core = &host->core;
    struct thread t;
    struct pid pid = PID_NONE;
    uint64_t ref;
    if (!host_is_running(core))
        return api_request_refuse(done, ctx, ERR_CLOSED);

    if (node && strcmp(node, nodes_self_id(&core->rt.nodes)) == 0)
        node = NULL;
    struct msg *m = node ? spawn_pack(&core->rt.nodes, s) : spawn_hold(s);
    struct api_request *a = api_request_new(host, API_REPLY_PLAIN, done, ctx);

    host_thread(core, &t);
    int err = a && m ? requests_open(&core->requests, &t, s->timeout_ms, on_reply, a, &ref) : ERR_NOMEM;
    bool open = !err;
    if (open) {
        m->from = core->requests.pid;
        m->ref = ref;
        err = node ? cluster_spawn_remote(core->cluster.cluster, &t, node, strlen(node), &m, &pid)
                   : spawn_local(core, &t, s, &m, &pid);
    }

    if (!err)
        requests_sent_to(&core->requests, ref, pid); /* a timeout then cancels the start */
    else if (open && !requests_cancel(&core->requests, ref))
        err = OK; /* the request has completed in the meantime, so the callback reports the outcome */
    else
        finish(a, err, NULL);

    msg_free(m);
    return err;
}

int dz_host_spawn(dz_host *host, const char *behavior, const dz_builder *args,
                  const dz_spawn_options *options, dz_done done, void *ctx)
{
    dz_spawn_options o = {.size = 0};
    dz_reader reader = dz_builder_read(args);

    int err = api_request_check(host, args, done, ctx);
    if (!err && !api_copy_struct(&o, sizeof o, options)) {
        log_error(&host->core.log, "cannot spawn a process: " API_SIZE_RULE(dz_spawn_options), NULL);
        err = ERR_ARGUMENT;
    }
    if (!err && (!api_is_name(behavior) || (o.name && !api_is_name(o.name)) ||
                 (o.global && !api_is_name(o.global)) || (args && dz_reader_type(&reader) != DZ_TYPE_ARRAY)))
        err = ERR_ARGUMENT;
    if (!err && o.node && node_id_parse(o.node, strlen(o.node), NULL, NULL, NULL, NULL))
        err = ERR_NODEID;
    if (err)
        return api_request_refuse(done, ctx, err);

    uint32_t default_timeout_ms = o.node ? SPAWN_REMOTE_MS : SPAWN_LOCAL_MS;
    struct spawn s = {
        .what = SPAWN_BEHAVIOR,
        .flags = o.own_worker ? SPAWN_OWN_WORKER : 0,
        .name = str_of(behavior),
        .args = args ? args->buf.data : NULL,
        .args_len = args ? args->buf.len : 0,
        .local_name = str_of(o.name),
        .global_name = str_of(o.global),
        .max_messages = o.mailbox_limit,
        .max_bytes = o.mailbox_limit_bytes,
        .timeout_ms = o.timeout_ms ? o.timeout_ms : default_timeout_ms,
    };
    return api_request_spawn(host, &s, o.node, done, ctx);
}

/* --- monitors --- */

struct monitor {
    struct dz_host *host;
    dz_down down;
    void *ctx;
};

static void down(void *ctx, struct thread *t, struct pid pid, const uint8_t *reason, size_t len)
{
    struct monitor *w = ctx;
    (void)t;
    struct dz_conversion *conversions = NULL;
    dz_reader reader = reader_over(reason, len, w->host, &conversions);
    w->down(w->ctx, process_of(w->host, pid), &reader);
    conversion_free_all(&conversions);
}

int dz_host_monitor(dz_host *host, dz_process process, dz_down fn, void *ctx, uint64_t *monitor)
{
    struct thread t;
    struct pid pid;
    if (monitor)
        *monitor = 0;

    int err = fn ? process_resolve(host, process, &pid) : ERR_ARGUMENT;
    if (err)
        return err;
    if (!host_is_running(&host->core))
        return ERR_CLOSED;

    struct monitor *w = mem_zalloc(1, sizeof *w);
    if (!w)
        return ERR_NOMEM;
    *w = (struct monitor){host, fn, ctx};

    host_thread(&host->core, &t);
    err = requests_monitor(&host->core.requests, &t, pid, down, mem_free, w, monitor);
    if (err)
        mem_free(w);
    return err;
}

bool dz_host_demonitor(dz_host *host, uint64_t monitor)
{
    struct thread t;
    if (!host)
        return false;

    host_thread(&host->core, &t);
    return requests_demonitor(&host->core.requests, &t, monitor);
}
