#include "sched/alarm.h"

#include <stdio.h>
#include <string.h>

#include "proc/request.h"
#include "proc/send.h"
#include "term/build.h"

static void format(struct thread *t, struct pid pid, char out[PID_TEXT_MAX])
{
    size_t len = pid_is_none(pid) ? 0 : pid_format(&t->rt->nodes, pid, out);
    out[len] = '\0';
}

bool alarm_identify(struct rt *rt, struct pid pid, char out[ALARM_NAME_MAX])
{
    struct buf path;
    buf_init(&path);
    out[0] = '\0';
    if (!pid_is_none(pid) && rt->ports.child_path)
        rt->ports.child_path(rt->ports.ctx, pid, &path);

    bool is_child = path.len > 0;
    if (is_child)
        snprintf(out, ALARM_NAME_MAX, "%.*s", (int)path.len, (const char *)path.data);
    else if (!pid_is_none(pid))
        names_find_by_pid(&rt->names, pid, out);

    buf_fini(&path);
    return is_child;
}

static void build_head(struct build *b, struct thread *t, const char *type, uint32_t worker, struct pid pid,
                       const char *name)
{
    if (*name)
        build_kstring(b, "process_name", name);
    build_kstring(b, "type", type);
    build_kint(b, "worker", worker);
    build_kpid(b, "pid", &t->rt->nodes, pid);
}

static void report_long_turn(struct thread *t, uint32_t worker, struct pid pid, uint64_t age_ms,
                             const char *traceback)
{
    struct build b = BUILD_EMPTY;
    char text[PID_TEXT_MAX], age[24], name[ALARM_NAME_MAX];
    const char *field = alarm_identify(t->rt, pid, name) ? "child" : "process_name";

    size_t map = build_open_map(&b);
    build_head(&b, t, "long_turn", worker, pid, name);
    build_kint(&b, "turn_ms", (int64_t)age_ms);
    build_kstring(&b, "traceback", traceback);
    build_close_map(&b, map);
    proc_send_event(t, &b, EVENT_PUBLISH_AND_STORE);

    format(t, pid, text);
    snprintf(age, sizeof age, "%llu", (unsigned long long)age_ms);
    log_warn(t->rt->log, "a process has been running for a long time without waiting", field, name, "process",
             text, LOG_NUMBER("ms", age), "hint", "use dozor.compute for a long computation", "traceback",
             traceback ? traceback : "unavailable (the thread is in C code or a system call)", NULL);
}

/* A report that is posted to the system thread. The NUL-terminated traceback follows this struct. */
struct long_turn {
    struct pid pid;
    uint32_t worker;
    uint64_t age_ms;
};

static void on_long_turn(struct thread *t, void *arg)
{
    struct long_turn turn;
    const char *traceback = (const char *)arg + sizeof turn;
    memcpy(&turn, arg, sizeof turn);
    report_long_turn(t, turn.worker, turn.pid, turn.age_ms, *traceback ? traceback : NULL);
}

/* The report is forwarded to the system thread, because only that thread can look up a child's path. */
void alarm_long_turn(struct thread *t, uint32_t worker, struct pid pid, uint64_t age_ms,
                     const char *traceback)
{
    struct long_turn turn = {pid, worker, age_ms};
    struct buf buf;
    if (t->index == THREAD_SYSTEM) {
        report_long_turn(t, worker, pid, age_ms, traceback);
        return;
    }

    traceback = traceback ? traceback : "";
    buf_init(&buf);
    if (!buf_append(&buf, &turn, sizeof turn) && !buf_append(&buf, traceback, strlen(traceback) + 1))
        (void)thread_post_copy(t, THREAD_SYSTEM, on_long_turn, buf.data, buf.len);
    buf_fini(&buf);
}

void alarm_prompt(struct thread *t, struct pid pid)
{
    char text[PID_TEXT_MAX], name[ALARM_NAME_MAX];
    const char *field = alarm_identify(t->rt, pid, name) ? "child" : "process_name";
    format(t, pid, text);
    log_warn(t->rt->log, "a process is waiting in a debugger; its worker is paused, so calls may time out",
             *name ? field : NULL, name, "process", text, "hint",
             "`dozor test` without --real-time stops the clock at a prompt", NULL);
}

void alarm_worker_lost(struct thread *t, uint32_t worker, struct pid pid, enum reason reason, uint32_t count)
{
    struct build b = BUILD_EMPTY;
    char text[PID_TEXT_MAX], processes[16], name[ALARM_NAME_MAX];
    const char *field = alarm_identify(t->rt, pid, name) ? "child" : "process_name";
    const struct blob *why = t->rt->reasons[reason];

    size_t map = build_open_map(&b);
    build_head(&b, t, "worker_stuck", worker, pid, name);
    build_kraw(&b, "reason", why->data, why->len);
    build_kint(&b, "processes", count);
    build_close_map(&b, map);
    proc_send_event(t, &b, EVENT_PUBLISH_AND_STORE);

    format(t, pid, text);
    snprintf(processes, sizeof processes, "%u", count);
    log_error(t->rt->log,
              reason == REASON_OUT_OF_MEMORY ? "worker lost: out of memory" : "worker lost: thread is stuck",
              field, name, "running", text, LOG_NUMBER("processes", processes), NULL);
}
