/* wait.h - the running process waits: its coroutine is parked until the scheduler finds the wait over.
 * Owns:    nothing; a wait belongs to the process's coroutine (co.wait).
 * Threads: the state's own.
 * Fails:   by raising.
 *
 * The primitive that begins a wait yields the wait token; the Lua function around it calls core.result(), which ends the wait
 * (lib_wait.h). */
#ifndef VM_WAIT_H
#define VM_WAIT_H

#include "vm/state.h"

/* The value that a parked coroutine yields. */
void *vm_wait_token(void);
/* Begins a wait of the running process, in co->wait. A wait left over from before ends. A plain process whose
 * STOP waits in the mailbox begins to exit here. */
struct co *wait_begin(struct vm *vm, enum wait_kind kind, uint64_t ref, struct pid target,
                      uint64_t timeout_ns);
/* Begins a pause that the process's code did not ask for: it ends without core.result(). */
void wait_pause(struct vm *vm, uint64_t timeout_ns);
/* The answer may come before the send returns, so the wait begins before it:
 *     ref = vm_wait_reply(L, target, timeout_ns); send the question with that ref; return wait_park(L);
 * The sending must not raise; when it fails call vm_wait_abandon first. */
uint64_t vm_wait_reply(lua_State *L, struct pid target, uint64_t timeout_ns);
void vm_wait_abandon(lua_State *L);
/* The question in *take could not be sent: frees it, takes the wait back and raises. */
int wait_not_sent(lua_State *L, struct msg **take, int err);
/* May the running code wait at once? */
static inline bool wait_allowed(lua_State *L, const struct vm *vm)
{
    return vm->running && vm->current && !vm->running->must_let_go && lua_isyieldable(L);
}
/* Parks the running coroutine; a wait has been begun, or the process is exiting. `return` it. */
int wait_park(lua_State *L);
/* Makes the running, exiting process unable to go on where it cannot yield: an error no pcall holds for long (interrupt.h). */
int wait_interrupt(lua_State *L);
/* The turn goes to the end of the run queue, where it can. `return` it (no results). */
int wait_hand_over(lua_State *L, struct vm *vm);
/* After a message was sent to `to`: hands over the turn when it is time to. `return` it (no results). */
int wait_after_send(lua_State *L, struct vm *vm, struct pid to);

/* The process's own code has yielded, outside of coroutines of its own. Libraries written for luv do that:
 * `running` in the process, `resume` in a callback, `yield` in between. True: it waits for one of its callbacks
 * to resume it. False: it never asked for its coroutine, and an error value is on top of that one's stack. */
bool yield_wait(struct vm *vm, struct co *co);

#endif
