#include "vm/process/wait.h"

#include "base/assert.h"
#include "base/err.h"
#include "vm/state/error.h"
#include "vm/codec/ident.h"
#include "vm/hooks/interrupt.h"
#include "vm/state/lib.h"

void *vm_noreply(void)
{
    static const char token = 'n';
    return (void *)(uintptr_t)&token;
}

void *vm_wait_token(void)
{
    static const char token = 'w';
    return (void *)(uintptr_t)&token;
}

static inline struct co *begin(struct vm *vm, enum wait_kind kind, uint64_t ref, struct pid target,
                               uint64_t timeout_ns)
{
    struct co *co = vm->running;
    struct proc *p = vm->current;
    ASSERT(co && co->proc == p);
    if (p->wait)
        process_unwait(vm->thread, p);

    co->waits++;
    co->wait.kind = kind;
    co->wait.ref = ref;
    co->wait.target = target;
    co->wait.reply = NULL;
    co->wait.replied = co->wait.timed_out = false;
    co->self_ending = co->refused = false;
    co->resume_with = RESUME_WITH_NOTHING;

    process_wait(vm->thread, p, &co->wait, timeout_ns);
    return co;
}

struct co *wait_begin(struct vm *vm, enum wait_kind kind, uint64_t ref, struct pid target,
                      uint64_t timeout_ns)
{
    if (process_must_heed_stop(vm->current))
        process_heed_stop(vm->thread, vm->current);
    return begin(vm, kind, ref, target, timeout_ns);
}

void wait_pause(struct vm *vm, uint64_t timeout_ns)
{
    begin(vm, WAIT_EVENT, 0, PID_NONE, timeout_ns)->self_ending = true;
}

int wait_interrupt(lua_State *L)
{
    struct vm *vm = vm_state(L);
    ASSERT(vm->current && (vm->current->flags & PROC_EXITING));
    return interrupt_unwind(L);
}

/* A coroutine that the script created yields the wait token, so that its resumer can pass the wait outwards.
 * The process's main coroutine yields directly to the scheduler and needs no token. */
int wait_park(lua_State *L)
{
    const struct co *co = vm_state(L)->running;
    if (co && co->L == L)
        return lua_yield(L, 0);

    lua_pushlightuserdata(L, vm_wait_token());
    return lua_yield(L, 1);
}

uint64_t vm_wait_reply(lua_State *L, struct pid target, uint64_t timeout_ns)
{
    struct vm *vm = vm_state(L);
    uint64_t ref = rt_next_ref(vm->shared->rt);
    wait_begin(vm, WAIT_REPLY, ref, target, timeout_ns);
    return ref;
}

void vm_wait_abandon(lua_State *L)
{
    struct vm *vm = vm_state(L);
    vm->current->wait->replied = true;
    process_unwait(vm->thread, vm->current);
}

int wait_not_sent(lua_State *L, struct msg **take, int err)
{
    struct pid to = (*take)->kind == MSG_CALL ? (*take)->to : PID_NONE;
    vm_wait_abandon(L);
    msg_free(*take);
    *take = NULL;

    vm_push_error(L, err, "%s", err_text(err));
    if (!pid_is_none(to)) {
        vm_push_pid(L, to);
        lua_setfield(L, -2, "dest");
    }
    return lua_error(L);
}

int wait_hand_over(lua_State *L, struct vm *vm)
{
    if (!lua_isyieldable(L))
        return 0;

    vm->running->sent = 0;
    wait_pause(vm, TIME_FOREVER);
    process_wake(vm->thread, vm->current);
    return wait_park(L);
}

int wait_after_send(lua_State *L, struct vm *vm, struct pid to)
{
    struct co *co = vm->running;
    struct rt *rt = vm->shared->rt;
    if (!co)
        return 0;

    if (++co->sent < VM_SENDS) {
        struct slot *slot = nodes_is_self(&rt->nodes, to.node) ? table_find(&rt->table, to) : NULL;
        if (!slot || table_messages(slot) <= MAILBOX_LONG_MESSAGES)
            return 0;
    }
    return wait_hand_over(L, vm);
}

/* --- coroutine.yield in a process's main coroutine --- */

/* The maximum number of values for resume_process. They must fit in a C function's guaranteed stack space. */
#define VALUES_MAX (LUA_MINSTACK - 1)

static int make_error(lua_State *L)
{
    lua_State *from = lua_touserdata(L, 1);
    lua_Debug ar;
    if (lua_getstack(from, 1, &ar) && lua_getinfo(from, "Sl", &ar) && ar.currentline > 0)
        lua_pushfstring(L, "%s:%d: ", ar.short_src, ar.currentline);
    else
        lua_pushliteral(L, "");

    lua_pushliteral(L, "attempt to yield from outside a coroutine (nothing would resume this process)");
    lua_concat(L, 2);
    lua_xmove(L, from, 1);
    return 0;
}

bool yield_wait(struct vm *vm, struct co *co)
{
    ASSERT(co->proc && !co->proc->wait);
    lua_settop(co->L, 0);

    /* Nothing can resume the coroutine unless the script has obtained it from coroutine.running. */
    if (!co->known) {
        if (lua_cpcall(vm->L, make_error, co->L))
            lua_xmove(vm->L, co->L, 1); /* out of memory: use that error instead */
        return false;
    }

    wait_begin(vm, WAIT_EVENT, 0, PID_NONE, TIME_FOREVER)->self_ending = true;
    co->resume_with = RESUME_WITH_VALUES;
    return true;
}

/* note_coroutine() -> true if the running coroutine is the process's main coroutine. Called by
 * coroutine.running, after which the script may keep a reference to the coroutine. */
static int note_coroutine(lua_State *L)
{
    struct co *co = vm_state(L)->running;
    bool own = co && co->L == L;
    if (own)
        co->known = true;
    lua_pushboolean(L, own);
    return 1;
}

static int refuse(lua_State *L, const char *why)
{
    lua_pushboolean(L, false);
    lua_pushstring(L, why);
    return 2;
}

/* resume_process(coroutine, ...) -> true, or false and a reason. Wakes the process, whose pending
 * coroutine.yield then returns the given values. */
static int resume_process(lua_State *L)
{
    struct vm *vm = vm_state(L);
    struct proc *p = vm->current;
    struct co *co = p ? p->kind_data : NULL;
    int values = lua_gettop(L) - 1;

    if (!co || co->L != lua_tothread(L, 1))
        return refuse(L, "cannot resume a coroutine that has finished or belongs to another process");
    if (co->resume_with != RESUME_WITH_VALUES || !p->wait || p->wait->woken)
        return refuse(L, "cannot resume non-suspended coroutine");
    if (values > VALUES_MAX)
        return refuse(L, "too many values to resume a process with");

    lua_xmove(L, co->L, values);
    process_wake(vm->thread, p);
    lua_pushboolean(L, true);
    return 1;
}

const luaL_Reg lib_yield[] = {
    {"note_coroutine", note_coroutine}, {"resume_process", resume_process}, {NULL, NULL}};
