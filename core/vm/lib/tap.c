/* tap.c - Lua functions for the observer of `dozor trace` (proc/tap.h). */
#include "proc/tap.h"
#include "base/err.h"
#include "sched/round.h"
#include "vm/codec/ident.h"
#include "vm/state/error.h"
#include "vm/state/lib.h"
#include "vm/state/state.h"

static void attach_one(void *target, struct thread *t, struct proc *p)
{
    /* Comparing the path first spares the lock for all other children. */
    bool is_pid = *(const char *)target == '<';
    if (is_pid || (p->path && strcmp(p->path, target) == 0))
        tap_attach(t, p);
}

static void attach_all(struct thread *t, void *target)
{
    sched_each_process(worker_of_thread(t), attach_one, target);
}

/* tap(target, count): makes the calling process the observer. */
static int tap(lua_State *L)
{
    struct thread *t = vm_thread(L);
    const char *target = luaL_checkstring(L, 1);
    int err = tap_open(t, vm_self(L)->pid, target, (uint32_t)luaL_checkint(L, 2));
    if (err)
        return vm_raise(L, err, "%s", err_text(err));

    for (uint32_t i = THREAD_WORKER; i < rt_thread_count(t->rt); i++)
        thread_post_copy_must(t, i, attach_all, target, strlen(target) + 1);
    return 0;
}

/* tap_sender(pid, ref) -> the pid and the name of the sender of a router's message. If `ref` is 0, those of a
 * process that has exited. Returns nothing without a note. */
static int tap_sender(lua_State *L)
{
    struct tap_sender sender;
    uint64_t ref = (uint64_t)luaL_checknumber(L, 2);
    if (ref ? !tap_find_sender(vm_rt(L), ref, &sender)
            : !tap_find_exited(vm_rt(L), vm_check_pid(L, 1), &sender))
        return 0;

    vm_push_pid(L, sender.pid);
    lua_pushstring(L, sender.name);
    return 2;
}

const luaL_Reg lib_tap[] = {{"tap", tap}, {"tap_sender", tap_sender}, {NULL, NULL}};
