#include "vm/interrupt.h"

#include <errno.h>
#include <lauxlib.h>
#include <lj_obj.h>
#include <signal.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/assert.h"
#include "sched/alarm.h"
#include "sched/sched.h"
#include "vm/coverage.h"
#include "vm/error.h"
#include "vm/lib.h"
#include "vm/memory.h"
#include "vm/profile.h"
#include "vm/report.h"
#include "vm/state.h"
#include "vm/traceback.h"

#define COUNTED 20000000 /* instructions between calls of the simulator's hook: a few hundred milliseconds */

#define ATOMIC_DEPTH 4 /* the number of stack frames in which the hook looks for an atomic function */

static struct worker *worker_of(const struct vm *vm)
{
    return worker_of_thread(vm->thread);
}

/* --- entering and leaving the core --- */

/* Calls a C function inside the core's section. The function's address is stored in the bits of upvalue 1. */
static int run_inside(lua_State *L)
{
    uintptr_t function = (uintptr_t)curr_func(L)->c.upvalue[0].u64;
    INSIDE(&worker_of(vm_state(L))->section);
    return ((lua_CFunction)function)(L);
}

void interrupt_wrap(lua_State *L)
{
    int table = lua_gettop(L);
    lua_pushnil(L);
    while (lua_next(L, table)) {
        TValue address = {.u64 = (uintptr_t)lua_tocfunction(L, -1)};
        lua_pop(L, 1);
        if (!address.u64)
            continue;
        lua_pushvalue(L, -1);
        lua_pushnumber(L, address.n);
        lua_pushcclosure(L, run_inside, 1);
        lua_rawset(L, table); /* assigning to an existing key is safe during lua_next */
    }
}

int gate_resume(struct vm *vm, lua_State *L, int values)
{
    struct section *section = &worker_of(vm)->section;
    section_leave(section, false);
    int status = lua_resume(L, values);
    section_enter(section);
    return status;
}

int gate_pcall(struct vm *vm, lua_State *L, int nargs, int nresults, int handler)
{
    struct section *section = &worker_of(vm)->section;
    section_leave(section, false);
    int status = lua_pcall(L, nargs, nresults, handler);
    section_enter(section);
    return status;
}

bool vm_is_lost(const struct vm *vm)
{
    return section_is_closed(&worker_of(vm)->section);
}

void interrupt_c_begin(struct vm *vm, const struct proc *p)
{
    ASSERT(!vm->interrupt.c_process);
    vm->interrupt.c_process = p;
    section_leave(&worker_of(vm)->section, false);
}

void interrupt_c_end(struct vm *vm)
{
    section_enter(&worker_of(vm)->section);
    vm->interrupt.c_process = NULL;
}

const struct proc *interrupt_c_process(const struct vm *vm)
{
    return vm->interrupt.c_process;
}

/* --- the hook --- */

/* Returns the error value that unwinds the stack of an exiting process. Users never see this value. */
static void *raised(void)
{
    static const char key = 'i';
    return (void *)(uintptr_t)&key;
}

int interrupt_raise(lua_State *L)
{
    lua_pushlightuserdata(L, raised());
    return lua_error(L);
}

/* True if the process's code must stop running. Only a kill stops a process that is running `terminate`. */
static bool is_over(const struct proc *p)
{
    return (p->flags & PROC_NO_TERMINATE) || ((p->flags & PROC_EXITING) && !(p->flags & PROC_TERMINATING));
}

static void report(lua_State *L, struct vm *vm, struct pid pid)
{
    uint64_t age_ms = atomic_load_explicit(&worker_of(vm)->watched.age_ms, memory_order_relaxed);
    traceback_push(L, L, NULL, 0);
    alarm_long_turn(vm->thread, vm->thread->index, pid, age_ms, lua_tostring(L, -1));
    lua_pop(L, 1);
}

static void end_turn(lua_State *L, struct vm *vm, struct proc *p)
{
    struct pid pid = p->pid;
    struct rt *rt = vm->shared->rt;
    if (p->flags & PROC_NO_TERMINATE)
        return;
    if (table_is_killed(&rt->table, pid)) {
        process_begin_exit(vm->thread, p, rt->reasons[REASON_KILLED], PROC_NO_TERMINATE);
        return;
    }
    process_begin_exit(vm->thread, p, rt->reasons[REASON_RUNAWAY], PROC_NO_TERMINATE);
    report_killed(L, vm, p, REASON_RUNAWAY);
}

static void handle_requests(lua_State *L, struct vm *vm)
{
    struct worker *w = worker_of(vm);
    struct proc *p = vm->current;
    /* acq_rel: pairs with request_interrupt in watchdog_driver.c. */
    uint32_t requests = atomic_exchange_explicit(&w->watched.requests, 0, memory_order_acq_rel);
    uint64_t turn = atomic_load_explicit(&w->turn, memory_order_relaxed);
    if (!p || atomic_load_explicit(&w->watched.requested_turn, memory_order_relaxed) != turn)
        requests = 0;
    luaL_checkstack(L, 4, "interrupt");
    if (requests & INTERRUPT_REPORT)
        report(L, vm, p->pid);
    if (vm->memory.hook_pending)
        memory_relieve(L, vm);
    if (requests & INTERRUPT_END)
        end_turn(L, vm, p);
}

/* make_atomic(fn): the hook does not end a process while it runs `fn`. */
static int make_atomic(lua_State *L)
{
    luaL_checktype(L, 1, LUA_TFUNCTION);
    lua_rawgeti(L, LUA_REGISTRYINDEX, vm_state(L)->atomic);
    lua_pushvalue(L, 1);
    lua_pushboolean(L, true);
    lua_rawset(L, -3);
    return 0;
}

/* make_essential(): the memory limit does not end the calling process. */
static int make_essential(lua_State *L)
{
    vm_self(L)->is_essential = true;
    return 0;
}

const luaL_Reg lib_interrupt[] = {
    {"make_atomic", make_atomic}, {"make_essential", make_essential}, {NULL, NULL}};

static bool is_in_atomic(lua_State *L, const struct vm *vm)
{
    lua_Debug frame;
    bool is_atomic = false;
    lua_rawgeti(L, LUA_REGISTRYINDEX, vm->atomic);
    for (int level = 0; !is_atomic && level < ATOMIC_DEPTH && lua_getstack(L, level, &frame); level++) {
        lua_getinfo(L, "f", &frame);
        lua_rawget(L, -2);
        is_atomic = lua_toboolean(L, -1);
        lua_pop(L, 1);
    }
    lua_pop(L, 1);
    return is_atomic;
}

/* The hook stays set while an atomic function runs. It also stays set until the process's stack is fully
 * unwound, because a loop around pcall could catch a single error and continue. */
static void hook(lua_State *L, lua_Debug *ar)
{
    struct vm *vm = vm_state(L);
    (void)ar;
    INSIDE(&worker_of(vm)->section);
    vm->interrupt.hooking = true;
    bool must_wait = is_in_atomic(L, vm);
    if (!must_wait)
        handle_requests(L, vm);
    vm->interrupt.hooking = false;
    if (must_wait)
        return;
    if (vm->current && is_over(vm->current))
        interrupt_raise(L);
    interrupt_disarm(vm);
}

void interrupt_arm(struct vm *vm)
{
    struct interrupt *x = &vm->interrupt;
    lua_Hook present = lua_gethook(vm->L);
    if (present != hook) {
        x->users_hook = present;
        x->users_mask = lua_gethookmask(vm->L);
        x->users_count = lua_gethookcount(vm->L);
    }
    x->hooked = true;
    /* Also hook calls and returns: compiled code can call C without running an interpreted instruction. */
    lua_sethook(vm->L, hook, LUA_MASKCOUNT | LUA_MASKCALL | LUA_MASKRET, 1);
}

/* The simulator's clock does not advance during a turn, so endless loops are detected by counting
 * instructions. If this hook runs twice in the same turn, it ends the process. */
static void count(lua_State *L, lua_Debug *ar)
{
    struct vm *vm = vm_state(L);
    struct worker *w = worker_of(vm);
    uint64_t turn = atomic_load_explicit(&w->turn, memory_order_relaxed);
    if (!vm->current || vm->interrupt.counted_turn != turn) {
        vm->interrupt.counted_turn = turn;
        return;
    }
    atomic_store_explicit(&w->watched.requested_turn, turn, memory_order_relaxed);
    atomic_store_explicit(&w->watched.requests, INTERRUPT_END, memory_order_relaxed);
    interrupt_arm(vm);
    hook(L, ar);
}

/* A Lua state has only one hook, so this one also calls the hook that it has replaced. */
static void count_line(lua_State *L, lua_Debug *ar)
{
    struct vm *vm = G(L)->allocd;
    const struct interrupt *x = &vm->interrupt;
    if (ar->event == LUA_HOOKLINE)
        coverage_count(vm->shared->coverage, L, ar->currentline);
    if (x->inner_hook && (x->inner_mask & 1 << ar->event))
        x->inner_hook(L, ar);
}

/* Call after the hook has changed. */
static void keep_counting_lines(struct vm *vm)
{
    struct interrupt *x = &vm->interrupt;
    lua_Hook present = lua_gethook(vm->L);
    if (!vm->shared->coverage || present == count_line)
        return;
    x->inner_hook = present;
    x->inner_mask = lua_gethookmask(vm->L);
    lua_sethook(vm->L, count_line, x->inner_mask | LUA_MASKLINE, lua_gethookcount(vm->L));
}

void interrupt_disarm(struct vm *vm)
{
    struct interrupt *x = &vm->interrupt;
    x->hooked = x->hooking = false;
    if (vm->shared->simulation)
        lua_sethook(vm->L, count, LUA_MASKCOUNT, COUNTED);
    else if (lua_gethook(vm->L) == hook) /* do not overwrite a hook that the user has set since */
        lua_sethook(vm->L, x->users_hook, x->users_mask, x->users_count);
    x->users_hook = NULL;
    keep_counting_lines(vm);
}

/* --- debuggers --- */

/* Calls the function in upvalue 1 with the arguments of the running function. */
static void call_original(lua_State *L)
{
    lua_pushvalue(L, lua_upvalueindex(1));
    lua_insert(L, 1);
    lua_call(L, lua_gettop(L) - 1, 0);
}

/* debug.sethook in a test, where it must not remove dozor's own hooks for good. */
static int set_hook(lua_State *L)
{
    struct vm *vm = vm_state(L);
    call_original(L);
    if (vm->shared->simulation && !lua_gethook(L))
        lua_sethook(L, count, LUA_MASKCOUNT, COUNTED);
    keep_counting_lines(vm);
    return 0;
}

static void leave_prompt(struct vm **vm)
{
    atomic_fetch_sub_explicit(&(*vm)->interrupt.prompts, 1, memory_order_relaxed);
}

/* debug.debug */
static int prompt(lua_State *L)
{
    __attribute__((cleanup(leave_prompt))) struct vm *vm = vm_state(L);
    atomic_fetch_add_explicit(&vm->interrupt.prompts, 1, memory_order_relaxed);
    call_original(L);
    return 0;
}

static void wrap_debug_function(lua_State *L, const char *name, lua_CFunction wrapper)
{
    lua_getglobal(L, "debug");
    lua_getfield(L, -1, name);
    lua_pushcclosure(L, wrapper, 1);
    lua_setfield(L, -2, name);
    lua_pop(L, 1);
}

void interrupt_wrap_debug(lua_State *L)
{
    wrap_debug_function(L, "debug", prompt);
    if (vm_shared_of(L)->crashes)
        wrap_debug_function(L, "sethook", set_hook);
}

/* Debuggers that are written in Lua show their prompt inside a hook. */
bool interrupt_is_in_debugger(struct vm *vm)
{
    /* relaxed: the watchdog looks again if a value was out of date. */
    uint8_t hooks = __atomic_load_n(&G(vm->L)->hookmask, __ATOMIC_RELAXED);
    return (hooks & (HOOK_ACTIVE | HOOK_GC | HOOK_VMEVENT)) == HOOK_ACTIVE ||
           atomic_load_explicit(&vm->interrupt.prompts, memory_order_relaxed) > 0;
}

/* --- the signal --- */

/* Lets dozor's hook run when it has been blocked since the previous signal. LuaJIT calls no hook while
 * another hook or a finaliser is running. If the user's hook is the cause, that hook is removed for good,
 * because it would otherwise hang every process of this worker. */
static void allow_hook(struct vm *vm)
{
    global_State *g = G(vm->L);
    if (hook_active(g) && !(g->hookmask & HOOK_GC))
        vm->interrupt.users_hook = NULL;
    hook_leave(g);
}

static void on_watchdog_signal(struct vm *vm)
{
    struct worker *w = worker_of(vm);
    atomic_store_explicit(&w->watched.received, true, memory_order_relaxed);
    if (atomic_load_explicit(&w->watched.requested_turn, memory_order_relaxed) ==
        atomic_load_explicit(&w->turn, memory_order_relaxed)) {
        if (vm->interrupt.hooked && !vm->interrupt.hooking)
            allow_hook(vm);
        interrupt_arm(vm);
    }
}

static void on_signal(int signal, siginfo_t *info, void *context)
{
    int saved = errno;
    struct vm *vm = info->si_value.sival_ptr;
    (void)signal;
    (void)context;
    if (vm && info->si_code == SI_TIMER)
        profile_on_signal(vm, 1u + (unsigned)info->si_overrun);
    else if (vm && info->si_code == SI_QUEUE && info->si_pid == getpid())
        on_watchdog_signal(vm);
    errno = saved;
}

/* Installs the handler on an unused real-time signal, and returns the signal's number, or 0 if none is free.
 * All hosts in the program share the same signal. */
static int take_signal(void)
{
    struct sigaction old, ours;
    memset(&ours, 0, sizeof ours);
    ours.sa_sigaction = on_signal;
    ours.sa_flags = SA_SIGINFO | SA_RESTART;
    sigfillset(&ours.sa_mask);
    for (int signal = SIGRTMAX - 2; signal >= SIGRTMIN; signal--) {
        if (sigaction(signal, NULL, &old))
            continue;
        if ((old.sa_flags & SA_SIGINFO) && old.sa_sigaction == on_signal)
            return signal;
        if (!(old.sa_flags & SA_SIGINFO) && old.sa_handler == SIG_DFL && sigaction(signal, &ours, NULL) == 0)
            return signal;
    }
    return 0;
}

static void mask(int how, int signal)
{
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, signal);
    pthread_sigmask(how, &set, NULL);
}

void interrupt_open(struct vm *vm)
{
    struct interrupt *x = &vm->interrupt;
    if (vm->shared->simulation) {
        interrupt_disarm(vm);
        return;
    }
    keep_counting_lines(vm);
    x->signal = take_signal();
    if (!x->signal)
        return;
    mask(SIG_UNBLOCK, x->signal);
    x->thread_id = (int)syscall(SYS_gettid);
    profile_open(vm);
}

void interrupt_close(struct vm *vm)
{
    if (vm->interrupt.signal)
        mask(SIG_BLOCK, vm->interrupt.signal); /* a pending signal must not reach the freed vm */
    profile_close(vm);
}

/* The signal is addressed by kernel thread id, so sending it is harmless if the thread has already exited. */
void interrupt_signal(struct vm *vm)
{
    siginfo_t info;
    struct interrupt *x = &vm->interrupt;
    if (!x->thread_id)
        return;
    memset(&info, 0, sizeof info);
    info.si_signo = x->signal;
    info.si_code = SI_QUEUE;
    info.si_pid = getpid();
    info.si_uid = getuid();
    info.si_value.sival_ptr = vm;
    syscall(SYS_rt_tgsigqueueinfo, getpid(), x->thread_id, x->signal, &info);
}
