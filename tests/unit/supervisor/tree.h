/* tree.h - real supervisors on the manually stepped runtime of ../proc/stepped_runtime.h. Their children are
 * C processes whose behaviour names describe what they do. Events are recorded in this form:
 *
 *   init a, end a <reason>, gone a     a child's init begins, its terminate runs, it has exited
 *   +child_started a ...               an event
 *   #1 <value> | #1 !<code> ...        the reply to request 1
 *   far spawn a | far <kind> a         a message to the other node
 *
 * The behaviours are ok, bad (init raises an error), flaky (init fails bad_inits times), slow (init takes 100
 * ms), never (init never returns), lazy (terminate takes 50 ms) and stubborn (terminate never returns). Any
 * other name is not found.
 * Owns:    the runtime, the driver, and the requests sent to the remote node.
 * Threads: one. */
#ifndef TESTS_SUP_TREE_H
#define TESTS_SUP_TREE_H

#include "../proc/stepped_runtime.h"
#include "machine/literal.h"
#include "proc/dependent.h"
#include "proc/request.h"
#include "supervisor/driver.h"

#define TREE_CHILDREN 32768
#define TREE_REMOTE   64
#define TREE_IDS      32

enum tree_function {
    TREE_ANSWERS,
    TREE_RAISES,
    TREE_IS_SILENT,
    TREE_IS_NIL,
    TREE_IS_THREE,
    TREE_MAKES_A_CHILD,
    TREE_MAKES_ONE_AND_RAISES,
    TREE_RETURNS
};

struct tree_child {
    struct actor *actor; /* NULL: the child has exited */
    struct pid pid;
    struct pid parent;
    char id[TREE_IDS];
    char behavior[TREE_IDS];
};

struct tree_remote {
    struct pid pid;
    struct pid asker;
    struct pid parent;
    uint64_t ref;
    char id[TREE_IDS];
    bool open; /* the SPAWN has not been answered yet */
    bool alive;
};

struct tree {
    struct stepped_runtime runtime; /* must be the first member, because it is the ports' ctx */
    struct driver driver;
    struct pid client; /* the process that sends requests, receives events and acts as the system service */
    struct pid sup;    /* the most recently started supervisor */
    struct tree_child *children; /* every child created so far */
    uint32_t child_count;
    uint32_t live;
    uint32_t bad_inits; /* number of times that the init of `flaky` fails before it succeeds */
    bool quiet;
    bool full_events;
    uint64_t asked; /* number of requests sent so far */
    uint64_t answers;
    uint8_t *answered; /* number of replies to each request */
    uint64_t answered_cap;
    struct buf last; /* the value of the last reply */
    enum tree_function function;
    struct pid given; /* the pid that TREE_RETURNS returns */
    /* A supervisor that will belong to the next child created by a start function, or PID_NONE. */
    struct pid beside;
    const char *choice;  /* the result of the selector function */
    struct pid parent;   /* the parent of the supervisors that the test starts */
    uint32_t idle_nodes; /* nodes that are known but not connected */
    bool hashes;         /* behaviours have content hashes, as files do */
    bool remote_there;
    bool remote_holds; /* remote starts wait for tree_remote_up or a cancellation */
    bool remote_disobeys;
    int remote_error;
    struct tree_remote remote[TREE_REMOTE];
    uint32_t remote_count;
    uint32_t spread;
    bool name_taken;
    bool name_held;
    uint64_t name_ref;
    struct pid name_asker;
    int placed_error;
};

static inline struct tree *tree_of(void *runtime)
{
    return runtime;
}

#define tree_note(w, ...)                                                                                    \
    do {                                                                                                     \
        if (!(w)->quiet)                                                                                     \
            stepped_note(&(w)->runtime, __VA_ARGS__);                                                        \
    } while (0)
#define tree_expect(w, text) stepped_expect(&(w)->runtime, text)

/* --- terms as text --- */

static inline void tree_show(struct read *r, char *out, size_t cap)
{
    struct value v;
    size_t n = strlen(out);
    assert_int_equal(read_next(r, &v), 0);
#define tree_put(...) snprintf(out + strlen(out), cap - strlen(out), __VA_ARGS__)
    assert_true(n + 1 < cap);

    if (v.type == TERM_NIL)
        tree_put("nil");
    else if (v.type == TERM_BOOL)
        tree_put(v.as.boolean ? "true" : "false");
    else if (v.type == TERM_INT)
        tree_put("%lld", (long long)v.as.integer);
    else if (v.type == TERM_STRING)
        tree_put("%.*s", (int)v.as.str.len, v.as.str.bytes);
    else if (v.type == TERM_ARRAY) {
        tree_put("[");
        for (uint32_t i = 0; i < v.as.count; i++) {
            if (i)
                tree_put(",");
            tree_show(r, out, cap);
        }
        tree_put("]");
    } else if (v.type == TERM_MAP) {
        tree_put("{");
        for (uint32_t i = 0; i < v.as.count; i++) {
            if (i)
                tree_put(",");
            tree_show(r, out, cap);
            tree_put("=");
            tree_show(r, out, cap);
        }
        tree_put("}");
    } else {
        tree_put("<pid>");
    }
#undef tree_put
}

static inline const char *tree_text(const uint8_t *data, size_t len, char *out, size_t cap)
{
    struct read r;
    out[0] = 0;
    read_init(&r, data, len);
    tree_show(&r, out, cap);
    return out;
}

/* Formats a field as a string. Returns "" if the field is missing. */
static inline const char *tree_field(const uint8_t *data, size_t len, const char *key, char *out, size_t cap)
{
    struct read r;
    out[0] = 0;
    if (read_find(data, len, key, &r))
        tree_show(&r, out, cap);
    return out;
}

/* --- children --- */

static inline struct tree_child *tree_child_of(struct actor *a)
{
    return &tree_of(a->data)->children[a->n];
}

/* Returns the live process of a child, or NULL. */
static inline struct tree_child *tree_find(struct tree *w, const char *id)
{
    for (uint32_t i = w->child_count; i-- > 0;)
        if (w->children[i].actor && strcmp(w->children[i].id, id) == 0)
            return &w->children[i];
    return NULL;
}

/* When allocation failures are injected (test_fault_driver.c), the test's own allocations are retried. */
static inline struct blob *tree_raised(const char *message)
{
    struct blob *reason = NULL;
    struct buf buf;
    struct build b;

    for (int i = 0; i < 2 && !reason; i++) {
        buf_init(&buf);
        build_init(&b, &buf);
        build_map(&b, 2);
        build_kstring(&b, "code", "error");
        build_kstring(&b, "message", message);
        if (build_done(&b) == 0)
            reason = blob_new(buf.data, buf.len);
        buf_fini(&buf);
    }
    assert_non_null(reason);
    return reason;
}

static inline void tree_begin_exit(struct thread *t, struct actor *a, struct blob *reason)
{
    process_begin_exit(t, &a->proc, reason, 0);
    blob_unref(reason);
}

static inline void tree_child_init(struct thread *t, struct actor *a)
{
    struct tree *w = a->data;
    const char *what = tree_child_of(a)->behavior;
    tree_note(w, "init %s", tree_child_of(a)->id);

    if (strcmp(what, "bad") == 0 || (strcmp(what, "flaky") == 0 && w->bad_inits > 0)) {
        w->bad_inits -= w->bad_inits > 0;
        tree_begin_exit(t, a, tree_raised("boom"));
    } else if (strcmp(what, "slow") == 0) {
        actor_sleep(t, a, 100 * STEPPED_MS);
    } else if (strcmp(what, "never") == 0) {
        actor_sleep(t, a, TIME_FOREVER);
    }
}

/* A cast of 1 makes the child crash, and a cast of 2 makes it exit normally. */
static inline void tree_child_message(struct thread *t, struct actor *a, struct msg *m)
{
    if (m->kind == MSG_STOP) {
        struct blob *reason = m->blob ? blob_ref(m->blob) : blob_new(m->data, m->len);
        reason = reason ? reason : blob_new(m->data, m->len);
        assert_non_null(reason);
        calls_add(&a->proc.calls, m);
        tree_begin_exit(t, a, reason);
        return;
    }

    if (m->kind == MSG_CAST)
        tree_begin_exit(t, a, actor_int(m) == 1 ? tree_raised("crash") : blob_new_string("normal"));
    msg_free(m);
}

static inline void tree_child_resume(struct thread *t, struct actor *a)
{
    process_unwait(t, &a->proc);
}

static inline void tree_child_terminate(struct thread *t, struct actor *a)
{
    char text[128];
    struct tree *w = a->data;
    const char *what = tree_child_of(a)->behavior;
    if (!w->quiet)
        term_reason_text(a->proc.exit->data, a->proc.exit->len, text, sizeof text);
    tree_note(w, "end %s %s", tree_child_of(a)->id, text);
    if (strcmp(what, "lazy") == 0)
        actor_sleep(t, a, 50 * STEPPED_MS);
    else if (strcmp(what, "stubborn") == 0)
        actor_sleep(t, a, TIME_FOREVER);
}

static inline void tree_child_gone(struct thread *t, struct actor *a)
{
    struct tree *w = a->data;
    (void)t;
    tree_note(w, "gone %s", tree_child_of(a)->id);
    tree_child_of(a)->actor = NULL;
    w->live--;
}

static const struct actor_role tree_child_role = {.init = tree_child_init,
                                                  .message = tree_child_message,
                                                  .resume = tree_child_resume,
                                                  .terminate = tree_child_terminate,
                                                  .gone = tree_child_gone};

static inline struct actor *tree_new_child(struct tree *w, const char *id, size_t id_len, const char *what,
                                           size_t len)
{
    assert_true(w->child_count < TREE_CHILDREN && id_len < TREE_IDS && len < TREE_IDS);
    struct tree_child *child = &w->children[w->child_count];
    child->actor = actor_alloc(&tree_child_role, 'k', w);
    child->actor->n = w->child_count++;
    memcpy(child->id, id, id_len);
    memcpy(child->behavior, what, len);
    w->live++;
    return child->actor;
}

/* --- functions: selectors and `start` --- */

static inline struct pid tree_make_child(struct tree *w, struct thread *t, const char *what)
{
    struct actor *child = tree_new_child(w, "made", 4, what, strlen(what));
    struct slot *slot;
    struct pid pid;
    assert_int_equal(table_reserve(&w->runtime.rt.table, t->index, RANK_USER, 0, &slot, &pid), 0);
    process_init(t, &child->proc, &actor_kind, slot, pid, NULL);
    tree_child_of(child)->pid = pid;
    return pid;
}

/* Rejects the result of a start function in the same way as the VM. */
static inline void tree_refuse(struct tree *w, struct thread *t, struct actor *a, struct pid pid)
{
    struct buf buf;
    struct build b;
    buf_init(&buf);
    build_init(&b, &buf);
    build_map(&b, 2);
    build_kstring(&b, "message", "refused");
    build_key(&b, "process");
    build_pid_of(&b, &w->runtime.rt.nodes, pid);
    assert_int_equal(build_done(&b), 0);

    tree_begin_exit(t, a, blob_new(buf.data, buf.len));
    buf_fini(&buf);
}

static inline void tree_answer(struct thread *t, struct actor *a, struct buf *value)
{
    struct msg *spawn = calls_find_kind(&a->proc.calls, MSG_SPAWN);
    proc_send_reply(t, a->proc.pid, spawn->from, spawn->ref, value->data, value->len);
    msg_free(calls_remove(&a->proc.calls, spawn->from, spawn->ref));
    process_begin_exit(t, &a->proc, t->rt->reasons[REASON_NORMAL], 0);
}

/* Simulates a start function that returns this process. */
static inline void tree_return(struct tree *w, struct thread *t, struct actor *a, struct pid child)
{
    struct buf buf;
    struct build b;

    if (driver_adopt(&w->runtime.rt, child, calls_find_kind(&a->proc.calls, MSG_SPAWN)->from) != ADOPTED) {
        tree_refuse(w, t, a, child);
        return;
    }

    if (!pid_is_none(w->beside))
        dependent_give(t, &a->proc, child, w->beside, 5000);
    w->beside = PID_NONE;

    buf_init(&buf);
    build_init(&b, &buf);
    build_pid_of(&b, &w->runtime.rt.nodes, child);
    tree_answer(t, a, &buf);
    buf_fini(&buf);
}

static inline void tree_function_init(struct thread *t, struct actor *a)
{
    struct tree *w = a->data;
    struct buf buf;
    struct build b;

    if (w->function == TREE_IS_SILENT) {
        actor_sleep(t, a, TIME_FOREVER);
        return;
    }

    if (w->function == TREE_MAKES_A_CHILD || w->function == TREE_RETURNS) {
        tree_return(w, t, a, w->function == TREE_RETURNS ? w->given : tree_make_child(w, t, "ok"));
        return;
    }

    if (w->function == TREE_MAKES_ONE_AND_RAISES) {
        struct pid child = tree_make_child(w, t, "lazy");
        process_started(t, &w->children[w->child_count - 1].actor->proc);
        dependent_add(t, &a->proc, child, 5000);
    }

    if (w->function == TREE_RAISES || w->function == TREE_MAKES_ONE_AND_RAISES) {
        tree_begin_exit(t, a, tree_raised("no idea"));
        return;
    }

    buf_init(&buf);
    build_init(&b, &buf);
    if (w->function == TREE_ANSWERS)
        build_cstring(&b, w->choice);
    else if (w->function == TREE_IS_THREE)
        build_number(&b, 3);
    else
        build_nil(&b);
    tree_answer(t, a, &buf);
    buf_fini(&buf);
}

static const struct actor_role tree_function_role = {.init = tree_function_init, .resume = tree_child_resume};

static inline void tree_call_function(struct tree *w, struct thread *t, struct slot *slot, struct msg *m,
                                      const struct spawn *s)
{
    char text[512];
    struct pid pid = m->to;
    assert_int_equal(t->index, 1); /* the worker named in the function reference */
    assert_true(s->flags & SPAWN_HIDDEN);
    tree_note(w, "function %s", tree_text(s->args, s->args_len, text, sizeof text));
    struct actor *a = actor_alloc(&tree_function_role, 'f', w);
    process_init(t, &a->proc, &actor_kind, slot, pid, m);
}

/* --- ports --- */

static inline void tree_spawn(void *ctx, struct thread *t, struct slot *slot, struct msg *m)
{
    static const char *const known[] = {"ok", "bad", "flaky", "slow", "never", "lazy", "stubborn"};
    struct tree *w = ctx;
    struct spawn s;
    struct pid owner, from = m->from, pid = m->to;
    bool found = false;
    assert_int_equal(spawn_unpack(&w->runtime.rt.nodes, m, &s), 0);

    if (s.what == SPAWN_SUPERVISOR) {
        driver_spawn(&w->driver, t, slot, m);
        return;
    }

    if (s.what == SPAWN_START) {
        tree_call_function(w, t, slot, m, &s);
        return;
    }

    assert_int_not_equal(t->index, THREAD_SYSTEM);
    for (size_t i = 0; i < sizeof known / sizeof known[0]; i++)
        found = found || (strlen(known[i]) == s.name.len && memcmp(known[i], s.name.s, s.name.len) == 0);
    if (!found) {
        process_refuse_with(t, slot, m, ERR_NOBEHAVIOR, NULL);
        return;
    }

    struct actor *a = tree_new_child(w, s.child_id.s, s.child_id.len, s.name.s, s.name.len);
    tree_child_of(a)->pid = pid;
    tree_child_of(a)->parent = s.parent;
    process_init(t, &a->proc, &actor_kind, slot, pid, m);

    int err = spawn_apply(t, &a->proc, &s, from, &owner);
    if (err == ERR_NOMEM) /* a test's fault injection fails only one allocation */
        err = spawn_apply(t, &a->proc, &s, from, &owner);
    assert_int_equal(err, 0);
}

static inline void tree_reply(struct tree *w, struct pid by, struct pid to, uint64_t ref, struct pid pid)
{
    proc_send_pid_reply(&w->runtime.threads[0], by, to, ref, pid);
}

/* Simulates the return of init on the remote node. */
static inline void tree_remote_up(struct tree *w, struct tree_remote *f)
{
    f->open = false;
    f->alive = true;
    tree_reply(w, f->pid, f->asker, f->ref, f->pid);
}

static inline int tree_spawn_remote(void *ctx, struct thread *t, const char *node, size_t len,
                                    struct msg **take, struct pid *cancel)
{
    struct tree *w = ctx;
    struct spawn s;
    (void)t;
    if (w->remote_error)
        return w->remote_error;

    assert_int_equal(len, strlen(REMOTE_NODE));
    assert_memory_equal(node, REMOTE_NODE, len);
    assert_true(w->remote_count < TREE_REMOTE);
    assert_int_equal(spawn_unpack(&w->runtime.rt.nodes, *take, &s), 0);

    struct tree_remote *f = &w->remote[w->remote_count++];
    *f = (struct tree_remote){.pid = {w->runtime.remote, 1000 + w->remote_count, 1},
                              .asker = (*take)->from,
                              .parent = s.parent,
                              .ref = (*take)->ref};
    memcpy(f->id, s.child_id.s, s.child_id.len);
    *cancel = (struct pid){w->runtime.remote, UINT32_MAX, w->remote_count};

    assert_int_equal(s.hash.len, w->hashes ? 32 : 0);
    tree_note(w, "far spawn %s %.*s %d", f->id, (int)s.path.len, s.path.s, (int)(s.epoch.len / 8));
    msg_free(*take);
    *take = NULL;

    f->open = true;
    if (!w->remote_holds)
        tree_remote_up(w, f);
    return 0;
}

static inline struct tree_remote *tree_remote(struct tree *w, const char *id)
{
    for (uint32_t i = w->remote_count; i-- > 0;)
        if (strcmp(w->remote[i].id, id) == 0)
            return &w->remote[i];
    fail();
    return NULL;
}

/* Simulates the exit of the remote process with this reason. */
static inline void tree_remote_end(struct tree *w, struct tree_remote *f, enum reason reason)
{
    f->alive = false;
    proc_send_signal(&w->runtime.threads[0], MSG_CHILD_EXIT, f->pid, f->parent, 0,
                     w->runtime.rt.reasons[reason]);
}

/* Cancels a remote start as cluster/start_server.c does: kills a process that is still starting, and stops
 * one that has started. */
static inline void tree_remote_cancel(struct tree *w, struct tree_remote *f)
{
    if (f->alive)
        tree_remote_end(w, f, REASON_SHUTDOWN);
    if (f->open)
        proc_send_error(&w->runtime.threads[0], f->pid, f->asker, f->ref, ERR_INITFAILED, NULL);
    f->open = false;
}

static inline int tree_wire(void *ctx, struct thread *t, struct msg **take)
{
    struct tree *w = ctx;
    struct msg *m = *take;
    (void)t;
    if (w->runtime.wire_error)
        return w->runtime.wire_error;

    bool cancel = m->to.slot == UINT32_MAX;
    struct tree_remote *f = &w->remote[cancel ? m->to.gen - 1 : m->to.slot - 1001];
    const char *kind = m->kind == MSG_STOP          ? "stop"
                       : m->kind == MSG_KILL        ? "kill"
                       : m->kind == MSG_PARENT_EXIT ? "parent_exit"
                       : m->kind == MSG_CALL_ENDED  ? "cancel"
                                                    : "?";
    tree_note(w, "far %s %s", kind, f->id);

    if (cancel && !w->remote_disobeys)
        tree_remote_cancel(w, f);
    else if (!cancel && f->alive && (m->kind == MSG_KILL || !w->remote_disobeys))
        tree_remote_end(w, f, m->kind == MSG_STOP ? REASON_SHUTDOWN : REASON_KILLED);
    msg_free(m);
    *take = NULL;
    return 0;
}

static inline size_t tree_candidates(void *ctx, struct candidate *out, size_t cap)
{
    struct tree *w = ctx;
    size_t count = 0;
    struct candidate here = {
        .node = 0, .id = nodes_self_id(&w->runtime.rt.nodes), .local = true, .connected = true};
    struct candidate idle = {.node = w->runtime.remote + 1, .id = "idle@10.0.0.3:4000"};
    struct candidate remote = {.node = w->runtime.remote, .id = REMOTE_NODE, .connected = true};

    out[count++] = here;
    for (uint32_t i = 0; i < w->idle_nodes; i++, count++)
        if (count < cap)
            out[count] = idle;
    if (w->remote_there && count < cap)
        out[count] = remote;
    return count + w->remote_there;
}

static inline bool tree_behavior_hash(void *ctx, const char *name, size_t len, uint8_t hash[32])
{
    assert_true(len > 0 && name);
    memset(hash, 'h', 32);
    return tree_of(ctx)->hashes;
}

static inline bool tree_node_record(void *ctx, struct build *b, const char *id)
{
    (void)ctx;
    build_cstring(b, id);
    return true;
}

static inline void tree_count_placed(void *ctx, uint32_t node)
{
    (void)ctx;
    (void)node;
}

static inline uint32_t tree_spread(struct rt *rt, struct pid supervisor, const char *behavior, size_t len,
                                   bool repeats)
{
    (void)supervisor, (void)behavior, (void)len, (void)repeats;
    return 1 + container_of(rt, struct tree, runtime.rt)->spread++ % 2;
}

static inline uint64_t tree_root_epoch(void *ctx, const char *path, size_t len)
{
    (void)ctx;
    assert_true(len > 0 && path);
    return 7;
}

static inline int tree_placed(void *ctx, const char *path, size_t path_len, const char *epoch,
                              size_t epoch_len, struct pid pid)
{
    (void)path;
    (void)path_len;
    (void)epoch;
    assert_int_equal(epoch_len % 8, 0);
    assert_false(pid_is_none(pid));
    return tree_of(ctx)->placed_error;
}

static inline bool tree_place_waits(void *ctx, const char *path, size_t path_len, const char *epoch,
                                    size_t epoch_len)
{
    (void)ctx;
    (void)path;
    (void)path_len;
    (void)epoch;
    (void)epoch_len;
    return false;
}

/* --- the `client` process, which receives replies and events --- */

static inline void tree_take_reply(struct tree *w, const struct msg *m)
{
    char text[2048], child[128], cause[512];
    w->answers++;
    if (m->ref < w->answered_cap)
        w->answered[m->ref]++;

    buf_clear(&w->last);
    if (buf_append(&w->last, m->data, m->len))
        assert_int_equal(buf_append(&w->last, m->data, m->len), 0);

    if (w->quiet)
        return;
    if (m->flags & MSG_FAILED)
        tree_note(w, "#%d !%s %s %s", (int)m->ref, tree_field(m->data, m->len, "code", text, sizeof text),
                  tree_field(m->data, m->len, "child_id", child, sizeof child),
                  tree_field(m->data, m->len, "cause", cause, sizeof cause));
    else
        tree_note(w, "#%d %s", (int)m->ref, tree_text(m->data, m->len, text, sizeof text));
}

static inline void tree_take_event(struct tree *w, const struct msg *m)
{
    static const char *const keys[] = {
        "child_id", "affected_children", "attempt", "from_node", "to_node", "reason", "cause"};
    char line[1024], text[512];

    if (w->quiet)
        return;

    if (w->full_events) {
        tree_note(w, "%s", tree_text(m->data, m->len, line, sizeof line));
        return;
    }

    snprintf(line, sizeof line, "+%s", tree_field(m->data, m->len, "type", text, sizeof text));
    for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++)
        if (*tree_field(m->data, m->len, keys[i], text, sizeof text))
            snprintf(line + strlen(line), sizeof line - strlen(line), " %s", text);
    tree_note(w, "%s", line);
}

static inline void tree_take_name(struct tree *w, struct thread *t, const struct msg *m)
{
    char text[128];
    tree_note(w, "register %s", tree_field(m->data, m->len, "name", text, sizeof text));
    w->name_asker = m->from;
    w->name_ref = m->ref;
    if (w->name_taken)
        proc_send_error(t, w->client, m->from, m->ref, ERR_NAMETAKEN, NULL);
    else if (!w->name_held)
        proc_send_reply(t, w->client, m->from, m->ref, NULL, 0);
}

static inline void tree_client_handle(struct thread *t, struct system_process *n, struct msg *m)
{
    struct tree *w = n->data;
    char text[256];

    if (m->kind == MSG_REPLY)
        tree_take_reply(w, m);
    else if (m->kind == MSG_NOTICE && m->operation == REQ_EVENT)
        tree_take_event(w, m);
    else if (m->kind == MSG_REQUEST && m->operation == REQ_GLOBAL_REGISTER)
        tree_take_name(w, t, m);
    else if (m->kind == MSG_DOWN || m->kind == MSG_EXIT)
        tree_note(w, "%s %s", m->kind == MSG_DOWN ? "down" : "exit", stepped_payload(m, text, sizeof text));
    msg_free(m);
}

static inline void tree_client_end(struct thread *t, struct system_process *n)
{
    (void)t;
    (void)n;
}

static const struct system_process_ops tree_client_ops = {
    .name = "client", .handle = tree_client_handle, .end = tree_client_end};

/* --- requests --- */

/* Sends the request and returns its number, without stepping the runtime. */
static inline uint64_t tree_ask_raw(struct tree *w, enum msg_kind kind, enum request code,
                                    const uint8_t *data, size_t len)
{
    struct msg *m = msg_new_copy(kind, data, len);
    assert_non_null(m);
    m->operation = (uint16_t)code;
    m->from = w->client;
    m->to = w->sup;
    m->ref = ++w->asked;
    proc_send_must(&w->runtime.threads[0], m);
    return w->asked;
}

static inline uint64_t tree_post(struct tree *w, enum request code, const char *text)
{
    struct buf buf = literal(text);
    uint64_t ref = tree_ask_raw(w, MSG_REQUEST, code, buf.data, buf.len);
    buf_fini(&buf);
    return ref;
}

static inline uint64_t tree_ask(struct tree *w, enum request code, const char *text)
{
    uint64_t ref = tree_post(w, code, text);
    stepped_turn(&w->runtime);
    return ref;
}

static inline uint64_t tree_stop(struct tree *w)
{
    const struct blob *reason = w->runtime.rt.reasons[REASON_NORMAL];
    uint64_t ref = tree_ask_raw(w, MSG_STOP, 0, reason->data, reason->len);
    stepped_turn(&w->runtime);
    return ref;
}

static inline void tree_cast(struct tree *w, const char *id, int64_t n)
{
    struct tree_child *child = tree_find(w, id);
    assert_non_null(child);
    assert_int_equal(actor_send(&w->runtime.threads[0], MSG_CAST, w->client, child->pid, 0, n), 0);
    stepped_turn(&w->runtime);
}

static inline void tree_crash(struct tree *w, const char *id)
{
    tree_cast(w, id, 1);
}

static inline void tree_signal(struct tree *w, enum msg_kind kind, enum reason reason)
{
    proc_send_signal(&w->runtime.threads[0], kind, w->client, w->sup, 0, w->runtime.rt.reasons[reason]);
    stepped_turn(&w->runtime);
}

static inline void tree_lose_remote(struct tree *w)
{
    w->remote_there = false;
    w->runtime.wire_error = ERR_NOCONNECTION;
    w->remote_error = ERR_NOCONNECTION;
    stepped_lose_remote(&w->runtime);
    stepped_turn(&w->runtime);
}

/* Sends the SPAWN for a supervisor, and returns the number of the request. */
static inline uint64_t tree_post_start(struct tree *w, const char *text, uint32_t flags)
{
    struct buf spec = literal(text);
    struct spawn s = {.what = SPAWN_SUPERVISOR,
                      .flags = flags,
                      .spec = spec.data,
                      .spec_len = spec.len,
                      .timeout_ms = TIME_FOREVER,
                      .parent = w->parent};
    struct msg *m = spawn_pack(&w->runtime.rt.nodes, &s);
    buf_fini(&spec);
    assert_non_null(m);

    m->from = w->client;
    m->ref = ++w->asked;
    assert_int_equal(spawn_send(&w->runtime.threads[0], 1, &m, &w->sup), 0);
    return w->asked;
}

static inline uint64_t tree_start(struct tree *w, const char *text)
{
    uint64_t ref = tree_post_start(w, text, 0);
    stepped_turn(&w->runtime);
    return ref;
}

static inline bool tree_is_supervisor(struct tree *w, struct pid pid)
{
    const struct system_process *n = system_process_find(&w->runtime.rt, pid);
    return n && strcmp(n->ops->name, "supervisor") == 0;
}

/* Starts a supervisor and clears the events that its start recorded. */
static inline void tree_up(struct tree *w, const char *text)
{
    tree_start(w, text);
    w->runtime.len = 0;
    w->runtime.journal[0] = 0;
    assert_true(tree_is_supervisor(w, w->sup));
}

/* --- setup and teardown --- */

static inline void tree_init(struct tree *w)
{
    memset(w, 0, sizeof *w);
    stepped_init(&w->runtime);

    w->children = zalloc_must(TREE_CHILDREN, sizeof *w->children);
    w->answered_cap = 65536;
    w->answered = zalloc_must(w->answered_cap, 1);
    w->choice = REMOTE_NODE;
    buf_init(&w->last);

    w->runtime.rt.ports.spawn = tree_spawn;
    w->runtime.rt.ports.spawn_remote = tree_spawn_remote;
    w->runtime.rt.ports.wire = tree_wire;
    w->runtime.rt.ports.spread = tree_spread;

    struct place_ports ports = {.ctx = w,
                                .candidates = tree_candidates,
                                .node_record = tree_node_record,
                                .count_placed = tree_count_placed,
                                .root_epoch = tree_root_epoch,
                                .placed = tree_placed,
                                .place_waits = tree_place_waits,
                                .behavior_hash = tree_behavior_hash};
    driver_init(&w->driver, &w->runtime.rt, &ports);

    assert_int_equal(system_process_new(&w->runtime.threads[0], &tree_client_ops, w, RANK_HELPER, NULL,
                                        &w->client, NULL, NULL),
                     0);
    w->runtime.rt.events = w->runtime.rt.system = w->client;
    atomic_store(&w->runtime.rt.event_listeners, 1); /* the `client` process is the subscriber */
}

/* Kills the remaining processes, and checks that every request received exactly one reply. */
static inline void tree_fini(struct tree *w)
{
    w->quiet = true;
    if (!pid_is_none(w->sup))
        tree_signal(w, MSG_KILL, REASON_KILLED);

    for (uint64_t i = 1; i <= w->asked && i < w->answered_cap; i++)
        assert_int_equal(w->answered[i], 1);

    proc_send_signal(&w->runtime.threads[0], MSG_KILL, PID_NONE, w->client, 0, NULL);
    stepped_turn(&w->runtime);
    delay_drop_all(&w->runtime.threads[0]);
    stepped_fini(&w->runtime);
    assert_int_equal(w->live, 0);

    driver_fini(&w->driver);
    buf_fini(&w->last);
    mem_free(w->answered);
    mem_free(w->children);
}

#endif
