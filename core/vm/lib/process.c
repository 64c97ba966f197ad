/* process.c - Lua functions that spawn, end and inspect processes. lua/dozor/process.lua validates the
 * options and supplies the defaults. */
#include <math.h>
#include <string.h>

#include "base/ascii.h"
#include "base/err.h"
#include "proc/deadline.h"
#include "proc/dependent.h"
#include "proc/links.h"
#include "proc/work.h"
#include "sched/sched.h"
#include "sched/watchdog_driver.h"
#include "serve/listener.h"
#include "vm/codec/decode.h"
#include "vm/codec/encode.h"
#include "vm/state/error.h"
#include "vm/codec/function.h"
#include "vm/codec/ident.h"
#include "vm/state/lib.h"
#include "vm/process/lib_trace.h"
#include "vm/process/lib_wait.h"
#include "vm/process/start_spawns.h"
#include "vm/process/start.h"
#include "vm/state/state.h"
#include "vm/process/turn.h"
#include "vm/process/wait.h"

/* --- spawn --- */

#define START_TIMEOUT_NS 5000000000ull
#define NOT_CHOSEN       UINT32_MAX /* in place of a worker's number */

enum {
    ARG_WHAT = 1,
    ARG_ARGS,
    ARG_NAME,
    ARG_GLOBAL,
    ARG_FLAGS,
    ARG_TIMEOUT,
    ARG_MESSAGES,
    ARG_BYTES,
    ARG_NODE,
    ARG_COUNT = ARG_NODE,
    ARG_THREAD
};

static struct str check_string(lua_State *L, int idx)
{
    const GCstr *s = stack_string(L, idx);
    return s ? (struct str){strdata(s), s->len} : (struct str){NULL, 0};
}

/* Returns the number at idx, or 0 if the argument is absent. */
static double optional_number(lua_State *L, int idx)
{
    return stack_get(L, idx) == TVALUE_NIL ? 0 : lua_tonumber(L, idx);
}

/* Chooses the worker for a spawn. A behaviour that belongs to one Lua state must run on that state's worker.
 * The host's registry is not consulted for a file behaviour that this state has already bound. */
static uint32_t choose(lua_State *L, struct vm *vm, const struct spawn *s)
{
    struct rt *rt = vm->shared->rt;
    if (lua_type(L, ARG_NODE) == LUA_TNUMBER) { /* a worker number, as reported by dozor.info */
        lua_Integer worker = lua_tointeger(L, ARG_NODE);
        const struct sched *sched = vm->thread->sched ? worker_of_thread(vm->thread)->sched : NULL;
        if (!sched || worker < THREAD_WORKER ||
            worker >= atomic_load_explicit(&sched->count, memory_order_acquire))
            vm_raise_argument(L, "worker", "a valid worker number", ARG_NODE);
        return (uint32_t)worker;
    }

    bool internal = s->what == SPAWN_BEHAVIOR && s->name.s[0] == '@'; /* available in every Lua state */
    if (internal && listener_is(s) && vm->shared->sched) {
        int worker = sched_listener_worker(vm->shared->sched);
        if (worker == ERR_IO)
            vm_raise(L, ERR_OVERLOADED,
                     "cannot start the listeners' thread: out of file descriptors or threads");
        if (worker < 0)
            vm_raise(L, worker, "cannot start the listeners' thread: %s", err_text(worker));
        return (uint32_t)worker;
    }

    if (s->what != SPAWN_BEHAVIOR || (internal && !(s->flags & SPAWN_OWN_WORKER)))
        return vm->thread->index;

    const struct handlers *h = smap_get(&vm->handlers, s->name.s, s->name.len);
    uint32_t home = h && !h->local ? 0 : behaviors_thread(vm->shared->behaviors, s->name.s, s->name.len);
    if (s->flags & SPAWN_OWN_WORKER) {
        struct sched *sched = vm->shared->sched;
        int added;
        if (home)
            added = ERR_ARGUMENT;
        else if (!sched)
            added = ERR_SIMULATION;
        else if (s->flags & SPAWN_COMPUTE)
            added = sched_add_compute_worker(sched);
        else
            added = sched_add_worker(sched, spawn_rank(s->flags));

        if (added == ERR_TOOLARGE)
            vm_raise(L, added, "own_worker: all %d worker threads on this host are in use",
                     (int)THREADS_USER);
        if (added == ERR_OVERLOADED)
            vm_raise(L, added, "cannot create a worker: out of file descriptors or threads");
        if (added < 0)
            vm_raise(L, added, "own_worker: %s",
                     home ? "a behaviour table cannot be moved to another worker" : err_text(added));
        return (uint32_t)added;
    }

    if (lua_toboolean(L, ARG_NODE)) { /* `spread` */
        if (home)
            vm_raise(L, ERR_ARGUMENT, "spread: a behaviour table cannot be moved to another worker");
        return rt->ports.spread(rt, PID_NONE, s->name.s, s->name.len, false);
    }

    return home ? home : rt->ports.choose_thread(rt->ports.ctx, vm->thread);
}

static int spawn_remote(lua_State *L, struct vm *vm, struct msg **take, uint64_t timeout)
{
    struct ports *ports = &vm->shared->rt->ports;
    struct pid cancel = PID_NONE;
    size_t len;
    const char *node = lua_tolstring(L, ARG_NODE, &len);

    (*take)->from = vm->current->pid;
    (*take)->ref = vm_wait_reply(L, PID_NONE, timeout);
    start_spawns_expect(vm->running, (*take)->ref);

    int err = ports->spawn_remote ? ports->spawn_remote(ports->remote, vm->thread, node, len, take, &cancel)
                                  : ERR_NOCONNECTION;
    if (!err) {
        vm->current->wait->target = cancel;
        return wait_park(L);
    }

    vm_wait_abandon(L);
    msg_free(*take);
    *take = NULL;
    return vm_raise(L, err, "cannot spawn on %s: %s", node, err_text(err));
}

/* Makes `member` a dependent of the pool that has spawned the running proxy. Fails if the pool has already
 * ended its members. */
static int add_member(struct vm *vm, struct pid member)
{
    struct proc *pool = vm_process(vm, links_spawner(vm->current));
    return pool && !dependent_is_awaited(pool) ? process_add_member(vm->thread, pool, member) : ERR_NOPROC;
}

/* Creates the spawner's side of the link and the monitor, before the new process has had a chance to exit. */
static int link_early(struct vm *vm, struct co *co, const struct spawn *s)
{
    struct proc *p = vm->current;
    int err = 0;
    if (s->flags & SPAWN_LINK)
        err = links_add(vm->thread, p, LINK_MUTUAL, co->wait.target, 0, NULL);
    if (!err && (s->flags & SPAWN_MONITOR))
        err = links_add(vm->thread, p, LINK_MONITORS, co->wait.target, s->monitor_ref, NULL);
    if (!err && (s->flags & SPAWN_MEMBER))
        err = add_member(vm, co->wait.target);
    return err;
}

static void drop_early(struct proc *p, struct pid target, uint64_t monitor)
{
    struct proc_link *link = links_find(p, LINK_MUTUAL, target, 0);
    struct proc_link *watch = links_find_monitor(p, monitor);
    if (link && !pid_is_none(target))
        links_drop(p, link);
    if (watch)
        links_drop(p, watch);
}

/* Assigns the worker reserved for `own_worker` to its process. PID_NONE releases it after a failed spawn. */
static void assign_worker(struct vm *vm, const struct spawn *s, uint32_t thread, struct pid owner)
{
    if (s->flags & SPAWN_OWN_WORKER)
        sched_own(vm->shared->sched, thread, owner);
}

static int push_ref(lua_State *L, const struct vm *vm, unsigned flags, uint64_t monitor)
{
    if (!(flags & SPAWN_MONITOR))
        return 0;
    vm_push_ref(L, (struct ref){vm->current->pid, monitor});
    return 1;
}

/* Pushes a pid of this host and returns true, if it is that of a live Lua process of this worker. */
static bool push_if_here(lua_State *L, struct vm *vm, struct pid pid)
{
    struct proc *p = vm_process(vm, pid);
    if (p)
        pid_string_push(L, vm, p);
    return p != NULL;
}

/* Returns the pid and the optional monitor ref to Lua, after turn_start has ended the wait. If `init` has
 * failed, returns nothing, and the Lua wrapper calls spawn_result(). */
static int finish_nested_start(lua_State *L, struct vm *vm, unsigned flags)
{
    struct co *co = vm->running;
    struct pid pid = co->wait.target;
    if (!co->given)
        return 0;

    co->given = false;
    process_unwait(vm->thread, vm->current);

    if (!push_if_here(L, vm, pid))
        vm_push_pid(L, pid);
    return 1 + push_ref(L, vm, flags, co->token);
}

static int spawn_local(lua_State *L, struct vm *vm, const struct spawn *s, struct msg **take,
                       uint64_t timeout)
{
    struct co *co = vm->running;
    uint32_t thread = (uint32_t)lua_tonumber(L, ARG_THREAD);

    (*take)->from = vm->current->pid;
    (*take)->ref = vm_wait_reply(L, PID_NONE, timeout);
    start_spawns_expect(vm->running, (*take)->ref);

    int err = spawn_send(vm->thread, thread, take, &co->wait.target);
    assign_worker(vm, s, thread, err ? PID_NONE : co->wait.target);
    if (!err)
        err = link_early(vm, co, s);

    struct proc *spawned = err ? NULL : start_resolved(vm, co->wait.target);
    if (!err && s->function && !spawned)
        function_spawning(L, co->wait.target, ARG_WHAT);
    if (spawned && L == co->L && turn_may_start(vm))
        return turn_start(vm, spawned, false) ? finish_nested_start(L, vm, s->flags) : wait_park(L);
    if (!err)
        return wait_park(L);

    /* The spawn has failed, so the links and the wait are undone. */
    if (*take)
        co->wait.replied = true; /* the spawn was never sent, so there is nothing to cancel */
    drop_early(vm->current, co->wait.target, s->monitor_ref);
    process_unwait(vm->thread, vm->current);
    msg_free(*take);
    *take = NULL;
    return vm_raise(L, err, "%s", err_text(err));
}

/* Encodes the arguments, and sends a SPAWN. `thread` may be NOT_CHOSEN. */
static int spawn_by_message(lua_State *L, struct vm *vm, uint32_t thread, uint64_t timeout)
{
    struct spawn s = {0};
    uint8_t term[VM_FUNCTION_TERM], hash[BEHAVIOR_HASH];
    lua_settop(L, ARG_COUNT);

    if (stack_string(L, ARG_WHAT)) {
        s.what = SPAWN_BEHAVIOR;
        s.name = check_string(L, ARG_WHAT);
    } else {
        function_fill_spawn(L, ARG_WHAT, &s, term);
    }

    s.flags = (uint32_t)optional_number(L, ARG_FLAGS);
    s.timeout_ms = timeout == TIME_FOREVER ? TIME_FOREVER : timeout / 1000000u;
    s.local_name = check_string(L, ARG_NAME);
    s.global_name = check_string(L, ARG_GLOBAL);
    s.max_messages = (uint32_t)optional_number(L, ARG_MESSAGES);
    s.max_bytes = (uint64_t)optional_number(L, ARG_BYTES);

    bool remote = stack_string(L, ARG_NODE) != NULL;
    /* A process that a start function spawns may become the child, so it inherits the lease dependency. */
    if (!remote && vm->running->phase == PHASE_START && (vm->current->role & ROLE_GUARDED))
        s.flags |= SPAWN_GUARDED | (vm->current->role & ROLE_REMOTE_CHILD ? SPAWN_REMOTE_CHILD : 0);
    if (!remote && vm->running->phase == PHASE_START && vm->current->path)
        s.made_for = (struct str){vm->current->path, strlen(vm->current->path)};

    if (remote) {
        s.flags &= ~(uint32_t)(SPAWN_LINK | SPAWN_MONITOR); /* link_late adds these once the pid is known */
        if (behaviors_hash(vm->shared->behaviors, s.name.s, s.name.len, hash))
            s.hash = (struct str){(const char *)hash, sizeof hash};
    } else if (s.flags & SPAWN_MONITOR) {
        s.monitor_ref = rt_next_ref(vm->shared->rt);
    }

    struct buf *args = encode_scratch(vm);
    encode_args(L, ARG_ARGS, "args", 0, args);
    s.args = args->data;
    s.args_len = args->len;

    start_spawns_reserve(L, vm); /* this and `choose` may raise, so call them before allocating `m` */
    if (!remote)
        lua_pushnumber(L, thread == NOT_CHOSEN ? choose(L, vm, &s) : thread);
    struct msg *m = remote ? spawn_pack(&vm->shared->rt->nodes, &s) : spawn_hold(&s);
    if (!m) {
        if (!remote)
            assign_worker(vm, &s, (uint32_t)lua_tonumber(L, ARG_THREAD), PID_NONE);
        return vm_raise(L, ERR_NOMEM, "out of memory");
    }

    vm->running->token = s.monitor_ref;
    if (!(s.flags & SPAWN_HIDDEN)) /* an internal process outlives the work that has first needed it */
        trace_attach(vm->running, m);
    return remote ? spawn_remote(L, vm, &m, timeout) : spawn_local(L, vm, &s, &m, timeout);
}

/* Runs `init` like a direct call, with the arguments that start_push_args has pushed. */
static int spawn_direct(lua_State *L, struct vm *vm, struct handlers *h, uint64_t timeout)
{
    uint64_t ref = thread_next_ref(vm->thread);
    struct proc *p;
    int err = start_create(&p, vm, h, ref);
    if (err)
        return vm_raise(L, err, "%s", err_text(err));

    struct co *co = wait_begin(vm, WAIT_REPLY, ref, p->pid, TIME_FOREVER);
    co->token = 0; /* spawn_result reads the monitor from here */
    if (turn_start(vm, p, true))
        return finish_nested_start(L, vm, 0);

    /* Only an `init` that waits needs the timer. */
    if (vm->current->wait && !co->wait.woken)
        process_time_wait(vm->thread, &co->wait, timeout);
    return wait_park(L);
}

/* True if the spawn has an option other than its timeout. */
static bool has_options(lua_State *L)
{
    for (int idx = ARG_NAME; idx <= L->top - L->base; idx++) {
        bool is_set = idx == ARG_FLAGS ? optional_number(L, idx) != 0 : stack_get(L, idx) != TVALUE_NIL;
        if (is_set && idx != ARG_TIMEOUT)
            return true;
    }
    return false;
}

/* spawn(what, args, name, global, flags, timeout_ms, max_messages, max_bytes, node) -> pid [, ref], or
 * nothing if the caller must use spawn_result(flags) */
static int spawn(lua_State *L)
{
    struct vm *vm = vm_state(L);
    vm_check_effect(L, vm, "dozor.spawn");
    if (wait_needs_commit(L, vm))
        return wait_not_begun(L);
    vm_check_wait(L, "spawn");

    uint64_t timeout = START_TIMEOUT_NS;
    if (stack_get(L, ARG_TIMEOUT) != TVALUE_NIL)
        timeout = vm_check_time(L, ARG_TIMEOUT, "timeout_ms", timeout);

    /* A start function's spawns are never direct: they are tracked, and inherit its lease and path. */
    const struct co *co = vm->running;
    bool may_be_direct = L == co->L && co->phase != PHASE_START && !has_options(L) && turn_may_start(vm);
    struct handlers *h = may_be_direct ? start_find_bound(L, vm, ARG_WHAT) : NULL;
    if (!h)
        return spawn_by_message(L, vm, NOT_CHOSEN, timeout);

    /* The worker is chosen only once, because each choice advances a rotation. */
    uint32_t thread = vm->thread->index;
    if (stack_string(L, ARG_WHAT))
        thread = choose(L, vm, &(struct spawn){.what = SPAWN_BEHAVIOR, .name = check_string(L, ARG_WHAT)});
    if (thread == vm->thread->index && start_push_args(L, ARG_ARGS))
        return spawn_direct(L, vm, h, timeout);
    return spawn_by_message(L, vm, thread, timeout);
}

/* Creates the link and the monitor after the start, when the new pid is not that of the reserved slot. This
 * is the case for a supervisor and for a process on another node. */
static void link_late(lua_State *L, struct vm *vm, struct pid pid, unsigned flags, uint64_t *monitor)
{
    struct proc *p = vm->current;
    int err = 0;
    if (flags & SPAWN_LINK)
        err = process_link(vm->thread, p, pid);
    if (!err && (flags & SPAWN_MONITOR))
        err = process_monitor(vm->thread, p, pid, monitor);

    if (err)
        vm_raise(L, err, "%s", err_text(err));
}

/* Pushes the pid from the spawn's reply. Used when the process has started in the reserved slot. */
static void push_started(lua_State *L, struct vm *vm, struct co *co, struct proc *p)
{
    struct msg *m = co->wait.reply;
    struct read r;
    struct value v;

    co->wait.reply = NULL;
    process_unwait(vm->thread, p);
    if (co->spawns)
        start_spawns_on_reply(vm, co, m);

    msg_free(co->held);
    co->held = m; /* freed with the coroutine if the push raises */
    read_init(&r, m->data, m->len);
    int err = read_next(&r, &v);
    ASSERT(!err && v.type == TERM_PID);
    if (!push_if_here(L, vm, m->from))
        ident_push_new(L, v.as.str.bytes, v.as.str.len, m->from);

    co->held = NULL;
    msg_free(m);
}

/* Cancels a start that has timed out. Pushes nil and the pid, so that the caller can wait for its exit. */
static int push_late(lua_State *L, struct vm *vm, struct proc *p, struct pid slot)
{
    process_unwait(vm->thread, p);
    lua_pushnil(L);
    vm_push_pid(L, slot);
    return 2;
}

/* spawn_result(flags) -> pid [, ref], or nil and the pid after a timeout. Raises if the start failed. */
static int spawn_result(lua_State *L)
{
    struct vm *vm = vm_state(L);
    struct proc *p = vm_self(L);
    struct co *co = vm->running;
    unsigned flags = (unsigned)lua_tonumber(L, 1);
    struct pid slot = co->wait.target;
    struct pid pid = PID_NONE;
    uint64_t monitor = co->token;
    const struct msg *m = p->wait ? co->wait.reply : NULL;

    if (m && m->reply_type == REPLY_STARTED && !(m->flags & MSG_FAILED) && pid_eq(m->from, slot)) {
        push_started(L, vm, co, p);
    } else {
        if (!m || (m->flags & MSG_FAILED))
            drop_early(p, slot, monitor);
        if (!m && p->wait && p->wait->timed_out)
            return push_late(L, vm, p, slot);

        wait_result(L); /* raises if the spawn failed */
        if (!vm_to_pid(L, -1, &pid))
            return vm_raise(L, ERR_FORMAT, "the reply to a spawn request contains no pid");
        if (!pid_eq(pid, slot)) {
            drop_early(p, slot, monitor);
            link_late(L, vm, pid, flags, &monitor);
        }
    }

    return 1 + push_ref(L, vm, flags, monitor);
}

/* --- exiting --- */

/* Stops the code of the running process, which is exiting. Control never returns to that code. */
static int stop_running(lua_State *L)
{
    struct vm *vm = vm_state(L);
    if (!vm->running || !lua_isyieldable(L))
        return wait_interrupt(L);

    vm->running->ended = true;
    return wait_park(L);
}

/* exit([reason]): the default reason is "normal". */
static int exit_(lua_State *L)
{
    struct vm *vm = vm_state(L);
    struct proc *p = vm_self(L);
    const GCstr *text = stack_string(L, 1);
    bool is_normal = text ? ascii_equals(strdata(text), text->len, "normal") : stack_get(L, 1) == TVALUE_NIL;
    struct blob *given = is_normal ? NULL : encode_blob(L, 1, "reason", 0);

    process_begin_exit(vm->thread, p, given ? given : vm->shared->rt->reasons[REASON_NORMAL], 0);
    blob_unref(given);
    return stop_running(L);
}

/* exit_as("superseded" | "fenced" | "idle"): exits with one of the reasons that supervisors treat specially.
 * The same string given to exit() is an ordinary reason. */
static int exit_as(lua_State *L)
{
    static const char *const names[] = {"superseded", "fenced", "idle", NULL};
    static const enum reason reasons[] = {REASON_SUPERSEDED, REASON_FENCED, REASON_IDLE};
    struct blob *reason = vm_rt(L)->reasons[reasons[luaL_checkoption(L, 1, NULL, names)]];
    process_begin_exit(vm_thread(L), vm_self(L), reason, 0);
    return stop_running(L);
}

/* check_exiting(): does not return if the running process is exiting. */
static int check_exiting(lua_State *L)
{
    const struct proc *p = vm_self(L);
    bool exiting = (p->flags & PROC_EXITING) && !(p->flags & PROC_TERMINATING);
    return exiting || (p->flags & PROC_NO_TERMINATE) ? stop_running(L) : 0;
}

/* --- queries that need no message --- */

static int self(lua_State *L)
{
    pid_string_push(L, vm_state(L), vm_self(L));
    return 1;
}

/* stop_limits() -> the timeout of the stop that the process is handling, or nil; and the time that the
 * current step of the host's shutdown has left. Both are in milliseconds, and may be infinite. */
static int stop_limits(lua_State *L)
{
    const struct rt *rt = vm_rt(L);
    const struct proc *p = vm_current(L);
    const struct msg *stop = p ? calls_find_kind(&p->calls, MSG_STOP) : NULL;
    uint64_t half_ms = stop ? stop_patience_ms(stop->stop_code) : 0;
    if (stop)
        lua_pushnumber(L, half_ms == TIME_FOREVER ? HUGE_VAL : 2 * (lua_Number)half_ms);
    else
        lua_pushnil(L);

    uint64_t now_ns = env_now_ns(rt->env);
    uint64_t deadline_ns = atomic_load_explicit(&rt->step_deadline_ns, memory_order_relaxed);
    uint64_t left_ms = deadline_ns > now_ns ? (deadline_ns - now_ns) / 1000000u : 0;
    lua_pushnumber(L, deadline_ns ? (lua_Number)left_ms : HUGE_VAL);
    return 2;
}

static int thread(lua_State *L)
{
    lua_pushinteger(L, (lua_Integer)vm_state(L)->thread->index);
    return 1;
}

static int current(lua_State *L)
{
    if (vm_current(L))
        return self(L);
    lua_pushnil(L);
    return 1;
}

/* is_pid(value) -> true if the value is a pid, whether or not its process is alive */
static int is_pid(lua_State *L)
{
    struct pid pid;
    lua_pushboolean(L, vm_to_pid(L, 1, &pid));
    return 1;
}

/* whereis_dest(dest) -> the pid that the destination currently resolves to, or nil */
static int whereis_dest(lua_State *L)
{
    struct pid pid;
    vm_check_dest(L, 1, "dest", &pid);
    vm_push_pid(L, pid);
    return 1;
}

/* alive_local(dest) -> whether the process is alive, or nothing if it is on another node */
static int alive_local(lua_State *L)
{
    struct pid pid;
    struct rt *rt = vm_rt(L);
    bool known = vm_check_dest(L, 1, "dest", &pid);
    if (known && !nodes_is_self(&rt->nodes, pid.node))
        return 0;
    lua_pushboolean(L, known && table_find(&rt->table, pid) != NULL);
    return 1;
}

/* awaits(from) -> true if the caller is still waiting for this process's reply */
static int awaits(lua_State *L)
{
    struct ref from;
    if (!vm_to_ref(L, 1, &from))
        return vm_raise_argument(L, "from", "the `from` of a call", 1);
    const struct proc *p = vm_self(L);
    const struct msg *call = calls_find(&p->calls, from.owner, from.num);

    /* A caller on a lost node cannot report that it has stopped waiting. */
    bool is_reachable = call && nodes_has_session(&vm_rt(L)->nodes, call->from.node);
    lua_pushboolean(L, is_reachable && !deadline_is_abandoned(p, call));
    return 1;
}

/* retire_member(pid): called by a pool before it kills that member, which may be blocked in C code. */
static int retire_member(lua_State *L)
{
    struct pid pid;
    if (!vm_to_pid(L, 1, &pid))
        return 0;

    watchdog_driver_spare(worker_of_thread(vm_thread(L))->sched, pid);
    dependent_note_kill(vm_thread(L), vm_self(L), pid);
    return 0;
}

/* begin_pool(): sets ROLE_POOL. A call also counts as abandoned if another process replies. */
static int begin_pool(lua_State *L)
{
    struct proc *self = vm_self(L);
    if (work_begin_pool(vm_state(L)->thread, self))
        return vm_raise(L, ERR_NOMEM, "out of memory");

    self->role |= ROLE_POOL;
    return 0;
}

/* put_back_call(from): moves a pending call of the exiting process back to the front of its mailbox */
static int put_back_call(lua_State *L)
{
    struct ref from;
    if (!vm_to_ref(L, 1, &from))
        return vm_raise_argument(L, "from", "the `from` of a call", 1);

    /* A process that keeps running would handle the call a second time. */
    struct proc *p = vm_self(L);
    struct msg *call = p->flags & PROC_EXITING ? calls_remove(&p->calls, from.owner, from.num) : NULL;
    if (call)
        mailbox_push_front(&p->mail, call);
    return 0;
}

/* handles_notice() -> whether the running handle_info got its message from the core, not from dozor.send */
static int handles_notice(lua_State *L)
{
    const struct co *co = vm_state(L)->running;
    lua_pushboolean(L, co && co->phase == PHASE_INFO && co->msg && co->msg->kind != MSG_SEND);
    return 1;
}

/* handled_from() -> the `from` of the call that is being handled, or nothing outside handle_call */
static int handled_from(lua_State *L)
{
    const struct co *co = vm_state(L)->running;
    if (!co || co->phase != PHASE_CALL)
        return 0;
    vm_push_ref(L, (struct ref){co->from, co->ref});
    return 1;
}

/* own_info() -> the dozor.info table of the running process */
static int own_info(lua_State *L)
{
    struct vm *vm = vm_state(L);
    struct buf *b = encode_scratch(vm);
    int err = process_info(vm->thread, vm_self(L), b);
    if (err)
        return vm_raise(L, err, "%s", err_text(err));

    decode_value(L, b->data, b->len, 0);
    return 1;
}

/* state_of(pid) -> true and the process's state (not a copy). Returns nothing unless the process runs a
 * behaviour on this worker and has started. */
static int state_of(lua_State *L)
{
    struct vm *vm = vm_state(L);
    struct pid pid;
    const struct proc *p = vm_to_pid(L, 1, &pid) ? vm_process(vm, pid) : NULL;
    if (!p || !p->kind_index || !(p->flags & PROC_STARTED))
        return 0;

    lua_pushboolean(L, true);
    pages_push(L, &vm->states, p->kind_index);
    return 2;
}

static int processes(lua_State *L)
{
    struct rt *rt = vm_rt(L);
    struct pid pid;
    uint32_t index = 0;
    int n = 0;

    lua_newtable(L);
    while (table_next(&rt->table, &index, &pid)) {
        vm_push_pid(L, pid);
        lua_rawseti(L, -2, ++n);
    }
    return 1;
}

static int node_of(lua_State *L)
{
    struct rt *rt = vm_rt(L);
    struct pid pid = vm_check_pid(L, 1);
    const char *text = lua_tostring(L, 1);
    if (pid.node == NODE_UNKNOWN) /* take the node id from the pid's string, "<name@host:port/..." */
        lua_pushlstring(L, text + 1, strcspn(text, "/") - 1);
    else
        lua_pushstring(L, nodes_get(&rt->nodes, nodes_resolve(&rt->nodes, pid.node))->id);
    return 1;
}

const luaL_Reg lib_process[] = {
    {"spawn", spawn},
    {"spawn_result", spawn_result},
    {"exit", exit_},
    {"check_exiting", check_exiting},
    {"self", self},
    {"stop_limits", stop_limits},
    {"thread", thread},
    {"alive_local", alive_local},
    {"awaits", awaits},
    {"exit_as", exit_as},
    {"begin_pool", begin_pool},
    {"put_back_call", put_back_call},
    {"retire_member", retire_member},
    {"handles_notice", handles_notice},
    {"handled_from", handled_from},
    {"own_info", own_info},
    {"state_of", state_of},
    {"processes", processes},
    {"node_of", node_of},
    {"current", current},
    {"is_pid", is_pid},
    {"whereis_dest", whereis_dest},
    {NULL, NULL},
};
