#include "vm/vm.h"

#include <lj_gc.h>
#include <lj_obj.h>
#include <lj_str.h>
#include <lj_tab.h>
#include <luajit.h>
#include <lualib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/assert.h"
#include "proc/dependent.h"
#include "sched/sched.h"
#include "vm/hooks/activity.h"
#include "vm/process/coroutine.h"
#include "vm/state/embed.h"
#include "vm/process/exit.h"
#include "vm/codec/function.h"
#include "vm/codec/ready.h"
#include "vm/process/handlers.h"
#include "vm/hooks/interrupt.h"
#include "vm/lib/crypto.h"
#include "vm/lib/environment.h"
#include "vm/lib/io.h"
#include "vm/process/lib_timer.h"
#include "vm/lib/uv.h"
#include "vm/hooks/memory.h"
#include "vm/open.h"
#include "vm/process/release.h"
#include "vm/hooks/report.h"
#include "vm/state/state.h"
#include "vm/state/restrictions.h"
#include "vm/state/traceback.h"
#include "vm/process/turn.h"

#define IDLE_GROWTH (1u << 20) /* an idle state collects garbage only after growing by this plus 25 % */
/* A busy worker also waits, briefly and often. Collecting in those gaps would take four times as many cycles
 * as LuaJIT's own pace, and on a busy machine other threads need that CPU time. */
#define IDLE_AFTER_NS 200000000u

#define BOOT_STRINGS 2048u /* a power of two above the number of strings in a new state */

#define NEAR_LIMIT_PERCENT 80u /* as in the check heap_near_limit (lua/dozor/health/node.lua) */
/* The pause between two measurements grows with the heap, so that they take a few percent of the time. */
#define PAUSE_NS_PER_BYTE 60u

lua_State *vm_main(struct vm *vm)
{
    return vm->L;
}

/* --- memory --- */

/* Collects garbage in an idle Lua state, and frees the empty pages that only a busy state needs. Once a
 * collection cycle has begun, later calls finish it even if the heap has already shrunk, because finalisers
 * run only at the end of a cycle. */
static uint64_t collect_when_idle(struct vm *vm, uint64_t idle_since_ns)
{
    bool has_grown =
        !vm->idle_memory || vm->memory.used >= vm->idle_memory + vm->idle_memory / 4 + IDLE_GROWTH;
    if (!has_grown && vm->blank.count <= SLAB_IDLE_SPARES)
        return TIME_FOREVER;
    if (vm->thread->now_ns < idle_since_ns + IDLE_AFTER_NS)
        return idle_since_ns + IDLE_AFTER_NS;

    slab_pool_trim(&vm->blank, SLAB_IDLE_SPARES);
    if (!has_grown)
        return TIME_FOREVER;

    vm->idle_memory = 0; /* marks the cycle as begun */
    if (!release_collect_step(vm))
        return TIME_FOREVER;
    if (!vm->idle_finished)
        return 0;

    slab_pool_trim(&vm->blank, SLAB_IDLE_SPARES);
    vm->idle_memory = vm->memory.used;
    atomic_store_explicit(&vm->thread->lua_bytes, vm->memory.used, memory_order_relaxed);
    return TIME_FOREVER;
}

static bool is_near_limit(const struct vm *vm)
{
    const struct memory *h = &vm->memory;
    if (h->worker)
        return budget_may_hold_garbage(h);

    size_t near = h->soft / 100 * NEAR_LIMIT_PERCENT;
    return h->used > near || atomic_load_explicit(&vm->thread->lua_live_bytes, memory_order_relaxed) > near;
}

/* Measures how much of the heap is live, by collecting garbage from time to time while the heap or the node
 * is near its limit. Each call performs one step of the collection. Returns the time at which the next call
 * is due. */
static uint64_t measure_live_heap(struct vm *vm)
{
    struct memory *h = &vm->memory;
    if (h->cycles_left == 0) {
        bool is_urgent = budget_is_needed_back(h);
        if (!is_urgent && !is_near_limit(vm))
            return TIME_FOREVER;
        if (!is_urgent && vm->thread->now_ns < h->measure_ns)
            return h->measure_ns;

        /* `collected_turns` lets budget_may_hold_garbage tell whether any turn has run since this collection.
         * It is set at the start of the collection, and not at the end, because a turn that runs in between
         * may drop objects that are already marked. Only another collection can free those objects. */
        h->collected_turns = worker_of_thread(vm->thread)->turns;
        h->measured_bytes = h->used;
        /* A cycle that has already begun may have marked objects that are garbage by now. */
        h->cycles_left = G(vm->L)->gc.state == GCSpause ? 1 : 2;
    }

    if (release_collect_step(vm) && vm->idle_finished && --h->cycles_left == 0) {
        memory_note_collection(vm, h->measured_bytes);
        h->measure_ns = vm->thread->now_ns + (uint64_t)h->used * PAUSE_NS_PER_BYTE;
    }
    return 0;
}

uint64_t vm_idle(struct vm *vm, uint64_t idle_since_ns)
{
    budget_release_claim(&vm->memory);
    uint64_t due_ns = measure_live_heap(vm);
    /* Other workers may be waiting in budget_await_room because this worker's last turn allocated large
     * blocks. budget_end_turn ends that wait. The call is delayed while a collection is in progress, because
     * the collection is about to free those blocks. */
    if (vm->memory.cycles_left == 0)
        budget_end_turn(&vm->memory);
    return due_ns != TIME_FOREVER ? due_ns : collect_when_idle(vm, idle_since_ns);
}

/* --- creating a state --- */

/* A loader for package.loaders. Returns the embedded module as a function, whose environment is upvalue 1, or
 * a "not found" string. */
static int search_embedded(lua_State *L)
{
    const char *name = luaL_checkstring(L, 1);
    const struct embedded *code = embedded_find(embedded_code, name);
    if (!code) {
        lua_pushfstring(L, "\n\tno module '%s' built into dozor", name);
        return 1;
    }

    lua_pushfstring(L, "=%s", code->path);
    if (luaL_loadbuffer(L, (const char *)code->data, code->len, lua_tostring(L, -1)))
        return lua_error(L);

    lua_pushvalue(L, lua_upvalueindex(1));
    lua_setfenv(L, -2);
    return 1;
}

/* Pushes a table that reads and writes _G, until runtime/globals.lua fills it. */
static void push_own_globals(lua_State *L)
{
    lua_newtable(L);
    lua_createtable(L, 0, 2);
    lua_pushvalue(L, LUA_GLOBALSINDEX);
    lua_setfield(L, -2, "__index");
    lua_pushvalue(L, LUA_GLOBALSINDEX);
    lua_setfield(L, -2, "__newindex");
    lua_setmetatable(L, -2);
}

void vm_add_searcher(lua_State *L)
{
    lua_getglobal(L, "package");
    lua_getfield(L, -1, "loaders");

    /* The new loader goes first, so that no file can replace an embedded module. */
    for (int i = (int)lua_objlen(L, -1); i >= 1; i--) {
        lua_rawgeti(L, -1, i);
        lua_rawseti(L, -2, i + 1);
    }

    push_own_globals(L);
    lua_pushcclosure(L, search_embedded, 1);
    lua_rawseti(L, -2, 1);
    lua_pop(L, 2);
}

static int take_reference(lua_State *L, const char *field)
{
    lua_getfield(L, -1, field);
    ASSERT(!lua_isnil(L, -1));
    return luaL_ref(L, LUA_REGISTRYINDEX);
}

static int new_table(lua_State *L)
{
    lua_newtable(L);
    return luaL_ref(L, LUA_REGISTRYINDEX);
}

static int new_weak_table(lua_State *L, const char *mode)
{
    lua_newtable(L);
    lua_createtable(L, 0, 1);
    lua_pushstring(L, mode);
    lua_setfield(L, -2, "__mode");
    lua_setmetatable(L, -2);
    return luaL_ref(L, LUA_REGISTRYINDEX);
}

static void push_term(lua_State *L, struct str term)
{
    if (term.s)
        lua_pushlstring(L, term.s, term.len);
    else
        lua_pushnil(L);
}

/* Runs boot.lua, which builds on dozor.core and returns the Lua functions that C calls. */
static void boot(lua_State *L, struct vm *vm)
{
    vm_open_core(L);

    lua_newtable(L);
    vm->list_meta = lua_topointer(L, -1);
    lua_pushvalue(L, -1);
    luaL_ref(L, LUA_REGISTRYINDEX);
    lua_setfield(L, -2, "json_list");

    lua_getfield(L, LUA_REGISTRYINDEX, "dozor.own_pid");
    lua_setfield(L, -2, "own_pid");
    lua_pushcfunction(L, turn_next);
    lua_setfield(L, -2, "next");
    co_push_resumer(L);
    lua_setfield(L, -2, "resumer");

    /* The settings of the host and of this worker become fields of dozor.core. */
    lua_pushboolean(L, vm->shared->simulation != NULL);
    lua_setfield(L, -2, "simulated");
    lua_pushboolean(L, worker_of_thread(vm->thread)->is_protected);
    lua_setfield(L, -2, "is_protected_worker");
    lua_pushinteger(L, worker_of_thread(vm->thread)->sched->options.workers);
    lua_setfield(L, -2, "worker_count");
    lua_pushnumber(L, (lua_Number)vm->shared->memory_mb);
    lua_setfield(L, -2, "worker_memory_mb");
    lua_pushinteger(L, BUSY_SLOW_MS);
    lua_setfield(L, -2, "slow_ms");
    lua_pushinteger(L, BUSY_STUCK_MS);
    lua_setfield(L, -2, "stuck_ms");
    lua_pushstring(L, vm->shared->script_dir);
    lua_setfield(L, -2, "script_dir");

    lua_pushstring(L, vm->shared->store);
    lua_setfield(L, -2, "store");
    lua_pushboolean(L, vm->shared->store_flush);
    lua_setfield(L, -2, "store_flush");
    lua_pushinteger(L, vm->shared->store_connections ? vm->shared->store_connections : 1);
    lua_setfield(L, -2, "store_connections");
    lua_pushboolean(L, vm->shared->rt && vm->shared->rt->tracer);
    lua_setfield(L, -2, "exports_spans");
    lua_pushnumber(L, (lua_Number)vm->shared->shutdown_timeout_ms);
    lua_setfield(L, -2, "shutdown_timeout_ms");
    lua_pushstring(L, vm->shared->store_prefix);
    lua_setfield(L, -2, "store_prefix");

    push_term(L, vm->shared->configured_nodes);
    lua_setfield(L, -2, "configured_nodes");
    push_term(L, vm->shared->configured_start);
    lua_setfield(L, -2, "configured_start");
    lua_pushnumber(L, (lua_Number)vm->shared->expect_nodes);
    lua_setfield(L, -2, "expect_nodes");
    lua_pushstring(L, vm->shared->agent);
    lua_setfield(L, -2, "agent");

    lua_getfield(L, LUA_REGISTRYINDEX, "_LOADED");
    lua_pushvalue(L, -2);
    lua_setfield(L, -2, "dozor.core");
    lua_pop(L, 2);

    lua_getglobal(L, "require");
    lua_pushliteral(L, "dozor.boot.boot");
    lua_call(L, 1, 1);

    vm->body = take_reference(L, "body");
    vm->start = take_reference(L, "start");
    vm->steps = take_reference(L, "steps");
    vm->internals = take_reference(L, "internals");
    vm->reason = take_reference(L, "reason");
    lua_pop(L, 1);
}

static void make_error_meta(lua_State *L, struct vm *vm)
{
    lua_newtable(L);
    lua_pushvalue(L, -1);
    lua_setfield(L, LUA_REGISTRYINDEX, "dozor.error");
    vm->error_meta = luaL_ref(L, LUA_REGISTRYINDEX);
}

/* The allocator's context while a Lua state is being created under the simulator. */
struct seeding {
    lua_Alloc alloc;
    void *ctx;
    uint64_t seed;
    lua_State *L; /* the first allocation, which is the state itself */
};

/* Makes a simulated state deterministic. The order of `pairs` and the timing of garbage collections depend on
 * LuaJIT's random generator, which lua_newstate seeds from the system. This allocator overwrites that seed.
 * It is called after the seeding and before the first string is created. */
static void *alloc_and_seed(void *ctx, void *p, size_t old_size, size_t new_size)
{
    struct seeding *n = ctx;
    void *block = n->alloc(n->ctx, p, old_size, new_size);
    if (!n->L) {
        n->L = block;
        return block;
    }

    for (int i = 0; i < 4; i++)
        G(n->L)->prng.u[i] = (n->seed + (uint64_t)i) * 0x9e3779b97f4a7c15ull | 1u << 20;
    return block;
}

lua_State *vm_new_seeded_state(lua_Alloc alloc, void *ctx, uint64_t seed)
{
    struct seeding seeding = {.alloc = alloc, .ctx = ctx, .seed = seed};
    lua_State *L = lua_newstate(alloc_and_seed, &seeding);
    if (L)
        lua_setallocf(L, alloc, ctx);
    return L;
}

/* Without a seed, math.random would produce the same sequence in every Lua state. */
static void seed(lua_State *L, struct vm *vm)
{
    lua_getglobal(L, "math");
    lua_getfield(L, -1, "randomseed");
    lua_pushnumber(L, (lua_Number)(env_random(vm->shared->rt->env) >> 12));
    lua_call(L, 1, 0);
    lua_pop(L, 1);
}

/* Grows the registry's array part, because a reference in the hash part is three times slower to read. */
static void reserve_references(lua_State *L)
{
    int used = (int)lua_objlen(L, LUA_REGISTRYINDEX);
    lj_tab_reasize(L, tabV(registry(L)), (uint32_t)used + VM_REFERENCES);

    /* As free references, the new slots are not empty, so the array does not shrink again. */
    for (int reference = used + VM_REFERENCES; reference > used; reference--)
        luaL_unref(L, LUA_REGISTRYINDEX, reference);
}

/* Strings are interned, so "infinity" can be recognised by its address as long as it is never collected. */
static void pin_infinity(lua_State *L, struct vm *vm)
{
    lua_pushliteral(L, "infinity");
    vm->infinity = lua_topointer(L, -1);
    luaL_ref(L, LUA_REGISTRYINDEX);
}

/* Nothing is ever added to this table, so its one item never moves. */
static void make_own_pid(lua_State *L, struct vm *vm)
{
    lua_createtable(L, 1, 0);
    vm->own_pid = arrayslot(tabV(L->top - 1), 1);
    lua_setfield(L, LUA_REGISTRYINDEX, "dozor.own_pid");
}

static int setup(lua_State *L)
{
    struct vm *vm = lua_touserdata(L, 1);
    lua_gc(L, LUA_GCSTOP, 0); /* setup creates almost no garbage */
    make_own_pid(L, vm);      /* first, because running any finaliser writes to it */
    lj_str_resize(L, BOOT_STRINGS - 1);
    luaL_openlibs(L);

    luaJIT_setmode(L, 0, LUAJIT_MODE_ENGINE | LUAJIT_MODE_OFF); /* setup runs too briefly to repay it */
    bool may_compile = vm_check_compiler(L);
    if (!may_compile && vm->generation == 1)
        log_warn(vm->shared->rt->log,
                 "this system does not allow JIT compilation; falling back to the slower Lua interpreter",
                 NULL);
    vm_check_modules(L);

    seed(L, vm);
    reserve_references(L);

    vm->functions = new_weak_table(L, "v");
    vm->numbers = new_weak_table(L, "k");
    vm->spawning = new_table(L);
    vm->named = new_table(L);
    vm->pinned = new_table(L);
    vm->shapes.pinned = tab_inner(tabV(registry(L)), new_table(L));
    vm->broadcast_strings = tab_inner(tabV(registry(L)), new_weak_table(L, "v"));
    ready_init(L, &vm->ready);

    make_error_meta(L, vm);
    pin_infinity(L, vm);
    vm->registry = lua_topointer(L, LUA_REGISTRYINDEX);
    vm->globals = lua_topointer(L, LUA_GLOBALSINDEX);

    traceback_open(L);
    interrupt_wrap_libraries(L);
    release_wrap_files(L);
    environment_wrap_getenv(L);
    vm_add_searcher(L);

    boot(L, vm);
    release_init(L, vm);

    /* The JIT compiler's decisions are not deterministic, and compiled code calls no line hook. */
    if (may_compile && !vm->shared->simulation && !vm->shared->coverage)
        luaJIT_setmode(L, 0, LUAJIT_MODE_ENGINE | LUAJIT_MODE_ON);
    lua_gc(L, LUA_GCRESTART, -1); /* -1: wait for the usual pause before the first collection */
    return 0;
}

static void init_fields(struct vm *vm, struct thread *t, struct vm_shared *shared)
{
    vm->thread = t;
    vm->shared = shared;
    vm->generation = atomic_fetch_add_explicit(&shared->generations, 1, memory_order_relaxed) + 1;

    list_init(&vm->cos);
    activity_init(vm);
    buf_init(&vm->scratch);
    buf_init(&vm->met);
    smap_init(&vm->handlers);
    report_init(&vm->plain);
    report_init(&vm->event_handlers);
    vm->event_handlers.name = (char *)(uintptr_t) "(event handler)"; /* never changed or freed */
    map_init(&vm->tables);
    map_init(&vm->holds);
    list_init(&vm->unused);
    list_init(&vm->forgotten);
    map_init(&vm->timers);
    map_init(&vm->activation_timers);
    map_init(&vm->own_timer_counts);
    map_init(&vm->at_end);
    map_init(&vm->owners);
    map_init(&vm->file_openers);
    map_init(&vm->file_counts);

    slab_pool_init(&vm->blank);
    slab_init(&vm->procs, sizeof(struct proc), &vm->blank);
}

static void limit_memory(struct vm *vm)
{
    struct worker *w = worker_of_thread(vm->thread);
    struct memory *h = &vm->memory;
    if (!w->is_protected)
        memory_set_limit(h, vm->shared->memory_mb);
    memory_set_share(vm, vm->shared->memory_share);

    if (!w->is_protected && h->soft == SIZE_MAX && w->sched->headroom.is_open)
        budget_follow_node(h, w);

    /* The allocator (state/pack.h) keeps some huge blocks after they are freed. Those blocks count towards
     * the node's memory, although they are not part of any Lua heap. pack_set_limit caps those blocks at a
     * quarter of its argument. If the memory limit follows the node's memory (hooks/budget.h), the argument
     * is a quarter of the worker's share of that memory, so the blocks take at most a sixteenth of the
     * share. */
    pack_set_limit(&vm->pack, h->worker ? h->share / 4 : h->soft);
}

struct vm *vm_new(struct thread *t, struct vm_shared *shared)
{
    struct vm *vm = mem_zalloc(1, sizeof *vm);
    if (!vm)
        return NULL;

    init_fields(vm, t, shared);
    memory_init(&vm->memory, interrupt_arm);
    vm->memory.retire_coroutines = co_retire_all;

    if (pack_open(&vm->pack, &vm->blank, shared->simulation != NULL, pack_top_address()))
        vm->L = shared->simulation ? vm_new_seeded_state(vm_alloc, vm, env_random(shared->rt->env))
                                   : lua_newstate(vm_alloc, vm);
    if (!vm->L) {
        pack_close(&vm->pack);
        slab_pool_fini(&vm->blank);
        mem_free(vm);
        return NULL;
    }

    t->vm = vm;
    if (lua_cpcall(vm->L, setup, vm)) {
        const char *why = lua_tostring(vm->L, -1);
        log_error(shared->rt->log, "cannot initialise the Lua state", "error",
                  why ? why : "(no error message)", NULL);
        vm_free(vm);
        return NULL;
    }

    vm->idle_memory = vm->memory.used;
    if (!shared->simulation) /* a simulation must not depend on the machine */
        limit_memory(vm);
    atomic_store_explicit(&t->lua_bytes, vm->memory.used, memory_order_relaxed);
    atomic_store_explicit(&t->lua_live_bytes, 0, memory_order_relaxed);

    interrupt_open(vm);
    return vm;
}

/* --- freeing a state --- */

static void end_process(void *ctx, struct thread *t, struct proc *p)
{
    struct vm *vm = ctx;
    if (p->kind != &vm_kind)
        return;

    process_begin_exit(t, p, vm->shared->rt->reasons[REASON_SHUTDOWN], PROC_NO_TERMINATE);
    if (p->wait)
        process_unwait(t, p);
    dependent_forget_all(p);
    process_finish(t, p);
}

static void free_coroutines(struct vm *vm)
{
    list_each_safe(&vm->cos, it)
    {
        struct co *co = list_entry(it, struct co, all);
        ASSERT(!co->proc);
        co_drop(vm, co);
    }
    vm->pool = NULL;
}

void vm_free(struct vm *vm)
{
    ASSERT(!vm->current);
    vm->note_owner = NULL; /* lua_close runs the finalisers */
    interrupt_close(vm);
    activity_fini(vm);

    if (vm->body) { /* if setup failed before boot.lua returned, no process has ever run */
        sched_each_process(worker_of_thread(vm->thread), end_process, vm);
        lib_io_close(vm);
        /* If a luv thread or request is still running, it may use the state, which is therefore not freed. */
        if (!lib_uv_close(vm->L)) {
            atomic_store(&vm->shared->rt->is_held_up, true);
            return;
        }
    }

    free_coroutines(vm);
    lib_timer_free(vm);
    vm_exit_free_hooks(vm);
    map_fini(&vm->owners);
    map_fini(&vm->file_openers);
    map_fini(&vm->file_counts);
    handlers_free_all(vm);
    function_free_all(vm);

    budget_end_turn(&vm->memory);
    vm->closing = true;
    lua_close(vm->L);

    pack_close(&vm->pack);
    slab_fini(&vm->procs);
    slab_pool_fini(&vm->blank);
    ready_fini(&vm->ready);
    lib_crypto_free(vm);
    buf_fini(&vm->scratch);
    mem_free(vm->spare_measurement);
    buf_fini(&vm->met);
    pages_fini(&vm->states);
    pages_fini(&vm->threads);

    vm->thread->vm = NULL;
    mem_free(vm);
}

/* --- the script --- */

struct msg *vm_main_message(struct rt *rt, const char *script, int argc, const char *const *argv)
{
    return vm_code_message(rt, script, NULL, 0, argc, argv);
}

struct msg *vm_code_message(struct rt *rt, const char *name, const char *code, size_t len, int argc,
                            const char *const *argv)
{
    struct build b = BUILD_EMPTY;
    struct spawn s = {
        .what = SPAWN_BEHAVIOR, .name = {"@main", 5}, .local_name = {"main", 4}, .timeout_ms = TIME_FOREVER};
    struct msg *m = NULL;

    /* The first argument is the script's name, or a list of its name and its code. */
    build_array(&b, (uint32_t)argc + 1);
    if (code)
        build_array(&b, 2);
    build_cstring(&b, name);
    if (code)
        build_string(&b, code, len);
    for (int i = 0; i < argc; i++)
        build_cstring(&b, argv[i]);

    if (!build_done(&b)) {
        s.args = b.buf->data;
        s.args_len = b.buf->len;
        m = spawn_pack(&rt->nodes, &s);
    }

    build_fini(&b);
    return m;
}
