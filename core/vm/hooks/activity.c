#include "vm/hooks/activity.h"

#include <stdio.h>
#include <string.h>

#include "base/err.h"
#include "proc/handover.h"
#include "proc/request.h"
#include "term/read.h"
#include "term/term.h"
#include "vm/codec/encode.h"
#include "vm/codec/ident.h"
#include "vm/state/lib.h"

/* Indexed by enum about. */
static const char *const abouts[] = {"socket", "network", "store", "route", "name", "call_all", NULL};

/* --- the current wait --- */

static bool is_waiting(const struct co *co)
{
    const struct proc *p = co ? co->proc : NULL;
    return p && p->wait && !p->wait->woken;
}

static bool has_wait_description(const struct co *co)
{
    return is_waiting(co) && co->about_wait == co->waits;
}

static bool is_calling(const struct co *co)
{
    return is_waiting(co) && co->wait.kind == WAIT_REPLY && co->wait.ref == co->call_ref;
}

bool activity_is_calling(const struct proc *p)
{
    return is_calling(p->kind_data);
}

static const char *wait_name(const struct co *co)
{
    if (!is_waiting(co))
        return NULL;
    if (has_wait_description(co))
        return abouts[co->about];
    if (co->unsent)
        return "link";

    switch (co->wait.kind) {
    case WAIT_REPLY:
        return is_calling(co) ? "call" : "request";
    case WAIT_MESSAGE:
        return "receive";
    case WAIT_TIME:
        return "sleep";
    default:
        return "await";
    }
}

/* Names the turn of a cast that dozor itself has sent to an activation. */
static const char *internal_turn_name(const struct msg *m)
{
    if (m->activation == ACTIVATION_CHECKPOINT)
        return "a checkpoint";
    if (m->activation == ACTIVATION_LOAD)
        return "restoring its state";

    /* The timer also serves the idle timeout. Its message gets a blob when an alarm fires (describe_turn). */
    return m->activation == ACTIVATION_TIMER && m->blob ? "an alarm" : "housekeeping";
}

const char *activity_callback(const struct co *co)
{
    switch (co->phase) {
    case PHASE_PREPARE:
    case PHASE_INIT:
        return "init";
    case PHASE_CALL: /* no other call comes from the process itself */
        return co->proc && pid_eq(co->from, co->proc->pid) ? "before_move" : "handle_call";
    case PHASE_CAST:
        if (co->msg && co->msg->activation && !msg_is_wakeup(co->msg))
            return internal_turn_name(co->msg);
        return "handle_cast";
    case PHASE_INFO:
        return "handle_info";
    case PHASE_TERMINATE:
        return "terminate";
    default:
        return NULL;
    }
}

/* Records what the coroutine's next wait is for. Takes ownership of `detail`, which may be NULL. */
static void describe(struct co *co, enum about about, struct blob *detail)
{
    blob_unref(co->detail);
    co->detail = detail;
    co->about = (uint8_t)about;
    co->about_wait = co->waits + 1;
}

void activity_describe_name(struct vm *vm, const struct named_dest *n)
{
    struct build b;
    build_init(&b, encode_scratch(vm));
    build_map(&b, 2);
    build_key(&b, "name");
    build_string(&b, n->name, n->name_len);
    build_key(&b, "node");
    build_string(&b, n->node, n->node_len);

    describe(vm->running, ABOUT_NAME, build_done(&b) ? NULL : blob_new(b.buf->data, b.buf->len));
}

/* --- starting children --- */

/* A child has no route until its `init` has returned. If it stalls in `init`, it is registered under this
 * local name so that it can still be found. Only the end of a long path is used. */
static size_t starting_name(const char *path, char out[NAME_BYTES_MAX + 1])
{
    static const char prefix[] = "$starting/";
    size_t len = strlen(path), room = NAME_BYTES_MAX - strlen(prefix);
    return (size_t)snprintf(out, NAME_BYTES_MAX + 1, "%s%s", prefix, len > room ? path + len - room : path);
}

static void make_findable(struct rt *rt, struct proc *p)
{
    char name[NAME_BYTES_MAX + 1];
    struct pid owner;
    if (!p->path || (p->flags & PROC_STARTED) || (p->role & ROLE_FINDABLE))
        return;

    if (names_register(&rt->names, &rt->table, name, starting_name(p->path, name), p->pid, &owner) == OK)
        p->role |= ROLE_FINDABLE;
}

void activity_started(struct vm *vm, struct proc *p)
{
    char name[NAME_BYTES_MAX + 1];
    p->role &= (uint8_t)~ROLE_FINDABLE;
    names_unregister(&vm->shared->rt->names, name, starting_name(p->path, name));
}

/* --- detecting stalled calls --- */

/* `args` is an argument list with one element: the list of stalled processes. */
static void start_detector(struct vm *vm, const struct build *args)
{
    static const char name[] = "@deadlock";
    struct spawn spawn = {.what = SPAWN_BEHAVIOR,
                          .flags = SPAWN_HIDDEN,
                          .name = {name, sizeof name - 1},
                          .args = args->buf->data,
                          .args_len = args->buf->len,
                          .timeout_ms = TIME_FOREVER};

    struct msg *m = build_done(args) ? NULL : spawn_hold(&spawn);
    if (m)
        (void)spawn_send(vm->thread, vm->thread->index, &m, NULL);
    msg_free(m);
}

/* Starts the deadlock detector for the `count` coroutines in `stalled`, and empties that list. */
static void check_for_deadlocks(struct vm *vm, struct list *stalled, uint32_t count)
{
    struct build b = BUILD_EMPTY;
    struct list *node;

    build_array(&b, 1);
    build_array(&b, count);
    while ((node = list_pop_front(stalled)) != NULL) {
        struct proc *p = list_entry(node, struct co, watched)->proc;
        make_findable(vm->shared->rt, p);
        build_pid_of(&b, &vm->shared->rt->nodes, p->pid);
    }

    start_detector(vm, &b);
    build_fini(&b);
}

void activity_examine(struct vm *vm, const struct proc *p)
{
    struct co *co = p->kind_data;
    struct list stalled;
    list_init(&stalled);

    list_remove(&co->watched);
    list_push_back(&stalled, &co->watched);
    check_for_deadlocks(vm, &stalled, 1);
}

/* Passes each call that has been blocked since the previous sweep to the deadlock detector. A call that is
 * waiting for room on a full link stays in vm.watched until it has been sent. */
static void sweep(struct thread *t, struct timer *timer)
{
    struct vm *vm = container_of(timer, struct vm, sweep);
    struct list stalled;
    uint32_t count = 0;
    list_init(&stalled);

    list_each_safe(&vm->watched, it)
    {
        struct co *co = list_entry(it, struct co, watched);
        bool is_blocked = is_calling(co) || (has_wait_description(co) && co->about == ABOUT_CALL_ALL);
        if (co->unsent || (is_blocked && co->swept_wait != co->waits)) {
            co->swept_wait = co->waits;
            continue;
        }

        list_remove(it);
        if (is_blocked) {
            list_push_back(&stalled, it);
            count++;
        }
    }

    if (count > 0)
        check_for_deadlocks(vm, &stalled, count);

    vm->is_sweeping = !list_empty(&vm->watched);
    if (vm->is_sweeping)
        timer_start_lazy(t, timer, ACTIVITY_SWEEP_NS);
}

void activity_watch(struct vm *vm, struct co *co)
{
    list_remove(&co->watched);
    list_push_back(&vm->watched, &co->watched);
    if (!vm->is_sweeping)
        timer_start_lazy(vm->thread, &vm->sweep, ACTIVITY_SWEEP_NS);
    vm->is_sweeping = true;
}

void activity_init(struct vm *vm)
{
    list_init(&vm->watched);
    timer_init(&vm->sweep, sweep);
}

void activity_fini(struct vm *vm)
{
    timer_stop(vm->thread, &vm->sweep);
}

/* --- requests --- */

static bool read_call(const struct nodes *nodes, const struct msg *request, struct ref *call)
{
    struct read r;
    struct value v;
    return read_find(request->data, request->len, "call", &r) && read_next(&r, &v) == OK &&
           (v.type == TERM_REF || v.type == TERM_STRING) &&
           ref_parse(nodes, v.as.str.bytes, v.as.str.len, call) == OK;
}

/* The position of a call in a mailbox. `msg` is NULL if the call is not in the mailbox. */
struct queued {
    struct mailbox *box;
    struct msg *prev, *msg;
};

static struct queued find_in(const struct nodes *nodes, struct mailbox *box, struct ref call)
{
    struct queued q = {box, NULL, mailbox_peek(box)};
    for (; q.msg; q.prev = q.msg, q.msg = msg_next(q.msg))
        if (q.msg->kind == MSG_CALL && q.msg->ref == call.num && pid_same(nodes, q.msg->from, call.owner))
            break;
    return q;
}

static struct queued find_queued(const struct nodes *nodes, struct proc *p, struct ref call)
{
    struct queued q = find_in(nodes, &p->mail, call);
    return q.msg || !(p->role & ROLE_LEAVING) ? q : find_in(nodes, handover_aside(p), call);
}

/* Returns the status of a call that was sent to `p`, or NULL if the call or its reply is in transit. */
static const char *progress_of(const struct nodes *nodes, struct proc *p, struct ref call)
{
    const struct co *co = p->kind_data;
    if (!calls_find(&p->calls, call.owner, call.num))
        return find_queued(nodes, p, call).msg ? "queued" : NULL;

    bool is_current = co && co->phase == PHASE_CALL && co->ref == call.num && pid_eq(co->from, call.owner);
    return is_current ? "handling" : "deferred";
}

/* Appends the four fields that describe the coroutine's wait. */
static void build_wait(struct build *b, const struct nodes *nodes, const struct co *co)
{
    char call[PID_TEXT_MAX];
    build_kstring(b, "waits_for", wait_name(co));

    build_key(b, "target");
    if (has_wait_description(co) && co->detail)
        build_raw(b, co->detail->data, co->detail->len);
    else
        build_pid_of(b, nodes, is_waiting(co) && co->wait.kind == WAIT_REPLY ? co->wait.target : PID_NONE);

    if (is_calling(co))
        ref_format(nodes, (struct ref){co->proc->pid, co->call_ref}, call);
    build_kstring(b, "call", is_calling(co) ? call : NULL);
    build_kbool(b, "calls_address", is_calling(co) && co->calls_address);
}

/* Writes the fields that describe a sender's pause (process/pressure.h). A pause has fields of its own,
 * rather than a new value of `waits_for`, because a node that runs an older version of dozor could not
 * describe that new value. */
static void build_pause(struct build *b, struct rt *rt, const struct co *co)
{
    static const char *const kinds[] = {NULL, "local", "remote", "router"};
    const struct pause *pause = is_waiting(co) ? &co->pause : &(struct pause){};
    struct pid receiver = pause->to;
    if (pause->kind == PAUSE_LOCAL)
        receiver = busy_examine(rt, pause->to, pause->name_id).receiver;

    /* If the message is addressed to a name on another node, `receiver` is a placeholder pid, whose
     * generation is 0. */
    bool is_remote_name = pause->kind == PAUSE_REMOTE && receiver.gen == 0;
    build_kstring(b, "pause", kinds[pause->kind]);
    build_kpid(b, "receiver", &rt->nodes, pause->kind == PAUSE_NONE || is_remote_name ? PID_NONE : receiver);
    build_kstring(b, "receiver_node", is_remote_name ? nodes_get(&rt->nodes, receiver.node)->id : NULL);
}

static void build_exit_reason(struct build *b, const struct proc *p)
{
    char text[256];
    if (p->exit)
        term_error_text(p->exit->data, p->exit->len, text, sizeof text);
    build_kstring(b, "exit_reason", p->exit ? text : NULL);
}

/* The fields are those of dozor.runtime.Activity in lua/dozor/runtime/deadlock.lua. */
static void build_activity(struct build *b, struct rt *rt, struct proc *p, const struct msg *request)
{
    const struct co *co = p->kind_data;
    const char *callback = co && !(p->flags & PROC_PLAIN) ? activity_callback(co) : NULL;
    struct ref call;

    size_t map = build_open_map(b);
    build_kpid(b, "pid", &rt->nodes, p->pid);
    build_kstring(b, "path", p->path);
    build_kstring(b, "callback", callback);

    build_key(b, "callback_ms");
    if (callback)
        build_uint(b, (env_now_ns(rt->env) - co->began_ns) / 1000000u);
    else
        build_nil(b);

    build_kbool(b, "is_starting", !(p->flags & PROC_STARTED));
    build_kbool(b, "is_helper", p->role & ROLE_HELPER);
    build_exit_reason(b, p);
    build_wait(b, &rt->nodes, co);
    build_pause(b, rt, co);
    build_kstring(b, "progress",
                  read_call(&rt->nodes, request, &call) ? progress_of(&rt->nodes, p, call) : NULL);
    build_close_map(b, map);
}

/* Replies with an error to a call that no handler has started on. The call is either in the mailbox of `p`,
 * or was made by `p` and is still waiting for a route. Returns false if there is no such call. */
static bool refuse_call(struct thread *t, struct proc *p, const struct msg *request)
{
    const struct nodes *nodes = &t->rt->nodes;
    const struct co *co = p->kind_data;
    struct ref call;
    struct read error;
    const uint8_t *data;
    size_t len;

    if (!read_call(nodes, request, &call) || !read_find(request->data, request->len, "error", &error) ||
        read_skip(&error, &data, &len))
        return false;

    struct queued q = find_queued(nodes, p, call);
    bool is_unrouted = is_calling(co) && has_wait_description(co) && co->about == ABOUT_ROUTE &&
                       co->call_ref == call.num && pid_same(nodes, call.owner, p->pid);
    if (!q.msg && !is_unrouted)
        return false;

    if (q.msg) {
        mailbox_take(q.box, q.prev, q.msg);
        slot_give_back(p->slot, q.msg);
        msg_free(q.msg);
    }
    proc_send_failure(t, p->pid, call.owner, call.num, data, len);
    return true;
}

void activity_reply(struct thread *t, struct proc *p, struct msg *request)
{
    struct build b = BUILD_EMPTY;
    if (request->operation == REQ_ACTIVITY)
        build_activity(&b, t->rt, p, request);
    else
        build_bool(&b, refuse_call(t, p, request));

    proc_send_built_reply(t, p->pid, request->from, request->ref, &b);
    msg_free(request);
}

/* --- Lua functions --- */

/* Watches the calls of the helper processes listed at `idx` as if the running callback had made them. */
static void watch_helpers(lua_State *L, struct vm *vm, int idx)
{
    for (int i = 1, count = (int)lua_objlen(L, idx); i <= count; i++) {
        struct pid pid;
        lua_rawgeti(L, idx, i);
        struct proc *helper = vm_to_pid(L, lua_gettop(L), &pid) ? vm_process(vm, pid) : NULL;
        lua_pop(L, 1);

        if (helper)
            helper->role |= ROLE_HELPER;
        if (helper && helper->kind_data)
            activity_watch(vm, helper->kind_data);
    }

    activity_watch(vm, vm->running);
}

/* describe_wait(about [, target]): records what this process's next wait is for; see enum about. */
static int describe_wait(lua_State *L)
{
    struct vm *vm = vm_state(L);
    enum about about = (enum about)luaL_checkoption(L, 1, NULL, abouts);
    if (!vm->running || !vm->current)
        return 0;

    bool is_plain = vm->current->flags & PROC_PLAIN;
    bool has_target = !lua_isnoneornil(L, 2) && !(about == ABOUT_CALL_ALL && is_plain);
    describe(vm->running, about, has_target ? encode_blob(L, 2, "target", 0) : NULL);

    if (about == ABOUT_CALL_ALL && has_target)
        watch_helpers(L, vm, 2);
    return 0;
}

/* starting_name(path) -> the local name that the child at `path` has while it is stalled in `init` */
static int push_starting_name(lua_State *L)
{
    char name[NAME_BYTES_MAX + 1];
    lua_pushlstring(L, name, starting_name(luaL_checkstring(L, 1), name));
    return 1;
}

const luaL_Reg lib_activity[] = {
    {"describe_wait", describe_wait}, {"starting_name", push_starting_name}, {NULL, NULL}};
