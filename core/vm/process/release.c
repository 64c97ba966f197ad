#include "vm/process/release.h"

#include <lj_gc.h>
#include <lualib.h>
#include <string.h>

#include "vm/hooks/memory.h"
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
    if (vm->own_type_count < VM_OWN_TYPES && !is_own(vm, metatable))
        vm->own_types[vm->own_type_count++] = metatable;
}

/* True for userdata that need not be collected before a restart. A string.buffer and dozor's own userdata
 * hold only memory, and luv's handles are closed with their process (lib/uv.c). */
static bool is_harmless(const struct vm *vm, const GCudata *u)
{
    if (u->udtype == UDTYPE_IO_FILE)
        return *(void *const *)(u + 1) == NULL; /* the file is closed */
    return !gcrefu(u->metatable) || u->udtype == UDTYPE_BUFFER || is_own(vm, gcrefu(u->metatable));
}

/* About 2 ms, so that busy neighbours do not stretch an exit to seconds. */
#define STEPS_PER_TURN 8

/* The values in vm.owners. A collecting owner has OWNER_COLLECTING plus its goal for vm.collections. */
enum { OWNER_NONE, OWNER_RUNNING, OWNER_EXITED, OWNER_COLLECTING };

static uintptr_t owner_state(const struct vm *vm, const struct proc *p)
{
    return vm->owners.count ? (uintptr_t)map_get(&vm->owners, p->slot->index) : OWNER_NONE;
}

static bool set_owner_state(struct vm *vm, const struct proc *p, uintptr_t state)
{
    (void)map_remove(&vm->owners, p->slot->index);
    return state == OWNER_NONE || map_put(&vm->owners, p->slot->index, (void *)state) == 0;
}

static uintptr_t open_file_count(const struct vm *vm, uint64_t opener)
{
    return vm->file_counts.count ? (uintptr_t)map_get(&vm->file_counts, opener) : 0;
}

/* Counts an open file for the current process. Returns false for other userdata, and when out of memory. */
static bool count_file(struct vm *vm, const GCudata *u)
{
    if (u->udtype != UDTYPE_IO_FILE || !vm->current)
        return false;

    uint64_t opener = table_key(vm->current->pid);
    return map_put(&vm->file_openers, (uintptr_t)(u + 1), (void *)(uintptr_t)opener) == 0 &&
           map_put(&vm->file_counts, opener, (void *)(open_file_count(vm, opener) + 1)) == 0;
}

static void uncount_file(struct vm *vm, const void *file)
{
    uint64_t opener = (uintptr_t)map_remove(&vm->file_openers, (uintptr_t)file);
    uintptr_t count = open_file_count(vm, opener);
    if (count > 1)
        (void)map_put(&vm->file_counts, opener, (void *)(count - 1)); /* a failure only costs a collection */
    else
        (void)map_remove(&vm->file_counts, opener);
}

/* Replaces io.close, file:close and a file's finaliser. The upvalue is the original function. A file that is
 * closed in another way, as by io.lines, counts as open until it is finalised. */
static int close_file(lua_State *L)
{
    struct vm *vm = G(L)->allocd; /* vm_state would raise an error during lua_close */
    const void *file = lua_touserdata(L, 1);
    int result_count = lua_tocfunction(L, lua_upvalueindex(1))(L);
    if (vm->note_owner)
        uncount_file(vm, file);
    return result_count;
}

static void wrap_close(lua_State *L, const char *name)
{
    lua_getfield(L, -1, name);
    lua_pushcclosure(L, close_file, 1);
    lua_setfield(L, -2, name);
}

void release_wrap_files(lua_State *L)
{
    lua_getglobal(L, "io");
    wrap_close(L, "close");

    luaL_getmetatable(L, LUA_FILEHANDLE);
    wrap_close(L, "close");
    wrap_close(L, "__gc");
    lua_pop(L, 2);
}

/* Examines the userdata before the marker, and then moves the marker to the front of the list. Remembering
 * the newest userdata would not do, because a later object may get its address. */
static void note_owner(struct vm *vm)
{
    GCobj *marker = (GCobj *)(uintptr_t)vm->own_userdata;
    GCRef *link = &vm->L->nextgc;
    bool is_owner = vm->seen_userdata == 0;
    bool has_resource = is_owner;
    for (GCobj *o; (o = gcref(*link)) != marker; link = &o->gch.nextgc) {
        bool holds_resource = !(o->gch.marked & LJ_GC_FINALIZED) && !is_harmless(vm, &o->ud);
        has_resource |= holds_resource;
        if (holds_resource && !count_file(vm, &o->ud))
            is_owner = true;
    }
    if (has_resource)
        memory_cancel_postponement(vm);

    /* A sweep in progress may now skip the marker or visit live objects twice. Both are harmless. */
    *link = marker->gch.nextgc;
    marker->gch.nextgc = vm->L->nextgc;
    setgcref(vm->L->nextgc, marker);
    vm->seen_userdata = (uintptr_t)marker;

    if (is_owner && vm->current && owner_state(vm, vm->current) == OWNER_NONE)
        (void)set_owner_state(vm, vm->current, OWNER_RUNNING);
}

/* True for a child or a pool's member that has crashed or was stopped, and for the target of dozor.stop. */
static bool may_be_replaced(const struct proc *p)
{
    const struct msg *stop = calls_find_kind(&p->calls, MSG_STOP);
    bool is_child = p->attempt > 0;
    return (is_child && !reason_is(p->exit->data, p->exit->len, "normal")) || (stop && stop->ref);
}

bool release_is_done(struct vm *vm, const struct proc *p)
{
    uintptr_t state = owner_state(vm, p);
    bool is_owner = state != OWNER_NONE || open_file_count(vm, table_key(p->pid)) > 0;

    /* The instances of a C type with a finaliser cannot be traced, so any process may own one. */
    if (!is_owner && !vm->finalised_cdata && vm->collections >= vm->followed_at)
        return true;

    const struct rt *rt = vm->shared->rt;
    bool is_closing = !vm->note_owner || rt_is_stopping(rt);
    bool is_collected = state >= OWNER_COLLECTING && vm->collections >= state - OWNER_COLLECTING;
    if (!is_closing && !is_collected && p->exit_how != EXIT_IDLE) {
        const struct msg *stop = calls_find_kind(&p->calls, MSG_STOP);
        bool has_follower = stop && stop->has_follower;
        if (state >= OWNER_EXITED ||
            (!has_follower && may_be_replaced(p) && set_owner_state(vm, p, OWNER_EXITED)))
            return false;

        vm->clean_at = vm->collections + 2; /* the current cycle may have marked its objects */
        if (has_follower)
            vm->followed_at = vm->clean_at;
    }

    (void)set_owner_state(vm, p, OWNER_NONE);
    return true;
}

bool release_continue(struct vm *vm, const struct proc *p)
{
    uintptr_t state = owner_state(vm, p);
    if (state < OWNER_EXITED)
        return false;

    /* The first turn runs no step, so that owners that exit together get the same goal. */
    if (state == OWNER_EXITED) {
        co_empty_pool(vm); /* the process's last coroutine may still refer to its objects */
        unsigned cycles = G(vm->L)->gc.state == GCSpause ? 1 : 2; /* a running cycle may have marked them */
        (void)set_owner_state(vm, p, OWNER_COLLECTING + vm->collections + cycles);
        return true;
    }

    for (int i = 0; i < STEPS_PER_TURN && vm->collections < state - OWNER_COLLECTING; i++)
        if (release_collect_step(vm) && vm->idle_finished)
            vm->collections++;
    return true;
}

/* True if the spawn restarts a child, or a listed child's ancestor. After its first number, the epoch contains a
 * big-endian start count for each level of the tree. */
static bool is_replacement(const struct spawn *s)
{
    static const char first[sizeof(uint64_t)] = {0, 0, 0, 0, 0, 0, 0, 1};
    bool is_listed = !(s->flags & SPAWN_DYNAMIC);
    for (size_t i = sizeof first; is_listed && i + sizeof first <= s->epoch.len; i += sizeof first)
        if (memcmp(s->epoch.s + i, first, sizeof first) > 0)
            return true;
    return s->attempt > 1;
}

bool release_due(const struct vm *vm, const struct spawn *s)
{
    return vm->collections < vm->clean_at && is_replacement(s);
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

/* cdata_flag() -> the addresses of vm.finalised_cdata and vm.seen_userdata */
static int cdata_flag(lua_State *L)
{
    lua_pushlightuserdata(L, &vm_state(L)->finalised_cdata);
    lua_pushlightuserdata(L, &vm_state(L)->seen_userdata);
    return 2;
}

const luaL_Reg lib_release[] = {
    {"release_step", release_step}, {"collections", collections}, {"cdata_flag", cdata_flag}, {NULL, NULL}};

void release_init(lua_State *L, struct vm *vm)
{
    lua_newuserdata(L, 1);
    vm->own_userdata = newest(vm);
    vm->seen_userdata = (uintptr_t)newest(vm);
    vm->note_owner = note_owner;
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
        /* Register luv's types, so that is_harmless accepts their userdata. The type uv_dir is left out,
         * because a directory handle that the script has dropped stays open until its finaliser runs. */
        if (is && strcmp(name, "uv_dir") != 0)
            add_own(vm, (uint64_t)(uintptr_t)lua_topointer(L, -1));
        lua_pop(L, 1);
    }
}
