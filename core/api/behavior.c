/* behavior.c - the registry of C behaviours, and plain C processes (those that are not durable or units).
 * Owns:    the struct of each process.
 * Threads: each process runs on one worker.
 * Fails:   an error returned by a callback becomes the exit reason. */
#include "api/behavior.h"

#include <string.h>

#include "api/context.h"
#include "api/values.h"
#include "base/alloc.h"
#include "base/ascii.h"
#include "base/assert.h"
#include "base/err.h"
#include "proc/deadline.h"
#include "proc/handover.h"
#include "proc/lease.h"
#include "proc/links.h"
#include "base/crash_rate.h"
#include "proc/dependent.h"
#include "proc/send.h"
#include "proc/work.h"
#include "supervisor/machine/strategy.h"
#include "term/digest.h"
#include "vm/hooks/interrupt.h"

struct c_process {
    struct proc proc;
    struct instance instance;
    const uint8_t *args; /* points into the pending SPAWN message */
    size_t args_len;
    struct str global; /* the cluster-wide name in the SPAWN; cleared once it has been requested */
    struct wait wait;
    struct trace *trace; /* of the last message */
    bool has_dropped_cast, has_dropped_send;
};

/* --- registering --- */

/* These limits must match the limits in store/durable_options.lua. */
#define MAX_INDEXES      16u
#define MAX_INDEX_FIELDS 3u
#define MAX_FIELD_BYTES  255u

/* Returns the end of the field that begins at `at`, such as "address.city", or NULL if it is not valid. */
static const char *field_end(const char *at)
{
    for (;; at++) {
        size_t len = ascii_identifier_length(at);
        at += len;
        if (len == 0 || *at != '.')
            return len ? at : NULL;
    }
}

/* Encodes "a, b" as the list { "a", "b" }. Returns false if the text is not a valid index. */
static bool build_index(struct build *b, const char *text)
{
    uint32_t count = 1;
    for (const char *at = text; *at; at++)
        count += *at == ',';

    build_array(b, count);
    for (uint32_t i = 1; i <= count; i++) {
        const char *field = text + strspn(text, " "), *end = field_end(field);
        if (!end || (size_t)(end - field) > MAX_FIELD_BYTES)
            return false;
        build_string(b, field, (size_t)(end - field));

        text = end + strspn(end, " ");
        if (*text++ != (i < count ? ',' : 0))
            return false;
    }

    return count <= MAX_INDEX_FIELDS;
}

static int encode_indexes(struct dz_host *host, const char *name, const dz_native_behavior *callbacks,
                          struct buf *out)
{
    struct build b;
    uint32_t count = 0;
    while (callbacks->indexes && callbacks->indexes[count])
        count++;
    if (count == 0)
        return OK;

    build_init(&b, out);
    build_array(&b, count);
    for (uint32_t i = 0; i < count; i++) {
        if (callbacks->save && i < MAX_INDEXES && build_index(&b, callbacks->indexes[i]))
            continue;

        log_error(&host->core.log,
                  "invalid index: a behaviour with `save` may have up to 16 indexes, each of 1 to 3 fields, "
                  "as in \"site, address.city\"",
                  "behavior", name, "index", callbacks->indexes[i], NULL);
        return ERR_ARGUMENT;
    }

    return build_done(&b);
}

static void build_names(struct build *b, const char *key, const char *const *names)
{
    uint32_t count = 0;
    while (names && names[count])
        count++;

    build_key(b, key);
    build_array(b, count);
    for (uint32_t i = 0; i < count; i++)
        build_cstring(b, names[i]);
}

/* Appends the field `history` of a Lua behaviour, if the behaviour keeps one. */
static int encode_history(struct dz_host *host, const char *name, const dz_native_behavior *callbacks,
                          struct buf *out)
{
    if (!callbacks->history_keep_ms && !callbacks->history_except && !callbacks->history_redact)
        return OK;
    if (!callbacks->save || !callbacks->history_keep_ms) {
        log_error(&host->core.log, "invalid history: a history needs `save` and `history_keep_ms`",
                  "behavior", name, NULL);
        return ERR_ARGUMENT;
    }

    struct build b;
    build_init(&b, out);
    build_map(&b, 3);
    build_key(&b, "keep_ms");
    build_number(&b, (double)callbacks->history_keep_ms);
    build_names(&b, "except", callbacks->history_except);
    build_names(&b, "redact", callbacks->history_redact);
    return build_done(&b);
}

/* The limit of runtime/backoff.lua. */
#define MAX_BACKOFF_MS (UINT64_C(30) * 24 * 3600 * 1000)

static int check_backoff(struct dz_host *host, const char *name, const dz_native_behavior *callbacks)
{
    uint64_t first_ms = callbacks->backoff_first_ms;
    uint64_t max_ms = callbacks->backoff_max_ms ? callbacks->backoff_max_ms : MAX_BACKOFF_MS;
    if (first_ms <= max_ms && max_ms <= MAX_BACKOFF_MS)
        return OK;

    log_error(&host->core.log,
              "invalid backoff: backoff_first_ms may be at most backoff_max_ms, and both at most 30 days",
              "behavior", name, NULL);
    return ERR_ARGUMENT;
}

/* `lists` contains the encoded indexes, which take `indexes_len` bytes, and then the encoded history. */
static int add_behavior(struct dz_host *host, const char *name, const dz_native_behavior *callbacks,
                        const struct buf *lists, size_t indexes_len)
{
    size_t name_size = strlen(name) + 1;
    struct c_behavior *b = mem_zalloc(1, sizeof *b + name_size + lists->len);
    if (!b)
        return ERR_NOMEM;

    /* The program's arrays are not retained. Their encoded copies follow the name. */
    b->callbacks = *callbacks;
    b->callbacks.indexes = NULL;
    b->callbacks.history_except = NULL;
    b->callbacks.history_redact = NULL;
    b->host = host;
    memcpy(b->name, name, name_size);

    if (lists->len) {
        b->indexes = memcpy(b->name + name_size, lists->data, lists->len);
        b->indexes_len = indexes_len;
        b->history = b->indexes + indexes_len;
        b->history_len = lists->len - indexes_len;
        b->indexes_digest = b->indexes_len ? digest_of(b->indexes, b->indexes_len) : 0;
        b->history_digest = b->history_len ? digest_of(b->history, b->history_len) : 0;
    }

    /* relaxed: the flag publishes no data; start_find_bound reads it. */
    atomic_store_explicit(&host->core.vm_shared.has_c_behaviors, true, memory_order_relaxed);
    return api_register(host, &host->behaviors, name, b, offsetof(struct c_behavior, indexes));
}

/* Copies the program's struct. Returns what is wrong with it, or NULL. */
static const char *copy_callbacks(dz_native_behavior *copy, const dz_native_behavior *given)
{
    if (!api_copy_struct(copy, sizeof *copy, given))
        return "invalid behaviour: " API_SIZE_RULE(dz_native_behavior);
    if (!copy->init)
        return "invalid behaviour: `init` is required";
    if (!copy->save != !copy->load)
        return "invalid behaviour: `save` and `load` must be set together";
    return copy->version > UINT32_MAX ? "invalid behaviour: `version` must be below 2^32" : NULL;
}

int dz_host_register_behavior(dz_host *host, const char *name, const dz_native_behavior *behavior)
{
    dz_native_behavior callbacks = {.size = 0};
    struct buf lists;
    if (!host || !api_is_name(name) || !behavior)
        return ERR_ARGUMENT;

    const char *mistake = copy_callbacks(&callbacks, behavior);
    if (mistake) {
        log_error(&host->core.log, mistake, "behavior", name, NULL);
        return ERR_ARGUMENT;
    }

    buf_init(&lists);
    int err = check_backoff(host, name, &callbacks);
    err = err ? err : encode_indexes(host, name, &callbacks, &lists);
    size_t indexes_len = lists.len;
    err = err ? err : encode_history(host, name, &callbacks, &lists);
    err = err ? err : add_behavior(host, name, &callbacks, &lists, indexes_len);

    buf_fini(&lists);
    return err;
}

struct c_behavior *behavior_find(struct dz_host *host, const char *name, size_t len)
{
    pthread_mutex_lock(&host->lock);
    struct c_behavior *found = smap_get(&host->behaviors, name, len);
    pthread_mutex_unlock(&host->lock);
    return found;
}

bool behavior_exists(void *host, const char *name, size_t len)
{
    return behavior_find(api_host(host), name, len) != NULL;
}

/* --- running callbacks --- */

enum callback { CALL_INIT, CALL_CALL, CALL_CAST, CALL_INFO, CALL_TERMINATE, CALL_FREE };

/* Every callback is called through this function. If the worker is lost during the callback, the function
 * never returns, and the callback's arguments are never freed (see behavior_worker_lost). */
static int enter(struct dz_context *context, enum callback which, dz_reader *value, dz_from from,
                 struct dz_builder *reply)
{
    struct c_process *c = container_of(context->c, struct c_process, instance);
    const dz_native_behavior *b = &c->instance.behavior->callbacks;
    struct dz_conversion *conversions = NULL;
    int err = OK;
    if (value)
        value->conversions = &conversions;

    if (which == CALL_CALL || which == CALL_CAST || which == CALL_INFO)
        work_begin(context->t, &c->proc, which == CALL_CALL ? WORK_CALL : WORK_OTHER);
    interrupt_c_begin(context->t->vm, &c->proc);
    if (which == CALL_INIT)
        err = b->init(context, value, &c->instance.state);
    else if (which == CALL_CALL)
        err = b->call(context, c->instance.state, value, from, reply);
    else if (which == CALL_CAST)
        err = b->cast(context, c->instance.state, value);
    else if (which == CALL_INFO)
        err = b->info(context, c->instance.state, value);
    else if (which == CALL_TERMINATE)
        b->terminate(context, c->instance.state, value);
    else
        b->free_state(c->instance.state);
    interrupt_c_end(context->t->vm, c->instance.behavior->name);

    conversion_free_all(&conversions);
    return err;
}

static int enter_with(struct dz_context *context, enum callback which, dz_reader *value)
{
    return enter(context, which, value, (dz_from){.number = 0}, NULL);
}

/* --- callback results --- */

static void exit_with_error(struct thread *t, struct c_process *c, const char *message)
{
    struct build b = BUILD_EMPTY;
    error_build(&b, ERR_ERROR, message);
    struct blob *reason = blob_from_build(&b);
    process_begin_exit(t, &c->proc, reason ? reason : t->rt->reasons[REASON_OUT_OF_MEMORY], 0);
    blob_unref(reason);
}

/* Begins the process's exit if the callback returned an error or called dz_context_exit. */
static void after_callback(struct dz_context *context, enum work_kind kind, int err)
{
    struct c_process *c = container_of(context->c, struct c_process, instance);
    if (err && context->by_message && !(c->proc.flags & PROC_EXITING))
        c->proc.exit_how = EXIT_BY_MESSAGE;
    if (err) {
        context_describe_failure(context, err);
        exit_with_error(context->t, c, context->failure);
    }

    if (context->exit) {
        process_begin_exit(context->t, &c->proc, context->exit, 0);
        blob_unref(context->exit);
        context->exit = NULL;
    }

    if ((c->proc.flags & PROC_STARTED) && !(c->proc.flags & PROC_EXITING))
        work_end(&c->proc, kind);
}

static struct dz_context context_of(struct thread *t, struct c_process *c)
{
    return (struct dz_context){.t = t, .c = &c->instance, .trace = c->trace};
}

static dz_reader reader_of(struct c_process *c, const uint8_t *data, size_t len)
{
    static const uint8_t nil[] = {0xc0};
    return reader_over(len ? data : nil, len ? len : sizeof nil, c->instance.host, NULL);
}

/* --- starting --- */

/* Fails the start before `init` has run. The process exits with the error as its reason, and the error is
 * then sent as the reply to the spawn. */
static void refuse(struct thread *t, struct c_process *c, const uint8_t *error, size_t len)
{
    struct blob *reason = blob_new(error, len);
    process_fail_start(&c->proc, error, len, OK);
    process_begin_exit(t, &c->proc, reason ? reason : t->rt->reasons[REASON_OUT_OF_MEMORY], 0);
    blob_unref(reason);
}

static void name_taken(struct thread *t, struct c_process *c, struct str name, struct pid owner)
{
    struct build b = BUILD_EMPTY;
    spawn_build_name_taken(&b, &t->rt->nodes, name, owner);
    if (build_done(&b))
        process_begin_exit(t, &c->proc, t->rt->reasons[REASON_OUT_OF_MEMORY], 0);
    else
        refuse(t, c, b.buf->data, b.buf->len);
    build_fini(&b);
}

/* Requests the process's cluster-wide name. The process waits for the reply before it runs `init`. */
static int request_global(struct thread *t, struct c_process *c, struct str name)
{
    memset(&c->wait, 0, sizeof c->wait);
    c->wait.kind = WAIT_REPLY;
    c->wait.target = t->rt->system;

    int err = spawn_request_global(t, &c->proc, name, &c->wait.ref);
    if (!err)
        process_wait(t, &c->proc, &c->wait, TIME_FOREVER);
    return err;
}

static void run_init(struct thread *t, struct c_process *c)
{
    static const uint8_t empty[] = {0x90};
    struct dz_context context = context_of(t, c);
    dz_reader args = c->args ? reader_of(c, c->args, c->args_len) : reader_of(c, empty, sizeof empty);
    int err = enter_with(&context, CALL_INIT, &args);
    c->instance.initialised = err == 0;

    after_callback(&context, WORK_OTHER, context_check_result(&context, err, NULL));
    if (!(c->proc.flags & PROC_EXITING))
        process_started(t, &c->proc);
}

static void start(struct thread *t, struct c_process *c)
{
    struct proc *p = &c->proc;
    if (p->wait) {
        struct msg *reply = p->wait->reply;
        if (reply && (reply->flags & MSG_FAILED))
            refuse(t, c, reply->data, reply->len);
        else
            p->flags |= PROC_GLOBAL;
        process_unwait(t, p);
    } else if (c->global.s) {
        struct str name = c->global;
        c->global.s = NULL;
        if (request_global(t, c, name))
            process_begin_exit(t, p, t->rt->reasons[REASON_OUT_OF_MEMORY], 0);
        return;
    }

    if (!(p->flags & PROC_EXITING))
        run_init(t, c);
}

/* --- messages --- */

/* Returns the error in a callback's result. DZ_NO_REPLY and DZ_UNHANDLED are not errors. */
static int failure_of(int result)
{
    return result == DZ_NO_REPLY || result == DZ_UNHANDLED ? OK : result;
}

static void on_call(struct thread *t, struct c_process *c, struct msg *m)
{
    if (!process_may_take_call(&c->proc)) {
        process_refuse_call(t, &c->proc, m);
        return;
    }

    struct dz_context context = context_of(t, c);
    dz_from from = context_from(c->instance.host, m->from, m->ref);
    dz_reader reader = reader_of(c, m->data, m->len);
    struct dz_builder reply;
    int err = DZ_UNHANDLED;

    calls_add(&c->proc.calls, m);
    builder_init(&reply);
    if (c->instance.behavior->callbacks.call)
        err = enter(&context, CALL_CALL, &reader, from, &reply);

    err = context_check_result(&context, err, &reply);
    if (err == OK || err == DZ_UNHANDLED)
        context_reply(&context, from, err == OK ? &reply : NULL);
    builder_fini(&reply);

    context.by_message = true;
    after_callback(&context, WORK_CALL, failure_of(err));
}

/* Runs the `cast` or `info` callback, if the behaviour has it. */
static void on_one_way(struct thread *t, struct c_process *c, enum callback which, dz_reader message,
                       bool addressed)
{
    const dz_native_behavior *b = &c->instance.behavior->callbacks;
    struct dz_context context = context_of(t, c);
    context.by_message = addressed;
    if (which == CALL_CAST ? !b->cast : !b->info)
        return;

    int result = enter_with(&context, which, &message);
    after_callback(&context, WORK_OTHER, failure_of(context_check_result(&context, result, NULL)));
}

/* Converts a DOWN or EXIT signal to a map, and passes the map to the `info` callback. */
static void on_signal(struct thread *t, struct c_process *c, const struct msg *m)
{
    struct build b = BUILD_EMPTY;
    bool down = m->kind == MSG_DOWN;
    char text[TERM_MAX_ID];

    build_map(&b, down ? 4 : 3);
    build_kstring(&b, "type", down ? "down" : "exit");
    if (down) {
        size_t n = ref_format(&t->rt->nodes, (struct ref){c->proc.pid, m->ref}, text);
        build_key(&b, "ref");
        build_ref(&b, text, n);
    }
    build_kpid(&b, "pid", &t->rt->nodes, m->from);
    build_kraw(&b, "reason", m->data, m->len);

    if (build_done(&b) == OK)
        on_one_way(t, c, CALL_INFO, reader_of(c, b.buf->data, b.buf->len), false);
    else
        process_begin_exit(t, &c->proc, t->rt->reasons[REASON_OUT_OF_MEMORY], 0);
    build_fini(&b);
}

/* Logs the first cast and the first message that the process drops because it has no callback for them. The
 * core's own notices need no callback. */
static void warn_if_dropped(struct thread *t, struct c_process *c, const struct msg *m)
{
    const dz_native_behavior *b = &c->instance.behavior->callbacks;
    const char *text;
    if (m->kind == MSG_CAST && !b->cast && !c->has_dropped_cast) {
        c->has_dropped_cast = true;
        text = "a cast was dropped: the behaviour has no `cast` callback";
    } else if (m->kind == MSG_SEND && !b->info && !c->has_dropped_send) {
        c->has_dropped_send = true;
        text = "a message was dropped: the behaviour has no `info` callback";
    } else {
        return;
    }

    char pid[PID_TEXT_MAX];
    pid[pid_format(&t->rt->nodes, c->proc.pid, pid)] = '\0';
    log_warn(t->rt->log, text, "behavior", c->instance.behavior->name, "process", pid,
             LOG_IF("child", c->proc.path), NULL);
}

static void on_message(struct thread *t, struct c_process *c, struct msg *m)
{
    trace_unref(c->trace);
    c->trace = m->trace;
    m->trace = NULL;
    switch (m->kind) {
    case MSG_CALL:
        if (m->activation)
            process_refuse_request_id(t, &c->proc, m);
        else if (!deadline_shed(t, &c->proc, m))
            on_call(t, c, m);
        return;
    case MSG_STOP:
        process_stop(t, &c->proc, m);
        return;
    case MSG_CAST:
        warn_if_dropped(t, c, m);
        on_one_way(t, c, CALL_CAST, reader_of(c, m->data, m->len), m->flags & MSG_ADDRESSED);
        break;
    case MSG_SEND:
    case MSG_INFO:
        warn_if_dropped(t, c, m);
        on_one_way(t, c, CALL_INFO, reader_of(c, m->data, m->len), m->flags & MSG_ADDRESSED);
        break;
    case MSG_DOWN:
        c->instance.fired_monitor = m->ref;
        on_signal(t, c, m);
        break;
    case MSG_EXIT:
        on_signal(t, c, m);
        break;
    case MSG_REQUEST:
        proc_send_error(t, c->proc.pid, m->from, m->ref, ERR_UNHANDLED, NULL);
        break;
    default:
        break;
    }
    msg_free(m);
}

/* --- running and exiting --- */

/* Logs the number of suppressed crash reports. */
static void log_suppressed(void *ctx, struct thread *t, int err, const uint8_t *data, size_t len)
{
    struct c_behavior *b = ctx;
    (void)err, (void)data, (void)len;
    pthread_mutex_lock(&b->host->lock);
    struct crash_rate crashes = b->crashes;
    b->crashes.left_out = 0;
    pthread_mutex_unlock(&b->host->lock);
    crash_rate_report(&crashes, t->rt->log, b->name);
}

/* Applies the behaviour's rate limit, and returns true if this crash may be logged. The first suppressed
 * crash in each second schedules log_suppressed, using a request's timeout as the timer. */
static bool admit_crash(struct thread *t, struct c_behavior *b)
{
    uint64_t now_ns = env_now_ns(t->rt->env), over_ns, ref;
    crash_rate_count(&b->host->core.metrics, b->name);

    pthread_mutex_lock(&b->host->lock);
    bool admitted = crash_rate_admit(&b->crashes, now_ns, &over_ns);
    pthread_mutex_unlock(&b->host->lock);

    if (over_ns &&
        requests_open(&b->host->core.requests, t, (over_ns - now_ns) / 1000000u + 1, log_suppressed, b, &ref))
        log_suppressed(b, t, OK, NULL, 0);
    return admitted;
}

/* Logs an abnormal exit, with the same rate limit as for Lua processes. */
static void log_crash(struct thread *t, struct c_process *c)
{
    struct proc *p = &c->proc;
    char pid[PID_TEXT_MAX], parent[PID_TEXT_MAX], attempt[12];
    char reason[512], trace_id[TRACE_ID_TEXT];

    enum exit_how how = process_exit_how(t->rt, p);
    bool moves = how == EXIT_IDLE || how == EXIT_FENCED;
    if (!(p->flags & PROC_STARTED) || (p->flags & PROC_NO_TERMINATE) || moves ||
        strategy_reason_is_normal(p->exit->data, p->exit->len) || !admit_crash(t, c->instance.behavior))
        return;

    pid_format(&t->rt->nodes, p->pid, pid);
    term_error_text(p->exit->data, p->exit->len, reason, sizeof reason);
    process_describe_child(&t->rt->nodes, p, parent, attempt);

    struct log_field fields[7] = {
        {"process", pid, false},
        {"behavior", c->instance.behavior->name, false},
        {"reason", reason, false},
        {"supervisor", parent, false},
        {"attempt", attempt, attempt[0] != '\0'},
    };
    size_t count = 5;
    if (p->path)
        fields[count++] = (struct log_field){"child", p->path, false};
    if (trace_format_id(c->trace, trace_id))
        fields[count++] = (struct log_field){"trace_id", trace_id, false};

    log_write(t->rt->log, LOG_ERROR, "process crashed", fields, count);
}

static void end(struct thread *t, struct c_process *c)
{
    struct proc *p = &c->proc;
    log_crash(t, c);

    bool terminates = (p->flags & PROC_STARTED) && !(p->flags & PROC_NO_TERMINATE) &&
                      c->instance.behavior->callbacks.terminate;
    if (terminates && !(p->flags & PROC_TERMINATING)) {
        struct dz_context context = context_of(t, c);
        struct blob *exit = blob_ref(p->exit); /* take a reference, because a kill may replace p->exit */
        dz_reader reason = reader_of(c, exit->data, exit->len);
        p->flags |= PROC_TERMINATING;
        (void)enter_with(&context, CALL_TERMINATE, &reason);
        blob_unref(exit);
        blob_unref(context.exit);
    }

    process_finish(t, p);
}

static bool has_message(struct thread *t, struct proc *p)
{
    if (p->role & ROLE_LEAVING)
        handover_sift(t, p);
    return mailbox_peek(&p->mail) != NULL;
}

static void run(struct thread *t, struct proc *p)
{
    struct c_process *c = (struct c_process *)(void *)p;
    unsigned left = SLICE_TURNS;
    bool allowed = lease_allows(t->rt, p);
    if (allowed && !(p->flags & (PROC_STARTED | PROC_EXITING)))
        start(t, c);

    while (allowed && (p->flags & PROC_STARTED) && !(p->flags & PROC_EXITING) && has_message(t, p) && left &&
           !sched_must_pause(worker_of_thread(t), left--) && (allowed = lease_allows(t->rt, p)))
        on_message(t, c, process_take(p));

    if (!allowed && (p->flags & PROC_STOP_MAILED))
        process_heed_stop(t, p);

    if (p->flags & PROC_EXITING)
        end(t, c);
    else if (!allowed)
        lease_pause(t, p);
    else
        process_end_turn(t, p);
}

static bool release(struct thread *t, struct proc *p)
{
    struct c_process *c = (struct c_process *)(void *)p;
    bool lost = t->vm && vm_is_lost(t->vm);
    context_cancel_waits(t, &c->instance);

    /* After the loss of a worker this is the system thread, which must not run callbacks. */
    if (!lost && c->instance.initialised && c->instance.behavior->callbacks.free_state) {
        struct dz_context context = context_of(t, c);
        (void)enter_with(&context, CALL_FREE, NULL);
    }
    return true;
}

static void dispose(struct thread *t, struct proc *p)
{
    struct c_process *c = (struct c_process *)(void *)p;
    /* The lost thread may still be running this process's callback, so the struct is leaked. */
    if (t->vm && vm_is_lost(t->vm) && interrupt_c_process(t->vm) == p)
        return;

    trace_unref(c->trace);
    mem_free(c);
}

static void describe(struct thread *t, struct proc *p, const char **behavior, size_t *memory)
{
    struct c_process *c = (struct c_process *)(void *)p;
    (void)t;
    *behavior = c->instance.behavior->name;
    *memory += sizeof *c - sizeof c->proc;
}

static const struct proc_kind c_kind = {
    .name = "c", .run = run, .release = release, .dispose = dispose, .describe = describe};

bool behavior_spawn(struct dz_host *host, struct thread *t, struct slot *slot, const struct spawn *s,
                    struct msg *msg)
{
    struct pid owner = PID_NONE;
    struct pid from = msg->from;
    struct c_behavior *behavior =
        s->what == SPAWN_BEHAVIOR ? behavior_find(host, s->name.s, s->name.len) : NULL;
    /* Durable behaviours and units run inside a Lua process instead (see activation.h). */
    if (!behavior || behavior->callbacks.save || (s->flags & SPAWN_UNIT))
        return false;
    if (behaviors_is_stubbed(host->core.vm_shared.behaviors, s->name.s, s->name.len))
        return false;

    struct c_process *c = mem_zalloc(1, sizeof *c);
    if (!c) {
        process_refuse_with(t, slot, msg, ERR_NOMEM, NULL);
        return true;
    }

    c->instance = (struct instance){.proc = &c->proc, .pid = msg->to, .host = host, .behavior = behavior};
    map_init(&c->instance.timers);
    list_init(&c->instance.watches);
    c->args = s->args; /* points into the message, which stays pending until the process has started */
    c->args_len = s->args_len;
    c->global = s->global_name;

    spawn_set_role(t->rt, &c->proc, msg);
    process_init(t, &c->proc, &c_kind, slot, msg->to, msg);
    int err = spawn_apply(t, &c->proc, s, from, &owner);
    if (err == ERR_NAMETAKEN)
        name_taken(t, c, s->local_name, owner);
    else if (err)
        process_begin_exit(t, &c->proc, t->rt->reasons[REASON_OUT_OF_MEMORY], 0);
    return true;
}

/* --- a lost worker --- */

/* Creates a placeholder for a pending call: a copy of the message's header, without its data. */
static struct msg *placeholder_for(const struct msg *m)
{
    struct msg *copy = msg_new_must((enum msg_kind)m->kind, NULL, 0);
    copy->to = m->to;
    copy->from = m->from;
    copy->ref = m->ref;
    copy->code = m->code;
    return copy;
}

void behavior_worker_lost(struct thread *t)
{
    const struct proc *caller = interrupt_c_process(t->vm);
    struct slot *slot = caller ? table_find(&t->rt->table, caller->pid) : NULL;
    struct proc *p = slot ? slot->proc : NULL;
    if (!p)
        return;

    /* The lost thread may still be reading the original messages, so they are leaked. */
    struct calls left = p->calls;
    p->calls = (struct calls){.last = NULL};
    for (struct msg *m = calls_next(&left, NULL); m; m = calls_next(&left, m))
        calls_add(&p->calls, placeholder_for(m));
}

static void end_one(void *ctx, struct thread *t, struct proc *p)
{
    (void)ctx;
    if (p->kind != &c_kind)
        return;

    process_begin_exit(t, p, t->rt->reasons[REASON_SHUTDOWN], PROC_NO_TERMINATE);
    dependent_forget_all(p);
    process_finish(t, p);
}

void behavior_worker_ends(struct thread *t)
{
    sched_each_process(worker_of_thread(t), end_one, NULL);
}
