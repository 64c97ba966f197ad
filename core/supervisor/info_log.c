#include "supervisor/info_log.h"

#include <stdio.h>
#include "supervisor/info_events.h"
#include "supervisor/starts.h"

#define TEXT_MAX 1024

static const struct log *log_of(const struct supervisor *s)
{
    return s->driver->rt->log;
}

static const char *format_number(uint64_t value, uint64_t infinity, char out[24])
{
    if (value == infinity)
        return "infinity";
    snprintf(out, 24, "%llu", (unsigned long long)value);
    return out;
}

void info_log_end(struct supervisor *s)
{
    char count[24];
    if (s->failed_restarts.left_out == 0)
        return;

    log_error(log_of(s), "too many failed restarts; further reports are suppressed", "supervisor", s->id,
              LOG_NUMBER("left_out", format_number(s->failed_restarts.left_out, UINT64_MAX, count)), NULL);
    s->failed_restarts.left_out = 0;
}

/* Returns the child's path for the log, truncated to fit. If memory runs out, returns only the id. */
static const char *path_for_log(const struct supervisor *s, const char *child_id, char out[TEXT_MAX])
{
    struct buf path;
    if (!child_id)
        return "";

    /* A unit that is a whole tree has the same path as its share, without a child id. */
    bool is_tree = s->sup->spec->role == ROLE_TREE_UNIT;
    buf_init(&path);
    int err = starts_append_path(&path, &s->path, is_tree ? NULL : child_id);
    if (!err)
        snprintf(out, TEXT_MAX, "%.*s", (int)path.len, (const char *)path.data);
    buf_fini(&path);
    return err ? child_id : out;
}

static void log_restart_failed(struct supervisor *s, const struct sup_logged_error *t, const char *reason)
{
    char traceback[2 * TEXT_MAX], child[TEXT_MAX], left[24];
    term_traceback(t->reason, t->len, traceback, sizeof traceback);
    log_error(log_of(s), "restart failed", "supervisor", s->id, "child", path_for_log(s, t->child_id, child),
              "reason", reason,
              LOG_NUMBER("restarts_left", format_number(t->restarts_left, INTENSITY_UNLIMITED, left)),
              "traceback", traceback, NULL);
}

static void log_child_paused(struct supervisor *s, const struct sup_logged_error *t, const char *reason)
{
    char child[TEXT_MAX], pause[24];
    log_warn(log_of(s), "child is restarting too often; pausing its restarts", "supervisor", s->id, "child",
             path_for_log(s, t->child_id, child),
             LOG_NUMBER("pause_ms", format_number(t->pause_ms, TIME_INFINITY, pause)), "cause", reason, NULL);
}

void info_log_error(struct supervisor *s, const struct sup_logged_error *t)
{
    const struct sup_spec *spec = s->sup->spec;
    char reason[TEXT_MAX], child[TEXT_MAX], most[24], within[24];
    uint64_t over_ns;
    if (t->type != SUP_ERROR_GIVES_UP &&
        !crash_rate_admit(&s->failed_restarts, env_now_ns(s->driver->rt->env), &over_ns))
        return;

    info_log_end(s);
    term_error_text(t->reason, t->len, reason, sizeof reason);
    if (t->type == SUP_ERROR_PAUSES) {
        log_child_paused(s, t, reason);
        return;
    }
    if (t->type == SUP_ERROR_RESTART_FAILED) {
        log_restart_failed(s, t, reason);
        return;
    }

    log_error(log_of(s), "supervisor is giving up", "supervisor", s->id, "reason", "max_restarts_exceeded",
              LOG_NUMBER("max_restarts", format_number(spec->max_restarts, INTENSITY_UNLIMITED, most)),
              LOG_NUMBER("within_ms", format_number(spec->within_ms, TIME_INFINITY, within)), "child",
              path_for_log(s, t->child_id, child), "cause", reason, NULL);
}

void info_log_event(struct supervisor *s, const struct sup_event *e)
{
    char path[TEXT_MAX];
    bool is_debug = log_of(s) && log_of(s)->level <= LOG_DEBUG;
    if (e->type != EVENT_CHILD_PENDING && !is_debug)
        return;

    const char *child = path_for_log(s, e->child_id, path), *reason = e->reason ? e->reason : "";
    if (e->type == EVENT_CHILD_PENDING)
        log_warn(log_of(s), "child is waiting for a node to run on", "supervisor", s->id, "child", child,
                 "cause", reason, "nodes", e->nodes ? e->nodes : "", NULL);
    else
        log_debug(log_of(s), info_event_name(e), "supervisor", s->id, "child", child, "reason", reason, NULL);
}

void info_log_late_finish(struct supervisor *s, const struct msg *m)
{
    char child[TEXT_MAX];
    const struct sup_child *c = children_by_pid(s->sup, m->from);
    bool is_listed = c != NULL && c->own_spec == NULL && s->sup->spec->child_template == NULL;
    if (!is_listed || c->spec->restart != TRANSIENT || !strategy_reason_is_normal(m->data, m->len))
        return;
    if (c->spec->significant && s->sup->spec->auto_shutdown == AUTO_ANY_SIGNIFICANT)
        return; /* the supervisor finishes too */

    log_warn(log_of(s),
             "a child has finished, but its supervisor knows only its spec, and runs it again if it restarts",
             "child", path_for_log(s, c->id, child), NULL);
}

void info_log_lost_name(struct supervisor *s)
{
    log_warn(log_of(s), "supervisor is stopping, because another process in the cluster has won its name",
             "supervisor", s->id, NULL);
}

void info_log_kill(struct supervisor *s, const struct sup_stop_action *a)
{
    const struct sup_child *c = children_by_pid(s->sup, a->pid);
    char text[PID_TEXT_MAX], child[TEXT_MAX], allowed[24];
    pid_format(&s->driver->rt->nodes, a->pid, text);
    log_warn(log_of(s), "child did not exit within its shutdown_timeout_ms and was killed", "supervisor",
             s->id, "child", path_for_log(s, a->child_id, child), "process", text,
             LOG_NUMBER("shutdown_timeout_ms",
                        c ? format_number(c->spec->shutdown_ms, TIME_INFINITY, allowed) : ""),
             NULL);
}
