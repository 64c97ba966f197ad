/* uv.c - the C side of lua/dozor/runtime/handles.lua. Each function that a process passes to luv is
 * wrapped in an `owned` closure, which records the process. luv invokes every callback through call_callback,
 * which runs the function on behalf of that process. */
#include "vm/lib/uv.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <luv/lhandle.h>
#include <luv/luv.h>
#include <pthread.h>
#include <signal.h>
#include <spawn.h>
#include <sys/epoll.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/log.h"
#include "sched/sched.h"
#include "vm/process/exit.h"
#include "vm/state/error.h"
#include "vm/codec/ident.h"
#include "vm/hooks/interrupt.h"
#include "vm/state/lib.h"
#include "vm/process/release.h"
#include "vm/hooks/report.h"
#include "vm/state/state.h"
#include "vm/state/traceback.h"

#define CLOSE_ROUNDS   1000 /* how long to wait for pending requests when the state closes, in 1 ms steps */
#define PROGRAM_ROUNDS 200  /* how long to wait for a signalled child program to exit, in 1 ms steps */
#define AGENT_SOCKET   3

/* The addresses of these variables are registry keys. They store open_uv's arguments and luv's `close`. */
static const char run_key, lose_key, threads_key, close_key;
/* These keys store the error handler, its last traceback, and the coroutine on which errors are inspected. */
static const char handler_key, trace_key, helper_key;

static void registry_get(lua_State *L, const char *key)
{
    lua_pushlightuserdata(L, (void *)(uintptr_t)key);
    lua_rawget(L, LUA_REGISTRYINDEX);
}

/* Pops a value and stores it in the registry. */
static void registry_set(lua_State *L, const char *key)
{
    lua_pushlightuserdata(L, (void *)(uintptr_t)key);
    lua_insert(L, -2);
    lua_rawset(L, LUA_REGISTRYINDEX);
}

/* --- running a callback as a process --- */

/* True if the process may run callbacks. It may do so during `terminate`, which can wait for a callback. */
static bool runs(const struct proc *p)
{
    return !(p->flags & PROC_EXITING) || ((p->flags & PROC_TERMINATING) && !(p->flags & PROC_NO_TERMINATE));
}

bool vm_enter(struct vm *vm, struct pid pid, struct vm_frame *frame)
{
    struct proc *p = vm_process(vm, pid);
    if (!p || !runs(p))
        return false;

    frame->proc = p;
    frame->previous = vm->current;
    frame->was_in_turn = vm->thread->in_turn;

    vm_set_current(vm, p);
    if (!frame->was_in_turn)
        sched_turn_begin(worker_of_thread(vm->thread), p);
    return true;
}

void vm_leave(struct vm *vm, struct vm_frame *frame, lua_State *L, bool failed)
{
    struct proc *p = frame->proc;
    ASSERT(vm->current == p);
    vm_set_current(vm, frame->previous);
    if (!vm->current && vm->interrupt.hooked)
        interrupt_disarm(vm);

    if (failed) {
        struct blob *reason = vm_exit_reason(vm, L, true);
        if (runs(p))
            report_callback(vm, p, reason);
        process_begin_exit(vm->thread, p, reason, 0);
        blob_unref(reason);
        lua_pop(L, 2);
    }

    if (!frame->was_in_turn)
        sched_turn_end(worker_of_thread(vm->thread));
}

/* --- callbacks --- */

/* This closure only carries data: upvalue 1 is the callback, and upvalue 2 is the pid of its process.
 * hooks/weigh.c reads it too. */
static int owned(lua_State *L)
{
    return vm_raise(L, ERR_ARGUMENT, "a luv callback can be called only by luv");
}

/* uv_own(...) -> the arguments, with each function wrapped as a callback of the running process */
static int uv_own(lua_State *L)
{
    struct pid self = vm_self(L)->pid;
    luaL_checkstack(L, 4, "uv");
    for (int i = 1; i <= lua_gettop(L); i++) {
        if (!lua_isfunction(L, i) || lua_tocfunction(L, i) == owned)
            continue;

        lua_pushvalue(L, i);
        vm_push_pid(L, self);
        lua_pushcclosure(L, owned, 2);
        lua_replace(L, i);
    }
    return lua_gettop(L);
}

static int store_traceback(lua_State *L)
{
    traceback_push(L, L, NULL, 1);
    registry_set(L, &trace_key);
    lua_settop(L, 1);
    return 1;
}

/* Pops an error and ends the process with it. The error is moved to a helper coroutine, because vm_leave
 * needs the main coroutine, on which callbacks run. */
static void leave_failed(lua_State *L, struct vm *vm, struct vm_frame *frame)
{
    registry_get(L, &helper_key);
    lua_State *helper = lua_tothread(L, -1);
    lua_pop(L, 1);

    registry_get(L, &trace_key);
    lua_insert(L, -2);
    lua_xmove(L, helper, 2);
    vm_leave(vm, frame, helper, true);
}

/* Calls run(function, ...) on behalf of the process. The function is on the stack, followed by `nargs`
 * arguments. If the call fails, ends the process, leaves no results and returns a negative status. */
static int call_as(lua_State *L, struct vm *vm, struct vm_frame *frame, int nargs, int nresults)
{
    int base = lua_gettop(L) - nargs;
    registry_get(L, &handler_key);
    lua_insert(L, base);
    registry_get(L, &run_key);
    lua_insert(L, base + 1);

    int status = gate_pcall(vm, L, nargs + 1, nresults, base);
    lua_remove(L, base);

    if (status)
        leave_failed(L, vm, frame);
    else
        vm_leave(vm, frame, L, false);
    return status ? -status : lua_gettop(L) - base + 1;
}

/* The callback and its arguments are on the stack. Only callbacks that uv_own has
 * wrapped are called. If their process has exited, they are passed to `lose` in handles.lua instead. */
static int call_owned(lua_State *L, int nargs, int nresults)
{
    int at = lua_gettop(L) - nargs;
    struct vm *vm = vm_state(L);
    struct vm_frame frame;
    struct pid pid;

    if (lua_tocfunction(L, at) == owned && lua_getupvalue(L, at, 2)) {
        bool known = vm_to_pid(L, -1, &pid);
        lua_pop(L, 1);
        lua_getupvalue(L, at, 1);
        lua_replace(L, at);
        if (known && vm_enter(vm, pid, &frame))
            return call_as(L, vm, &frame, nargs, nresults);

        lua_settop(L, at);
        registry_get(L, &lose_key);
        lua_insert(L, at);
        if (lua_pcall(L, 1, 0, 0))
            lua_pop(L, 1);
    }

    lua_settop(L, at - 1);
    return -LUA_ERRRUN;
}

/* Implements luv_CFpcall. Before 1.45, libuv runs timers until none is due at the loop's cached time, which
 * a callback advances when it starts a timer. Restoring that time leaves such timers to the next iteration.
 * Otherwise they could keep the worker inside libuv for ever. */
static int call_callback(lua_State *L, int nargs, int nresults, int flags)
{
    uv_loop_t *loop = &worker_of_thread(vm_thread(L))->loop;
    uint64_t time = loop->time;
    (void)flags;

    int results = call_owned(L, nargs, nresults);
    loop->time = time;
    return results;
}

/* can_poll(fd) -> false if epoll refuses the descriptor, as it does a regular file or /dev/null */
static int can_poll(lua_State *L)
{
    int fd = luaL_checkint(L, 1);
    int probe = epoll_create1(EPOLL_CLOEXEC);
    bool is_refused = epoll_ctl(probe, EPOLL_CTL_ADD, fd, &(struct epoll_event){0}) != 0 && errno == EPERM;
    if (probe >= 0)
        close(probe);

    lua_pushboolean(L, !is_refused);
    return 1;
}

/* --- requests --- */

/* uv_requests() -> the number of libuv requests in progress on this worker */
static int uv_requests(lua_State *L)
{
    lua_pushnumber(L, worker_of_thread(vm_thread(L))->loop.active_reqs.count);
    return 1;
}

/* True if a thread created by uv.new_thread is still running. Joins the threads that have finished. */
static bool runs_threads(lua_State *L)
{
    bool runs = false;
    registry_get(L, &threads_key);
    lua_pushnil(L);
    while (lua_next(L, -2)) {
        const uv_thread_t *thread = lua_touserdata(L, -2); /* the first member of luv's thread struct */
        if (pthread_tryjoin_np(*thread, NULL) == EBUSY)
            runs = true;
        lua_pop(L, 1);
    }
    lua_pop(L, 1);
    return runs;
}

/* --- threads created by luv --- */

/* With NOEXIT, luv prints an error in a thread's function instead of exiting the program. */
static int call_in_thread(lua_State *L, int nargs, int nresults, int flags)
{
    return luv_cfpcall(L, nargs, nresults, flags | LUVF_CALLBACK_NOEXIT);
}

static int call_c_in_thread(lua_State *L, lua_CFunction function, void *ctx, int flags)
{
    return luv_cfcpcall(L, function, ctx, flags | LUVF_CALLBACK_NOEXIT);
}

/* Creates the Lua state for a luv thread. Unlike luv's default, it installs the two functions above. */
static lua_State *open_thread(void)
{
    lua_State *L = luaL_newstate();
    luaL_openlibs(L);

    lua_getglobal(L, "package");
    lua_getfield(L, -1, "loaded");
    luaopen_luv(L);
    lua_setfield(L, -2, "luv");
    lua_pop(L, 2);

    luv_set_thread(L, call_in_thread);
    luv_set_cthread(L, call_c_in_thread);
    return L;
}

/* open_uv(run, lose, threads) -> the unwrapped luv module, and true if the worker has an event loop. Without
 * a loop, only the functions that need none may be called. Called once per Lua state, on first use of
 * `dozor.uv`. */
static int open_uv(lua_State *L)
{
    static const char *const keys[] = {&threads_key, &lose_key, &run_key};
    struct thread *t = vm_thread(L);

    /* luv runs callbacks on the coroutine that opened it, so use the main coroutine, which never ends. */
    lua_State *home = vm_state(L)->L;
    luv_set_loop(home, &worker_of_thread(t)->loop);
    luv_set_callback(home, call_callback);
    vm_state(L)->luv_callback = owned;

    lua_pushcfunction(home, luaopen_luv);
    int status = lua_pcall(home, 0, 1, 0);
    lua_xmove(home, L, 1);
    if (status)
        return lua_error(L);

    if (vm_shared_of(L)->simulation || vm_shared_of(L)->hostless || !t->sched)
        return 1;

    luv_set_thread_cb(open_thread, lua_close);
    /* The module moves below the three arguments, which are then popped into the registry, last first. */
    lua_insert(L, 1);
    lua_settop(L, 4);
    for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++)
        registry_set(L, keys[i]);

    lua_getfield(L, 1, "close");
    registry_set(L, &close_key);
    lua_pushcfunction(L, store_traceback);
    registry_set(L, &handler_key);
    lua_newthread(L);
    registry_set(L, &helper_key);

    release_know_luv(L);
    lua_pushboolean(L, true);
    return 2;
}

/* --- the store's agent, spawned without libuv, which would take over the program's SIGCHLD handler --- */

static int spawn_with(pid_t *pid, const char *program, posix_spawn_file_actions_t *files, int socket,
                      int output)
{
    char *const argv[] = {(char *)(uintptr_t)program, (char[]){"agent"}, NULL};
    int err = posix_spawn_file_actions_adddup2(files, output, STDERR_FILENO);
    err = err ? err : posix_spawn_file_actions_adddup2(files, socket, AGENT_SOCKET);
    err = err ? err : posix_spawn_file_actions_addopen(files, STDIN_FILENO, "/dev/null", O_RDWR, 0);
    err = err ? err : posix_spawn_file_actions_adddup2(files, STDIN_FILENO, STDOUT_FILENO);
    return err ? err : posix_spawnp(pid, program, files, NULL, argv, environ);
}

/* agent_spawn(program, socket, output) -> pid, or nil and an error message. `socket` becomes the agent's
 * descriptor 3, and `output` its stderr. Both stay open in this process. */
static int agent_spawn(lua_State *L)
{
    const char *program = luaL_checkstring(L, 1);
    int socket = luaL_checkint(L, 2), output = luaL_checkint(L, 3);

    posix_spawn_file_actions_t files;
    pid_t pid = 0;
    int err = posix_spawn_file_actions_init(&files);
    if (!err) {
        err = spawn_with(&pid, program, &files, socket, output);
        posix_spawn_file_actions_destroy(&files);
    }

    if (err) {
        lua_pushnil(L);
        lua_pushfstring(L, "%s: %s", uv_err_name(-err), uv_strerror(-err));
        return 2;
    }

    lua_pushinteger(L, pid);
    return 1;
}

/* agent_stop(pid, kill) -> true if the agent has exited. Sends SIGKILL or SIGTERM, and blocks briefly to reap
 * the agent. The embedding program may have reaped it already. */
static int agent_stop(lua_State *L)
{
    pid_t pid = luaL_checkint(L, 1);
    bool runs = waitpid(pid, NULL, WNOHANG) == 0;
    if (runs)
        kill(pid, lua_toboolean(L, 2) ? SIGKILL : SIGTERM);

    for (int i = 0; runs && i < PROGRAM_ROUNDS; i++) {
        uv_sleep(1);
        runs = waitpid(pid, NULL, WNOHANG) == 0;
    }

    lua_pushboolean(L, !runs);
    return 1;
}

/* program_path() -> the path of this OS process's executable, or nil if /proc is not mounted. */
static int program_path(lua_State *L)
{
    char path[PATH_MAX];
    size_t len = sizeof path;
    if (uv_exepath(path, &len))
        return 0;
    lua_pushlstring(L, path, len);
    return 1;
}

const luaL_Reg lib_uv[] = {
    {"open_uv", open_uv},           {"uv_own", uv_own},
    {"uv_requests", uv_requests},   {"can_poll", can_poll},
    {"agent_spawn", agent_spawn},   {"agent_stop", agent_stop},
    {"program_path", program_path}, {NULL, NULL},
};

/* --- closing the Lua state --- */

static int close_left(lua_State *L)
{
    registry_get(L, &close_key);
    lua_insert(L, 1);
    lua_call(L, 1, 0);
    return 0;
}

static void find_program(uv_handle_t *handle, void *found)
{
    if (handle->type == UV_PROCESS && uv_is_active(handle) && uv_has_ref(handle))
        *(bool *)found = true;
}

/* True if a child program that has not been detached is still running. */
static bool has_programs(uv_loop_t *loop)
{
    bool found = false;
    uv_walk(loop, find_program, &found);
    return found;
}

/* Closes the handle of a child program that outlives the host. Otherwise luv would close the handle during
 * garbage collection, and its close callback would run after the Lua state has been freed. */
static void leave_program(uv_handle_t *handle, void *ctx)
{
    lua_State *L = ctx;
    const luv_handle_t *luv = handle->data;
    if (handle->type != UV_PROCESS || uv_is_closing(handle))
        return;

    lua_pushcfunction(L, close_left);
    lua_rawgeti(L, LUA_REGISTRYINDEX, luv->ref);
    if (lua_pcall(L, 1, 0, 0))
        lua_pop(L, 1);
}

bool lib_uv_close(lua_State *L)
{
    struct thread *t = vm_thread(L);
    registry_get(L, &run_key);
    bool used = !lua_isnil(L, -1);
    lua_pop(L, 1);
    if (!used)
        return true;

    if (runs_threads(L)) {
        log_debug(t->rt->log, "a worker's Lua state was not freed: a luv thread is still running", NULL);
        return false;
    }

    uv_loop_t *loop = &worker_of_thread(t)->loop;
    for (int i = 0; i < CLOSE_ROUNDS; i++) {
        uv_run(loop, UV_RUN_NOWAIT);
        if (loop->active_reqs.count == 0 && (i >= PROGRAM_ROUNDS || !has_programs(loop))) {
            uv_walk(loop, leave_program, L);
            uv_run(loop, UV_RUN_NOWAIT);
            return true;
        }
        uv_sleep(1);
    }

    log_warn(t->rt->log, "a worker's Lua state was not freed: a luv request is still in progress", NULL);
    return false;
}
