/* supervisor.c - Lua functions for supervisors and node selectors. A spec is encoded as plain data,
 * except that its functions are encoded as references. */

#include "base/err.h"
#include "base/hash.h"
#include "supervisor/driver.h"
#include "supervisor/machine/selector.h"
#include "supervisor/selectors.h"
#include "vm/codec/encode.h"
#include "vm/state/error.h"
#include "vm/codec/function.h"
#include "vm/codec/ident.h"
#include "vm/state/lib.h"
#include "vm/process/lib_wait.h"
#include "vm/process/start.h"
#include "vm/state/state.h"

/* Spawns a supervisor with the spec at index 1. */
static int spawn_with_spec(lua_State *L, struct pid coordinator, uint32_t flags)
{
    struct msg *spec = encode_message(L, vm_thread(L), 1, "spec", ENCODE_FUNCTIONS, MSG_SEND);
    struct spawn s = {.what = SPAWN_SUPERVISOR,
                      .flags = flags,
                      .timeout_ms = TIME_FOREVER,
                      .spec = spec->data,
                      .spec_len = spec->len,
                      .coordinator = coordinator};

    struct msg *m = spawn_hold(&s);
    msg_free(spec);
    return start_on_this_worker(L, m, 0);
}

/* spawn_supervisor(spec, is_dynamic, is_retry), then result() -> the supervisor's pid */
static int spawn_supervisor(lua_State *L)
{
    vm_check_wait(L, "supervisor.start");
    uint32_t flags = lua_toboolean(L, 2) ? SPAWN_DYNAMIC : 0;
    if (lua_toboolean(L, 3))
        flags |= SPAWN_BY_UPDATE;
    return spawn_with_spec(L, PID_NONE, flags);
}

/* spawn_share(spec, coordinator, "units" | "tree"), then result() -> pid; see supervisor/machine/units.h */
static int spawn_share(lua_State *L)
{
    static const char *const modes[] = {"units", "tree", NULL};
    struct pid coordinator;
    vm_check_wait(L, "supervisor.start_shared");
    if (!vm_to_pid(L, 2, &coordinator))
        return vm_raise_argument(L, "coordinator", "a pid", 2);
    return spawn_with_spec(L, coordinator, luaL_checkoption(L, 3, NULL, modes) == 1 ? SPAWN_TREE_AS_UNIT : 0);
}

/* set_config_position(root, position); see driver_set_config_position */
static int set_config_position(lua_State *L)
{
    struct pid root;
    lua_Integer position = lua_tointeger(L, 2);
    if (!vm_to_pid(L, 1, &root))
        return vm_raise_argument(L, "root", "a pid", 1);
    if (position < 1 || position > UINT32_MAX)
        return vm_raise_argument(L, "position", "a positive integer", 2);

    driver_set_config_position(vm_thread(L)->rt, root, (uint32_t)position);
    return 0;
}

/* rendezvous(key, nodes) -> the id that the selector "hash" chooses for the key; nil for an empty list. */
static int rendezvous(lua_State *L)
{
    size_t len;
    const char *text = luaL_checklstring(L, 1, &len);
    uint64_t key = hash_fnv64(text, len), best_score = 0;
    luaL_checktype(L, 2, LUA_TTABLE);

    /* Index 3 holds the best node so far. */
    lua_settop(L, 2);
    lua_pushnil(L);
    for (int i = 1, count = (int)lua_objlen(L, 2); i <= count; i++) {
        lua_rawgeti(L, 2, i);
        if (lua_type(L, -1) != LUA_TSTRING)
            return vm_raise_argument(L, "nodes", "a list of node ids", 2);

        text = lua_tolstring(L, -1, &len);
        uint64_t score = selector_score(key, hash_fnv64(text, len));
        if (i == 1 || score > best_score) {
            best_score = score;
            lua_replace(L, 3);
        } else {
            lua_pop(L, 1);
        }
    }
    return 1;
}

/* register_selector(name, fn) -> true, or false when the name is taken by another function. */
static int register_selector(lua_State *L)
{
    size_t len;
    uint8_t bytes[VM_FUNCTION_BYTES];
    const char *name = luaL_checklstring(L, 1, &len);
    struct selectors *selectors = vm_shared_of(L)->selectors;
    luaL_checktype(L, 2, LUA_TFUNCTION);

    vm_function_ref(L, 2, bytes);
    struct sup_function function = function_parse(bytes);
    int err = selectors ? selectors_register(selectors, name, len, &function) : OK;
    if (err && err != ERR_EXIST)
        return vm_raise(L, err, "%s", err_text(err));

    if (!err) { /* a selector is never unregistered, so keep its function alive forever */
        lua_pushvalue(L, 2);
        luaL_ref(L, LUA_REGISTRYINDEX);
    }

    lua_pushboolean(L, err == OK);
    return 1;
}

/* load() -> this node's load (the sum of its children's weights), and the node's capacity if one is set */
static int load(lua_State *L)
{
    const struct table *table = &vm_rt(L)->table;
    int64_t capacity = table_capacity(table);
    lua_pushnumber(L, (lua_Number)table_weights(table));
    if (capacity == NO_CAPACITY)
        return 1;
    lua_pushnumber(L, (lua_Number)capacity);
    return 2;
}

/* add_load(change [, weight]) adds `change` to this node's load, and returns nothing. `weight` is the full
 * weight of the child that needs the room. If `weight` is positive and `change` does not fit into the node's
 * capacity, the load stays unchanged, and the function returns an encoded error that names `weight`. */
static int add_load(lua_State *L)
{
    struct rt *rt = vm_rt(L);
    int64_t change = (int64_t)luaL_checknumber(L, 1), weight = (int64_t)luaL_optnumber(L, 2, 0);
    if (table_add_weight(&rt->table, change, weight > 0))
        return 0;

    struct build b = BUILD_EMPTY;
    spawn_build_no_room(&rt->table, &b, nodes_self_id(&rt->nodes), weight);
    int err = build_done(&b);
    if (!err)
        lua_pushlstring(L, (const char *)b.buf->data, b.buf->len);
    build_fini(&b);
    return err ? vm_raise(L, err, "%s", err_text(err)) : 1;
}

const luaL_Reg lib_supervisor[] = {
    {"spawn_supervisor", spawn_supervisor},
    {"spawn_share", spawn_share},
    {"set_config_position", set_config_position},
    {"rendezvous", rendezvous},
    {"behavior_reference", function_for_table},
    {"register_selector", register_selector},
    {"load", load},
    {"add_load", add_load},
    {NULL, NULL},
};
