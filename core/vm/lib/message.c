/* message.c - Lua functions for send, cast, call, reply and request. dozor.send and dozor.cast are these
 * C functions themselves, without a Lua wrapper. */

#include <string.h>

#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "proc/deadline.h"
#include "proc/lease.h"
#include "proc/request.h"
#include "sched/sched.h"
#include "serve/connection.h"
#include "vm/hooks/activity.h"
#include "vm/codec/encode.h"
#include "vm/state/error.h"
#include "vm/codec/function.h"
#include "vm/codec/ident.h"
#include "vm/codec/ready.h"
#include "vm/state/lib.h"
#include "vm/process/lib_address.h"
#include "vm/process/lib_trace.h"
#include "vm/process/lib_wait.h"
#include "vm/process/pressure.h"
#include "vm/process/start.h"
#include "vm/state/state.h"
#include "vm/process/turn.h"
#include "vm/process/unsent.h"
#include "vm/process/wait.h"

#define CALL_TIMEOUT_NS     5000000000ull
#define ADDRESS_TIMEOUT_NS  15000000000ull
#define LONG_MAILBOX        (4 * THREAD_SPARES) /* messages */
#define ROUTER_UNREAD_BYTES (1u << 20)          /* with more in its mailbox, a sender lets the router run */
#define PATH_WARNING_MS     10000u
#define PATH_ADVICE         "to reach a supervisor's child, use dozor.address(supervisor, id)"

/* --- the outgoing messages of a durable process --- */

/* hold_outgoing(): holds back this process's messages and timers until flush_outgoing(). A wait releases all
 * of them except replies. */
static int hold_outgoing(lua_State *L)
{
    held_begin(vm_state(L)->running);
    return 0;
}

/* retain_outgoing(on) -> the previous setting, or nil if messages are not being held back. While the setting
 * is on, a wait does not release the held messages. */
static int retain_outgoing(lua_State *L)
{
    struct vm *vm = vm_state(L);
    if (!held_is_on(vm))
        return 0;

    bool previous = vm->running->retains;
    held_retain(vm->running, lua_toboolean(L, 1));
    lua_pushboolean(L, previous);
    return 1;
}

/* flush_outgoing() -> the time, once all held messages have been sent. Ends the running operation. If a link
 * is full, waits and then returns nothing, and the caller must call it again. */
static int flush_outgoing(lua_State *L)
{
    struct vm *vm = vm_state(L);
    struct co *co = vm->running;
    co->holds_outgoing = false;
    co->must_flush = false;
    lua_Number now_ms = operation_end(vm);

    if (!output_flush(vm, &co->output))
        return wait_park(L);

    stack_push(L, tvalue_of_number(now_ms));
    return 1;
}

/* --- the effects of a workflow's `run` --- */

/* set_effect_hook(hook): see vm_check_effect. nil turns the hook off for this process. */
static int set_effect_hook(lua_State *L)
{
    struct co *co = vm_state(L)->running;
    lua_settop(L, 1);
    co->checks_effects = !lua_isnil(L, 1);
    if (co->checks_effects)
        lua_setfield(L, LUA_REGISTRYINDEX, VM_EFFECT_HOOK);
    return 0;
}

/* check_effect(name) */
static int check_effect(lua_State *L)
{
    vm_check_effect(L, vm_state(L), luaL_checkstring(L, 1));
    return 0;
}

/* --- send and cast --- */

/* Resolves the destination at idx. Returns false if there is no such process. For a name on another node,
 * sets *remote and fills in *n instead of *pid. */
static bool find_target(lua_State *L, struct vm *vm, int idx, struct pid *pid, struct named_dest *n,
                        bool *remote)
{
    *pid = PID_NONE;
    *remote = vm_check_named(L, idx, "dest", n);
    if (!*remote) {
        bool known = vm_check_dest(L, idx, "dest", pid);
        if (known)
            ident_learn(vm, L, idx, *pid);
        return known;
    }

    struct rt *rt = vm->shared->rt;
    if (!named_dest_is_local(n, rt))
        return true;
    *remote = false;
    *pid = rt_whereis_local(rt, n->name, n->name_len);
    return !pid_is_none(*pid);
}

static inline bool check_target(lua_State *L, struct vm *vm, int idx, struct pid *pid, struct named_dest *n,
                                bool *remote)
{
    *remote = false;
    return ident_known(vm, L, idx, pid) || find_target(L, vm, idx, pid, n, remote);
}

/* Like find_target, for the destination of a SEND, CAST or CALL at index 1. Also sets its `name_id`. */
static bool find_recipient(lua_State *L, struct vm *vm, enum msg_kind kind, struct pid *pid,
                           struct named_dest *n, bool *remote, uint32_t *name_id)
{
    struct rt *rt = vm->shared->rt;
    const GCstr *name = stack_string(L, 1);

    /* A supervisor may be waiting for this `init` or `terminate` before it starts the successor. */
    bool may_wait = kind != MSG_CALL || (vm->current->flags & (PROC_STARTED | PROC_EXITING)) == PROC_STARTED;

    bool is_table = !name && vm_check_named(L, 1, "dest", n);
    *remote = is_table && !named_dest_is_local(n, rt);
    *pid = PID_NONE;
    if (name && strdata(name)[0] != '<')
        *pid = names_route(&rt->names, strdata(name), name->len, may_wait, name_id);
    else if (is_table && !*remote)
        *pid = names_route(&rt->names, n->name, n->name_len, may_wait, name_id);

    return *remote || !pid_is_none(*pid) || find_target(L, vm, 1, pid, n, remote);
}

/* If `p` is a connection, lets it write its output soon. If much output is waiting, the sending handler's
 * time slice ends after its current message. The function is not inlined, so that it does not slow down a
 * send to a Lua process. */
static __attribute__((noinline)) void prepare_connection(struct vm *vm, struct proc *p, const struct msg *m)
{
    struct co *co = vm->running;
    bool should_yield = connection_is(p) && connection_expect_push(vm->thread, p, m->len);
    if (should_yield && co && (co->phase == PHASE_CAST || co->phase == PHASE_INFO))
        co->turns_left = 0;
}

/* Prepares the turn of a process on this worker, which is about to receive `m`. For a Lua process, prefetches
 * its coroutine, and copies the value at index 2. */
static inline void prepare_receiver(lua_State *L, struct vm *vm, const struct slot *slot, struct msg *m)
{
    /* acquire: as in proc_send_to_slot. A process of this thread never moves to another thread. */
    bool here = atomic_load_explicit(&slot->thread, memory_order_acquire) == vm->thread->index;
    struct proc *p = here ? slot->proc : NULL;
    if (!p)
        return;
    if (p->kind != &vm_kind) {
        prepare_connection(vm, p, m);
        return;
    }

    const struct co *co = p->kind_data;
    if (co) {
        __builtin_prefetch(co->L);
        __builtin_prefetch((const char *)co->L + 64);
    }

    ready_offer(L, vm, m, stack_get(L, 2));
}

/* Moves a newly encoded message from a reusable block to one without spare room, which is about half as
 * large. Returns `m` itself if it has no spare room, or if memory runs out. */
static __attribute__((noinline)) struct msg *shrink_to_fit(struct thread *t, struct msg *m)
{
    struct msg *fitted = m->flags & MSG_SMALL ? mem_alloc(sizeof *m + m->len) : NULL;
    if (!fitted)
        return m;

    ASSERT(m->data == m->bytes);
    memcpy(fitted, m, sizeof *m + m->len);
    fitted->flags &= (uint8_t)~MSG_SMALL;
    fitted->data = fitted->bytes;

    m->trace = NULL; /* `fitted` has taken the reference */
    thread_free_message(t, m);
    return fitted;
}

/* The fast path of send and cast, for a live process on this node. */
static int one_way_local(lua_State *L, struct vm *vm, struct slot *slot, struct msg *m)
{
    /* A thread keeps only THREAD_SPARES blocks for reuse, so spare room is wasted in a long mailbox. */
    if (table_messages(slot) > LONG_MAILBOX)
        m = shrink_to_fit(vm->thread, m);

    prepare_receiver(L, vm, slot, m);
    if (proc_send_to_slot(vm->thread, slot, &m))
        msg_free(m); /* the mailbox is full, and has counted the message as dropped */
    lj_gc_check(L);  /* the copy may be the only allocation of both processes */
    return pressure_after_send(L, vm, slot);
}

static bool begin_pause(lua_State *L, struct vm *vm, struct pid to, const struct named_dest *n,
                        uint32_t name_id)
{
    return vm->running && lua_isyieldable(L) && pressure_begin_pause(vm, to, n, name_id);
}

/* Gives way after a message that was sent straight to the process of an address. */
static int after_addressed(lua_State *L, struct vm *vm, struct pid receiver)
{
    struct slot *slot = rt_slot(vm->shared->rt, receiver);
    if (slot)
        return pressure_after_send(L, vm, slot);

    /* The local receiver has exited, so the message has been returned to the router. The sender yields,
     * because the router must run to close its route from the address to the exited process. */
    if (nodes_is_self(&vm->shared->rt->nodes, receiver.node) && vm->running)
        return wait_hand_over(L, vm);

    if (pressure_has_busy_remote(vm) && begin_pause(L, vm, receiver, NULL, 0))
        return wait_park(L);
    return wait_after_send(L, vm, receiver);
}

/* Gives way after a message that was sent to the router. `receiver` is PID_NONE if the address has no process. */
static int after_routed(lua_State *L, struct vm *vm, struct pid receiver)
{
    if ((!pid_is_none(receiver) && begin_pause(L, vm, receiver, NULL, 0)) ||
        begin_pause(L, vm, vm->router, NULL, 0))
        return wait_park(L);

    /* The router learns that it is busy only when it reads its mailbox. */
    const struct slot *router = rt_slot(vm->shared->rt, vm->router),
                      *slot = rt_slot(vm->shared->rt, receiver);
    bool is_behind =
        (router && table_bytes(router) > ROUTER_UNREAD_BYTES) || (slot && pressure_is_behind(slot));
    return is_behind && vm->running ? wait_hand_over(L, vm) : wait_after_send(L, vm, vm->router);
}

/* Sends or casts to an address. A message that is held back always goes through the router, because the route
 * may change before the message is released. */
static int one_way_to_address(lua_State *L, struct vm *vm, enum msg_kind kind)
{
    struct pid to;
    bool holds = vm->running && vm->running->holds_outgoing;
    if (!holds && address_route(L, vm, 1, kind, &to)) {
        struct msg *m = encode_message(L, vm->thread, 2, "message", 0, kind);
        m->trace = trace_ref(trace_current(vm));
        int err = address_post(vm, to, &m, address_note_sender(L, vm, 1));
        msg_free(m);

        /* A local error is a full mailbox, so the message is dropped. After a remote error, use the
         * router. */
        if (!err || nodes_is_self(&vm->shared->rt->nodes, to.node))
            return after_addressed(L, vm, to);
    }

    struct msg *m = address_forward(L, vm, 1, kind);
    m->trace = trace_ref(trace_current(vm));
    if (holds) {
        held_add(L, vm->running, &m, NULL);
        vm->running->output.last->addressee = address_known_pid(L, vm, 1);
        return 0;
    }

    (void)proc_send(vm->thread, &m);
    msg_free(m);
    return after_routed(L, vm, address_known_pid(L, vm, 1));
}

/* True if the destination is a name that looks like a child's path, such as "rooms/1". */
static bool is_path(lua_State *L, int idx)
{
    const char *name = lua_tostring(L, idx);
    return name && name[0] != '<' && strchr(name, '/');
}

/* Logs a message that was dropped because its destination is a path, at most once in PATH_WARNING_MS. This is
 * not an error, because a registered name may contain a slash too. */
__attribute__((cold)) static void warn_if_path(lua_State *L, struct vm *vm, int idx)
{
    struct rt *rt = vm->shared->rt;
    if (!is_path(L, idx) || env_now_ms(rt->env) < vm->next_path_warning_ms)
        return;

    vm->next_path_warning_ms = env_now_ms(rt->env) + PATH_WARNING_MS;
    log_warn(rt->log, "a message to an unregistered name was dropped; " PATH_ADVICE, "name",
             lua_tostring(L, idx), NULL);
}

static int one_way(lua_State *L, enum msg_kind kind)
{
    struct vm *vm = vm_state(L);
    struct pid to;
    struct named_dest n;
    bool remote = false;
    const struct proc *self = vm->current ? vm->current : vm_self(L);

    vm_check_count(L, kind == MSG_CAST ? "cast(dest, msg)" : "send(dest, msg)", 2);
    vm_check_effect(L, vm, kind == MSG_CAST ? "dozor.cast" : "dozor.send");

    bool known = ident_known(vm, L, 1, &to);
    if (!known && address_coerce(L, 1))
        return one_way_to_address(L, vm, kind);

    uint32_t name_id = 0;
    known = known || find_recipient(L, vm, kind, &to, &n, &remote, &name_id);
    struct msg *m = encode_message(L, vm->thread, 2, "message", 0, kind);
    if (!known) {
        msg_free(m);
        warn_if_path(L, vm, 1);
        return 0;
    }

    m->from = self->pid;
    m->to = to;
    m->name_id = name_id;
    if (vm->running)
        trace_attach(vm->running, m);

    if (vm->running && vm->running->holds_outgoing)
        return held_add(L, vm->running, &m, remote ? &n : NULL);

    struct rt *rt = vm->shared->rt;
    struct slot *slot = !remote && nodes_is_self(&rt->nodes, to.node) ? table_find(&rt->table, to) : NULL;
    if (slot)
        return one_way_local(L, vm, slot, m);

    bool is_on_other_node = remote || !nodes_is_self(&vm->shared->rt->nodes, to.node);
    int err = remote ? named_dest_send(&n, vm->thread, &m) : proc_send(vm->thread, &m);
    /* If the link to the other node is full, the sender waits for room. A sender that cannot wait gets an
     * error. */
    if (err == ERR_OVERLOADED && is_on_other_node && vm->running && lua_isyieldable(L))
        return unsent_park(L, &m, remote ? &n : NULL);

    if (err)
        msg_free(m);
    if (err == ERR_OVERLOADED && is_on_other_node) {
        unsent_push_refused(L);
        lua_pushvalue(L, 1);
        lua_setfield(L, -2, "dest");
        return lua_error(L);
    }

    if ((name_id || pressure_has_busy_remote(vm)) && begin_pause(L, vm, to, remote ? &n : NULL, name_id))
        return wait_park(L);
    return remote ? 0 : wait_after_send(L, vm, to);
}

static int send_(lua_State *L)
{
    return one_way(L, MSG_SEND);
}

static int cast(lua_State *L)
{
    return one_way(L, MSG_CAST);
}

static int raise_noproc(lua_State *L, int idx)
{
    lua_pushvalue(L, idx);
    if (lua_istable(L, idx))
        vm_push_error(L, ERR_NOPROC, "no process is registered under the given name");
    else
        vm_push_error(L, ERR_NOPROC, "no process is registered as %s%s", lua_tostring(L, idx),
                      is_path(L, idx) ? "; " PATH_ADVICE : "");

    lua_insert(L, -2);
    lua_setfield(L, -2, "dest");
    return lua_error(L);
}

/* Raises noconnection for a pid whose node is unknown to this host. */
static int raise_unreachable(lua_State *L, int idx)
{
    vm_push_error(L, ERR_NOCONNECTION, "%s", err_text(ERR_NOCONNECTION));
    lua_pushvalue(L, idx);
    lua_setfield(L, -2, "dest");
    return lua_error(L);
}

/* Sends a request to a name on another node, and suspends the process until the reply arrives. */
static int request_named(lua_State *L, const struct named_dest *n, struct msg **take, uint64_t timeout)
{
    struct vm *vm = vm_state(L);
    struct msg *m = *take;
    bool is_call = m->kind == MSG_CALL;
    m->from = vm->current->pid;
    if (is_call)
        activity_describe_name(vm, n);
    m->ref = vm_wait_reply(L, named_dest_placeholder(n, &vm->shared->rt->nodes), timeout);
    if (is_call)
        activity_note_call(vm, vm->running, false);

    int err = named_dest_send(n, vm->thread, take);
    if (!err && is_call)
        process_name_callee(vm->current->wait, n->node, n->node_len, n->name, n->name_len);
    if (!err)
        return wait_park(L);
    if (err == ERR_OVERLOADED && is_call)
        return unsent_park_request(L, take, n, timeout);

    vm_wait_abandon(L);
    msg_free(*take);
    *take = NULL;

    vm_push_error(L, err, "%s: %s", n->node, err_text(err));
    lua_pushstring(L, n->node);
    lua_setfield(L, -2, "node");
    return lua_error(L);
}

/* Runs the idle process's handler nested in this turn. If the handler does not reply immediately, the timeout
 * is started and the caller waits as it does for any other call. */
static int run_direct_call(lua_State *L, struct vm *vm, struct proc *idle, struct msg *m, bool shared,
                           uint64_t timeout)
{
    bool addressed = m->flags & MSG_ADDRESSED;
    m->from = vm->current->pid;
    m->to = idle->pid;
    m->ref = thread_next_ref(vm->thread);

    struct co *co = wait_begin(vm, WAIT_REPLY, m->ref, m->to, TIME_FOREVER);
    if (turn_call_direct(vm, idle, m, shared, 2))
        return wait_take_reply(L, vm);

    if (co->given) { /* the reply stays on the stack while the caller yields */
        co->given = false;
        co->self_ending = true;
        co->resume_with = RESUME_WITH_VALUES;
        lua_pushboolean(L, true);
        return lua_yield(L, 2);
    }

    if (vm->current->wait && !co->wait.woken) {
        process_time_wait(vm->thread, &co->wait, timeout);
        activity_note_call(vm, co, addressed);
    }
    co->resume_with = RESUME_WITH_REPLY;
    return wait_park(L);
}

/* Calls an idle process in the same Lua state. If possible, the request is copied instead of encoded. */
static int call_idle(lua_State *L, struct vm *vm, struct proc *idle, uint64_t timeout, uint8_t flags)
{
    bool shared = turn_takes_shared(idle) && turn_share(L, 2);
    struct msg *m = shared ? thread_new_message(vm->thread, MSG_CALL)
                           : encode_message(L, vm->thread, 2, "message", 0, MSG_CALL);
    if (!m)
        return vm_raise(L, ERR_NOMEM, "out of memory");

    m->flags |= flags;
    trace_attach(vm->running, m);
    return run_direct_call(L, vm, idle, m, shared, timeout);
}

#define ARG_AGE 6 /* of call_with */

static void set_deadline(lua_State *L, struct vm *vm, struct msg *m, uint64_t timeout_ns)
{
    uint64_t remaining_ms = timeout_ns / 1000000u;
    lua_Number given = lua_tonumber(L, ARG_AGE);
    uint32_t age_ms = given > 0 && given < INT32_MAX ? (uint32_t)given : 0;

    struct deadline deadline = deadline_of_timeout(age_ms + remaining_ms, remaining_ms);
    deadline.age_ms = age_ms;
    deadline_set(m, env_now_ms(vm->shared->rt->env), deadline);
}

/* Like vm_request, but for a call. core.call returns a simple reply directly, without core.result(). */
static int call_local(lua_State *L, struct vm *vm, struct msg **take, uint64_t timeout)
{
    struct msg *m = *take;
    bool addressed = m->flags & MSG_ADDRESSED;
    m->from = vm->current->pid;
    m->ref = thread_next_ref(vm->thread);

    struct co *co = wait_begin(vm, WAIT_REPLY, m->ref, m->to, timeout);
    co->resume_with = RESUME_WITH_REPLY;
    co->wait.addressed = addressed;
    if (addressed)
        set_deadline(L, vm, m, timeout);

    activity_note_call(vm, co, addressed);
    if (pid_eq(m->to, m->from))
        activity_examine(vm, co->proc);

    bool is_on_other_node = !nodes_is_self(&vm->shared->rt->nodes, m->to.node);
    int err = proc_send(vm->thread, take);
    if (err == ERR_OVERLOADED && is_on_other_node)
        return unsent_park_request(L, take, NULL, timeout);
    if (err != ERR_NOCONNECTION || !addressed)
        return err ? wait_not_sent(L, take, err) : wait_park(L);

    /* The address's node is not connected. The result is the same as for an address without a route. */
    co->resume_with = RESUME_WITH_NOTHING;
    vm_wait_abandon(L);
    msg_free(*take);
    return wait_not_begun(L);
}

/* Calls `to`, or `named` if that is not NULL. `flags` is MSG_ADDRESSED or 0. `code` is ACTIVATION_REQUEST or
 * 0. */
static inline int send_call(lua_State *L, struct vm *vm, struct pid to, const struct named_dest *named,
                            uint64_t timeout, uint8_t flags, uint16_t code, uint32_t name_id)
{
    bool has_age =
        flags && lua_gettop(L) >= ARG_AGE && !lua_isnil(L, ARG_AGE); /* a direct call would lose it */
    struct proc *idle = !named && !code && !has_age && L == vm->running->L ? turn_idle(vm, to) : NULL;
    if (idle)
        return call_idle(L, vm, idle, timeout, flags);

    struct msg *m = encode_message(L, vm->thread, 2, "message", 0, MSG_CALL);
    if (!named && (pid_is_none(to) || to.node == NODE_UNKNOWN)) {
        msg_free(m);
        return pid_is_none(to) ? raise_noproc(L, 1) : raise_unreachable(L, 1);
    }

    /* A process cannot call itself, because it could not reply while it waits. If a callback calls its own
     * address, the call is sent anyway, and the deadlock detector reports it. */
    if (!named && pid_eq(to, vm->current->pid) &&
        (!(flags & MSG_ADDRESSED) || (vm->current->flags & PROC_PLAIN))) {
        msg_free(m);
        return vm_raise_argument(L, "dest", "a process other than the caller", 1);
    }

    m->to = to;
    m->flags |= flags;
    m->activation = code;
    m->name_id = name_id;
    trace_attach(vm->running, m);
    return named ? request_named(L, named, &m, timeout) : call_local(L, vm, &m, timeout);
}

/* call(dest, message, timeout_ms) -> the reply and true, or nothing if the caller must use result(). Returns
 * nil and false without sending anything if the third argument is a table of options, if `dest` is an
 * address without a known route, or if a commit is due. */
static int call(lua_State *L)
{
    struct vm *vm = vm_state(L);
    struct pid to;
    struct named_dest n;
    bool remote = false;

    vm_check_effect(L, vm, "dozor.call");
    if (!wait_allowed(L, vm)) {
        if (wait_needs_commit(L, vm))
            return wait_not_begun(L);
        vm_check_wait(L, "call");
    }

    uint64_t timeout = CALL_TIMEOUT_NS;
    uint32_t given = tvalue_type(stack_get(L, 3));
    if (given == T_TABLE)
        return wait_not_begun(L);
    if (given != T_NIL)
        timeout = vm_check_time(L, 3, "timeout_ms", CALL_TIMEOUT_NS);

    if (ident_known(vm, L, 1, &to))
        return send_call(L, vm, to, NULL, timeout, 0, 0, 0);
    if (!address_coerce(L, 1)) {
        uint32_t name_id = 0;
        (void)find_recipient(L, vm, MSG_CALL, &to, &n, &remote, &name_id);
        return send_call(L, vm, to, remote ? &n : NULL, timeout, 0, 0, name_id);
    }

    if (!address_route(L, vm, 1, MSG_CALL, &to))
        return wait_not_begun(L);
    vm->running->called_ns = vm->thread->now_ns;
    vm->running->called_lapsed_ns = lease_lapsed_ns(vm->shared->rt);
    return send_call(L, vm, to, NULL, given != T_NIL ? timeout : ADDRESS_TIMEOUT_NS, MSG_ADDRESSED, 0, 0);
}

/* call_with(dest, message, timeout_ms, identified, addressed, age_ms) -> the same results as
 * call(). If `identified` is true, the message is { id =, message = }. If `addressed` is true, `dest` is an
 * address or the pid that an address was resolved to. `age_ms` is how long the call has already waited, and
 * `timeout_ms` is then what remains. */
static int call_with(lua_State *L)
{
    struct vm *vm = vm_state(L);
    struct pid to;
    struct named_dest n;
    bool remote = false;

    vm_check_wait(L, "call");
    uint64_t timeout = vm_check_time(L, 3, "timeout_ms", CALL_TIMEOUT_NS);
    uint16_t code = lua_toboolean(L, 4) ? ACTIVATION_REQUEST : 0;
    uint8_t flags = lua_toboolean(L, 5) ? MSG_ADDRESSED : 0;

    uint32_t name_id = 0;
    bool is_address = address_coerce(L, 1);
    if (!is_address && !ident_known(vm, L, 1, &to))
        (void)find_recipient(L, vm, MSG_CALL, &to, &n, &remote, &name_id);
    if (is_address && !address_route(L, vm, 1, MSG_CALL, &to))
        return wait_not_begun(L);

    return send_call(L, vm, to, remote ? &n : NULL, timeout, flags, code, name_id);
}

/* send_control(kind, dest, value, timeout_ms), then result(). Sends a STOP or GET_INFO. Returns false without
 * waiting if `dest` is an unknown name. */
static int send_control(lua_State *L)
{
    static const char *const kinds[] = {"stop", "info", NULL};
    struct pid to;
    struct named_dest n;
    bool remote;

    enum msg_kind kind = luaL_checkoption(L, 1, NULL, kinds) == 0 ? MSG_STOP : MSG_GET_INFO;
    vm_check_wait(L, kinds[kind == MSG_GET_INFO]);
    uint64_t timeout = vm_check_time(L, 4, "timeout_ms", CALL_TIMEOUT_NS);
    lua_settop(L, 3);

    if (!check_target(L, vm_state(L), 2, &to, &n, &remote)) {
        lua_pushboolean(L, false);
        return 1;
    }

    struct msg *m = encode_message(L, vm_thread(L), 3, "reason", 0, kind);
    m->to = to;
    if (kind == MSG_STOP)
        m->stop_code = stop_code(timeout == TIME_FOREVER ? timeout : timeout / 1000000u);
    return remote ? request_named(L, &n, &m, timeout) : vm_request(L, &m, timeout);
}

static int send_reply(lua_State *L, bool failed)
{
    struct vm *vm = vm_state(L);
    struct proc *self = vm_self(L);
    struct ref from;

    vm_check_effect(L, vm, failed ? "dozor.reply_error" : "dozor.reply");
    if (!vm_to_ref(L, 1, &from))
        return vm_raise_argument(L, "from", "the `from` value of a call", 1);

    struct msg *m = encode_message(L, vm->thread, 2, "reply", 0, MSG_REPLY);
    m->to = from.owner;
    m->from = self->pid;
    m->ref = from.num;
    if (failed) {
        m->flags |= MSG_FAILED;
        m->reply_type = REPLY_REFUSAL;
    }

    process_mark_if_delegated(vm->thread, self, m);
    if (vm->running && vm->running->holds_outgoing)
        return held_add(L, vm->running, &m, NULL);

    msg_free(calls_remove(&self->calls, from.owner, from.num));
    bool can_wait = vm->running && lua_isyieldable(L);
    if (!can_wait) {
        proc_send_must(vm->thread, m);
    } else if (unsent_reply(vm, vm->running, m)) {
        unsent_wait(vm);
        return wait_park(L);
    }

    return wait_after_send(L, vm, from.owner);
}

static int reply(lua_State *L)
{
    return send_reply(L, false);
}

/* reply_error(from, err): makes the call raise `err` in the caller. */
static int reply_error(lua_State *L)
{
    return send_reply(L, true);
}

/* The requests of proc/request.h that Lua code can send, each with the name used for it in error messages. */
#define REQUEST(name, call)                                                                                  \
    {                                                                                                        \
#name, call, REQ_##name                                                                              \
    }
static const struct {
    const char *name;
    const char *call;
    uint16_t code;
} requests[] = {
    REQUEST(START_CHILD, "supervisor.start_child"),
    REQUEST(TERMINATE_CHILD, "supervisor.terminate_child"),
    REQUEST(RESTART_CHILD, "supervisor.restart_child"),
    REQUEST(CHILDREN, "supervisor.children"),
    REQUEST(CHILD, "supervisor.child"),
    REQUEST(COUNT_CHILDREN, "supervisor.count_children"),
    REQUEST(STATS, "supervisor.stats"),
    REQUEST(IS_SUPERVISOR, "supervisor.is_running"),
    REQUEST(RETRY_PENDING, "retrying pending children"),
    REQUEST(STOP_CHILD, "supervisor.stop_child"),
    REQUEST(SELECT_NODE, "selecting a node"),
    REQUEST(PIN_CHILD, "request"),
    REQUEST(PIN_OF, "request"),
    REQUEST(MATCH_WHERE, "request"),
    REQUEST(STAYS_STOPPED, "request"),
    REQUEST(CHILD_DETAILS, "request"),
    REQUEST(LISTED_SPEC, "request"),
    REQUEST(UPDATE, "supervisor.update"),
    REQUEST(PROTECT_SUPERVISORS, "request"),
    REQUEST(KEEP_SOCKET, "request"),
    REQUEST(HAND_OVER, "request"),
    REQUEST(REPLACE_HANDLER, "request"),
    REQUEST(READ_BODY, "request"),
    REQUEST(CLUSTER_START, "cluster.start"),
    REQUEST(CLUSTER_STOP, "cluster.stop"),
    REQUEST(CLUSTER_NODES, "cluster.nodes"),
    REQUEST(CLUSTER_NODE, "cluster.node"),
    REQUEST(CLUSTER_DIAL, "request"),
    REQUEST(CLUSTER_CONNECT, "cluster.connect"),
    REQUEST(CLUSTER_STATUS, "cluster.status"),
    REQUEST(GLOBAL_REGISTER, "global.register"),
    REQUEST(GLOBAL_UNREGISTER, "global.unregister"),
    REQUEST(GLOBAL_NAMES, "global.names"),
    REQUEST(SUPERVISORS, "supervisor.list"),
    REQUEST(STATS_HOST, "request"),
    REQUEST(ON_SHUTDOWN, "on_shutdown"),
    REQUEST(LOG_LINES, "request"),
    REQUEST(DRAIN, "request"),
    REQUEST(PROCESSES, "request"),
    REQUEST(RUNNING, "request"),
    REQUEST(DUMP, "request"),
    REQUEST(SUPERSEDE, "request"),
    REQUEST(EVENT, "request"),
    REQUEST(SUBSCRIBE, "request"),
    REQUEST(HISTORY, "request"),
    REQUEST(ENDED_ROOTS, "request"),
    REQUEST(ROOT_ENDED, "request"),
    REQUEST(ACTIVITY, "request"),
    REQUEST(REFUSE_CALL, "request"),
};
#define REQUESTS (sizeof requests / sizeof requests[0])

/* request_codes() -> { START_CHILD = 1, ... } */
static int request_codes(lua_State *L)
{
    lua_createtable(L, 0, REQUESTS);
    for (size_t i = 0; i < REQUESTS; i++) {
        lua_pushinteger(L, requests[i].code);
        lua_setfield(L, -2, requests[i].name);
    }
    return 1;
}

static const char *call_of(uint16_t code)
{
    size_t i = 0;
    while (i < REQUESTS && requests[i].code != code)
        i++;
    return i < REQUESTS ? requests[i].call : "request";
}

/* request(dest, code, value, timeout_ms, functions), then result(). */
static int request(lua_State *L)
{
    struct pid to;
    struct named_dest n;
    bool remote;

    uint16_t code = (uint16_t)luaL_checkint(L, 2);
    vm_check_effect(L, vm_state(L), call_of(code));
    vm_check_wait(L, call_of(code));
    uint64_t timeout = vm_check_time(L, 4, "timeout_ms", TIME_FOREVER);
    unsigned flags = lua_toboolean(L, 5) ? ENCODE_FUNCTIONS : 0;
    lua_settop(L, 3);

    if (!check_target(L, vm_state(L), 1, &to, &n, &remote))
        return raise_noproc(L, 1);
    if (!remote)
        start_check_request(L, to, code);

    if (remote || !nodes_is_self(&vm_rt(L)->nodes, to.node))
        /* Other nodes reject functions, and the name may have moved since the Lua wrapper checked it. */
        flags = 0;

    struct msg *m = encode_message(L, vm_thread(L), 3, "argument", flags, MSG_REQUEST);
    m->to = to;
    m->operation = code;
    if (flags)
        function_hold(L, to);
    return remote ? request_named(L, &n, &m, timeout) : vm_request(L, &m, timeout);
}

const luaL_Reg lib_message[] = {
    {"send_control", send_control},     {"reply", reply},
    {"reply_error", reply_error},       {"request", request},
    {"request_codes", request_codes},   {"call_with", call_with},
    {"hold_outgoing", hold_outgoing},   {"retain_outgoing", retain_outgoing},
    {"flush_outgoing", flush_outgoing}, {"set_effect_hook", set_effect_hook},
    {"check_effect", check_effect},     {NULL, NULL},
};

INSIDE_FUNCTION(send_)
INSIDE_FUNCTION(cast)
INSIDE_FUNCTION(call)

const luaL_Reg lib_message_inside[] = {
    {"send", inside_send_},
    {"cast", inside_cast},
    {"call", inside_call},
    {NULL, NULL},
};
