#include "supervisor/machine/place.h"

#include <stdio.h>
#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/hash.h"
#include "term/build.h"
#include "supervisor/machine/children.h"
#include "supervisor/machine/report.h"

/* Size of the string that explains why each node cannot run a child. */
#define NODES_TEXT 512

static uint64_t hash_id(const char *id)
{
    return hash_fnv64(id, strlen(id));
}

static void select_node(struct sup *s, struct sup_child *c)
{
    children_set_phase(s, c, IS_SELECTING);
    list_push_back(&s->selecting, &c->todo);
}

static void set_deadline(struct sup *s, struct sup_child *c, uint64_t timeout_ms)
{
    if (timeout_ms < TIME_INFINITY - s->now_ms)
        heap_push_must(&s->timers, &c->timer, s->now_ms + timeout_ms);
}

static void call_selector(struct sup *s, struct sup_child *c)
{
    children_set_phase(s, c, IS_AWAITING_SELECTOR);
    set_deadline(s, c, SUP_SELECT_MS);
    report_action(s, SUP_SELECT)->as.select =
        (struct sup_select){c->token, c->id, sup_spec_selector(s->spec, c->spec)};
}

static void cancel(struct sup *s, struct sup_child *c)
{
    heap_remove(&s->timers, &c->timer);
    report_action(s, SUP_CANCEL)->as.cancel = (struct sup_cancel){c->token, c};
}

/* A tree unit is a root, so its epoch has only one number. Its restarts are therefore added to the root
 * epoch. */
static uint64_t root_epoch_of(const struct sup *s, const struct sup_child *c)
{
    uint64_t base = c->unit ? c->unit->root_epoch : 0;
    if (base == 0 || s->spec->role != ROLE_TREE_UNIT)
        return base;
    return base + (c->epoch < SUP_TOKEN_STEP ? c->epoch : SUP_TOKEN_STEP - 1);
}

static bool is_dynamic(const struct sup *s, const struct sup_child *c)
{
    bool was_added = c->own_spec != NULL || c->spec == s->spec->child_template;
    return was_added && !(c->unit != NULL && c->unit->is_always_on);
}

static void start(struct sup *s, struct sup_child *c, struct sup_node *n)
{
    uint64_t timeout_ms = c->target.local ? c->spec->start_local_ms : c->spec->start_remote_ms;
    n->starting++;
    c->eviction = EVICTION_NONE;
    c->update = (struct child_update){.change = c->update.change,
                                      .is_watched = c->update.is_watched,
                                      .is_misplaced = c->update.is_misplaced};
    c->has_start_function = c->spec->kind == CHILD_FUNCTION;
    children_set_phase(s, c, IS_STARTING);
    set_deadline(s, c, timeout_ms);
    c->epoch++;
    struct sup_action *a = report_action(s, SUP_START);
    a->as.start = (struct sup_start){
        .token = c->token,
        .child_id = c->id,
        .spec = c->spec,
        .args = c->args.data ? c->args.data : c->spec->args,
        .args_len = c->args.data ? c->args.len : c->spec->args_len,
        .node = c->target.node,
        .worker = c->target.worker,
        .timeout_ms = timeout_ms,
        .epoch = c->epoch,
        .root_epoch = root_epoch_of(s, c),
        .attempt = child_attempt(c),
        .fresh =
            c->unit ? c->unit->job == JOB_RESTART_CHILD : s->op.kind == OP_RESTART_CHILD && s->op.child == c,
        .is_by_update = sup_starts_for_update(s),
        .has_generated_id = c->has_generated_id,
        .is_dynamic = is_dynamic(s, c),
    };
    if (c->unit != NULL && c->unit->grant.data != NULL) {
        a->as.start.grant = report_own(s, c->unit->grant.data);
        a->as.start.grant_len = c->unit->grant.len;
        c->unit->grant = (struct sup_blob){NULL, 0};
    }
}

static void start_or_throttle(struct sup *s, struct sup_child *c)
{
    struct sup_node *n = children_node(s, c->target.node);
    if (n->starting < SUP_STARTS_PER_NODE && !s->holds_starts) {
        start(s, c, n);
        return;
    }
    children_set_phase(s, c, IS_THROTTLED);
    list_push_back(&n->throttled, &c->todo);
}

static void start_throttled(struct sup *s, struct sup_node *n)
{
    if (s->phase == PHASE_STOPPING || s->holds_starts)
        return;
    while (n->starting < SUP_STARTS_PER_NODE && !list_empty(&n->throttled))
        start(s, list_entry(list_pop_front(&n->throttled), struct sup_child, todo), n);
}

void place_resume(struct sup *s)
{
    uint32_t it = 0;
    uint64_t key;
    void *node;
    s->holds_starts = false;
    while (map_next(&s->nodes, &it, &key, &node))
        start_throttled(s, node);
}

static void give_token(struct sup *s, struct sup_child *c)
{
    c->token = atomic_fetch_add_explicit(s->tokens, 1, memory_order_relaxed);
    map_put_must(&s->by_token, c->token, c);
}

static void begin_start(struct sup *s, struct sup_child *c)
{
    ASSERT(!child_is_starting(c) && !child_has_process(c));
    children_forget_plans(s, c);
    give_token(s, c);
}

/* A local supervisor starts its children on its own node. The coordinator limits the number of concurrent
 * starts. */
static void start_here(struct sup *s, struct sup_child *c)
{
    const struct candidate *nodes;
    s->candidates->get(s->candidates, &nodes);
    c->target = (struct child_place){nodes[0].node, c->at.worker, hash_id(nodes[0].id), true};
    start(s, c, children_node(s, c->target.node));
}

void place_launch(struct sup *s, struct sup_child *c, enum place_how how)
{
    begin_start(s, c);
    if (c->unit != NULL) {
        start_here(s, c);
        return;
    }
    c->refusals = 0;
    if (how != PLACE_ELSEWHERE)
        sup_declines_clear(&c->declines);
    if (how != PLACE_SAME_NODE || c->lost || c->update.is_misplaced || c->at.node == SUP_NO_NODE) {
        select_node(s, c);
        return;
    }
    c->target = c->at;
    start_or_throttle(s, c);
}

/* Ends a start attempt, and begins the next throttled start on its node. The caller changes the phase. */
static void end_start(struct sup *s, struct sup_child *c)
{
    map_remove(&s->by_token, c->token);
    heap_remove(&s->timers, &c->timer);
    list_remove(&c->todo);
    if (c->phase < IS_THROTTLED)
        return;
    struct sup_node *n = children_node(s, c->target.node);
    if (c->phase != IS_THROTTLED) {
        n->starting--;
        start_throttled(s, n);
    }
    children_release_node(s, n);
}

static void give_up_start(struct sup *s, struct sup_child *c)
{
    end_start(s, c);
    children_set_phase(s, c, IS_IDLE);
}

bool place_abort(struct sup *s, struct sup_child *c)
{
    c->late = NULL;
    if (c->phase == IS_UNWANTED)
        return true;
    ASSERT(child_is_starting(c));
    if (c->phase == IS_STARTING || c->phase == IS_AWAITING_SELECTOR)
        cancel(s, c);
    if (c->phase < IS_STARTING) {
        give_up_start(s, c);
        return false;
    }
    children_set_phase(s, c, IS_CANCELLED);
    return true;
}

void place_abandon(struct sup *s, struct sup_child *c)
{
    if (place_abort(s, c))
        give_up_start(s, c);
}

void place_release_throttled(struct sup *s, struct sup_node *n)
{
    struct list *node;
    while ((node = list_pop_front(&n->throttled)) != NULL) {
        struct sup_child *c = list_entry(node, struct sup_child, todo);
        c->excluded = n->node;
        select_node(s, c);
    }
}

static void build_function(struct build *b, const char *function_at)
{
    char message[512];
    snprintf(message, sizeof message,
             "%s: functions and behaviour tables cannot be sent to another node; use a behaviour name",
             function_at);
    build_kstring(b, "message", message);
    build_kstring(b, "field", function_at);
}

static bool names_node(const struct sup *s, const struct dz_selector *selector, uint64_t node_hash)
{
    const struct candidate *nodes;
    size_t count = s->candidates->get(s->candidates, &nodes);
    for (size_t i = 0; i < count; i++)
        if (selector_names_node(selector, nodes[i].id) && hash_id(nodes[i].id) == node_hash)
            return true;
    return false;
}

enum place_pin place_pin_of(const struct sup *s, const struct sup_child *c, bool has_local_state)
{
    const struct dz_selector *selector = sup_spec_selector(s->spec, c->spec);
    const struct child_place *place = child_has_process(c) ? &c->at : &c->target;
    if (names_node(s, selector, place->node_hash))
        return PIN_TO_NODE;
    bool stays =
        has_local_state ? selector->kind == SELECT_LOCAL_FIRST : c->pinned_to != 0 || c->spec->function_at;
    return place->local && (stays || selector->kind == SELECT_LOCAL) ? PIN_TO_SUPERVISOR : PIN_NONE;
}

/* The failure's detail contains the cause and each node's reason. For invalid_spec, it also names the field
 * that contains the function. */
const struct sup_failure *place_no_node(struct sup *s, const struct sup_child *c,
                                        const struct selector_query *q, int code, const char *text,
                                        const uint8_t *term, size_t len)
{
    char nodes[NODES_TEXT], unmatched[SELECTOR_CAUSE_MAX];
    struct build b = BUILD_EMPTY;
    bool stays = code == ERR_SPEC;
    bool is_unmatched = term == NULL && selector_is_unmatched(q, unmatched);
    selector_explain(q, nodes, sizeof nodes);
    /* This reads the candidates again, so `q` is no longer valid. */
    bool pinned = child_has_process(c) && place_pin_of(s, c, false) != PIN_NONE;

    build_map(&b, (stays ? 4 : 2) + pinned);
    build_kstring(&b, "nodes", nodes);
    if (stays)
        build_function(&b, c->spec->function_at);
    if (pinned)
        build_kbool(&b, "pinned", true);
    if (term != NULL)
        build_kraw(&b, "cause", term, len);
    else
        build_kstring(&b, "cause", is_unmatched ? unmatched : text);
    struct sup_failure *failure = report_own(s, zalloc_must(1, sizeof *failure));
    *failure = (struct sup_failure){.code = code, .own = true, .unmatched = is_unmatched};
    if (build_done(&b) == OK)
        failure->detail = report_own(s, buf_detach(b.buf, &failure->detail_len));
    build_fini(&b);
    return failure;
}

/* True during an automatic restart. No caller is waiting then, so a child without a node becomes pending. */
static bool is_replacing(const struct sup *s)
{
    return s->op.kind == OP_RESTART || s->op.kind == OP_RESTART_GROUP || sup_starts_for_update(s);
}

/* Ends a start for which no node is left. If any nodes declined the child, the first node's reason is the
 * cause. */
static struct start_result no_node(struct sup *s, struct sup_child *c, const struct selector_query *q,
                                   int code, const char *text, const uint8_t *term, size_t len)
{
    const struct declines *d = &c->declines;
    give_up_start(s, c);
    if (d->set == NULL)
        return (struct start_result){c, OUTCOME_NO_NODE, place_no_node(s, c, q, code, text, term, len)};
    struct sup_failure *failure = report_own(s, zalloc_must(1, sizeof *failure));
    *failure = (struct sup_failure){.code = d->code,
                                    .detail = report_keep_copy(s, &d->detail),
                                    .detail_len = d->detail.len,
                                    .declined = true};
    sup_declines_clear(&c->declines);
    return (struct start_result){c, is_replacing(s) ? OUTCOME_NO_NODE : OUTCOME_FAILED, failure};
}

static void chosen(struct sup *s, struct sup_child *c, const struct candidate *node)
{
    c->target = (struct child_place){node->node, SUP_ANY_WORKER, hash_id(node->id), node->local};
    start_or_throttle(s, c);
}

struct selector_query place_query(const struct sup *s, const struct sup_child *c,
                                  const struct declines *declines)
{
    struct selector_query q = {.child_id = c->id,
                               .excluded = c->excluded,
                               .declined = declines->set,
                               .pinned_to = c->pinned_to,
                               .local_only = c->spec->function_at != NULL};
    q.is_excluded_leaving = c->eviction != EVICTION_NONE && c->excluded == c->at.node;

    bool has_named_node = s->op.kind == OP_RESTART_CHILD && s->op.child == c && s->op.target.to != 0;
    if (!has_named_node)
        q.where = sup_spec_selector(s->spec, c->spec)->where;
    q.count = s->candidates->get(s->candidates, &q.nodes);
    return q;
}

static const struct start_result undecided;

int place_check_node(const struct selector_query *q, uint64_t hash, size_t *at, const char **cause)
{
    size_t i = 0;
    while (i < q->count && hash_id(q->nodes[i].id) != hash)
        i++;
    return selector_check_result(q, i < q->count ? q->nodes[i].id : "?", at, cause);
}

struct start_result place_select(struct sup *s)
{
    struct sup_child *c = list_entry(list_pop_front(&s->selecting), struct sup_child, todo);
    const char *cause = NULL;
    size_t at = 0;
    struct selector_query q = place_query(s, c, &c->declines);
    /* restart_child has already found a node. If that node is no longer eligible, the selector may choose
     * another. */
    bool found = s->op.kind == OP_RESTART_CHILD;
    if (!found)
        q.failed = c->failed;
    int verdict = found ? place_check_node(&q, s->op.target.found, &at, &cause) : ERR_NONODE;
    if (verdict != OK && !(found && s->op.target.to != 0))
        verdict = selector_choose(sup_spec_selector(s->spec, c->spec), &q, &s->round_robin, sup_random(s),
                                  &at, &cause);
    if (verdict == SELECTOR_MUST_CALL)
        call_selector(s, c);
    else if (verdict == OK)
        chosen(s, c, &q.nodes[at]);
    else
        return no_node(s, c, &q, verdict, cause, NULL, 0);
    return undecided;
}

struct start_result place_selected(struct sup *s, uint64_t token, const char *node_id, const uint8_t *failure,
                                   size_t failure_len)
{
    struct sup_child *c = map_get(&s->by_token, token);
    const char *cause = NULL;
    size_t at = 0;
    if (c == NULL || c->phase != IS_AWAITING_SELECTOR)
        return undecided;
    struct selector_query q = place_query(s, c, &c->declines);
    if (node_id == NULL && failure != NULL)
        return no_node(s, c, &q, ERR_NONODE, NULL, failure, failure_len);
    int verdict = selector_check_result(&q, node_id, &at, &cause);
    if (verdict != OK)
        return no_node(s, c, &q, verdict, cause, NULL, 0);
    end_start(s, c); /* the SELECT is complete; the START gets a new token */
    give_token(s, c);
    chosen(s, c, &q.nodes[at]);
    return undecided;
}

/* Returns the child whose outstanding START has this token, or NULL. */
static struct sup_child *starting(const struct sup *s, uint64_t token)
{
    struct sup_child *c = map_get(&s->by_token, token);
    return c != NULL && c->phase >= IS_STARTING && c->phase <= IS_CANCELLED ? c : NULL;
}

static const struct sup_failure too_late = {.code = ERR_TIMEOUT};
static const struct sup_failure no_connection = {.code = ERR_NOCONNECTION, .refused = true};

struct start_result place_started(struct sup *s, uint64_t token, const struct sup_started *started)
{
    struct sup_child *c = starting(s, token);
    if (c == NULL)
        return undecided;
    end_start(s, c);
    if (started->elsewhere && c->phase == IS_STARTING) {
        c->late = &no_connection;
        children_set_phase(s, c, IS_CANCELLED);
    }
    if (c->phase == IS_CANCELLED) {
        children_attach(s, c, started);
        if (s->phase == PHASE_STOPPING)
            return (struct start_result){c, OUTCOME_ABORTED, NULL};
        children_stop(s, c);
        return undecided;
    }
    report_child_started(s, c, started);
    c->update.is_misplaced &= c->unit != NULL; /* only its coordinator can move a unit */
    children_attach(s, c, started);
    children_set_status(s, c, CHILD_RUNNING);
    sup_blob_clear(&c->failure);
    mem_free(c->failed);
    c->failed = NULL;
    if (!c->too_old) /* keep the declines, because this node's code may prove too old as well */
        sup_declines_clear(&c->declines);
    return (struct start_result){c, OUTCOME_UP, NULL};
}

/* Handles a failed start that has left no process. If the node declined the child, or is lost, draining or
 * not connected, another node is selected. */
static struct start_result failed(struct sup *s, struct sup_child *c, const struct sup_failure *failure)
{
    bool refused = failure->draining || (failure->refused && is_replacing(s));
    c->late = NULL;
    if (c->unit != NULL || !(refused || failure->declined))
        return (struct start_result){c, OUTCOME_FAILED, failure};
    if (failure->declined) {
        sup_declines_add(&c->declines, c->target.node, failure);
    } else if (c->refusals++ < SUP_REFUSALS_MAX) {
        c->excluded = c->target.node;
    } else {
        return (struct start_result){c, OUTCOME_NO_NODE, failure};
    }
    begin_start(s, c);
    select_node(s, c);
    return undecided;
}

struct start_result place_failed(struct sup *s, uint64_t token, const struct sup_failure *failure)
{
    struct sup_child *c = starting(s, token);
    if (c == NULL)
        return undecided;
    bool broken_off = c->phase == IS_CANCELLED && c->late == NULL;
    give_up_start(s, c);
    return broken_off ? (struct start_result){c, OUTCOME_ABORTED, NULL} : failed(s, c, failure);
}

struct start_result place_lost(struct sup *s, struct sup_child *c)
{
    cancel(s, c); /* the node may have restarted and received the START */
    return place_failed(s, c->token, &no_connection);
}

struct start_result place_late_gone(struct sup *s, struct sup_child *c)
{
    return failed(s, c, c->late);
}

/* After a timeout, a START's result is still awaited, because a process may have been created. A selector
 * function's result is not. */
struct start_result place_overdue(struct sup *s, struct sup_child *c)
{
    cancel(s, c);
    if (c->phase == IS_AWAITING_SELECTOR) {
        struct selector_query q = place_query(s, c, &c->declines);
        return no_node(s, c, &q, ERR_NONODE, SUP_SELECT_OVERDUE, NULL, 0);
    }
    c->late = &too_late;
    children_set_phase(s, c, IS_CANCELLED);
    return undecided;
}
