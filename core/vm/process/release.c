#include "vm/process/release.h"

#include <string.h>

#include "vm/process/coroutine.h"
#include "vm/state/lib.h"
#include "vm/process/wait.h"

#define STEP 200 /* the size of a garbage collection step: a few hundred microseconds */

/* LuaJIT links all userdata into a list that starts at the main coroutine, newest first. */
static const GCudata *newest(const struct vm *vm)
{
    return gcrefp(vm->L->nextgc, const GCudata);
}

static bool is_own(const struct vm *vm, uint64_t metatable)
{
    for (uint32_t i = 0; i < vm->own_type_count; i++)
        if (vm->own_types[i] == metatable)
            return true;
    return false;
}

static void add_own(struct vm *vm, uint64_t metatable)
{
    if (vm->own_type_count < VM_OWN_TYPES)
        vm->own_types[vm->own_type_count++] = metatable;
}

/* True for userdata that need not be collected before a restart. A string.buffer and dozor's own userdata
 * hold only memory, and luv's handles are closed with their process (lib/uv.c). */
static bool is_harmless(const struct vm *vm, const GCudata *u)
{
    return !gcrefu(u->metatable) || u->udtype == UDTYPE_BUFFER || is_own(vm, gcrefu(u->metatable));
}

static bool has_foreign(const struct vm *vm)
{
    const GCudata *u = newest(vm);
    while (u && u != vm->own_userdata && is_harmless(vm, u))
        u = gcrefp(u->nextgc, const GCudata);
    return u != vm->own_userdata;
}

/* True if the spawn restarts a child or one of the child's ancestors. After its first number, the epoch
 * contains a big-endian start count for each level of the tree. */
static bool is_replacement(const struct spawn *s)
{
    for (size_t i = sizeof(uint64_t); i + sizeof(uint64_t) <= s->epoch.len; i += sizeof(uint64_t)) {
        static const char first[sizeof(uint64_t)] = {0, 0, 0, 0, 0, 0, 0, 1};
        if (memcmp(s->epoch.s + i, first, sizeof first) > 0)
            return true;
    }
    return false;
}

bool release_due(const struct vm *vm, const struct spawn *s)
{
    bool has_new_objects = vm->finalised_cdata || newest(vm) != vm->own_userdata;
    return has_new_objects && is_replacement(s) && (vm->finalised_cdata || has_foreign(vm));
}

static int step(lua_State *L)
{
    vm_state(L)->idle_finished = lua_gc(L, LUA_GCSTEP, STEP);
    return 0;
}

bool release_collect_step(struct vm *vm)
{
    co_empty_pool(vm);
    if (lua_cpcall(vm->L, step, NULL) == 0)
        return true;
    lua_pop(vm->L, 1);
    return false;
}

/* collections() -> the number of garbage collection cycles that release_step has completed */
static int collections(lua_State *L)
{
    lua_pushnumber(L, (lua_Number)vm_state(L)->collections);
    return 1;
}

/* release_step(): runs one garbage collection step, and yields if the cycle is not finished. */
static int release_step(lua_State *L)
{
    struct vm *vm = vm_state(L);
    if (!release_collect_step(vm) || !vm->idle_finished)
        return wait_hand_over(L, vm);
    vm->collections++;
    return 0;
}

/* cdata_flag() -> the address of vm.finalised_cdata, which Lua sets when a cdata object gets a finaliser */
static int cdata_flag(lua_State *L)
{
    lua_pushlightuserdata(L, &vm_state(L)->finalised_cdata);
    return 1;
}

const luaL_Reg lib_release[] = {
    {"release_step", release_step}, {"collections", collections}, {"cdata_flag", cdata_flag}, {NULL, NULL}};

void release_init(lua_State *L, struct vm *vm)
{
    lua_newuserdata(L, 1);
    vm->own_userdata = newest(vm);
    luaL_ref(L, LUA_REGISTRYINDEX);
}

void release_know_newest(lua_State *L)
{
    struct vm *vm = vm_state(L);
    if (vm->own_userdata)
        add_own(vm, gcrefu(newest(vm)->metatable));
}

void release_know_luv(lua_State *L)
{
    struct vm *vm = vm_state(L);
    lua_pushnil(L);
    while (lua_next(L, LUA_REGISTRYINDEX)) {
        const char *name = lua_type(L, -2) == LUA_TSTRING ? lua_tostring(L, -2) : "";
        bool is = lua_istable(L, -1) && (strncmp(name, "uv_", 3) == 0 || strncmp(name, "luv_", 4) == 0);
        if (is)
            add_own(vm, (uint64_t)(uintptr_t)lua_topointer(L, -1));
        lua_pop(L, 1);
    }
}
