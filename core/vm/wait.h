/* wait.h - waits of the running process: its coroutine is parked until the scheduler finds that the wait
 * is over.
 * Owns:    nothing; a wait belongs to the process's coroutine (co.wait).
 * Threads: the thread of the Lua state only.
 * Fails:   by raising a Lua error.
 *
 * The primitive that begins a wait yields the wait token; the Lua function around it calls core.result(), which ends the wait
 * (lib_wait.h). */
#ifndef VM_WAIT_H
#define VM_WAIT_H

#include "vm/state.h"

/* The value that a parked coroutine yields. */
void *vm_wait_token(void);
/* Begins a wait of the running process in co->wait, ending any previous wait. A plain process with a STOP
 * in its mailbox begins to exit here. */
struct co *wait_begin(struct vm *vm, enum wait_kind kind, uint64_t ref, struct pid target,
                      uint64_t timeout_ns);
/* Begins a pause that the process's code did not ask for: it ends without core.result(). */
void wait_pause(struct vm *vm, uint64_t timeout_ns);
/* The answer may come before the send returns, so the wait begins before it:
 *     ref = vm_wait_reply(L, target, timeout_ns); send the question with that ref; return wait_park(L);
 * The sending must not raise; when it fails call vm_wait_abandon first. */
uint64_t vm_wait_reply(lua_State *L, struct pid target, uint64_t timeout_ns);
void vm_wait_abandon(lua_State *L);
/* Call when the request in *take could not be sent: frees the request, cancels the wait and raises. */
int wait_not_sent(lua_State *L, struct msg **take, int err);
/* True if the running code may wait immediately. */
static inline bool wait_allowed(lua_State *L, const struct vm *vm)
{
    return vm->running && vm->current && !vm->running->must_let_go && lua_isyieldable(L);
}
/* Parks the running coroutine. A wait must have begun, or the process must be exiting. Return its result
 * to Lua. */
int wait_park(lua_State *L);
/* Stops the running, exiting process where it cannot yield, by raising an error that pcall cannot suppress
 * for long (interrupt.h). */
int wait_interrupt(lua_State *L);
/* Moves the process to the end of the run queue, if it can yield. Return its result (no values) to Lua. */
int wait_hand_over(lua_State *L, struct vm *vm);
/* Call after sending a message to `to`: yields if it is time to let other processes run. Return its result
 * (no values) to Lua. */
int wait_after_send(lua_State *L, struct vm *vm, struct pid to);

/* Handles a yield by the process's code outside of its own coroutines. Libraries written for luv do this:
 * they call `running` in the process, then `yield`, and `resume` in a callback. Returns true if the
 * process now waits for one of its callbacks to resume it. Returns false, with an error value on top of
 * the coroutine's stack, if the process never called `running`. */
bool yield_wait(struct vm *vm, struct co *co);

#endif
