/* link.c - Lua functions for links, monitors, trap_exit and kill. */
#include "base/err.h"
#include "proc/links.h"
#include "vm/codec/encode.h"
#include "vm/state/error.h"
#include "vm/codec/ident.h"
#include "vm/state/lib.h"
#include "vm/state/state.h"

/* Pushes the table { type =, reason =, pid = }, where `pid` is the value at pid_idx. */
static void push_notice(lua_State *L, const char *type, const char *reason, int pid_idx)
{
    lua_createtable(L, 0, 4);
    lua_pushstring(L, type);
    lua_setfield(L, -2, "type");
    lua_pushstring(L, reason);
    lua_setfield(L, -2, "reason");
    lua_pushvalue(L, pid_idx);
    lua_setfield(L, -2, "pid");
}

static void send_notice(lua_State *L, struct proc *p, int idx, uint64_t ref)
{
    struct msg *m = encode_message(L, vm_thread(L), idx, "notice", 0, MSG_INFO);
    m->to = p->pid;
    m->ref = ref;
    proc_send_must(vm_thread(L), m);
}

static int link_(lua_State *L)
{
    struct proc *p = vm_self(L);
    struct pid pid = vm_check_pid(L, 1);
    const struct vm *vm = vm_state(L);
    if (vm->running &&
        vm->running->computes) /* the link would outlive this computation, and fire in a later one */
        vm_check_effect(L, vm, "dozor.link");

    if (pid.node == NODE_UNKNOWN && (p->flags & PROC_TRAPS)) {
        push_notice(L, "exit", "noconnection", 1);
        send_notice(L, p, lua_gettop(L), 0);
        return 0;
    }

    int err = pid_is_none(pid) ? ERR_NOPROC : process_link(vm_thread(L), p, pid);
    return err ? vm_raise(L, err, "%s", err_text(err)) : 0;
}

/* Resets the position of a selective receive, which may point to the notice that is being removed. This can
 * happen when a luv callback unlinks or demonitors while its process is waiting in `receive`. */
static void forget_seen(struct proc *p)
{
    struct co *co = p->kind_data;
    if (co)
        co->seen = NULL;
}

/* unlink(pid): as in OTP, also removes that process's exit message if it is already in the mailbox. */
static int unlink_(lua_State *L)
{
    struct vm *vm = vm_state(L);
    struct proc *p = vm_self(L);
    struct pid pid = vm_check_pid(L, 1);

    /* Two cases need no search of the mailbox, which would make unlinking many processes quadratic. A link
     * that still exists has delivered no exit message, and a message that is being handled is not queued. */
    const struct msg *handled = vm->running ? vm->running->msg : NULL;
    bool is_being_handled = handled && handled->kind == MSG_EXIT && pid_eq(handled->from, pid);
    if (is_being_handled || links_find(p, LINK_MUTUAL, pid, 0)) {
        process_unlink(vm->thread, p, pid);
        return 0;
    }

    struct msg *prev = NULL;
    for (struct msg *m = mailbox_peek(&p->mail); m; prev = m, m = msg_next(m)) {
        if (m->kind != MSG_EXIT || !pid_eq(m->from, pid))
            continue;
        mailbox_take(&p->mail, prev, m);
        msg_free(m);
        break;
    }

    forget_seen(p);
    return 0;
}

/* Sends the `down` message immediately, for a process that has exited or is unreachable, and pushes the
 * monitor's ref. The value at pid_idx is the pid or nil. */
static int down_at_once(lua_State *L, struct proc *p, const char *reason, int pid_idx)
{
    uint64_t ref = rt_next_ref(vm_rt(L));
    push_notice(L, "down", reason, pid_idx);
    vm_push_ref(L, (struct ref){p->pid, ref});
    lua_pushvalue(L, -1);
    lua_setfield(L, -3, "ref");

    send_notice(L, p, lua_gettop(L) - 1, ref);
    return 1;
}

/* monitor(dest [, reason]) -> ref. If `reason` is given, the monitor fires immediately with that reason. */
static int monitor(lua_State *L)
{
    struct pid pid;
    uint64_t ref;
    struct proc *p = vm_self(L);
    const char *gone = luaL_optstring(L, 2, NULL);
    lua_settop(L, 2);
    lua_pushnil(L);

    if (gone || !vm_check_dest(L, 1, "dest", &pid))
        return down_at_once(L, p, gone ? gone : "noproc", 3);
    if (pid.node == NODE_UNKNOWN)
        return down_at_once(L, p, "noconnection", 1);

    int err = process_monitor(vm_thread(L), p, pid, &ref);
    if (err)
        return vm_raise(L, err, "%s", err_text(err));

    vm_push_ref(L, (struct ref){p->pid, ref});
    return 1;
}

/* demonitor(ref) -> true if the monitor had not fired yet */
static int demonitor(lua_State *L)
{
    struct vm *vm = vm_state(L);
    struct ref ref;
    struct proc *p = vm_self(L);
    if (!vm_to_ref(L, 1, &ref))
        return vm_raise_argument(L, "ref", "a monitor reference", 1);

    bool mine = pid_eq(ref.owner, p->pid);
    if (mine)
        forget_seen(p);

    /* A handler often cancels the monitor whose `down` it is handling. A search of the mailbox for that
     * message would make a mass exit quadratic. */
    const struct msg *m = vm->running ? vm->running->msg : NULL;
    bool is_being_handled = m && (m->kind == MSG_DOWN || m->kind == MSG_INFO) && m->ref == ref.num;
    lua_pushboolean(L, mine && !is_being_handled && process_demonitor(vm->thread, p, ref.num));
    return 1;
}

/* trap_exit(on) -> the previous setting */
static int trap_exit(lua_State *L)
{
    struct proc *p = vm_self(L);
    if (!lua_isboolean(L, 1))
        return vm_raise_argument(L, "on", "true or false", 1);

    lua_pushboolean(L, (p->flags & PROC_TRAPS) != 0);
    if (lua_toboolean(L, 1))
        p->flags |= PROC_TRAPS;
    else
        p->flags &= (uint16_t)~PROC_TRAPS;
    return 1;
}

/* kill(dest): does nothing if the process does not exist. */
static int kill_(lua_State *L)
{
    struct pid pid;
    struct proc *p = vm_self(L);
    if (vm_check_dest(L, 1, "dest", &pid))
        proc_send_signal(vm_thread(L), MSG_KILL, p->pid, pid, 0, NULL);
    return 0;
}

const luaL_Reg lib_link[] = {
    {"link", link_},          {"unlink", unlink_}, {"monitor", monitor}, {"demonitor", demonitor},
    {"trap_exit", trap_exit}, {"kill", kill_},     {NULL, NULL},
};
