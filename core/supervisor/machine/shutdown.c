#include "supervisor/machine/shutdown.h"

#include "base/assert.h"
#include "base/buf.h"
#include "base/err.h"
#include "proc/message.h"
#include "term/build.h"
#include "supervisor/machine/children.h"
#include "supervisor/machine/place.h"
#include "supervisor/machine/report.h"
#include "supervisor/machine/target.h"

static bool stops_all_at_once(const struct sup *s)
{
    return s->spec->strategy == SIMPLE_ONE_FOR_ONE || sup_is_local_supervisor(s);
}

/* --- stopping the children --- */

static void finish(struct sup *s)
{
    ASSERT(list_empty(&s->children) && s->active == 0);
    s->phase = PHASE_ENDED;
    if (s->was_ready)
        report_supervisor(s, EVENT_SUPERVISOR_STOPPED);
    struct sup_action *a = report_action(s, SUP_EXIT);
    a->as.exit.reason = s->exit_reason.data;
    a->as.exit.len = s->exit_reason.len;
    a->as.exit.gave_up = s->gave_up;
    a->as.exit.child_failed = s->is_auto_shutdown && s->significant_failed;
    a->as.exit.start_failed = !s->was_ready;
    a->as.exit.code = s->start_error_code;
    a->as.exit.error = s->start_error.data;
    a->as.exit.error_len = s->start_error.len;
    struct list *node;
    while ((node = list_pop_front(&s->queue)) != NULL) {
        struct sup_entry *e = list_entry(node, struct sup_entry, node);
        report_ok(s, e->requester);
        sup_entry_delete(e);
    }
}

static void drop(struct sup *s, struct sup_child *c)
{
    children_forget_plans(s, c);
    if (c->stop_reason == STOP_AND_HOLD)
        c->stop_reason = STOP_AND_REMOVE; /* the supervisor exits only when no record is left */
    if (c->stop_reason != STOP_OWN) {
        children_end_terminate(s, c);
        return;
    }
    report_child_stopped(s, c);
    children_remove(s, c);
}

/* Stops the child if necessary. Returns true once its record has been removed. */
static bool end_child(struct sup *s, struct sup_child *c)
{
    if (c->phase == IS_STARTING || c->phase == IS_CANCELLED)
        return false;
    if (!child_has_process(c)) {
        drop(s, c);
        return true;
    }
    if (c->status != CHILD_STOPPING)
        children_stop(s, c);
    return false;
}

static void step_all_at_once(struct sup *s)
{
    struct sup_child *c = children_last(s);
    while (c != NULL) {
        struct sup_child *before = children_before(s, c);
        end_child(s, c);
        c = before;
    }
}

/* Stops the children one at a time, in reverse start order. A child that was already being stopped comes
 * first. */
static void step_in_order(struct sup *s)
{
    struct sup_child *c = s->op.waiting;
    if (c != NULL && !end_child(s, c))
        return;
    s->op.waiting = NULL;
    while ((c = children_last(s)) != NULL) {
        if (end_child(s, c))
            continue;
        s->op.waiting = c;
        return;
    }
}

void shutdown_step(struct sup *s)
{
    ASSERT(s->phase == PHASE_STOPPING);
    if (!stops_all_at_once(s))
        step_in_order(s);
    else if (!s->op.starting)
        step_all_at_once(s);
    /* step_all_at_once runs only once. After that, shutdown_child_gone removes each record. */
    s->op.starting = true;
    if (list_empty(&s->children))
        finish(s);
}

void shutdown_child_gone(struct sup *s, struct sup_child *c)
{
    if (stops_all_at_once(s))
        end_child(s, c);
    shutdown_step(s);
}

/* --- beginning the shutdown --- */

/* Queued requests are refused immediately. Otherwise a request from a child's `terminate` would deadlock. */
static void refuse_queue(struct sup *s)
{
    struct list *node;
    while ((node = list_pop_front(&s->queue)) != NULL) {
        struct sup_entry *e = list_entry(node, struct sup_entry, node);
        if (e->type <= ENTRY_UPDATE)
            report_error(s, e->requester, ERR_NOSUPERVISOR, NULL);
        else if (e->child != NULL && e->type == ENTRY_EXIT)
            e->child->queued = NULL;
        sup_entry_delete(e);
    }
}

static void break_off_starts(struct sup *s)
{
    uint32_t it = 0;
    uint64_t token;
    void *value;
    while (map_next(&s->by_token, &it, &token, &value)) {
        struct sup_child *c = value;
        place_abort(s, c);
    }
}

static struct sup_child *starting_child(struct sup *s)
{
    uint32_t it = 0;
    uint64_t token;
    void *value;
    return map_next(&s->by_token, &it, &token, &value) ? value : NULL;
}

/* Fails the request that is waiting for a start in progress. If the supervisor itself was still starting, its
 * start error carries the reason `superseded` when that applies, because the parent supervisor must recognize
 * it. */
static void reply_to_waiting(struct sup *s, const uint8_t *reason, size_t len)
{
    struct sup_failure own = *report_aborted();
    struct sup_child *c = s->op.child;
    if (reason_is(reason, len, "superseded")) {
        own.detail = reason;
        own.detail_len = len;
    }
    if (s->op.kind == OP_START_CHILD || s->op.kind == OP_RESTART_CHILD)
        report_start_failed(s, s->op.requester, c, report_aborted());
    if (s->was_ready || s->start_error_code != OK)
        return;
    s->start_error_code = report_start_error(s, starting_child(s), &own, &s->start_error);
}

/* Like reply_to_waiting, for a local supervisor, in which each child may have a request in progress. */
static void reply_to_units(struct sup *s)
{
    for (struct sup_child *c = children_first(s); c != NULL; c = children_next(s, c)) {
        if (c->unit->job != JOB_NONE)
            report_start_failed(s, c->unit->requester, c, report_aborted());
        c->unit->job = JOB_NONE;
        children_requeue(s, c);
    }
}

/* Fails the update in progress. A supervisor that gives up during a rollback reports the update's own error. */
static void break_off_update(struct sup *s)
{
    struct sup_update *u = &s->update;
    heap_remove(&s->timers, &u->timer);
    u->nested = NULL;
    if (u->error.data != NULL)
        report_failure(s, s->op.requester, u->code, &u->error);
    else
        report_error(s, s->op.requester, ERR_NOSUPERVISOR, NULL);
}

/* Begins the shutdown, but does not stop the children yet. Returns false if the shutdown had already
 * begun. */
static bool begin(struct sup *s, const uint8_t *reason, size_t len)
{
    if (s->phase == PHASE_STOPPING || s->phase == PHASE_ENDED)
        return false;
    struct sup_child *waiting = s->op.waiting;
    reply_to_waiting(s, reason, len);
    if (s->op.kind == OP_UPDATE)
        break_off_update(s);
    if (sup_is_local_supervisor(s))
        reply_to_units(s);
    sup_reason_set(&s->exit_reason, reason, len);
    s->phase = PHASE_STOPPING;
    refuse_queue(s);
    target_cancel(s);
    break_off_starts(s);
    while (list_pop_front(&s->op.todo) != NULL) {
    }
    s->op.kind = OP_NONE;
    sup_op_begin(s, OP_SHUTDOWN);
    s->op.waiting = waiting;
    return true;
}

void shutdown_begin(struct sup *s, const uint8_t *reason, size_t len)
{
    if (begin(s, reason, len))
        shutdown_step(s);
}

void shutdown_abandon(struct sup *s, const uint8_t *reason, size_t len)
{
    struct sup_child *c;
    if (s->phase == PHASE_ENDED)
        return;
    if (!begin(s, reason, len))
        sup_reason_set(&s->exit_reason, reason, len);
    while ((c = children_last(s)) != NULL) {
        if (child_is_starting(c))
            place_abandon(s, c);
        if (child_has_process(c))
            children_detach(s, c, IS_IDLE, reason, len);
        drop(s, c);
    }
    finish(s);
}

/* --- causes of a shutdown --- */

void shutdown_boot_failed(struct sup *s, struct sup_child *c, const struct sup_failure *failure)
{
    struct sup_blob reason = {NULL, 0};
    s->start_error_code = report_start_error(s, c, failure, &s->start_error);
    sup_reason_set(&reason, s->start_error.data, s->start_error.len);
    if (c != NULL && c->stop_reason != STOP_OWN)
        children_end_terminate(s, c);
    else if (c != NULL)
        children_remove(s, c);
    shutdown_begin(s, reason.data, reason.len);
    sup_blob_clear(&reason);
}

/* A local supervisor does not exit when it gives up. It stops its children, before handling any other queue
 * entry. */
static void give_up(struct sup *s, const struct sup_blob *reason)
{
    if (!sup_is_local_supervisor(s)) {
        s->gave_up = true;
        shutdown_begin(s, reason->data, reason->len);
        return;
    }
    struct sup_entry *e = sup_enqueue(s, ENTRY_GIVE_UP);
    sup_reason_set(&e->term, reason->data, reason->len);
    list_remove(&e->node);
    list_push_front(&s->queue, &e->node);
}

void shutdown_excess(struct sup *s, const struct sup_child *c, const struct sup_blob *cause)
{
    report_logged_error(s, SUP_ERROR_GIVES_UP, c, cause);
    struct sup_blob reason = {NULL, 0};
    struct build b = BUILD_EMPTY;
    build_map(&b, 5);
    build_kstring(&b, "code", err_name(ERR_MAXRESTARTS));
    build_kstring(&b, "supervisor_id", s->id);
    if (s->spec->max_restarts == INTENSITY_UNLIMITED)
        build_kstring(&b, "max_restarts", "infinity");
    else
        build_kint(&b, "max_restarts", s->spec->max_restarts);
    if (s->spec->within_ms == TIME_INFINITY)
        build_kstring(&b, "within_ms", "infinity");
    else
        build_kint(&b, "within_ms", (int64_t)s->spec->within_ms);
    build_kraw(&b, "cause", cause->data, cause->len);
    if (build_done(&b) == OK)
        reason.data = buf_detach(b.buf, &reason.len);
    else
        sup_reason_text(&reason, err_name(ERR_MAXRESTARTS));
    build_fini(&b);
    give_up(s, &reason);
    sup_blob_clear(&reason);
}

void shutdown_check_auto(struct sup *s, const struct child_spec *ended, bool has_failed)
{
    static const uint8_t shutdown[] = {0xa8, 's', 'h', 'u', 't', 'd', 'o', 'w', 'n'};
    enum auto_shutdown when = s->spec->auto_shutdown;
    if (when == AUTO_NEVER || !ended->significant)
        return;
    s->significant_failed |= has_failed;
    s->is_auto_shutdown = when == AUTO_ANY_SIGNIFICANT || s->significant_active == 0;
    if (s->is_auto_shutdown)
        shutdown_begin(s, shutdown, sizeof shutdown);
}
