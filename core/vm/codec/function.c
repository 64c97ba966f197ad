#include "vm/codec/function.h"

#include <string.h>

#include "base/alloc.h"
#include "base/err.h"
#include "vm/state/error.h"
#include "vm/state/state.h"

#define SWEEP_MIN 64u /* the minimum number of holds that triggers a sweep */

static void put32(uint8_t *p, uint32_t v)
{
    for (int i = 0; i < 4; i++)
        p[i] = (uint8_t)(v >> (24 - 8 * i));
}

static uint32_t get32(const uint8_t *p)
{
    return (uint32_t)p[0] << 24 | (uint32_t)p[1] << 16 | (uint32_t)p[2] << 8 | p[3];
}

/* Returns an unused reference number. The counter wraps around at 2^32, so a number may still be in use. The
 * table vm.functions must be on top of the stack. */
static uint32_t fresh_number(lua_State *L, struct vm *vm)
{
    for (;;) {
        uint32_t number = ++vm->function_count;
        lua_rawgeti(L, -1, (int)number);
        bool taken = !lua_isnil(L, -1) || map_get(&vm->tables, number);
        lua_pop(L, 1);
        if (number != 0 && !taken)
            return number;
    }
}

/* Returns the reference number of the value at idx, and assigns a number if the value has none yet. */
static uint32_t number_of(lua_State *L, struct vm *vm, int idx)
{
    const TValue key = {.u64 = stack_get(L, idx)};
    tvalue known = lj_tab_get(L, tab_inner(vm->registry, vm->numbers), &key)->u64;
    if (known != TVALUE_NIL)
        return (uint32_t)tvalue_number(known);

    luaL_checkstack(L, 6, "reference");
    lua_rawgeti(L, LUA_REGISTRYINDEX, vm->functions);
    uint32_t number = fresh_number(L, vm);
    lua_pushvalue(L, idx);
    lua_rawseti(L, -2, (int)number);
    lua_pop(L, 1);

    lua_rawgeti(L, LUA_REGISTRYINDEX, vm->numbers);
    lua_pushvalue(L, idx);
    lua_pushnumber(L, number);
    lua_rawset(L, -3);
    lua_pop(L, 1);
    return number;
}

void vm_function_ref(lua_State *L, int idx, uint8_t out[VM_FUNCTION_BYTES])
{
    struct vm *vm = vm_state(L);
    if (idx < 0 && idx > LUA_REGISTRYINDEX)
        idx = lua_gettop(L) + 1 + idx;

    put32(out, vm->thread->index);
    put32(out + 4, vm->generation);
    put32(out + 8, number_of(L, vm, idx));
    out[12] = tvalue_type(stack_get(L, idx)) == T_TABLE ? 't' : 'f';
}

void function_fill_spawn(lua_State *L, int idx, struct spawn *s, uint8_t term[VM_FUNCTION_TERM])
{
    static const uint8_t head[] = {0xc7, VM_FUNCTION_BYTES, EXT_FUNCTION};
    memcpy(term, head, sizeof head);
    vm_function_ref(L, idx, term + sizeof head);

    s->what = term[VM_FUNCTION_TERM - 1] == 't' ? SPAWN_TABLE : SPAWN_FUNCTION;
    s->function = term;
    s->function_len = VM_FUNCTION_TERM;
}

struct sup_function function_parse(const uint8_t bytes[VM_FUNCTION_BYTES])
{
    return (struct sup_function){get32(bytes), get32(bytes + 4), get32(bytes + 8), (char)bytes[12]};
}

bool function_is_local(const struct vm *vm, const uint8_t bytes[VM_FUNCTION_BYTES])
{
    return get32(bytes) == vm->thread->index && get32(bytes + 4) == vm->generation;
}

bool vm_function_push(lua_State *L, const uint8_t *bytes, size_t len)
{
    struct vm *vm = vm_state(L);
    if (len != VM_FUNCTION_BYTES || !function_is_local(vm, bytes))
        return false;

    lua_rawgeti(L, LUA_REGISTRYINDEX, vm->functions);
    lua_rawgeti(L, -1, (int)get32(bytes + 8));
    lua_remove(L, -2);
    if (!lua_isnil(L, -1))
        return true;
    lua_pop(L, 1);
    return false;
}

/* --- behaviour tables in specs: wrapped in a closure, so that they are sent by reference --- */

static int table_wrapper(lua_State *L)
{
    return vm_raise(L, ERR_ARGUMENT, "a behaviour table cannot be called");
}

int function_for_table(lua_State *L)
{
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_settop(L, 1);
    lua_pushcclosure(L, table_wrapper, 1);
    return 1;
}

void function_push_table(lua_State *L, int idx)
{
    if (lua_tocfunction(L, idx) == table_wrapper)
        lua_getupvalue(L, idx, 1);
}

/* --- pending spawns --- */

void function_spawning(lua_State *L, struct pid pid, int idx)
{
    lua_pushvalue(L, idx);
    lua_rawgeti(L, LUA_REGISTRYINDEX, vm_state(L)->spawning);
    lua_insert(L, -2);
    lua_rawseti(L, -2, (int)pid.slot);
    lua_pop(L, 1);
}

void function_spawned(lua_State *L, struct pid pid)
{
    lua_rawgeti(L, LUA_REGISTRYINDEX, vm_state(L)->spawning);
    lua_rawgeti(L, -1, (int)pid.slot);
    bool here = !lua_isnil(L, -1);
    lua_pop(L, 1);

    if (here) {
        lua_pushnil(L); /* overwriting an existing entry cannot allocate or raise */
        lua_rawseti(L, -2, (int)pid.slot);
    }
    lua_pop(L, 1);
}

/* --- values that specs refer to --- */

struct hold {
    struct pid owner;
    int values; /* registry reference to a table: value -> number of references to that value */
};

static void release(struct vm *vm, uint64_t slot, struct hold *h)
{
    map_remove(&vm->holds, slot);
    luaL_unref(vm->L, LUA_REGISTRYINDEX, h->values);
    mem_free(h);
}

/* Frees the holds of processes that have exited. This module is not notified of exits, so the sweep runs
 * whenever the number of holds has doubled. */
static void sweep(struct vm *vm)
{
    uint32_t it = 0;
    uint64_t slot;
    void *value;
    while (map_next(&vm->holds, &it, &slot, &value)) {
        struct hold *h = value;
        if (!table_find(&vm->shared->rt->table, h->owner))
            release(vm, slot, h);
    }

    vm->sweep_at = vm->holds.count * 2 > SWEEP_MIN ? vm->holds.count * 2 : SWEEP_MIN;
}

static struct hold *hold_of(lua_State *L, struct vm *vm, struct pid owner)
{
    struct hold *h = map_get(&vm->holds, owner.slot);
    if (h && pid_eq(h->owner, owner))
        return h;

    /* A hold with another owner was left by a different process in the same slot. */
    if (h)
        release(vm, owner.slot, h);
    if (vm->holds.count >= vm->sweep_at)
        sweep(vm);

    lua_newtable(L);
    int values = luaL_ref(L, LUA_REGISTRYINDEX);
    h = mem_zalloc(1, sizeof *h);
    if (!h || map_put(&vm->holds, owner.slot, h)) {
        mem_free(h);
        luaL_unref(L, LUA_REGISTRYINDEX, values);
        vm_raise(L, ERR_NOMEM, "out of memory");
        return NULL;
    }

    h->owner = owner;
    h->values = values;
    return h;
}

void function_hold(lua_State *L, struct pid owner)
{
    struct vm *vm = vm_state(L);
    uint32_t count = vm->named_count;
    vm->named_count = 0;
    if (count == 0 || pid_is_none(owner))
        return;

    luaL_checkstack(L, 6, "references");
    const struct hold *h = hold_of(L, vm, owner);
    lua_rawgeti(L, LUA_REGISTRYINDEX, vm->named);
    lua_rawgeti(L, LUA_REGISTRYINDEX, h->values);

    /* Each value leaves the list vm.named, and its reference count in the hold rises by one. */
    for (uint32_t i = 1; i <= count; i++) {
        lua_rawgeti(L, -2, (int)i);
        lua_pushvalue(L, -1);
        lua_rawget(L, -3);
        lua_pushnumber(L, lua_tonumber(L, -1) + 1);
        lua_replace(L, -2);
        lua_rawset(L, -3);

        lua_pushnil(L);
        lua_rawseti(L, -3, (int)i);
    }
    lua_pop(L, 2);
}

struct unref_request {
    struct pid owner;
    uint8_t function[VM_FUNCTION_BYTES];
};

/* Drops one reference to a held value. Runs on the thread of the Lua state, outside any protected call. This
 * is safe because updating an existing table entry cannot allocate or raise. */
static void unref_function(struct thread *t, void *arg)
{
    struct unref_request r;
    struct vm *vm = t->vm;
    memcpy(&r, arg, sizeof r);
    const struct hold *h = vm ? map_get(&vm->holds, r.owner.slot) : NULL;
    if (!h || !pid_eq(h->owner, r.owner) || !vm_function_push(vm->L, r.function, sizeof r.function))
        return;

    lua_State *L = vm->L;
    lua_rawgeti(L, LUA_REGISTRYINDEX, h->values);
    lua_insert(L, -2);
    lua_pushvalue(L, -1);
    lua_rawget(L, -3);
    lua_Number times = lua_tonumber(L, -1);
    lua_pop(L, 1);

    if (times > 1)
        lua_pushnumber(L, times - 1);
    else
        lua_pushnil(L);
    lua_rawset(L, -3);
    lua_pop(L, 1);
}

void vm_release_functions(struct thread *t, struct pid owner, const uint8_t *functions, size_t len)
{
    for (size_t at = 0; at + VM_FUNCTION_BYTES <= len; at += VM_FUNCTION_BYTES) {
        struct unref_request r = {.owner = owner};
        memcpy(r.function, functions + at, sizeof r.function);
        /* If posting fails for lack of memory, the function stays referenced until its owner exits. */
        (void)thread_post_copy(t, get32(r.function), unref_function, &r, sizeof r);
    }
}

void function_named(lua_State *L, int idx)
{
    struct vm *vm = vm_state(L);
    lua_pushvalue(L, idx);
    lua_rawgeti(L, LUA_REGISTRYINDEX, vm->named);
    lua_insert(L, -2);
    lua_rawseti(L, -2, (int)++vm->named_count);
    lua_pop(L, 1);
}

void function_free_all(struct vm *vm)
{
    map_fini_with(&vm->holds, mem_free);
}
