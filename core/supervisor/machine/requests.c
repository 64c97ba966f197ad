#include "supervisor/machine/requests.h"

#include <stdio.h>
#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/buf.h"
#include "base/err.h"
#include "supervisor/machine/args.h"
#include "term/read.h"
#include "supervisor/machine/children.h"
#include "supervisor/machine/place.h"
#include "supervisor/machine/plan.h"
#include "supervisor/machine/report.h"
#include "supervisor/machine/restart.h"
#include "supervisor/machine/target.h"

/* Ends the operation. If the child was blocking a group restart, that restart resumes at the child `next`. */
static void end_request(struct sup *s, struct sup_child *next)
{
    if (s->op.resume)
        restart_resume_group(s, next);
    else
        sup_op_end(s);
}

void requests_start_again(struct sup *s, struct sup_child *c)
{
    /* An explicitly requested start resets the history of crashes and losses. */
    c->lost = c->superseded = c->too_old = false;
    c->backoff_step = c->superseded_step = 0;
    children_forget_limit(c);
    children_set_status(s, c, CHILD_STARTING);
    place_launch(s, c, PLACE_SELECT);
}

void requests_target_found(struct sup *s, struct start_result r)
{
    struct sup_child *c = r.child;
    if (c == NULL)
        return;
    if (s->op.target.dry_run)
        s->round_robin = s->op.target.round_robin;
    if (r.outcome != OUTCOME_UP) {
        report_start_failed(s, s->op.requester, c, r.failure);
        sup_op_end(s);
    } else if (s->op.target.dry_run) {
        report_ok(s, s->op.requester);
        sup_op_end(s);
    } else {
        s->op.resume = restart_blocks_group(s, c);
        s->op.was_active = c->status != CHILD_STOPPED;
        if (!children_stop_for_op(s, c))
            requests_start_again(s, c);
    }
}

static void restart(struct sup *s, const struct sup_entry *e, struct sup_child *c)
{
    sup_op_begin(s, OP_RESTART_CHILD);
    s->op.requester = e->requester;
    s->op.child = c;
    s->op.target = (struct sup_target){.to = e->to, .dry_run = e->dry_run, .round_robin = s->round_robin};
    requests_target_found(s, target_begin(s));
}

/* --- start_child --- */

/* True for a table with named fields, which is a child spec and not a list of args. */
static bool has_names(const uint8_t *term, size_t len)
{
    struct read r;
    struct value key;
    uint32_t count;
    read_init(&r, term, len);
    return read_map(&r, &count) == OK && count > 0 && read_next(&r, &key) == OK && key.type == TERM_STRING;
}

static int refuse_child_spec(struct field_error *error)
{
    memset(error, 0, sizeof *error);
    error->code = ERR_SIMPLE;
    snprintf(
        error->message, sizeof error->message,
        "a simple_one_for_one supervisor expects a list of args for its child_template, not a child spec");
    return ERR_SIMPLE;
}

/* Joins the template's args with those of the child. */
static int read_args(struct sup *s, const uint8_t *term, size_t len, struct sup_blob *out,
                     struct field_error *error)
{
    const struct child_spec *t = s->spec->child_template;
    struct buf buf;
    if (has_names(term, len))
        return refuse_child_spec(error);
    buf_init(&buf);
    int err = args_join(&buf, t->args, t->args_len, term, len, error);
    if (err == OK)
        out->data = buf_detach(&buf, &out->len);
    buf_fini(&buf);
    return err;
}

bool requests_is_id(const char *id, size_t len)
{
    return len > 0 && len <= FIELD_MAX_NAME && memchr(id, 0, len) == NULL;
}

/* The decoded arguments of start_child or ensure_child. */
struct start_request {
    const uint8_t *term; /* a child spec, the list of args under simple_one_for_one, or NULL */
    size_t len;
    char *id; /* the id given to ensure_child; NULL for start_child */
};

/* Decodes the request. start_child sends the term itself, and ensure_child sends { ensure = id, with = term
 * }. Without `with`, the request is for the listed child with that id. */
static int read_start_request(const struct sup_blob *term, struct start_request *out)
{
    struct read with;
    const char *id;
    size_t len;
    *out = (struct start_request){.term = term->data, .len = term->len};
    if (!read_find_string(term->data, term->len, "ensure", &id, &len))
        return OK;
    if (!requests_is_id(id, len))
        return ERR_ARGUMENT;

    *out = (struct start_request){.id = mem_strndup(id, len)};
    if (out->id == NULL)
        return ERR_NOMEM;
    return read_find(term->data, term->len, "with", &with) ? read_skip(&with, &out->term, &out->len) : OK;
}

/* Adds a child of the template. On failure, replies with the error and returns NULL. */
static struct sup_child *add_simple(struct sup *s, uint64_t requester, const char *id, const uint8_t *term,
                                    size_t len)
{
    char generated[40];
    struct field_error error;
    struct sup_blob args = {NULL, 0};
    if (read_args(s, term, len, &args, &error) != OK) {
        report_spec_error(s, requester, &error);
        return NULL;
    }
    while (id == NULL) {
        snprintf(generated, sizeof generated, "child_%llu", (unsigned long long)++s->next_generated);
        id = children_find(s, generated, strlen(generated)) ? NULL : generated;
    }
    struct sup_child *c = children_add(s, id, s->spec->child_template);
    if (c == NULL) {
        sup_blob_clear(&args);
        report_error(s, requester, ERR_NOMEM, NULL);
        return NULL;
    }
    c->args = args;
    c->has_generated_id = id == generated;
    return c;
}

static struct sup_child *add_given(struct sup *s, uint64_t requester, const uint8_t *term, size_t len)
{
    struct field_error error;
    struct child_spec *spec = NULL;
    struct sup_child *c = NULL;
    if (child_spec_read(&spec, s->spec, term, len, &error) != OK) {
        report_spec_error(s, requester, &error);
        return NULL;
    }
    const struct sup_child *other = children_find(s, spec->id, strlen(spec->id));
    if (other == NULL)
        c = children_add(s, spec->id, spec);
    if (c == NULL) {
        if (other != NULL)
            report_duplicate(s, requester, other);
        else
            report_error(s, requester, ERR_NOMEM, NULL);
        child_spec_delete(spec);
        return NULL;
    }
    c->own_spec = spec;
    return c;
}

/* Adds a listed child that has no record, at its position in the spec. On failure, replies with the error and
 * returns NULL. */
static struct sup_child *add_listed(struct sup *s, uint64_t requester, const char *id)
{
    const struct child_spec *spec = plan_listed(s->spec, id);
    struct sup_child *added = spec ? children_add(s, id, spec) : NULL;
    if (added == NULL) {
        report_error(s, requester, spec ? ERR_NOMEM : ERR_NOCHILD, id);
        return NULL;
    }

    /* The later listed children follow it, and so do those that were added at run time. */
    for (struct sup_child *c = children_first(s), *next; c != added; c = next) {
        next = children_next(s, c);
        if (c->own_spec != NULL || plan_listed(s->spec, c->id) > spec)
            children_move_last(s, c);
    }
    return added;
}

struct sup_child *requests_add(struct sup *s, uint64_t requester, const char *id, const uint8_t *term,
                               size_t len)
{
    return s->spec->strategy == SIMPLE_ONE_FOR_ONE ? add_simple(s, requester, id, term, len)
                                                   : add_given(s, requester, term, len);
}

/* Reads the args of a child spec. Leaves `out` empty if they are meant for another behaviour. */
static int read_spec_args(struct sup *s, const struct sup_child *c, const uint8_t *term, size_t len,
                          struct sup_blob *out, struct field_error *error)
{
    struct child_spec *spec = NULL;
    int err = child_spec_read(&spec, s->spec, term, len, error);
    if (err)
        return err;
    if (spec->what && c->spec->what && strcmp(spec->what, c->spec->what) == 0)
        *out =
            (struct sup_blob){memcpy(alloc_must(spec->args_len), spec->args, spec->args_len), spec->args_len};
    child_spec_delete(spec);
    return OK;
}

void requests_replace_args(struct sup *s, uint64_t requester, struct sup_child *c, const uint8_t *term,
                           size_t len)
{
    struct field_error error;
    struct sup_blob args = {NULL, 0};
    int err = s->spec->strategy == SIMPLE_ONE_FOR_ONE ? read_args(s, term, len, &args, &error)
                                                      : read_spec_args(s, c, term, len, &args, &error);
    if (err) {
        report_spec_error(s, requester, &error);
        return;
    }
    if (args.data) {
        report_own(s, c->args.data);
        c->args = args;
    }
    report_ok(s, requester);
}

struct sup_blob requests_functions_in(const uint8_t *term, size_t len)
{
    struct buf buf;
    struct read r;
    struct value v;
    struct sup_blob found = {NULL, 0};
    buf_init(&buf);
    read_init(&r, term, len);
    while (!read_at_end(&r) && read_next(&r, &v) == OK) {
        /* If memory runs out, the function is not released until the supervisor exits. */
        if (v.type == TERM_FUNCTION)
            (void)buf_append(&buf, v.as.str.bytes, v.as.str.len);
    }
    if (buf.len > 0)
        found.data = buf_detach(&buf, &found.len);
    buf_fini(&buf);
    return found;
}

/* Handles ensure_child for an existing child. A child that exited on its own is started again. Otherwise the
 * reply is a duplicate_child error, which includes the pid if the child is running. */
static void ensure_known(struct sup *s, const struct sup_entry *e, struct sup_child *c)
{
    if (c->status != CHILD_STOPPED || c->phase == IS_HELD || child_has_process(c)) {
        report_duplicate(s, e->requester, c);
        return;
    }
    restart(s, e, c);
}

/* Adds the requested child. Returns NULL if the request has failed, or was handled by ensure_known. */
static struct sup_child *add(struct sup *s, const struct sup_entry *e, const struct start_request *request)
{
    struct sup_child *known = request->id ? children_find(s, request->id, strlen(request->id)) : NULL;
    if (known) {
        ensure_known(s, e, known);
        return NULL;
    }
    if (request->id != NULL && request->term == NULL)
        return add_listed(s, e->requester, request->id);
    return requests_add(s, e->requester, request->id, request->term, request->len);
}

void requests_handle_start(struct sup *s, struct sup_entry *e)
{
    struct start_request request;
    struct sup_blob functions = requests_functions_in(e->term.data, e->term.len);
    struct sup_child *c = NULL;
    int err = read_start_request(&e->term, &request);
    if (err == OK)
        c = add(s, e, &request);
    else
        report_error(s, e->requester, err, NULL);
    mem_free(request.id);
    if (c == NULL) {
        report_release(s, &functions);
        report_own(s, functions.data);
        return;
    }
    c->functions = functions;
    sup_op_begin(s, OP_START_CHILD);
    s->op.requester = e->requester;
    s->op.child = c;
    children_set_status(s, c, CHILD_STARTING);
    place_launch(s, c, PLACE_SELECT);
}

static void start_outcome(struct sup *s, struct sup_child *c, enum sup_outcome outcome,
                          const struct sup_failure *failure)
{
    if (outcome == OUTCOME_UP)
        report_pid(s, s->op.requester, c);
    else
        report_start_failed(s, s->op.requester, c, failure);
    if (outcome == OUTCOME_ABORTED)
        children_end_terminate(s, c);
    else if (outcome != OUTCOME_UP)
        children_remove(s, c);
    sup_op_end(s);
}

/* --- terminate_child, stop_child --- */

void requests_handle_terminate(struct sup *s, struct sup_entry *e)
{
    struct sup_child *c = children_find(s, e->id, strlen(e->id));
    if (c == NULL) {
        report_error(s, e->requester, ERR_NOCHILD, e->id);
        return;
    }
    sup_op_begin(s, OP_TERMINATE_CHILD);
    s->op.child = c;
    s->op.resume = restart_blocks_group(s, c);
    c->stop_reason = e->type == ENTRY_STOP_CHILD ? STOP_AND_HOLD : STOP_AND_REMOVE;
    c->stop_requester = e->requester;
    if (e->term.data != NULL)
        sup_reason_set(&c->stop_with, e->term.data, e->term.len);
    if (!children_stop_for_op(s, c))
        requests_outcome(s, c, OUTCOME_ABORTED, NULL);
}

/* --- restart_child --- */

void requests_handle_restart(struct sup *s, struct sup_entry *e)
{
    struct sup_child *c = children_find(s, e->id, strlen(e->id));
    if (c == NULL) {
        report_error(s, e->requester, ERR_NOCHILD, e->id);
        return;
    }
    restart(s, e, c);
}

static void restart_outcome(struct sup *s, struct sup_child *c, enum sup_outcome outcome,
                            const struct sup_failure *failure)
{
    struct sup_child *next = children_next(s, c);
    bool tries_again = outcome == OUTCOME_NO_NODE ||
                       (outcome == OUTCOME_FAILED && (failure->refused || failure->declined || s->is_shared));
    if (outcome == OUTCOME_UP) {
        report_pid(s, s->op.requester, c);
    } else if (tries_again && s->op.was_active && c->spec->restart != TEMPORARY) {
        /* A problem with the new node or with the store must not stop the child permanently. */
        report_start_failed(s, s->op.requester, c, failure);
        restart_wait_for_node(s, c, failure);
    } else {
        sup_reason_failure(&c->failure, failure);
        report_start_failed(s, s->op.requester, c, failure);
        report_child_stopped(s, c);
        children_set_status(s, c, CHILD_STOPPED);
    }
    if (outcome == OUTCOME_ABORTED)
        children_end_terminate(s, c);
    end_request(s, restart_blocks_group(s, c) ? c : next);
}

void requests_outcome(struct sup *s, struct sup_child *c, enum sup_outcome outcome,
                      const struct sup_failure *failure)
{
    ASSERT(s->op.child == c);
    if (outcome == OUTCOME_ABORTED)
        failure = report_aborted();
    if (s->op.kind == OP_START_CHILD) {
        start_outcome(s, c, outcome, failure);
    } else if (s->op.kind == OP_RESTART_CHILD) {
        restart_outcome(s, c, outcome, failure);
    } else {
        struct sup_child *next = children_next(s, c);
        children_end_terminate(s, c);
        end_request(s, next);
    }
}
