#include "supervisor/machine/restart.h"

#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "supervisor/machine/children.h"
#include "supervisor/machine/place.h"
#include "supervisor/machine/report.h"
#include "supervisor/machine/shutdown.h"

static enum strategy_scope scope_of(const struct sup *s)
{
    return strategy_scope_of(s->spec->strategy);
}

bool restart_blocks_group(const struct sup *s, const struct sup_child *c)
{
    bool awaits_match = c->phase == IS_UNPLACED && sup_spec_selector(s->spec, c->spec)->where.data != NULL;
    return scope_of(s) != SCOPE_SELF && (child_will_restart(c) || awaits_match);
}

static uint64_t next_delay(struct sup *s, struct sup_child *c)
{
    if (c->spec->backoff.first_ms == 0)
        return 0;
    return backoff_delay(&c->spec->backoff, c->backoff_step++, sup_random(s));
}

void restart_later(struct sup *s, struct sup_child *c, uint64_t delay_ms)
{
    ASSERT(c->queued == NULL);
    children_set_phase(s, c, delay_ms > 0 ? IS_DELAYED : IS_RETRYING);
    children_set_status(s, c, CHILD_RESTARTING);
    if (c->unit != NULL)
        report_unit(s, c, UNIT_RESTARTING, c->failure.data ? &c->failure : &c->end)->retry_in_ms = delay_ms;
    if (delay_ms > 0) {
        heap_push_must(&s->timers, &c->timer, s->now_ms + delay_ms);
        return;
    }
    sup_enqueue_retry(s, c);
}

static void restart_one(struct sup *s, struct sup_child *c)
{
    sup_op_begin(s, OP_RESTART);
    list_push_back(&s->op.todo, &c->todo);
    restart_begin(s, false);
}

/* --- exits and due retries --- */

/* Leaves the child stopped. As in OTP, simple_one_for_one removes the child's record, because thousands of
 * such children may come and go. */
static void stay_ended(struct sup *s, struct sup_child *c)
{
    report_child_stopped(s, c);
    if (s->spec->strategy == SIMPLE_ONE_FOR_ONE || c->spec->restart == TEMPORARY || c->unit != NULL)
        children_remove(s, c);
    else
        children_set_status(s, c, CHILD_STOPPED);
}

/* A newer copy of the child is running under another supervisor with the same name. Usually the two
 * supervisors detect the name conflict, and this one stops. But if the other supervisor exits first, only
 * this one can restart the child. The start is therefore retried periodically on the child's old node, which
 * refuses it while the newer copy is alive. */
static void wait_for_rival(struct sup *s, struct sup_child *c)
{
    const struct sup_failure superseded = {
        .code = ERR_SUPERSEDED, .detail = c->end.data, .detail_len = c->end.len};
    if (c->spec->restart == TEMPORARY) {
        stay_ended(s, c);
        return;
    }
    c->superseded = true;
    restart_wait_for_node(s, c, &superseded);
}

/* The child's record is too new for the code on its node. Other nodes may already run the newer code. */
static void try_elsewhere(struct sup *s, struct sup_child *c)
{
    const struct sup_failure too_old = {
        .code = ERR_INITFAILED, .detail = c->end.data, .detail_len = c->end.len};
    if (c->spec->restart == TEMPORARY) {
        stay_ended(s, c);
        return;
    }
    sup_declines_add(&c->declines, c->at.node, &too_old);
    sup_op_begin(s, OP_RESTART);
    s->op.outstanding_starts = 1;
    children_set_status(s, c, CHILD_RESTARTING);
    place_launch(s, c, PLACE_ELSEWHERE);
}

void restart_after(struct sup *s, struct sup_child *c, uint64_t delay_ms)
{
    if (scope_of(s) != SCOPE_SELF)
        restart_group(s, c, delay_ms);
    else if (delay_ms > 0)
        restart_later(s, c, delay_ms);
    else
        restart_one(s, c);
}

/* Counts a restart against the child's own limit. Returns how long to pause before the restart, or 0. */
static uint64_t count_alone(struct sup *s, struct sup_child *c, const struct sup_blob *cause)
{
    static const struct backoff pauses = {SUP_PAUSE_INITIAL_MS, SUP_PAUSE_MAX_MS, 2.0, 0.0,
                                          SUP_PAUSE_RESET_MS};
    struct child_limit *limit = c->limit;
    if (limit == NULL) {
        limit = c->limit = zalloc_must(1, sizeof *limit);
        intensity_init(&limit->intensity, s->spec->max_restarts, s->spec->within_ms);
    }
    uint64_t clock_ms = s->now_ms - limit->paused_ms;
    ASSERT(s->now_ms >= limit->paused_ms + limit->last_crash_ms);
    limit->pause_step = backoff_step_after(&pauses, limit->pause_step, clock_ms - limit->last_crash_ms);
    limit->last_crash_ms = clock_ms;
    if (intensity_add(&limit->intensity, clock_ms))
        return 0;
    uint64_t pause_ms = backoff_delay(&pauses, limit->pause_step++, 0);
    limit->paused_ms += pause_ms;
    report_logged_error(s, SUP_ERROR_PAUSES, c, cause)->pause_ms = pause_ms;
    return pause_ms;
}

/* True during a reload, and for a child whose crash the update of an ancestor is about to undo. */
static bool is_protected(const struct sup *s, const struct sup_child *c)
{
    return s->is_protected || (s->update.awaits_confirm && c->update.is_watched);
}

bool restart_count(struct sup *s, struct sup_child *c, const struct sup_blob *cause, uint64_t *delay_ms)
{
    if (is_protected(s, c)) {
        bool keeps_failing = c->failure.data != NULL || s->now_ms - c->started_ms < SUP_PROTECTED_RETRY_MS;
        if (keeps_failing && *delay_ms < SUP_PROTECTED_RETRY_MS)
            *delay_ms = SUP_PROTECTED_RETRY_MS;
        return true;
    }
    if (sup_counts_alone(s, c)) {
        uint64_t pause_ms = count_alone(s, c, cause);
        *delay_ms = pause_ms > *delay_ms ? pause_ms : *delay_ms;
        return true;
    }
    if (intensity_add(&s->intensity, s->now_ms))
        return true;
    shutdown_excess(s, c, cause);
    return false;
}

/* True if the unit is removed from its local supervisor after this exit. The coordinator decides what happens
 * next. */
static bool leaves_local_supervisor(const struct sup_child *c, unsigned how)
{
    return (how & (SUP_IDLE | SUP_FENCED | SUP_SUPERSEDED)) ||
           strategy_reason_is_too_old(c->end.data, c->end.len);
}

static bool is_counted(const struct sup *s, const struct sup_child *c, unsigned how)
{
    return !(how & SUP_FENCED) && !((how & SUP_BY_MESSAGE) && sup_counts_alone(s, c));
}

void restart_handle_exit(struct sup *s, struct sup_child *c, unsigned how)
{
    children_set_phase(s, c, IS_IDLE);
    c->durable = how & SUP_DURABLE;
    c->too_old = c->unit == NULL && strategy_reason_is_too_old(c->end.data, c->end.len);
    if (c->too_old || ((how & SUP_SUPERSEDED) && c->unit == NULL)) {
        if (s->now_ms - c->started_ms >= SUP_PENDING_MAX_MS)
            c->superseded_step = 0;
        if (c->too_old)
            try_elsewhere(s, c);
        else
            wait_for_rival(s, c);
        return;
    }
    if (!strategy_restarts(c->spec->restart, c->end.data, c->end.len) ||
        (c->unit && leaves_local_supervisor(c, how))) {
        bool has_failed = (how & SUP_CHILD_FAILED) || !strategy_reason_is_normal(c->end.data, c->end.len);
        stay_ended(s, c);
        shutdown_check_auto(s, c->spec, has_failed);
        return;
    }
    uint64_t delay_ms = 0;
    if (is_counted(s, c, how) && !restart_count(s, c, &c->end, &delay_ms))
        return;
    s->total_restarts++;
    uint64_t backoff_ms = next_delay(s, c);
    restart_after(s, c, delay_ms > backoff_ms ? delay_ms : backoff_ms);
}

static void retry(struct sup *s, struct sup_child *c)
{
    bool counted = c->phase == IS_DELAYED || sup_counts_alone(s, c);
    children_set_phase(s, c, IS_IDLE);
    if (counted || restart_count(s, c, &c->failure, &(uint64_t){0}))
        restart_after(s, c, 0);
}

/* As in OTP, a retry applies to whichever child has this id now. It is ignored if the child is waiting for a
 * timer. */
void restart_handle_retry(struct sup *s, const char *id)
{
    struct sup_child *c = children_find(s, id, strlen(id));
    if (c == NULL || heap_holds(&c->timer))
        return;
    if (c->status == CHILD_PENDING)
        restart_one(s, c);
    else if (child_will_restart(c))
        retry(s, c);
}

void restart_failed_attempt(struct sup *s, struct sup_child *c, const struct sup_failure *failure)
{
    if (failure->superseded) {
        sup_reason_text(&c->end, "superseded");
        if (c->unit != NULL)
            stay_ended(s, c);
        else
            wait_for_rival(s, c);
        return;
    }
    sup_reason_failure(&c->failure, failure);
    if (c->unit != NULL && strategy_reason_is_too_old(c->failure.data, c->failure.len)) {
        sup_reason_failure(&c->end, failure);
        stay_ended(s, c);
        return;
    }
    c->failed = node_set_append(c->failed, c->target.node);
    report_logged_error(s, SUP_ERROR_RESTART_FAILED, c, &c->failure);
    if (c->spec->restart == TEMPORARY) { /* its first start was put off, and it gets no second one */
        stay_ended(s, c);
        shutdown_check_auto(s, c->spec, true);
        return;
    }

    uint64_t delay_ms = next_delay(s, c);
    /* As in OTP, an immediate retry is counted when it is taken from the queue. A delayed retry is counted
     * now, so the supervisor gives up without waiting for the delay. */
    bool counts_now = delay_ms > 0 || sup_counts_alone(s, c) || is_protected(s, c);
    if (!counts_now || restart_count(s, c, &c->failure, &delay_ms))
        restart_later(s, c, delay_ms);
}

/* --- children without a node --- */

void restart_wait_for_node(struct sup *s, struct sup_child *c, const struct sup_failure *failure)
{
    static const struct backoff usual = {SUP_PENDING_INITIAL_MS, SUP_PENDING_MAX_MS, 2.0, 0.1, 0};
    const struct backoff *b = c->spec->backoff.first_ms > 0 ? &c->spec->backoff : &usual;
    uint32_t step = c->superseded || c->too_old ? c->superseded_step++ : c->unplaced_step;
    uint64_t delay_ms = backoff_delay(b, step, sup_random(s));
    children_set_phase(s, c, IS_UNPLACED);
    children_set_status(s, c, CHILD_PENDING);
    c->excluded = SUP_NO_NODE;
    list_push_back(&s->unplaced, &c->group);
    heap_push_must(&s->timers, &c->timer, s->now_ms + delay_ms);
    sup_reason_failure(&c->failure, failure); /* for `dozor why` */
    if (c->unplaced_step++ == 0)
        report_pending(s, c, failure);
}

void restart_handle_node_up(struct sup *s)
{
    if (list_empty(&s->unplaced))
        return;
    children_sort(&s->unplaced);
    sup_op_begin(s, OP_RESTART);
    list_each(&s->unplaced, node)
    {
        struct sup_child *c = list_entry(node, struct sup_child, group);
        list_push_back(&s->op.todo, &c->todo);
    }
    restart_begin(s, scope_of(s) != SCOPE_SELF);
}

/* --- RESTART: children start again, all at once or one after another --- */

static bool launch_next(struct sup *s)
{
    struct list *node = list_pop_front(&s->op.todo);
    if (node == NULL)
        return false;
    struct sup_child *c = list_entry(node, struct sup_child, todo);
    bool unplaced = c->status == CHILD_PENDING;
    if (!unplaced)
        children_set_status(s, c, CHILD_RESTARTING);
    s->op.outstanding_starts += c->unit == NULL;
    s->op.resume |= restart_blocks_group(s, c);
    place_launch(s, c, unplaced && !c->superseded ? PLACE_SELECT : PLACE_SAME_NODE);
    return true;
}

void restart_begin(struct sup *s, bool serial)
{
    s->op.serial = serial;
    ASSERT(!list_empty(&s->op.todo));
    while (launch_next(s) && !serial) {
    }
    if (sup_is_local_supervisor(s)) /* a local supervisor does not wait for the results */
        sup_op_end(s);
}

void restart_child_outcome(struct sup *s, struct sup_child *c, enum sup_outcome outcome,
                           const struct sup_failure *failure)
{
    ASSERT(s->op.outstanding_starts > 0 || c->unit != NULL);
    s->op.outstanding_starts -= c->unit == NULL;
    if (outcome == OUTCOME_FAILED)
        restart_failed_attempt(s, c, failure);
    else if (outcome == OUTCOME_NO_NODE)
        restart_wait_for_node(s, c, failure);
    else if (outcome == OUTCOME_ABORTED)
        children_end_terminate(s, c);
    if (s->op.kind != OP_RESTART)
        return;
    if (s->op.serial && launch_next(s))
        return;
    if (s->op.outstanding_starts == 0 && s->op.resume)
        restart_resume_group(s, children_first(s));
    else if (s->op.outstanding_starts == 0)
        sup_op_end(s);
}

/* --- RESTART_GROUP: stop the children in reverse order, then start them in order --- */

/* Adds a child that has no process to the group that is being restarted. */
static void join_group(struct sup *s, struct sup_child *c)
{
    if (c->phase == IS_HELD)
        return;
    children_forget_plans(s, c);
    if (c->spec->restart == TEMPORARY && c->ever_started) {
        report_child_stopped(s, c);
        children_remove(s, c);
        return;
    }
    children_set_phase(s, c, IS_IN_GROUP);
    children_set_status(s, c, CHILD_RESTARTING);
}

static void start_step(struct sup *s)
{
    struct sup_child *c;
    while ((c = s->op.cursor) != NULL) {
        if (restart_blocks_group(s, c))
            break;
        s->op.cursor = children_next(s, c);
        if (c->phase != IS_IN_GROUP)
            continue;
        place_launch(s, c, PLACE_SAME_NODE);
        return;
    }
    sup_op_end(s);
}

static void start_half(struct sup *s)
{
    struct sup_child *from = s->op.child;
    s->op.starting = true;
    if (s->op.delay_ms > 0) {
        restart_later(s, from, s->op.delay_ms);
        sup_op_end(s);
        return;
    }
    s->op.cursor = scope_of(s) == SCOPE_ALL ? children_first(s) : from;
    start_step(s);
}

static void stop_step(struct sup *s)
{
    struct sup_child *c;
    while ((c = s->op.cursor) != NULL) {
        s->op.cursor = c == s->op.last ? NULL : children_before(s, c);
        if (children_stop_for_op(s, c))
            return;
        join_group(s, c);
    }
    start_half(s);
}

void restart_group(struct sup *s, struct sup_child *from, uint64_t delay_ms)
{
    ASSERT(from->spec->restart != TEMPORARY);
    sup_op_begin(s, OP_RESTART_GROUP);
    s->op.child = from;
    s->op.delay_ms = delay_ms;
    s->op.last = scope_of(s) == SCOPE_ALL ? NULL : from;
    s->op.cursor = children_last(s);
    stop_step(s);
}

void restart_resume_group(struct sup *s, struct sup_child *cursor)
{
    sup_op_begin(s, OP_RESTART_GROUP);
    s->op.starting = true;
    s->op.cursor = scope_of(s) == SCOPE_ALL ? children_first(s) : cursor;
    start_step(s);
}

static bool group_has_significant(const struct sup *s)
{
    for (const struct sup_child *c = children_first(s); c != NULL; c = children_next(s, c))
        if (c->phase == IS_IN_GROUP && c->spec->significant)
            return true;
    return false;
}

void restart_stopped(struct sup *s, struct sup_child *c)
{
    ASSERT(!s->op.starting);
    join_group(s, c);

    /* Unlike a sibling that only the group has stopped, an evicted temporary child counts as lost. */
    bool is_lost = c->eviction != EVICTION_NONE && c->spec->restart == TEMPORARY;
    if (is_lost && !(s->spec->auto_shutdown == AUTO_ALL_SIGNIFICANT && group_has_significant(s)))
        shutdown_check_auto(s, c->spec, true);
    if (s->phase == PHASE_READY)
        stop_step(s);
}

void restart_group_outcome(struct sup *s, struct sup_child *c, enum sup_outcome outcome,
                           const struct sup_failure *failure)
{
    ASSERT(s->op.starting);
    if (outcome == OUTCOME_FAILED)
        restart_failed_attempt(s, c, failure);
    else if (outcome == OUTCOME_NO_NODE)
        restart_wait_for_node(s, c, failure);
    else if (outcome == OUTCOME_ABORTED)
        children_end_terminate(s, c);

    if (s->op.kind != OP_RESTART_GROUP) /* the supervisor has begun to stop */
        return;
    if (restart_blocks_group(s, c))
        sup_op_end(s);
    else
        start_step(s);
}
