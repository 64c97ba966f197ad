/* program.c - gives Lua access to the modules, functions and behaviours of the embedding program. */
#include <stdio.h>

#include "base/err.h"
#include "proc/spawn.h"
#include "sched/carrier.h"
#include "vm/codec/decode.h"
#include "vm/codec/encode.h"
#include "vm/state/error.h"
#include "vm/codec/ident.h"
#include "vm/state/lib.h"
#include "vm/state/state.h"

/* Encodes the arguments one by one, because collecting them in a table would lose trailing nils. */
static void encode_arguments(lua_State *L, int count, struct buf *out)
{
    struct build b;
    char what[32];
    build_init(&b, out);
    build_array(&b, (uint32_t)count);
    if (build_done(&b))
        vm_raise(L, ERR_NOMEM, "out of memory");

    for (int i = 1; i <= count; i++) {
        snprintf(what, sizeof what, "argument %d", i);
        encode_value(L, i, what, 0, out);
    }
}

/* Raises the message that the C function returned in `value`, or else the description of its error code. */
static int raise_failure(lua_State *L, int err, const struct buf *value)
{
    struct read r;
    const char *text;
    size_t len;
    read_init(&r, value->data, value->len);

    bool known = err_from_name(err_name(err)) == err;
    if (read_string(&r, &text, &len) == OK)
        lua_pushlstring(L, text, len);
    else if (known)
        lua_pushstring(L, err_text(err));
    else
        lua_pushfstring(L, "a C function failed with return code %d", err);

    if (known)
        return vm_raise(L, err, "%s", lua_tostring(L, -1));
    return luaL_error(L, "%s", lua_tostring(L, -1));
}

static int call(lua_State *L)
{
    struct vm_shared *shared = vm_shared_of(L);
    struct buf *value = encode_scratch(vm_state(L));
    encode_arguments(L, lua_gettop(L), value);

    vm_note_needs_host(L); /* the function may use its host, which a check never starts */
    int err = shared->call_function(shared->ctx, lua_touserdata(L, lua_upvalueindex(1)), value);
    if (err)
        return raise_failure(L, err, value);

    if (!value->len)
        return 0;
    luaL_checkstack(L, 4, "result");
    decode_value(L, value->data, value->len, 0);
    return 1;
}

/* The module loader for a registered C function. `require` returns the function itself. */
static int give(lua_State *L)
{
    lua_pushvalue(L, lua_upvalueindex(1));
    return 1;
}

/* An entry of package.loaders that finds the modules registered by the program. */
static int find_module(lua_State *L)
{
    size_t len;
    struct vm_module module;
    const char *name = luaL_checklstring(L, 1, &len);
    struct vm_shared *shared = vm_shared_of(L);
    if (!shared->find_module || !shared->find_module(shared->ctx, name, len, &module)) {
        lua_pushfstring(L, "\n\tno module '%s' in the host program", name);
        return 1;
    }

    worker_pin(worker_of_thread(vm_thread(L)));
    if (module.open) {
        lua_pushcfunction(L, module.open);
        return 1;
    }

    lua_pushlightuserdata(L, module.function);
    lua_pushcclosure(L, call, 1);
    lua_pushcclosure(L, give, 1);
    return 1;
}

/* pin_worker() keeps the worker on its OS thread from now on */
static int pin_worker(lua_State *L)
{
    worker_pin(worker_of_thread(vm_thread(L)));
    return 0;
}

/* --- C behaviours that are durable or are units of failover --- */

static void set_unless_zero(lua_State *L, const char *key, uint64_t value)
{
    if (value == 0)
        return;
    lua_pushnumber(L, (lua_Number)value);
    lua_setfield(L, -2, key);
}

/* describe_native(name) -> { version =, durable =, backoff =, [step] = true if that callback exists }, or
 * nothing if no C behaviour has this name */
static int describe_native(lua_State *L)
{
    size_t len;
    struct vm_native native;
    const char *name = luaL_checklstring(L, 1, &len);
    struct vm_shared *shared = vm_shared_of(L);
    if (!shared->describe_native || !shared->describe_native(shared->ctx, name, len, &native))
        return 0;

    lua_createtable(L, NATIVE_STEPS, 2);
    for (int step = 0; step < NATIVE_STEPS; step++) {
        lua_pushboolean(L, native.has[step]);
        lua_rawseti(L, -2, step);
    }

    lua_pushnumber(L, native.version);
    lua_setfield(L, -2, "version");
    lua_pushboolean(L, native.has[NATIVE_SAVE]);
    lua_setfield(L, -2, "durable");

    lua_createtable(L, 0, 2);
    set_unless_zero(L, "first_ms", native.backoff_first_ms);
    set_unless_zero(L, "max_ms", native.backoff_max_ms);
    lua_setfield(L, -2, "backoff");

    if (native.indexes_len) {
        decode_value(L, native.indexes, native.indexes_len, 0);
        lua_setfield(L, -2, "indexes");
    }
    if (native.history_len) {
        decode_value(L, native.history, native.history_len, 0);
        lua_setfield(L, -2, "history");
    }
    return 1;
}

/* Reads a dozor.Delivery. The table keeps the id's string alive. */
static void read_delivery(lua_State *L, int index, struct vm_native_call *call)
{
    lua_getfield(L, index, "id");
    lua_getfield(L, index, "attempt");
    lua_getfield(L, index, "enqueued_at");
    call->delivery_id = lua_tostring(L, -3);
    call->attempt = (uint64_t)lua_tointeger(L, -2);
    call->enqueued_at_ms = (uint64_t)lua_tonumber(L, -1);
    lua_pop(L, 3);
}

/* run_native(step, argument, token, name | from | delivery | version) -> the callback's result code, the value
 * that it built, and the list of its actions, if any. Returns nil and a message if the callback failed. */
static int run_native(lua_State *L)
{
    struct vm *vm = vm_state(L);
    struct proc *self = vm_self(L);
    int step = luaL_checkint(L, 1);
    luaL_argcheck(L, vm->shared->run_native && step >= 0 && step < NATIVE_STEPS, 1, "unknown step");

    struct vm_native_call call = {.step = (enum vm_native_step)step, .token = (uint64_t)lua_tonumber(L, 3)};
    lua_settop(L, 4);
    if (step == NATIVE_INIT)
        call.name = luaL_checkstring(L, 4);
    else if (step == NATIVE_UPGRADE)
        call.version = (uint32_t)lua_tointeger(L, 4);
    else if (step == NATIVE_CAST && lua_istable(L, 4))
        read_delivery(L, 4, &call);
    else if (step == NATIVE_CALL && !vm_to_ref(L, 4, &call.from))
        return vm_raise_argument(L, "from", "the `from` of a call", 4);

    call.value = encode_scratch(vm);
    if (step == NATIVE_INIT)
        encode_args(L, 2, "args", 0, call.value);
    else
        encode_value(L, 2, "message", 0, call.value);

    int result = vm->shared->run_native(vm->shared->ctx, vm->thread, self, &call);
    if (result < 0) {
        lua_pushnil(L);
        if (call.value->len)
            lua_pushlstring(L, (const char *)call.value->data, call.value->len);
        else
            lua_pushstring(L, err_text(result));
        return 2;
    }

    lua_pushinteger(L, result);
    return 1 + (call.value->len ? decode_args(L, call.value->data, call.value->len, 0) : 0);
}

/* gateway() -> the pid of the process that sends to addresses for C code; nil if there is none. */
static int gateway(lua_State *L)
{
    struct vm_shared *shared = vm_shared_of(L);
    vm_push_pid(L, shared->gateway ? shared->gateway(shared->ctx) : PID_NONE);
    return 1;
}

#define EXPORT(name) (lua_pushinteger(L, name), lua_setfield(L, -2, #name))

/* constants() -> { SPAWN_LINK = 1, ... } */
static int constants(lua_State *L)
{
    lua_newtable(L);
    EXPORT(SPAWN_LINK), EXPORT(SPAWN_MONITOR), EXPORT(SPAWN_HIDDEN), EXPORT(SPAWN_OWN_WORKER);
    EXPORT(SPAWN_SERVICE), EXPORT(SPAWN_ESSENTIAL), EXPORT(SPAWN_COMPUTE), EXPORT(SPAWN_MEMBER);
    EXPORT(ACTIVATION_LOAD), EXPORT(ACTIVATION_TIMER), EXPORT(ACTIVATION_STAY), EXPORT(ACTIVATION_COMMIT),
        EXPORT(ACTIVATION_DELIVER);
    EXPORT(ACTIVATION_RESUME), EXPORT(ACTIVATION_SLEEP), EXPORT(ACTIVATION_CHECKPOINT);
    EXPORT(NATIVE_INIT), EXPORT(NATIVE_CALL), EXPORT(NATIVE_CAST), EXPORT(NATIVE_INFO);
    EXPORT(NATIVE_TERMINATE), EXPORT(NATIVE_SAVE), EXPORT(NATIVE_RESTORE), EXPORT(NATIVE_UPGRADE);
    EXPORT(NATIVE_END_TURN), EXPORT(NATIVE_IS_WAITING), EXPORT(NATIVE_NO_REPLY), EXPORT(NATIVE_UNHANDLED);
    EXPORT(NATIVE_HAS_TIMER);
    return 1;
}

const luaL_Reg lib_program[] = {{"find_module", find_module},
                                {"describe_native", describe_native},
                                {"run_native", run_native},
                                {"gateway", gateway},
                                {"constants", constants},
                                {"pin_worker", pin_worker},
                                {NULL, NULL}};
