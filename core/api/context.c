/* context.c - the dz_context functions, which the callbacks of a C behaviour call. */
#include "api/context.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "api/gateway.h"
#include "api/values.h"
#include "base/alloc.h"
#include "base/err.h"
#include "proc/links.h"
#include "proc/send.h"
#include "proc/tap.h"
#include "vm/lib/io.h"
#include "vm/process/unsent.h"

/* A callback must enter the core's section before it uses the core. If the worker has been lost in the
 * meantime, the thread blocks here forever. */
static void enter_core(const dz_context *context)
{
    section_enter(&worker_of_thread(context->t)->section);
}

static int leave_core(const dz_context *context, int err)
{
    section_leave(&worker_of_thread(context->t)->section, false);
    return err;
}

struct later {
    struct timer timer;
    struct instance *c;
    uint64_t number;
    struct msg *msg;
};

/* True while a durable process holds its messages back until its turn is committed. */
static bool holds_messages(const dz_context *context)
{
    return context->c->activation && held_is_on(context->t->vm);
}

/* Sends the message or holds it back. Takes ownership of the message, even on failure. */
static int emit(dz_context *context, struct msg *m)
{
    m->trace = trace_ref(context->trace);
    int err = holds_messages(context) ? held_try_add(context->t->vm, &m) : proc_send(context->t, &m);
    msg_free(m);
    return err;
}

static struct pid caller_of(dz_from from)
{
    return (struct pid){from.opaque[0], from.opaque[1], from.opaque[2]};
}

/* Sends `reply`, which ends the call. Takes ownership of the message. */
static void send_reply(struct dz_context *context, dz_from from, struct msg *reply)
{
    struct proc *p = context->c->proc;
    reply->from = context->c->pid;
    reply->to = caller_of(from);
    reply->ref = from.number;

    process_mark_if_delegated(context->t, p, reply);
    msg_free(calls_remove(&p->calls, reply->to, reply->ref));
    if (pid_is_none(reply->to))
        msg_free(reply);
    else
        proc_send_must(context->t, reply);
}

void context_reply(struct dz_context *context, dz_from from, const struct dz_builder *value)
{
    static const uint8_t nil[] = {0xc0}; /* other nodes treat an empty reply as a protocol error */
    struct msg *m = NULL;
    if (value && value->buf.len) {
        m = msg_new_copy(MSG_REPLY, value->buf.data, value->buf.len);
    } else if (value) {
        m = msg_new_must(MSG_REPLY, NULL, sizeof nil);
        memcpy(m->bytes, nil, sizeof nil);
    }

    if (!m)
        m = proc_send_make_error(PID_NONE, PID_NONE, 0, value ? ERR_NOMEM : ERR_UNHANDLED, NULL);
    send_reply(context, from, m);
}

static int fail_on_value(struct dz_context *context, int err, const char *what)
{
    snprintf(context->failure, sizeof context->failure, "%s is not valid: %s", what,
             err == ERR_FORMAT
                 ? "the builder must contain exactly one complete value, without nil or NaN as a key"
                 : err_text(err));
    return err;
}

int context_check_result(struct dz_context *context, int result, const struct dz_builder *reply)
{
    if (result != OK && result != DZ_NO_REPLY && result != DZ_UNHANDLED)
        return result;
    if (context->exit_error)
        return fail_on_value(context, context->exit_error, "the reason given to dz_context_exit");

    int err = result == OK && reply ? dz_builder_error(reply) : OK;
    return err ? fail_on_value(context, err, "the reply of the call callback") : result;
}

void context_describe_failure(struct dz_context *context, int result)
{
    if (context->failure[0])
        return;

    if (strcmp(err_name(result), "unknown") == 0)
        snprintf(context->failure, sizeof context->failure, "a C callback failed with return code %d",
                 result);
    else
        snprintf(context->failure, sizeof context->failure, "%s", err_text(result));
}

dz_host *dz_context_host(dz_context *context)
{
    return context ? context->c->host : NULL;
}

dz_process dz_context_self(dz_context *context)
{
    return context ? process_of(context->c->host, context->c->pid) : (dz_process)DZ_NO_PROCESS_INIT;
}

void *dz_context_user_data(dz_context *context)
{
    return context ? context->c->behavior->callbacks.user_data : NULL;
}

bool dz_context_is_lost(dz_context *context)
{
    return context && section_is_closed(&worker_of_thread(context->t)->section);
}

int dz_context_fail(dz_context *context, int err, const char *message)
{
    if (context)
        snprintf(context->failure, sizeof context->failure, "%s", message ? message : "");
    return err == DZ_NO_REPLY || err == DZ_UNHANDLED ? ERR_ERROR : err; /* EPERM and ENOENT */
}

void dz_context_exit(dz_context *context, const dz_builder *reason)
{
    if (!context)
        return;

    enter_core(context);
    blob_unref(context->exit);
    if (!reason || builder_is_empty(reason)) {
        context->exit = blob_ref(context->t->rt->reasons[REASON_NORMAL]);
        context->exit_error = OK;
    } else {
        int err = dz_builder_error(reason);
        context->exit = err ? NULL : blob_new(reason->buf.data, reason->buf.len);
        context->exit_error = err || context->exit ? err : ERR_NOMEM;
    }
    (void)leave_core(context, OK);
}

static int send_value(dz_context *context, enum msg_kind kind, dz_process to, const dz_builder *value)
{
    struct pid pid;
    if (!context)
        return ERR_ARGUMENT;

    enter_core(context);
    int err = dz_builder_error(value);
    err = err ? err : process_resolve(context->c->host, to, &pid);
    if (err)
        return leave_core(context, err == ERR_NOPROC ? OK : err); /* a message to no process is dropped */

    struct msg *m = msg_new_copy(kind, value->buf.data, value->buf.len);
    if (!m)
        return leave_core(context, ERR_NOMEM);
    m->to = pid;
    m->from = context->c->pid;
    return leave_core(context, emit(context, m));
}

int dz_context_send(dz_context *context, dz_process to, const dz_builder *message)
{
    return send_value(context, MSG_SEND, to, message);
}

int dz_context_cast(dz_context *context, dz_process to, const dz_builder *message)
{
    return send_value(context, MSG_CAST, to, message);
}

static void fire(struct thread *t, struct timer *timer)
{
    struct later *l = container_of(timer, struct later, timer);
    struct msg *m = l->msg;
    map_remove(&l->c->timers, l->number);
    mem_free(l);

    proc_send(t, &m);
    msg_free(m); /* not NULL only if the send failed, for example on a full mailbox */
}

static void later_delete(struct thread *t, struct later *l)
{
    timer_stop(t, &l->timer);
    msg_free(l->msg);
    mem_free(l);
}

static int start_later(dz_context *context, uint64_t delay_ms, const dz_builder *message, uint64_t *number)
{
    struct instance *c = context->c;
    int err = dz_builder_error(message);
    struct later *l = err ? NULL : mem_zalloc(1, sizeof *l);
    if (!l)
        return err ? err : ERR_NOMEM;

    /* The delay is capped, so that the deadline cannot overflow. */
    uint64_t now = env_now_ns(context->t->rt->env);
    uint64_t most = (TIME_FOREVER - 1 - now) / 1000000u;

    timer_init(&l->timer, fire);
    l->c = c;
    l->number = rt_timer_origin(context->t->rt, 0) + rt_next_ref(context->t->rt);
    l->msg = msg_new_copy(MSG_SEND, message->buf.data, message->buf.len);

    err = l->msg ? map_put(&c->timers, l->number, l) : ERR_NOMEM;
    if (!err)
        err = timer_start(context->t, &l->timer, now + (delay_ms < most ? delay_ms : most) * 1000000u);
    if (err) {
        map_remove(&c->timers, l->number);
        later_delete(context->t, l);
        return ERR_NOMEM;
    }

    l->msg->to = l->msg->from = c->pid;
    *number = l->number;
    return OK;
}

int dz_context_start_timer(dz_context *context, uint64_t delay_ms, const dz_builder *message, uint64_t *timer)
{
    uint64_t number = 0;
    if (timer)
        *timer = 0;
    if (!context)
        return ERR_ARGUMENT;

    enter_core(context);
    int err = start_later(context, delay_ms, message, &number);
    if (timer)
        *timer = number;
    return leave_core(context, err);
}

bool dz_context_cancel_timer(dz_context *context, uint64_t timer)
{
    if (!context)
        return false;

    enter_core(context);
    struct later *l = map_remove(&context->c->timers, timer);
    if (l)
        later_delete(context->t, l);
    (void)leave_core(context, OK);
    return l != NULL;
}

int dz_context_watch_fd(dz_context *context, int fd, unsigned events)
{
    if (!context || !context->c->behavior->callbacks.info || fd < 0 ||
        (events & ~(DZ_READABLE | DZ_WRITABLE)))
        return ERR_ARGUMENT;

    uint32_t polled = (events & DZ_READABLE ? POLLIN : 0u) | (events & DZ_WRITABLE ? POLLOUT : 0u);
    enter_core(context);
    return leave_core(context,
                      lib_io_watch(context->t->vm, &context->c->watches, context->c->pid, fd, polled));
}

void context_cancel_waits(struct thread *t, struct instance *c)
{
    uint32_t it = 0;
    uint64_t number;
    void *value;
    while (map_next(&c->timers, &it, &number, &value))
        later_delete(t, value);
    map_fini(&c->timers);

    lib_io_unwatch_all(t->vm, &c->watches);
}

/* Identifies a pending call: the calling process, and the call number that its callback was given. */
struct pending_call {
    struct pid pid;
    uint64_t number;
};

/* Delivers a reply to the caller's `info` callback, even if the caller's mailbox is full. */
static void on_reply(void *ctx, struct thread *t, int err, const uint8_t *data, size_t len)
{
    struct pending_call *a = ctx;
    struct build b = BUILD_EMPTY;
    build_map(&b, 3);
    build_kstring(&b, "type", "reply");
    build_kint(&b, "number", (int64_t)a->number);
    build_kraw(&b, err ? "error" : "value", data, len);

    struct msg *m = msg_from_build(MSG_INFO, &b);
    if (m) {
        m->to = a->pid;
        proc_send_must(t, m);
    } else { /* out of memory: kill the caller, which would otherwise wait forever */
        proc_send_signal(t, MSG_KILL, PID_NONE, a->pid, 0, t->rt->reasons[REASON_OUT_OF_MEMORY]);
    }

    mem_free(a);
}

/* Sends a call whose reply will be passed to the `info` callback. Takes ownership of `m`. A NULL `m` means
 * that the caller ran out of memory. */
static int send_call(dz_context *context, struct msg *m, uint64_t timeout_ms, uint64_t *number)
{
    struct instance *c = context->c;
    struct requests *requests = &c->host->core.requests;
    struct pending_call *a = m ? mem_zalloc(1, sizeof *a) : NULL;
    uint64_t own = rt_next_ref(context->t->rt), ref;
    if (a)
        *a = (struct pending_call){c->pid, own};
    int err = a ? requests_open(requests, context->t, timeout_ms, on_reply, a, &ref) : ERR_NOMEM;

    if (err) {
        msg_free(m);
        mem_free(a);
        return err;
    }

    m->from = requests->pid;
    m->ref = ref;
    requests_sent_to(requests, ref, m->to);

    err = c->activation ? map_put(&c->activation->calls, own, (void *)(uintptr_t)ref) : OK;
    if (err)
        msg_free(m);
    else
        err = emit(context, m);

    /* A request that can no longer be cancelled has completed, and on_reply reports its outcome. */
    if (err && requests_cancel(requests, ref)) {
        if (c->activation)
            map_remove(&c->activation->calls, own);
        mem_free(a);
        return err;
    }

    if (number)
        *number = own;
    return OK;
}

int dz_context_call(dz_context *context, dz_process to, const dz_builder *message, uint64_t timeout_ms,
                    uint64_t *number)
{
    struct pid pid;
    if (number)
        *number = 0;

    int err = context ? dz_builder_error(message) : ERR_ARGUMENT;
    err = err ? err : process_resolve(context->c->host, to, &pid);
    if (err)
        return err;

    enter_core(context);
    struct msg *m = msg_new_copy(MSG_CALL, message->buf.data, message->buf.len);
    if (m)
        m->to = pid;
    return leave_core(context, send_call(context, m, timeout_ms, number));
}

/* --- addresses, shared supervisors and queries --- */

static int through_gateway(dz_context *context, struct gateway_request *request, uint64_t *number)
{
    struct msg *m;
    if (number)
        *number = 0;

    bool is_omitted = !request->value && request->operation >= GATEWAY_QUERY;
    if (!context)
        return ERR_ARGUMENT;
    int err = is_omitted ? OK : dz_builder_error(request->value);
    if (err)
        return err;

    enter_core(context);
    struct rt *rt = context->t->rt;
    const struct slot *self = tap_is_open(rt) ? rt_slot(rt, context->c->pid) : NULL;
    if (self && request->operation < GATEWAY_CALL && request->to)
        request->sender_note = links_note_sender(context->t, self->proc, request->to);

    err = gateway_message(context->c->host, request, &m);
    if (err)
        return leave_core(context, err);

    m->from = context->c->pid;
    err = m->kind == MSG_CALL ? send_call(context, m, request->timeout_ms, number) : emit(context, m);
    return leave_core(context, err);
}

int dz_context_send_address(dz_context *context, const char *address, const dz_builder *message)
{
    struct gateway_request request = {.operation = GATEWAY_SEND, .to = address, .value = message};
    return through_gateway(context, &request, NULL);
}

int dz_context_cast_address(dz_context *context, const char *address, const dz_builder *message)
{
    struct gateway_request request = {.operation = GATEWAY_CAST, .to = address, .value = message};
    return through_gateway(context, &request, NULL);
}

int dz_context_call_address(dz_context *context, const char *address, const dz_builder *message,
                            uint64_t timeout_ms, const dz_call_options *options, uint64_t *number)
{
    struct gateway_request request = {GATEWAY_CALL, address, message, timeout_ms, options, 0};
    return through_gateway(context, &request, number);
}

int dz_context_start_shared_supervisor(dz_context *context, const dz_builder *spec, uint64_t *number)
{
    struct gateway_request request = {
        .operation = GATEWAY_START_SHARED, .value = spec, .timeout_ms = TIME_FOREVER};
    return through_gateway(context, &request, number);
}

int dz_context_query(dz_context *context, const char *supervisor, const dz_builder *options, uint64_t *number)
{
    struct gateway_request request = {GATEWAY_QUERY, supervisor, options, TIME_FOREVER, NULL, 0};
    return through_gateway(context, &request, number);
}

int dz_context_count(dz_context *context, const char *supervisor, const dz_builder *where,
                     uint64_t timeout_ms, uint64_t *number)
{
    struct gateway_request request = {GATEWAY_COUNT, supervisor, where, timeout_ms, NULL, 0};
    return through_gateway(context, &request, number);
}

/* --- actions: what durable/native.lua does for a callback that has returned successfully --- */

struct action {
    struct build b;
    size_t start;
};

/* Begins the list [function, arguments...], where `function` is a key of ACTIONS in native.lua. */
static void begin_action(dz_context *context, struct action *a, const char *function, uint32_t arguments)
{
    enter_core(context);
    a->start = context->c->activation->actions.len;
    build_init(&a->b, &context->c->activation->actions);
    build_array(&a->b, 1 + arguments);
    build_string(&a->b, function, strlen(function));
}

static int end_action(dz_context *context, struct action *a)
{
    int err = build_done(&a->b);
    if (err)
        context->c->activation->actions.len = a->start;
    else
        context->c->activation->action_count++;
    return leave_core(context, err);
}

/* --- replies --- */

/* A durable process replies through Lua, which saves the reply with the call's request id. Call this function
 * inside the core, which it leaves. */
static int reply_after_commit(dz_context *context, const char *function, dz_from from,
                              const dz_builder *value)
{
    struct action a;
    char text[TERM_MAX_ID];
    if (!nodes_has(&context->t->rt->nodes, caller_of(from).node))
        return leave_core(context, OK); /* the caller's node was lost long ago */

    begin_action(context, &a, function, 2);
    size_t len = ref_format(&context->t->rt->nodes, (struct ref){caller_of(from), from.number}, text);
    build_ref(&a.b, text, len);
    build_raw(&a.b, value->buf.data, value->buf.len);
    return end_action(context, &a);
}

static int check_reply(const dz_context *context, dz_from from, const dz_builder *value)
{
    return context && from.opaque[3] == context->c->host->mark ? dz_builder_error(value) : ERR_ARGUMENT;
}

int dz_context_reply(dz_context *context, dz_from from, const dz_builder *value)
{
    int err = check_reply(context, from, value);
    if (err)
        return err;

    enter_core(context);
    if (holds_messages(context))
        return reply_after_commit(context, "reply", from, value);
    context_reply(context, from, value);
    return leave_core(context, OK);
}

static int build_error(dz_builder *error, const char *code, const char *message, const dz_builder *fields)
{
    dz_reader rest = dz_builder_read(fields);
    uint32_t count = 0;
    int err = fields ? dz_builder_error(fields) : OK;
    if (err)
        return err;

    if (!api_is_name(code) || !message || dz_reader_find(&rest, "code", NULL) ||
        dz_reader_find(&rest, "message", NULL) || (fields && !dz_reader_map(&rest, &count)))
        return ERR_ARGUMENT;

    dz_builder_map(error, count + 2);
    build_kstring(&error->build, "code", code);
    build_kstring(&error->build, "message", message);
    for (uint32_t i = 0; i < 2 * count; i++) {
        dz_builder_copy(error, &rest);
        dz_reader_skip(&rest);
    }
    return OK;
}

static int refuse(dz_context *context, dz_from from, const dz_builder *error)
{
    enter_core(context);
    if (holds_messages(context))
        return reply_after_commit(context, "reply_error", from, error);

    struct msg *m = msg_new_copy(MSG_REPLY, error->buf.data, error->buf.len);
    if (!m)
        return leave_core(context, ERR_NOMEM);

    m->flags |= MSG_FAILED;
    m->reply_type = REPLY_REFUSAL;
    send_reply(context, from, m);
    return leave_core(context, OK);
}

int dz_context_reply_error(dz_context *context, dz_from from, const char *code, const char *message,
                           const dz_builder *fields)
{
    struct dz_builder error;
    builder_init(&error);

    int err = build_error(&error, code, message, fields);
    err = err ? err : check_reply(context, from, &error);
    err = err ? err : refuse(context, from, &error);

    builder_fini(&error);
    return err ? err : DZ_NO_REPLY;
}

/* --- durable messages --- */

/* These repeat the limit of durable/outbox.lua, so that the call can fail instead of the whole turn. */
#define TURN_MAX_BYTES         (16u << 20)
#define MESSAGE_OVERHEAD_BYTES 64u

static bool is_durable_handler(const dz_context *context)
{
    if (!context || !context->call || !context->c->behavior->callbacks.save)
        return false;
    enum vm_native_step step = context->call->step;
    return step == NATIVE_CALL || step == NATIVE_CAST || step == NATIVE_INFO;
}

int dz_context_enqueue(dz_context *context, const char *address, const dz_builder *message)
{
    struct action a;
    int err = is_durable_handler(context) ? gateway_check_enqueue(address, message) : ERR_ARGUMENT;
    if (err)
        return err;

    size_t bytes = context->enqueued_bytes + strlen(address) + message->buf.len + MESSAGE_OVERHEAD_BYTES;
    if (bytes > TURN_MAX_BYTES)
        return ERR_TOOLARGE;

    begin_action(context, &a, "enqueue", 2);
    build_string(&a.b, address, strlen(address));
    build_raw(&a.b, message->buf.data, message->buf.len);
    err = end_action(context, &a);
    if (!err)
        context->enqueued_bytes = bytes;
    return err;
}

const char *dz_context_delivery_id(dz_context *context)
{
    return context && context->call ? context->call->delivery_id : NULL;
}

uint64_t dz_context_delivery_attempt(dz_context *context)
{
    return context && context->call ? context->call->attempt : 0;
}

uint64_t dz_context_delivery_enqueued_at(dz_context *context)
{
    return context && context->call ? context->call->enqueued_at_ms : 0;
}

int dz_context_forget(dz_context *context)
{
    struct action a;
    if (!is_durable_handler(context))
        return ERR_ARGUMENT;

    begin_action(context, &a, "forget", 0);
    return end_action(context, &a);
}

/* --- alarms and the fencing token --- */

#define ALARM_LIMIT_MS (UINT64_C(1) << 50)

enum alarm_change { ALARM_AFTER, ALARM_AT, ALARM_CANCEL };

static int change_alarm(dz_context *context, const char *name, enum alarm_change change, uint64_t ms)
{
    struct action a;
    if (!context || !context->c->activation || !context->c->behavior->callbacks.info || !api_is_name(name) ||
        ms >= ALARM_LIMIT_MS)
        return ERR_ARGUMENT;

    if (change == ALARM_CANCEL)
        begin_action(context, &a, "cancel_alarm", 1);
    else
        begin_action(context, &a, "set_alarm", 2);

    build_string(&a.b, name, strlen(name));
    if (change == ALARM_AT) {
        build_map(&a.b, 1);
        build_key(&a.b, "at");
    }
    if (change != ALARM_CANCEL)
        build_int(&a.b, (int64_t)ms);

    return end_action(context, &a);
}

int dz_context_set_alarm(dz_context *context, const char *name, uint64_t delay_ms)
{
    return change_alarm(context, name, ALARM_AFTER, delay_ms);
}

int dz_context_set_alarm_at(dz_context *context, const char *name, uint64_t unix_ms)
{
    return change_alarm(context, name, ALARM_AT, unix_ms);
}

int dz_context_cancel_alarm(dz_context *context, const char *name)
{
    return change_alarm(context, name, ALARM_CANCEL, 0);
}

uint64_t dz_context_fencing_token(dz_context *context)
{
    return context && context->c->activation ? context->c->activation->token : 0;
}

/* --- links, monitors and the log --- */

int dz_context_monitor(dz_context *context, dz_process other)
{
    return dz_context_start_monitor(context, other, NULL);
}

int dz_context_start_monitor(dz_context *context, dz_process other, uint64_t *monitor)
{
    uint64_t ref = 0;
    struct pid pid;
    if (monitor)
        *monitor = 0;
    if (!context)
        return ERR_ARGUMENT;

    enter_core(context);
    int err = process_resolve(context->c->host, other, &pid);
    err = err ? err : process_monitor(context->t, context->c->proc, pid, &ref);
    if (!err && monitor)
        *monitor = ref;
    return leave_core(context, err);
}

bool dz_context_cancel_monitor(dz_context *context, uint64_t monitor)
{
    /* The id 0 would match queued notices that belong to no monitor. */
    if (!context || monitor == 0)
        return false;

    /* A `down` that is being handled is not queued. Searching for it would make a mass exit quadratic. */
    if (monitor == context->c->fired_monitor)
        return false;

    enter_core(context);
    bool was_active = process_demonitor(context->t, context->c->proc, monitor);
    (void)leave_core(context, OK);
    return was_active;
}

int dz_context_link(dz_context *context, dz_process other)
{
    struct pid pid;
    if (!context)
        return ERR_ARGUMENT;

    enter_core(context);
    int err = process_resolve(context->c->host, other, &pid);
    return leave_core(context, err ? err : process_link(context->t, context->c->proc, pid));
}

void dz_context_trap_exit(dz_context *context, bool trap)
{
    if (!context)
        return;

    struct proc *p = context->c->proc;
    enter_core(context);
    p->flags = (uint16_t)(trap ? p->flags | PROC_TRAPS : p->flags & ~PROC_TRAPS);
    (void)leave_core(context, OK);
}

void dz_context_log(dz_context *context, const char *level, const char *text)
{
    char pid[PID_TEXT_MAX];
    int n = level ? log_level_from_name(level) : LOG_INFO;
    if (!context)
        return;
    if (n < 0 || n >= LOG_OFF)
        n = LOG_INFO;

    enter_core(context);
    pid_format(&context->t->rt->nodes, context->c->pid, pid);
    log_fields(context->t->rt->log, (enum log_level)n, text ? text : "", "pid", pid, "behavior",
               context->c->behavior->name, LOG_IF("child", context->c->proc->path), NULL);
    (void)leave_core(context, OK);
}
