#include "serve/handler.h"

#include <stdio.h>
#include "base/err.h"
#include "proc/send.h"
#include "proc/spawn.h"
#include "proc/work.h"

/* Builds the handler's arguments: the behaviour's own arguments, followed by the table
 * { pid, peer, tls }. */
static int build_args(struct thread *t, const struct connection *c, struct buf *out)
{
    struct build b;
    struct read r;
    uint32_t count;
    read_init(&r, c->options->args, c->options->args_len);
    if (read_array(&r, &count))
        return ERR_FORMAT;

    build_init(&b, out);
    build_array(&b, count + 1);
    build_raw(&b, r.at, (size_t)(r.end - r.at));
    build_map(&b, c->tls ? 3 : 2);
    build_kpid(&b, "pid", &t->rt->nodes, c->proc.pid);
    build_kstring(&b, "peer", c->peer);
    if (c->tls) {
        build_key(&b, "tls");
        tls_socket_describe(c->tls, &b);
    }
    return build_done(&b);
}

static int spawn_handler(struct thread *t, struct connection *c)
{
    struct buf args;
    buf_init(&args);
    int err = build_args(t, c, &args);

    struct spawn s = {
        .what = SPAWN_BEHAVIOR,
        .name = c->options->behavior,
        .args = args.data,
        .args_len = args.len,
        .timeout_ms = TIME_FOREVER,
        .parent = c->proc.pid,
        .shutdown_ms = STOP_MS,
    };
    struct msg *m = err ? NULL : spawn_hold(&s);
    buf_fini(&args);
    if (!m)
        return err ? err : ERR_NOMEM;

    m->from = c->proc.pid;
    m->ref = START_REF;
    err = spawn_send(t, t->index, &m, &c->handler);
    msg_free(m);
    return err;
}

static void log_start_failure(struct thread *t, const struct connection *c, const struct msg *m)
{
    char why[512], behavior[128];
    term_error_text(m->data, m->len, why, sizeof why);
    snprintf(behavior, sizeof behavior, "%.*s", (int)c->options->behavior.len, c->options->behavior.s);
    log_error(t->rt->log, "a connection's handler process failed to start", "behavior", behavior, "reason",
              why, NULL);
}

void handler_on_started(struct thread *t, struct connection *c, struct msg *m)
{
    c->handler_has_started = !(m->flags & MSG_FAILED);
    if (!c->handler_has_started) {
        if (!(c->proc.flags & PROC_EXITING))
            log_start_failure(t, c, m);
        c->handler = PID_NONE;
        c->ending = ENDING_FAILED;
        enter_phase(c, PHASE_REPLYING);
    }

    msg_free(m);
}

void handler_on_replace(struct thread *t, struct connection *c, const struct msg *m)
{
    if (c->replacement == REPLACEMENT_NONE && !read_field_is_true(m->data, m->len, "dry_run"))
        c->replacement = REPLACEMENT_WANTED;

    struct build b = BUILD_EMPTY;
    build_bool(&b, !stream_can_push(&c->stream, c->options));
    proc_send_built_reply(t, c->proc.pid, m->from, m->ref, &b);
}

void handler_retire(struct thread *t, struct connection *c)
{
    if (stream_can_push(&c->stream, c->options)) {
        c->replacement = REPLACEMENT_NONE;
    } else if (c->phase == PHASE_OPEN && c->handler_has_started && !has_pending_calls(c)) {
        c->replacement = REPLACEMENT_STOPPING;
        proc_send_stop(t, c->proc.pid, c->handler, t->rt->reasons[REASON_SHUTDOWN], STOP_MS);
    }
}

void handler_start(struct thread *t, struct connection *c)
{
    bool is_first = c->replacement == REPLACEMENT_NONE;
    c->replacement = REPLACEMENT_NONE;
    c->handler_has_started = false;
    c->stream.handler = HTTP_IS_STARTING;

    int err = is_first ? work_inherit(t, &c->proc, c->proc.parent) : OK;
    err = err ? err : spawn_handler(t, c);
    if (!err)
        return;

    log_error(t->rt->log, "a connection's handler process failed to start", "reason", err_text(err), NULL);
    enter_phase(c, PHASE_CUT);
    wake(c);
}
