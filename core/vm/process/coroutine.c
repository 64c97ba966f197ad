#include "vm/process/coroutine.h"

#include <lj_ctype.h>

#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "sched/carrier.h"
#include "vm/state/error.h"
#include "vm/process/lib_trace.h"
#include "vm/process/unsent.h"

/* A larger stack is not recycled: it would waste memory, and may reach into the reserve (hooks/interrupt.c). */
#define RECYCLED_SLOTS_MAX 1024u

static int make(lua_State *L)
{
    struct co *co = lua_touserdata(L, 1);
    struct vm *vm = vm_state(L);
    co->L = lua_newthread(L);
    lua_rawgeti(L, LUA_REGISTRYINDEX, vm->body);
    lua_xmove(L, co->L, 1);

    if ((co->anchor = pages_reserve(L, &vm->threads)) == 0)
        return vm_raise(L, ERR_NOMEM, "out of memory");
    pages_set(L, &vm->threads, co->anchor);
    return 0;
}

static void enlist(struct vm *vm, struct co *co)
{
    list_init(&co->output.timers);
    list_init(&co->watched);
    list_push_back(&vm->cos, &co->all);
}

static struct co *create(struct vm *vm)
{
    struct co *co = mem_zalloc(1, sizeof *co);
    if (!co)
        return NULL;

    if (lua_cpcall(vm->L, make, co)) {
        lua_pop(vm->L, 1);
        mem_free(co);
        return NULL;
    }

    enlist(vm, co);
    return co;
}

struct co *co_get(struct vm *vm, struct proc *p)
{
    struct co *co = vm->pool;
    if (co) {
        vm->pool = co->next;
        vm->pooled--;
        co->next = NULL;
    } else {
        co = create(vm);
        if (!co)
            return NULL;
    }

    ASSERT(co->phase == PHASE_NONE && !co->proc);
    co->proc = p;
    p->kind_data = co;
    return co;
}

void co_clear(struct co *co)
{
    if (co->msg || co->held) {
        msg_free(co->msg);
        msg_free(co->held);
        co->msg = co->held = NULL;
    }
    if (co->unsent)
        unsent_free(co);

    co->holds_outgoing = false;
    co->must_flush = false;
    co->retains = false;
    co->checks_effects = false;

    if (co->spawns) {
        mem_free(co->spawns);
        co->spawns = NULL;
    }

    co->seen = NULL;
    co->sent = 0;
    co->pause.kind = PAUSE_NONE;
    co->phase = PHASE_NONE;
    co->stage = 0;
    co->self_ending = co->refused = co->given = co->ended = false;
    co->resume_with = RESUME_WITH_NOTHING;
}

static void add_to_pool(struct vm *vm, struct co *co)
{
    co->next = vm->pool;
    vm->pool = co;
    vm->pooled++;
}

void co_put(struct vm *vm, struct co *co)
{
    ASSERT(!co->proc);
    if (co->output.first)
        output_free(vm, &co->output);
    co_clear(co);

    if (vm->pooled >= VM_POOL || !co_is_reusable(vm, co)) {
        co_drop(vm, co);
        return;
    }
    add_to_pool(vm, co);
}

void co_empty_pool(struct vm *vm)
{
    struct co *co;
    while ((co = vm->pool) != NULL) {
        vm->pool = co->next;
        vm->pooled--;
        co_drop(vm, co);
    }
}

void co_retire_all(struct vm *vm)
{
    co_empty_pool(vm);
    list_each_safe(&vm->cos, it)
    {
        list_entry(it, struct co, all)->is_retired = true;
    }
}

/* The FFI keeps the coroutine that has used it last alive, and with it all the locals of an ended process. */
static void release_from_ffi(struct vm *vm)
{
    CTState *ffi = ctype_ctsG(G(vm->L));
    if (ffi)
        ffi->L = vm->L;
}

/* Releases everything except the Lua coroutine and the memory of `co`. */
static void strip(struct vm *vm, struct co *co)
{
    release_from_ffi(vm);
    output_free(vm, &co->output);
    measurements_abandon(vm, co);
    trace_unref(co->trace);

    if (co->proc)
        co->proc->kind_data = NULL;
    co_clear(co);
    blob_unref(co->detail);

    list_remove(&co->watched);
    list_remove(&co->all);
}

void co_drop(struct vm *vm, struct co *co)
{
    strip(vm, co);
    if (co->anchor)
        pages_give(vm->L, &vm->threads, co->anchor);
    mem_free(co);
}

void co_recycle(struct vm *vm, struct co *co)
{
    lua_State *L = co->L;
    bool is_fit = L->status == LUA_YIELD && L->stacksize <= RECYCLED_SLOTS_MAX && co_is_reusable(vm, co);
    if (!is_fit || vm->pooled >= VM_POOL) {
        co_drop(vm, co);
        return;
    }

    thread_free_message(vm->thread, co->msg);
    co->msg = NULL;
    strip(vm, co);
    *co = (struct co){.L = L, .anchor = co->anchor};
    enlist(vm, co);

    /* lua_resetthread empties the stack of its second argument, but closes the upvalues of its first. */
    lua_resetthread(L, L);
    lua_rawgeti(L, LUA_REGISTRYINDEX, vm->body);
    add_to_pool(vm, co);
}

/* resumer() -> the running coroutine, or nothing if the C stack is too full to resume another coroutine.
 * The lowest permitted stack address comes from the thread that runs the worker (sched/carrier.h). If the
 * scheduler has no threads of its own, upvalue 1 supplies that address instead. */
static int resumer(lua_State *L)
{
    const struct vm *vm = G(L)->allocd;
    const struct carrier *c = worker_carrier(worker_of_thread(vm->thread));
    uintptr_t lowest = c ? c->stack_floor : (uintptr_t)curr_func(L)->c.upvalue[0].n;
    if ((uintptr_t)__builtin_frame_address(0) < lowest)
        return 0;
    lua_pushthread(L);
    return 1;
}

void co_push_resumer(lua_State *L)
{
    lua_pushnumber(L, (lua_Number)carrier_stack_floor());
    lua_pushcclosure(L, resumer, 1);
}
