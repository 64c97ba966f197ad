#include "supervisor/info_events.h"

#include <string.h>
#include "base/err.h"
#include "base/metrics.h"
#include "proc/request.h"
#include "proc/send.h"
#include "supervisor/info.h"
#include "supervisor/machine/plan.h"

/* Room for most events, so that building them does not grow the buffer. */
#define EVENT_BYTES 256u
/* A root supervisor's spec is retained after its exit only up to this size. */
#define ENDED_SPEC_BYTES (1u << 20)

/* --- events --- */

/* The fields of an event besides its type. */
enum shown {
    SHOW_END_OF_LIST, /* terminates the list */
    SHOW_REF,
    SHOW_OWN_PID,
    SHOW_SUPERVISOR,
    SHOW_CHILD,
    SHOW_NODE,
    SHOW_FROM_NODE,
    SHOW_TO_NODE,
    SHOW_PID,
    SHOW_ENDED,
    SHOW_EPOCH,
    SHOW_ATTEMPT,
    SHOW_REASON,
    SHOW_CAUSE,
    SHOW_NODES,
    SHOW_AFFECTED,
    SHOW_DOWN_SINCE,
};

static const struct {
    const char *name;
    uint8_t shown[8];
} events[] = {
    [EVENT_SUPERVISOR_STARTED] = {"supervisor_started", {SHOW_REF, SHOW_OWN_PID}},
    [EVENT_SUPERVISOR_STOPPED] = {"supervisor_stopped", {SHOW_REF, SHOW_REASON}},
    [EVENT_CHILD_STARTED] = {"child_started", {SHOW_SUPERVISOR, SHOW_CHILD, SHOW_NODE, SHOW_PID, SHOW_EPOCH}},
    [EVENT_CHILD_STOPPED] = {"child_stopped", {SHOW_SUPERVISOR, SHOW_CHILD, SHOW_REASON, SHOW_ENDED}},
    [EVENT_CHILD_RESTARTED] = {"child_restarted",
                               {SHOW_SUPERVISOR, SHOW_CHILD, SHOW_NODE, SHOW_ATTEMPT, SHOW_REASON, SHOW_ENDED,
                                SHOW_DOWN_SINCE}},
    [EVENT_CHILD_MIGRATED] = {"child_migrated", {SHOW_SUPERVISOR, SHOW_CHILD, SHOW_FROM_NODE, SHOW_TO_NODE}},
    [EVENT_CHILD_PENDING] = {"child_pending", {SHOW_SUPERVISOR, SHOW_CHILD, SHOW_CAUSE, SHOW_NODES}},
    [EVENT_NODE_FAILURE_DETECTED] = {"node_failure_detected", {SHOW_SUPERVISOR, SHOW_NODE, SHOW_AFFECTED}},
};

const char *info_event_name(const struct sup_event *e)
{
    return events[e->type].name;
}

static void put_supervisor_ref(struct build *b, const struct supervisor *s)
{
    build_key(b, "ref");
    build_map(b, 2);
    build_kstring(b, "id", s->id);
    build_kstring(b, "node_id", nodes_self_id(&s->driver->rt->nodes));
}

static void put_affected(struct build *b, const struct sup_event *e)
{
    build_key(b, "affected_children");
    build_array(b, (uint32_t)e->affected_count);
    for (size_t i = 0; i < e->affected_count; i++)
        build_cstring(b, e->affected[i]);
}

static void put_shown(struct build *b, const struct supervisor *s, const struct sup_event *e, enum shown what)
{
    switch (what) {
    case SHOW_END_OF_LIST:
        return;
    case SHOW_REF:
        put_supervisor_ref(b, s);
        return;
    case SHOW_OWN_PID:
        build_kpid(b, "pid", &s->driver->rt->nodes, supervisor_pid(s));
        return;
    case SHOW_SUPERVISOR:
        build_kstring(b, "supervisor_id", s->id);
        return;
    case SHOW_CHILD:
        build_kstring(b, "child_id", e->child_id);
        return;
    case SHOW_NODE:
        build_kstring(b, "node_id", info_node_id(s, e->node));
        return;
    case SHOW_FROM_NODE:
        build_kstring(b, "from_node", e->from_id ? e->from_id : info_node_id(s, e->from_node));
        return;
    case SHOW_TO_NODE:
        build_kstring(b, "to_node", info_node_id(s, e->node));
        return;
    case SHOW_PID:
        build_kpid(b, "pid", &s->driver->rt->nodes, e->pid);
        return;
    case SHOW_ENDED:
        build_kpid(b, "ended", &s->driver->rt->nodes, e->ended);
        return;
    case SHOW_EPOCH:
        build_key(b, "epoch");
        info_put_epoch(b, s, e->root_epoch, e->epoch);
        return;
    case SHOW_ATTEMPT:
        build_kint(b, "attempt", e->attempt);
        return;
    case SHOW_REASON:
        build_kstring(b, "reason", e->reason);
        return;
    case SHOW_CAUSE:
        build_kstring(b, "cause", e->reason);
        return;
    case SHOW_NODES:
        build_kstring(b, "nodes", e->nodes);
        return;
    case SHOW_AFFECTED:
        put_affected(b, e);
        return;
    case SHOW_DOWN_SINCE:
        info_put_down_since(b, s->sup, children_find(s->sup, e->child_id, strlen(e->child_id)));
        return;
    }
}

static void put_event(struct build *b, const struct supervisor *s, const struct sup_event *e)
{
    const uint8_t *shown = events[e->type].shown;
    uint32_t count = 0;
    while (shown[count])
        count++;

    build_map(b, 2 + count + (e->from_id != NULL) + (e->cause != NULL));
    build_kstring(b, "type", events[e->type].name);
    info_put_path(b, &s->path, s->sup->spec->role == ROLE_TREE_UNIT ? NULL : e->child_id);

    for (uint32_t i = 0; i < count; i++)
        put_shown(b, s, e, shown[i]);
    if (e->from_id)
        put_shown(b, s, e, SHOW_REASON);
    if (e->cause)
        build_kstring(b, "cause", e->cause);
}

/* Decides whether the event hub also stores the event in its history. Starts and normal exits are not stored,
 * because they are too frequent. Node failures are not stored either, because the events of the affected
 * children repeat the information. */
static enum event_use event_use_of(const struct sup_event *e)
{
    bool is_normal_exit = e->type == EVENT_CHILD_STOPPED &&
                          (strcmp(e->reason, "normal") == 0 || strcmp(e->reason, "shutdown") == 0 ||
                           strcmp(e->reason, "idle") == 0);
    return is_normal_exit || e->type == EVENT_CHILD_STARTED || e->type == EVENT_NODE_FAILURE_DETECTED
               ? EVENT_PUBLISH
               : EVENT_PUBLISH_AND_STORE;
}

/* If memory runs out, the event is dropped rather than disturbing supervision. */
static void notify_hub(struct thread *t, struct supervisor *s, uint16_t code, struct build *take,
                       enum event_use use)
{
    struct msg *m = msg_from_build(MSG_NOTICE, take);
    if (!m)
        return;

    m->operation = code;
    m->ref = use;
    m->from = supervisor_pid(s);
    m->to = t->rt->events;
    proc_send_must(t, m);
}

void info_emit(struct thread *t, struct supervisor *s, const struct sup_event *event)
{
    struct build b = BUILD_EMPTY;
    enum event_use use = event_use_of(event);

    /* If a unit is a whole tree, the tree's supervisor emits its own events, and the share's events about the
     * tree would be duplicates. The exception is child_migrated, because only the share knows that the tree
     * has moved. */
    bool is_duplicate = s->sup->spec->role == ROLE_TREE_UNIT && event->type != EVENT_CHILD_MIGRATED;
    if (pid_is_none(t->rt->events) || is_duplicate ||
        (use == EVENT_PUBLISH && atomic_load_explicit(&t->rt->event_listeners, memory_order_acquire) == 0))
        return;

    (void)buf_reserve(b.buf, EVENT_BYTES); /* build_done reports any failure */
    put_event(&b, s, event);
    notify_hub(t, s, REQ_EVENT, &b, use);
}

void info_notify_coordinator(struct thread *t, struct supervisor *s, const struct sup_unit *u)
{
    static const char *const names[] = {
        [UNIT_RUNNING] = "running", [UNIT_RESTARTING] = "restarting", [UNIT_ENDED] = "ended"};
    struct build b = BUILD_EMPTY;
    buf_reserve_must(b.buf, 2 * FIELD_MAX_NAME + PID_TEXT_MAX + 128 + u->len);

    build_map(&b, 6);
    build_kstring(&b, "type", "unit");
    build_kstring(&b, "name", s->id);
    build_kstring(&b, "id", u->child_id);
    build_kstring(&b, "status", names[u->status]);

    if (u->status == UNIT_RUNNING) {
        build_kpid(&b, "pid", &t->rt->nodes, u->pid);
        build_key(&b, "worker");
        if (u->worker == SUP_ANY_WORKER)
            build_nil(&b);
        else
            build_uint(&b, u->worker);
    } else {
        build_kraw(&b, "reason", u->reason, u->len);
    }
    if (u->status == UNIT_ENDED)
        build_kbool(&b, "has_finished", u->has_finished);
    if (u->status == UNIT_RESTARTING)
        build_kint(&b, "retry_in_ms", (int64_t)u->retry_in_ms);

    struct msg *m = msg_from_build_must(MSG_INFO, &b);
    m->from = supervisor_pid(s);
    m->to = s->coordinator;
    proc_send_must(t, m);
}

/* True if the health checks must report the exited root as missing: the root gave up, was killed, or was
 * stopped by an operator. */
static bool is_reported_missing(const struct sup_exit *e)
{
    return e->gave_up || reason_is(e->reason, e->len, "killed") ||
           read_field_is_true(e->reason, e->len, "by_hand");
}

void info_report_end(struct thread *t, struct supervisor *s, const struct sup_exit *e)
{
    const struct sup_spec *spec = s->sup->spec;
    /* A root whose spec contains functions cannot be started again from that spec, because the functions are
     * released with the supervisor. */
    bool again = !spec->function_at && spec->source_len <= ENDED_SPEC_BYTES;
    struct build b = BUILD_EMPTY;

    bool is_root = !supervisor_is_nested(s) && !sup_is_share(s->sup);
    /* A failed start is not reported here, because its caller receives the error. */
    if (pid_is_none(t->rt->events) || !is_root || e->start_failed)
        return;

    build_array(&b, 2);
    build_map(&b, 11);
    build_kpid(&b, "pid", &t->rt->nodes, supervisor_pid(s));
    build_kint(&b, "at", (int64_t)rt_wall_ms(t->rt));
    build_kbool(&b, "is_missed", is_reported_missing(e));
    build_kbool(&b, "is_dynamic", s->is_dynamic);
    build_kbool(&b, "named", spec->name != NULL);
    build_kbool(&b, "again", again);
    info_put_path(&b, &s->path, NULL);
    build_kbool(&b, "gave_up", e->gave_up);
    build_kbool(&b, "was_stopped", s->was_stopped);
    build_kint(&b, "forgotten", s->sup->forgotten + s->forgotten_below);
    build_kraw(&b, "reason", e->reason, e->len);

    if (again)
        build_raw(&b, spec->source, spec->source_len);
    else
        build_nil(&b);

    notify_hub(t, s, REQ_ROOT_ENDED, &b, EVENT_KEEP);
}

/* Reports to the event hub that the child supervisor `c` has ended and will not be restarted. The report
 * includes the child's spec and args if they can be used to start it again. */
static void report_nested_end(struct thread *t, struct supervisor *s, const struct sup_child *c)
{
    const struct child_spec *spec = c->spec;
    bool again =
        !spec->function_at && !c->functions.data && spec->source_len + c->args.len <= ENDED_SPEC_BYTES;
    bool has_args = spec == s->sup->spec->child_template && c->args.data;
    struct build b = BUILD_EMPTY;

    build_array(&b, 2);
    build_map(&b, 9);
    build_kint(&b, "at", (int64_t)rt_wall_ms(t->rt));
    build_kbool(&b, "is_missed", true);
    build_kbool(&b, "is_dynamic", true);
    build_kpid(&b, "parent", &t->rt->nodes, supervisor_pid(s));
    build_kbool(&b, "is_listed", plan_listed(s->sup->spec, c->id) != NULL);
    build_kbool(&b, "again", again);
    info_put_path(&b, &s->path, c->id);
    build_kbool(&b, "gave_up", !c->exit.is_node_loss);
    build_kraw(&b, "reason", c->exit.reason.data, c->exit.reason.len);

    size_t map = build_open_map(&b);
    if (again)
        build_kraw(&b, "child", spec->source, spec->source_len);
    if (again && has_args)
        build_kraw(&b, "args", c->args.data, c->args.len);
    build_close_map(&b, map);
    notify_hub(t, s, REQ_ROOT_ENDED, &b, EVENT_KEEP);
}

/* Reports that the child supervisor `c` is running, so that the event hub removes any record of an earlier
 * exit at its path. A temporary unit may have given up on another node, which then has that record. For such
 * a unit, `named` is set, which makes the hub forward the report to the other nodes. */
static void report_running(struct thread *t, struct supervisor *s, const struct sup_child *c)
{
    struct build b = BUILD_EMPTY;
    build_array(&b, 2);
    build_map(&b, 4);
    build_kint(&b, "at", INT64_MAX); /* later than any recorded exit, even if the clocks differ */
    build_kbool(&b, "is_running", true);
    build_kbool(&b, "named", c->unit != NULL && c->spec->restart == TEMPORARY);
    info_put_path(&b, &s->path, c->id);
    build_nil(&b);
    notify_hub(t, s, REQ_ROOT_ENDED, &b, EVENT_KEEP);
}

/* True if a child supervisor that stopped must be reported as missing. Only a temporary child qualifies,
 * because it is never restarted. It is reported if it gave up, or if it is listed in the spec and its node
 * was lost. */
static bool is_missing_for_good(const struct sup *sup, const struct sup_child *c, const char *reason)
{
    if (c->spec->restart != TEMPORARY || c->exit.reason.data == NULL)
        return false;
    return strcmp(reason, err_name(ERR_MAXRESTARTS)) == 0 ||
           (c->exit.is_node_loss && plan_listed(sup->spec, c->id));
}

void info_report_nested(struct thread *t, struct supervisor *s, const struct sup_event *e)
{
    const struct sup_child *c = e->child;
    if (!c || !c->is_supervisor || pid_is_none(t->rt->events) || s->sup->spec->role == ROLE_TREE_UNIT)
        return;

    bool is_removed = children_find(s->sup, c->id, strlen(c->id)) != c;
    if (e->type == EVENT_CHILD_STOPPED) {
        if (is_removed && is_missing_for_good(s->sup, c, e->reason))
            report_nested_end(t, s, c);
    } else if (!is_removed && c->restart_count == 0) {
        /* The child is new. An earlier child with the same id may have ended and left a record in the hub. */
        report_running(t, s, c);
    }
}

/* --- metrics --- */

#define MAX_COUNTED_ROOTS 1000u

enum { CELL_RESTARTS, CELL_MOVES, CELLS }; /* read by lua/dozor/telemetry/metrics.lua */

/* Returns the length of the path's first component, which names the root supervisor. If that is a generated
 * id (sup_<n>@<node id>), the length covers only sup_<n>. */
static size_t root_label_len(const char *path, size_t len)
{
    size_t at = 4;
    if (len > at && memcmp(path, "sup_", at) == 0) {
        while (at < len && path[at] >= '0' && path[at] <= '9')
            at++;
        if (at > 4 && at < len && path[at] == '@')
            return at;
    }

    const char *slash = memchr(path, '/', len);
    return slash ? (size_t)(slash - path) : len;
}

/* Returns the metric series that counts the restarts in this supervisor's tree, or NULL. Each root has its
 * own series, up to MAX_COUNTED_ROOTS. Further roots share the series "other", which is created first so that
 * there is always room for it. */
static struct series *restart_series(const struct supervisor *s)
{
    static const struct metric_spec spec = {
        .name = "dozor_restarts",
        .about = "{\"type\":\"restarts\",\"labels\":[\"supervisor\"],\"buckets\":[]}",
        .cells = CELLS,
        .max_series = MAX_COUNTED_ROOTS + 1,
    };

    const char *path = (const char *)s->path.data;
    struct metric *metric = metrics_define(s->driver->metrics, &spec);
    if (!metric)
        return NULL;

    struct series *other = metrics_series(metric, "other", strlen("other"));
    struct series *own = metrics_series(metric, path, root_label_len(path, s->path.len));
    return own ? own : other;
}

void info_count_restarts(struct supervisor *s)
{
    const struct sup *sup = s->sup;
    bool is_due = s->driver->metrics && sup->total_restarts != s->counted_restarts;
    struct series *series = is_due ? restart_series(s) : NULL;
    if (!series)
        return;

    metrics_add(series, 0, CELL_RESTARTS, (double)(sup->total_restarts - s->counted_restarts));
    metrics_add(series, 0, CELL_MOVES, (double)(sup->node_failure_restarts - s->counted_moves));
    s->counted_restarts = sup->total_restarts;
    s->counted_moves = sup->node_failure_restarts;
}
