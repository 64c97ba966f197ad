/* activity.h - what a Lua process is doing and waiting for, as `dozor why` and the deadlock detector
 * (lua/dozor/runtime/deadlock.lua) see it; and the check for stalled calls that starts it.
 * Owns:    the description of a wait (co.about), and the list vm.watched with its timer.
 * Threads: the thread of the Lua state only.
 * Fails:   never; without memory, a request fails and a stalled call is not examined.
 *
 * A call from a callback puts its coroutine into vm.watched. While that list is not empty, a timer sweeps it.
 * A call that two sweeps have seen is stalled. It is handed to the detector once, and leaves the list. */
#ifndef VM_HOOKS_ACTIVITY_H
#define VM_HOOKS_ACTIVITY_H

#include "vm/state/state.h"

#define ACTIVITY_SWEEP_NS 250000000u

void activity_init(struct vm *vm);
void activity_fini(struct vm *vm);

void activity_watch(struct vm *vm, struct co *co);
/* Records that the wait which has just begun is a `call`. */
static inline void activity_note_call(struct vm *vm, struct co *co, bool addressed)
{
    co->call_ref = co->wait.ref;
    co->calls_address = addressed;
    bool is_local = nodes_is_self(&vm->shared->rt->nodes, co->wait.target.node);
    table_set_awaited(co->proc->slot, AWAITED_IN_CALL | (is_local ? co->wait.target.slot % TABLE_MAX : 0));
    bool counts = !(co->proc->flags & PROC_PLAIN) || (co->proc->role & ROLE_HELPER);
    if (counts && list_empty(&co->watched))
        activity_watch(vm, co);
}
/* Records that the next wait of the running process is a call to this name on another node. */
void activity_describe_name(struct vm *vm, const struct named_dest *n);
/* Starts the detector for this process without waiting for a sweep. */
void activity_examine(struct vm *vm, const struct proc *p);
/* Call when `init` has returned and the process has ROLE_FINDABLE. */
void activity_started(struct vm *vm, struct proc *p);
/* Replies to REQ_ACTIVITY and REQ_REFUSE_CALL; see `handle_at_once` in struct proc_kind. */
void activity_reply(struct thread *t, struct proc *p, struct msg *request);
/* Implements `is_calling` of struct proc_kind. */
bool activity_is_calling(const struct proc *p);
/* Returns the name of the callback that the coroutine is running, or NULL if it is not in a callback. */
const char *activity_callback(const struct co *co);

#endif
