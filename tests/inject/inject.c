/* inject.c - the fault injector: the module `inject` of the program dozor-inject. The linker (--wrap) adds it to
 * each Lua state, so dozor itself contains nothing of it. See README.md. */
#include <lauxlib.h>
#include <lj_bc.h>
#include <lj_frame.h>
#include <stdio.h>
#include <string.h>

#include "sched/sched.h"
#include "vm/codec/ident.h"
#include "vm/hooks/interrupt.h"
#include "vm/hooks/memory.h"

enum fault { FAULT_NONE, FAULT_LIST, FAULT_KILL, FAULT_ABRUPT, FAULT_NOMEM };

/* A point is an instruction of dozor's Lua code that follows a store or a call. The instructions between two
 * points change nothing, so an end at any of them has the same effect. */
struct point {
    char chunk[80];
    int first_line; /* of the function */
    int position;   /* in its bytecode */
};

/* Only one worker of a node is ever armed. That worker may change its thread, so the injector is not
 * thread-local. */
static struct {
    enum fault fault;
    struct point target;
    struct pid driver, victim;
    bool follows_effect;
    bool fails_allocation;
} injector;

static void *alloc(void *ctx, void *p, size_t old_size, size_t new_size)
{
    const struct vm *vm = ctx;
    if (injector.fails_allocation && new_size > old_size && vm->current &&
        pid_eq(vm->current->pid, injector.victim)) {
        injector.fails_allocation = false;
        return NULL;
    }
    return vm_alloc(ctx, p, old_size, new_size);
}

/* Does what a kill from another thread and the watchdog's signal do. */
static void kill_running(lua_State *L, lua_Debug *ar)
{
    struct vm *vm = vm_state(L);
    struct worker *w = worker_of_thread(vm->thread);
    table_set_killed(&vm->shared->rt->table, vm->current->pid);
    atomic_store(&w->watched.requested_turn, atomic_load(&w->turn));
    atomic_store(&w->watched.requests, INTERRUPT_END);
    interrupt_arm(vm);
    if (injector.fault == FAULT_ABRUPT)
        vm->interrupt.progress.instructions = INT32_MAX;
    lua_gethook(L)(L, ar);
}

static void hook(lua_State *L, lua_Debug *ar)
{
    const struct proc *p = vm_current(L);
    if (!p || pid_eq(p->pid, injector.driver) || process_rank(p) >= RANK_SERVICE || !curr_funcisL(L))
        return;
    GCproto *function = curr_proto(L);
    const char *chunk = proto_chunknamestr(function);
    const BCIns *pc = cframe_pc(cframe_raw(L->cframe)) - 1;
    int op = bc_op(*pc), position = (int)proto_bcpos(function, pc);
    /* A module's top level changes nothing that is shared, so only its end counts: it is then loaded twice. */
    bool is_point = function->firstline == 0 ? bc_isret(op) || op == BC_CALLT : injector.follows_effect;
    injector.follows_effect =
        (op >= BC_USETV && op <= BC_USETP) || op == BC_GSET || (op >= BC_TSETV && op <= BC_ITERN);
    if (injector.fault == FAULT_LIST && is_point && strncmp(chunk, "=[", 2) == 0) {
        lua_getinfo(L, "l", ar);
        printf("point\t%s:%d %d %d\n", chunk, ar->currentline, (int)function->firstline, position);
    }
    const struct point *target = &injector.target;
    if (position != target->position || function->firstline != target->first_line ||
        strcmp(chunk, target->chunk))
        return;
    injector.victim = p->pid;
    lua_sethook(L, NULL, 0, 0);
    if (injector.fault == FAULT_NOMEM)
        injector.fails_allocation = true;
    else
        kill_running(L, ar);
}

/* arm(fault [, chunk, first_line, position]): injects the fault into the first other process of this worker that
 * reaches the point. "list" prints every point instead. */
static int arm(lua_State *L)
{
    static const char *const faults[] = {"none", "list", "kill", "abrupt", "nomem", NULL};
    memset(&injector, 0, sizeof injector);
    injector.fault = (enum fault)luaL_checkoption(L, 1, NULL, faults);
    injector.driver = vm_current(L)->pid;
    snprintf(injector.target.chunk, sizeof injector.target.chunk, "%s", luaL_optstring(L, 2, ""));
    injector.target.first_line = luaL_optint(L, 3, 0);
    injector.target.position = luaL_optint(L, 4, 0);
    fflush(stdout);
    lua_setallocf(L, alloc, vm_state(L));
    lua_sethook(L, injector.fault == FAULT_NONE ? NULL : hook, LUA_MASKCOUNT, 1);
    return 0;
}

/* victim() -> the pid of the process that has suffered the fault, or nothing */
static int victim(lua_State *L)
{
    if (pid_is_none(injector.victim) || injector.fails_allocation)
        return 0;
    vm_push_pid(L, injector.victim);
    return 1;
}

/* remove_stack_reserve(): lets a stack of this worker overflow anywhere */
static int remove_stack_reserve(lua_State *L)
{
    G(L)->reservef = NULL;
    return 0;
}

/* internal(rank) -> the pids of the hidden processes with that rank */
static int internal(lua_State *L)
{
    static const char *const ranks[] = {"user", "helper", "service", "essential", NULL};
    enum rank rank = (enum rank)luaL_checkoption(L, 1, NULL, ranks);
    const struct slot *slot;
    lua_newtable(L);
    for (uint32_t i = 1; (slot = table_slot(&vm_rt(L)->table, i)) != NULL; i++) {
        if (slot->gen % 2 == 0 || table_rank(slot) != rank)
            continue;
        vm_push_pid(L, (struct pid){.node = slot->node, .slot = i, .gen = slot->gen});
        lua_rawseti(L, -2, (int)lua_objlen(L, -2) + 1);
    }
    return 1;
}

static void fail_here(struct thread *t, void *slot)
{
    process_begin_exit(t, ((struct slot *)slot)->proc, t->rt->reasons[REASON_OUT_OF_MEMORY],
                       PROC_NO_TERMINATE);
}

/* fail(pid): ends a process that lives as long as the node, as if it had run out of memory */
static int fail(lua_State *L)
{
    struct slot *slot = table_find(&vm_rt(L)->table, vm_check_pid(L, 1));
    thread_post_must(vm_thread(L), slot->thread, fail_here, slot);
    return 0;
}

void __real_vm_open_core(lua_State *L);
void __wrap_vm_open_core(lua_State *L);
void __wrap_vm_open_core(lua_State *L)
{
    static const luaL_Reg functions[] = {
        {"arm", arm},           {"victim", victim}, {"remove_stack_reserve", remove_stack_reserve},
        {"internal", internal}, {"fail", fail},     {NULL, NULL},
    };
    luaL_register(L, "inject", (const luaL_Reg[]){{NULL, NULL}});
    interrupt_wrap(L, functions);
    lua_pop(L, 1);
    __real_vm_open_core(L);
}
