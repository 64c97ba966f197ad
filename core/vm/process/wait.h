/* wait.h - lets the running process wait. Its coroutine is suspended (parked) until the scheduler finds that
 * the wait is over.
 * Owns:    nothing; a wait belongs to the process's coroutine (co.wait).
 * Threads: the thread of the Lua state only.
 * Fails:   by raising a Lua error.
 *
 * A C function that needs to wait suspends the coroutine by yielding a special value, vm_wait_token(). When
 * the coroutine is resumed, the function's Lua wrapper calls core.result() to fetch the result and clean up
 * the wait (lib_wait.h). */
#ifndef VM_PROCESS_WAIT_H
#define VM_PROCESS_WAIT_H

#include "vm/state/state.h"

/* Returns the special value that a coroutine yields when its process starts to wait. */
void *vm_wait_token(void);
/* Returns the value of dozor.NOREPLY. */
void *vm_noreply(void);
/* Begins a wait for the running process in co->wait, and ends any previous wait. If the process runs a
 * function rather than a behaviour and has a STOP in its mailbox, the process begins to exit. */
struct co *wait_begin(struct vm *vm, enum wait_kind kind, uint64_t ref, struct pid target,
                      uint64_t timeout_ns);
/* Begins a pause that the process's code did not request. The pause ends without a call to core.result(). */
void wait_pause(struct vm *vm, uint64_t timeout_ns);
/* Begins waiting for a reply. Call it before sending the request, because the reply may arrive before the
 * send returns:
 *   ref = vm_wait_reply(L, target, timeout_ns);  send the request with that ref;  return wait_park(L);
 * The code that sends the request must not raise an error. If the send fails, call vm_wait_abandon first. */
uint64_t vm_wait_reply(lua_State *L, struct pid target, uint64_t timeout_ns);
void vm_wait_abandon(lua_State *L);
/* Call when the request in *take could not be sent: frees the request, cancels the wait and raises. */
int wait_not_sent(lua_State *L, struct msg **take, int err);
/* True if the running code may wait immediately. */
static inline bool wait_allowed(lua_State *L, const struct vm *vm)
{
    return vm->running && vm->current && !vm->running->must_flush && !(vm->current->role & ROLE_UNSAVED) &&
           lua_isyieldable(L);
}
/* True if the running code can wait once the process's finished turns are saved (runtime/gate.lua). */
static inline bool wait_needs_commit(lua_State *L, const struct vm *vm)
{
    return vm->running && vm->current && (vm->current->role & ROLE_UNSAVED) && lua_isyieldable(L);
}
/* Returns nil and false to Lua, which means that the function has done nothing. */
static inline int wait_not_begun(lua_State *L)
{
    lua_pushnil(L);
    lua_pushboolean(L, false);
    return 2;
}
/* Suspends the running coroutine. A wait must have begun, or the process must be exiting. The calling C
 * function must return the result to Lua. */
int wait_park(lua_State *L);
/* Stops the running process when it is exiting but cannot yield. The function raises an error that pcall can
 * suppress only briefly (interrupt.h). */
int wait_interrupt(lua_State *L);
/* If the process can yield, moves it to the end of the run queue. The calling C function must return the
 * result (no values) to Lua. */
int wait_hand_over(lua_State *L, struct vm *vm);
/* Call after sending a message to `to`: yields if it is time to let other processes run. The calling C
 * function must return the result (no values) to Lua. */
int wait_after_send(lua_State *L, struct vm *vm, struct pid to);

/* Handles a call to coroutine.yield in the process's own coroutine, rather than in a coroutine that the
 * process created. Libraries written for luv do this: they call coroutine.running and coroutine.yield in the
 * process, and later call coroutine.resume from a callback. Returns true if the process is now waiting to be
 * resumed by one of its callbacks. Returns false, with an error value on top of the coroutine's stack, if the
 * process never called coroutine.running. */
bool yield_wait(struct vm *vm, struct co *co);

#endif
