#include "vm/process/lib_address.h"

#include <lj_tab.h>
#include <string.h>

#include "base/err.h"
#include "proc/loss.h"
#include "vm/codec/encode.h"
#include "vm/state/error.h"
#include "vm/codec/ident.h"
#include "vm/process/pressure.h"
#include "vm/state/lib.h"

bool address_coerce(lua_State *L, int idx)
{
    const GCstr *s = stack_string(L, idx);
    if (s)
        return s->len > 2 && strdata(s)[0] == '<' && strdata(s)[1] == '@';

    if (!luaL_callmeta(L, idx, "__address"))
        return false;
    lua_replace(L, idx);
    return stack_string(L, idx) != NULL;
}

static bool find_shared(lua_State *L, struct vm *vm, int idx, struct address_target *target)
{
    size_t len;
    const char *address = luaL_checklstring(L, idx, &len);
    return addresses_find(&vm->shared->rt->addresses, address, len, target);
}

struct pid address_known_pid(lua_State *L, struct vm *vm, int idx)
{
    struct address_target target;
    return find_shared(L, vm, idx, &target) ? target.pid : PID_NONE;
}

bool address_route(lua_State *L, struct vm *vm, int idx, enum msg_kind kind, struct pid *pid)
{
    /* While the router has unread messages, a direct send could overtake an earlier one. */
    const struct slot *router = table_find(&vm->shared->rt->table, vm->router);
    if (!router || !vm->routes || table_messages(router) > 0)
        return false;

    const GCstr *address = stack_string(L, idx);
    const TValue *route = lj_tab_getstr((GCtab *)(uintptr_t)vm->route_table, (GCstr *)(uintptr_t)address);
    if (!route || route->u64 == TVALUE_NIL) {
        struct address_target target;
        if (kind != MSG_CALL ||
            !addresses_find(&vm->shared->rt->addresses, strdata(address), address->len, &target))
            return false;
        *pid = target.pid;
        return true;
    }

    stack_push(L, route->u64);
    int top = lua_gettop(L);
    bool found = ident_known(vm, L, top, pid);
    if (!found && (found = vm_to_pid(L, top, pid)))
        ident_learn(vm, L, top, *pid);
    lua_pop(L, 1);
    return found;
}

int address_post(struct vm *vm, struct pid to, struct msg **take, uint64_t sender_note)
{
    struct msg *m = *take;
    m->flags |= MSG_ADDRESSED;
    m->from = vm->router;
    m->to = to;
    m->ref = thread_next_ref(vm->thread);
    m->queued_ms = (uint32_t)env_now_ms(vm->shared->rt->env);

    if (sender_note)
        tap_copy_note(vm->shared->rt, sender_note, m->ref);
    return proc_send(vm->thread, take);
}

/* Spawns the internal process `name` (such as "@router") on this worker, without waiting for it to start. */
static struct pid launch_named(lua_State *L, struct vm *vm, const char *name, bool is_essential)
{
    struct pid pid = PID_NONE;
    struct spawn spawn = {.what = SPAWN_BEHAVIOR,
                          .flags = SPAWN_HIDDEN | (is_essential ? SPAWN_ESSENTIAL : 0),
                          .name = {name, strlen(name)},
                          .timeout_ms = TIME_FOREVER};

    struct msg *m = spawn_hold(&spawn);
    int err = m ? spawn_send(vm->thread, vm->thread->index, &m, &pid) : ERR_NOMEM;
    msg_free(m);
    if (err)
        vm_raise(L, err, "%s", err_text(err));
    return pid;
}

/* Returns this worker's router, and spawns it if necessary. This function must not wait for the router to
 * start, because a luv callback may send to an address and cannot wait. */
static struct pid router_of(lua_State *L, struct vm *vm)
{
    if (pid_is_none(vm->router))
        vm->router = launch_named(L, vm, "@router", true);
    return vm->router;
}

struct msg *address_forward(lua_State *L, struct vm *vm, int idx, enum msg_kind kind)
{
    struct pid router = router_of(L, vm);
    lua_settop(L, idx + 1);
    lua_createtable(L, 0, 3);

    struct buf *value = encode_scratch(vm);
    encode_value(L, idx + 1, "message", 0, value);
    lua_pushlstring(L, (const char *)value->data, value->len);
    lua_setfield(L, -2, "bytes");

    lua_pushvalue(L, idx);
    lua_setfield(L, -2, "address");
    lua_pushboolean(L, kind == MSG_CAST);
    lua_setfield(L, -2, "is_cast");
    if (tap_is_open(vm->shared->rt)) {
        lua_pushnumber(L, (lua_Number)address_note_sender(L, vm, idx));
        lua_setfield(L, -2, "number");
    }

    struct msg *m = encode_message(L, vm->thread, lua_gettop(L), "message", 0, MSG_SEND);
    m->to = router;
    m->from = vm->current->pid;
    return m;
}

/* --- Lua functions for the router and the coordinator --- */

/* launch(name, is_essential): spawns the internal process `name` without waiting for it to start. */
static int launch(lua_State *L)
{
    (void)launch_named(L, vm_state(L), luaL_checkstring(L, 1), lua_toboolean(L, 2));
    return 0;
}

/* router() -> the pid of this worker's router, which is started if necessary */
static int router(lua_State *L)
{
    vm_push_pid(L, router_of(L, vm_state(L)));
    return 1;
}

/* routes() -> a new route table (address -> pid or false), which address_route uses from now on */
static int routes(lua_State *L)
{
    lua_newtable(L);
    lua_pushvalue(L, -1);
    vm_state(L)->route_table = lua_topointer(L, -1);
    vm_state(L)->routes = luaL_ref(L, LUA_REGISTRYINDEX);
    return 1;
}

/* find_route(address) -> the pid, worker and lease in the host's table, or nothing */
static int find_route(lua_State *L)
{
    struct address_target target;
    if (!find_shared(L, vm_state(L), 1, &target))
        return 0;

    vm_push_pid(L, target.pid);
    lua_pushnumber(L, target.worker);
    lua_pushnumber(L, (lua_Number)target.lease);
    return 3;
}

/* put_route(address, pid, worker, lease) -> true if the host's table has a new entry for another node */
static int put_route(lua_State *L)
{
    struct rt *rt = vm_rt(L);
    size_t len;
    const char *address = luaL_checklstring(L, 1, &len);
    struct address_target target = {.pid = vm_check_pid(L, 2),
                                    .worker = (uint32_t)luaL_checkint(L, 3),
                                    .lease = (uint64_t)luaL_optnumber(L, 4, 0)};

    bool is_new = addresses_put(&rt->addresses, address, len, target);
    lua_pushboolean(L, is_new && !nodes_is_self(&rt->nodes, target.pid.node));
    return 1;
}

/* drop_route(address, pid): removes the address from the host's table, if it leads to that pid. */
static int drop_route(lua_State *L)
{
    size_t len;
    const char *address = luaL_checklstring(L, 1, &len);
    addresses_drop(&vm_rt(L)->addresses, address, len, vm_check_pid(L, 2));
    return 0;
}

/* drop_routes_to(node): removes the processes of a node from the host's table. */
static int drop_routes_to(lua_State *L)
{
    addresses_drop_node(&vm_rt(L)->addresses, luaL_checkstring(L, 1));
    return 0;
}

/* has_taken_all(pid) -> true if the local process has taken every message that was sent to it */
static int has_taken_all(lua_State *L)
{
    struct pid pid = vm_check_pid(L, 1);
    const struct slot *slot = rt_slot(vm_rt(L), pid);
    /* A process that is ending may be returning its messages, or have left the slot to another one. */
    lua_pushboolean(L, slot && table_messages(slot) == 0 && !table_is_ending(&vm_rt(L)->table, pid));
    return 1;
}

/* Takes ownership of the message, which may be NULL, and pushes the result of `post`. */
static int post_to(lua_State *L, struct pid to, struct msg *m, uint64_t sender_note)
{
    struct vm *vm = vm_state(L);
    int err = m ? address_post(vm, to, &m, sender_note) : ERR_NOMEM;
    msg_free(m);
    lua_pushboolean(L, !err || (err == ERR_OVERLOADED && nodes_is_self(&vm->shared->rt->nodes, to.node)));
    return 1;
}

/* post(pid, is_cast, bytes, trace, number) -> false if the pid's node is not connected or its link is full, otherwise
 * true. Sends an encoded message without yielding. As with any cast, a full mailbox drops the message.
 * `trace` is the text form of the message's context, if it has one. `number` may be that of a note of its sender
 * (tap.h). */
static int post(lua_State *L)
{
    struct pid to = vm_check_pid(L, 1);
    size_t len;
    const char *bytes = luaL_checklstring(L, 3, &len);

    struct msg *m = msg_new_copy(lua_toboolean(L, 2) ? MSG_CAST : MSG_SEND, (const uint8_t *)bytes, len);
    if (m && lua_type(L, 4) == LUA_TSTRING)
        m->trace = trace_parse(lua_tostring(L, 4), lua_objlen(L, 4));
    return post_to(L, to, m, tap_is_open(vm_rt(L)) ? (uint64_t)lua_tonumber(L, 5) : 0);
}

/* busy_length(pid) -> the number of messages in the mailbox, and whether the mailbox is nearly full. Returns
 * nothing if senders need not pause for that mailbox (cluster/busy.h), or if this node is stopping. */
static int busy_length(lua_State *L)
{
    struct busy busy = pressure_examine(vm_state(L), vm_check_pid(L, 1));
    if (busy.length == 0 || rt_is_stopping(vm_rt(L)))
        return 0;

    lua_pushnumber(L, busy.length);
    lua_pushboolean(L, busy.is_nearly_full);
    return 2;
}

/* set_router_queues(length, is_nearly_full) records the state of the router's queues. While `length` is not
 * 0, processes that send through the router pause. */
static int set_router_queues(lua_State *L)
{
    vm_state(L)->router_queues =
        (struct busy){.length = (uint32_t)luaL_checknumber(L, 1), .is_nearly_full = lua_toboolean(L, 2)};
    return 0;
}

/* Sends the value at index 1 as a wakeup with this code, and pushes the result of `post`. */
static int post_wakeup_to(lua_State *L, struct pid to, enum activation_code code)
{
    struct vm *vm = vm_state(L);
    (void)router_of(L, vm);
    struct msg *m = encode_message(L, vm->thread, 1, "wakeup", 0, MSG_CAST);
    m->activation = code;
    return post_to(L, to, m, 0);
}

/* post_wakeup(address, pid) -> like post, for ACTIVATION_DELIVER. The default pid is the one in the host's table. */
static int post_wakeup(lua_State *L)
{
    struct address_target target;
    if (!lua_isnoneornil(L, 2))
        target.pid = vm_check_pid(L, 2);
    else if (!find_shared(L, vm_state(L), 1, &target))
        return 0;
    return post_wakeup_to(L, target.pid, ACTIVATION_DELIVER);
}

/* post_offer(offer, pid) -> like post, for ACTIVATION_OFFER */
static int post_offer(lua_State *L)
{
    return post_wakeup_to(L, vm_check_pid(L, 2), ACTIVATION_OFFER);
}

/* post_marker(pid, worker) -> true if the marker was sent. `pid` is a process that has exited on `worker`.
 * The marker returns to the router after all earlier unhandled messages to that process have returned. */
static int post_marker(lua_State *L)
{
    static const uint8_t nil[] = {0xc0};
    struct vm *vm = vm_state(L);
    struct pid to = vm_check_pid(L, 1);
    uint16_t worker = (uint16_t)luaL_checkint(L, 2);

    struct msg *m = msg_new_copy(MSG_SEND, nil, sizeof nil);
    if (m) {
        m->flags = MSG_ADDRESSED;
        m->from = vm->router;
        m->to = to;
        m->return_thread = worker;
    }

    int err = m ? proc_send(vm->thread, &m) : ERR_NOMEM;
    msg_free(m);
    lua_pushboolean(L, !err);
    return 1;
}

/* is_connected(pid) -> true if the pid's node is this node, or is connected and not suspect */
static int is_connected(lua_State *L)
{
    const struct nodes *nodes = &vm_rt(L)->nodes;
    struct pid pid = vm_check_pid(L, 1);
    lua_pushboolean(L, nodes_is_connected(nodes, pid.node));
    return 1;
}

/* abandon_calls(pid): fails this worker's pending calls by address to the pid's node, with noconnection. */
static int abandon_calls(lua_State *L)
{
    struct pid pid = vm_check_pid(L, 1);
    if (pid.node != NODE_UNKNOWN)
        loss_of_addressed_calls(vm_thread(L), nodes_resolve(&vm_rt(L)->nodes, pid.node));
    return 0;
}

/* worker_of(pid) -> the thread of a local process, or nothing if the process has exited */
static int worker_of(lua_State *L)
{
    const struct slot *slot = rt_slot(vm_rt(L), vm_check_pid(L, 1));
    if (!slot)
        return 0;
    /* relaxed: a process never moves to another thread. */
    lua_pushinteger(L, (lua_Integer)atomic_load_explicit(&slot->thread, memory_order_relaxed));
    return 1;
}

/* called_at() -> the time, as in now(), at which the running process began its last call to an address, and
 * lapsed_ms() at that time */
static int called_at(lua_State *L)
{
    const struct co *co = vm_state(L)->running;
    lua_pushnumber(L, co ? (lua_Number)(co->called_ns / 1000000u) : 0);
    lua_pushnumber(L, co ? (lua_Number)(co->called_lapsed_ns / 1000000u) : 0);
    return 2;
}

/* last_callee() -> the pid that the running process has called in its last wait */
static int last_callee(lua_State *L)
{
    const struct co *co = vm_state(L)->running;
    if (!co)
        return 0;
    vm_push_pid(L, co->wait.target);
    return 1;
}

const luaL_Reg lib_address[] = {
    {"launch", launch},
    {"router", router},
    {"routes", routes},
    {"find_route", find_route},
    {"put_route", put_route},
    {"drop_route", drop_route},
    {"drop_routes_to", drop_routes_to},
    {"has_taken_all", has_taken_all},
    {"post", post},
    {"busy_length", busy_length},
    {"set_router_queues", set_router_queues},
    {"post_wakeup", post_wakeup},
    {"post_offer", post_offer},
    {"post_marker", post_marker},
    {"is_connected", is_connected},
    {"abandon_calls", abandon_calls},
    {"worker_of", worker_of},
    {"called_at", called_at},
    {"last_callee", last_callee},
    {NULL, NULL},
};
