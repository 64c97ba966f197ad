#include "sched/alarm.h"

#include <stdio.h>

#include "proc/request.h"
#include "proc/send.h"
#include "term/build.h"

static void format(struct thread *t, struct pid pid, char out[PID_TEXT_MAX])
{
    size_t len = pid_is_none(pid) ? 0 : pid_format(&t->rt->nodes, pid, out);
    out[len] = '\0';
}

static void build_head(struct build *b, struct thread *t, uint32_t fields, const char *type, uint32_t worker,
                       struct pid pid)
{
    build_map(b, fields);
    build_kstring(b, "type", type);
    build_kint(b, "worker", worker);
    build_key(b, "pid");
    build_pid_of(b, &t->rt->nodes, pid);
}

static void emit(struct thread *t, const struct build *b)
{
    if (build_done(b) || pid_is_none(t->rt->events))
        return;
    struct msg *m = msg_new_copy(MSG_NOTICE, b->buf->data, b->buf->len);
    if (!m)
        return;
    m->to = t->rt->events;
    m->code = REQ_EVENT;
    proc_send_must(t, m);
}

void alarm_long_turn(struct thread *t, uint32_t worker, struct pid pid, uint64_t age_ms,
                     const char *traceback)
{
    struct buf buf;
    struct build b;
    char text[PID_TEXT_MAX], age[24];
    buf_init(&buf);
    build_init(&b, &buf);
    build_head(&b, t, 5, "long_turn", worker, pid);
    build_kint(&b, "turn_ms", (int64_t)age_ms);
    build_kstring(&b, "traceback", traceback);
    emit(t, &b);
    buf_fini(&buf);
    format(t, pid, text);
    snprintf(age, sizeof age, "%llu", (unsigned long long)age_ms);
    log_warn(t->rt->log, "a turn takes long", "process", text, "ms", age, "traceback",
             traceback ? traceback : "", NULL);
}

void alarm_ended(struct thread *t, struct pid pid, enum reason reason, const char *traceback)
{
    char text[PID_TEXT_MAX];
    format(t, pid, text);
    log_error(t->rt->log, reason == REASON_RUNAWAY ? "runaway process ended" : "process ended: out of memory",
              "process", text, "traceback", traceback ? traceback : "", NULL);
}

void alarm_worker_lost(struct thread *t, uint32_t worker, struct pid pid, enum reason reason, uint32_t count)
{
    struct buf buf;
    struct build b;
    char text[PID_TEXT_MAX], processes[16];
    const struct blob *why = t->rt->reasons[reason];
    buf_init(&buf);
    build_init(&b, &buf);
    build_head(&b, t, 5, "worker_stuck", worker, pid);
    build_kraw(&b, "reason", why->data, why->len);
    build_kint(&b, "processes", count);
    emit(t, &b);
    buf_fini(&buf);
    format(t, pid, text);
    snprintf(processes, sizeof processes, "%u", count);
    log_error(t->rt->log,
              reason == REASON_OUT_OF_MEMORY ? "worker lost: out of memory" : "worker lost: stuck", "running",
              text, "processes", processes, NULL);
}
