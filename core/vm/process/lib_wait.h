/* lib_wait.h - sends requests for the running process, waits for their replies, and returns the results to
 * Lua.
 * Threads: the thread of the Lua state only.
 * Fails:   raises the error that prevented the request, or the error received as the reply. */
#ifndef VM_PROCESS_LIB_WAIT_H
#define VM_PROCESS_LIB_WAIT_H

#include "vm/state/state.h"

/* Raises cannot_wait, naming `call`, if the running code may not wait or no process is running. */
void vm_check_wait(lua_State *L, const char *call);
/* Sends a CALL, REQUEST, STOP or GET_INFO whose `to`, `kind` and `data` are set, and suspends the process.
 * The calling C function must return the result to Lua. Call vm_check_wait before this function and before
 * vm_request_spawn. */
int vm_request(lua_State *L, struct msg **take, uint64_t timeout_ns);
/* Like vm_request, but sends an encoded SPAWN and reserves a slot on `thread`. The result is the pid or the
 * start error, and there is no timeout. `body` is the stack index of the function or table that the process
 * will run on this worker, or 0. */
int vm_request_spawn(lua_State *L, uint32_t thread, struct msg **take, int body);
/* Ends an `await` if the process is still waiting for this token. Call it on the process's thread. */
void vm_wake(struct vm *vm, struct pid pid, uint64_t token);

/* Implements core.result(): pushes the result of the wait, or raises its error. */
int wait_result(lua_State *L);
/* Call when the reply has arrived: ends the wait and pushes the value and true. If the reply is an error
 * for result() to raise, pushes nothing and leaves the wait unchanged. */
int wait_take_reply(lua_State *L, struct vm *vm);
/* Call when the process's wait is over, before its coroutine is resumed. If no Lua allocation is needed,
 * pushes the return values of the suspended C function (the value followed by true) and ends the wait.
 * Returns the number of values pushed. */
int wait_give(struct vm *vm, struct co *co, struct proc *p);
/* Pushes the message in the form that `receive` and handle_info see. Notifications such as DOWN and EXIT are
 * converted to tables. */
void wait_push_message(lua_State *L, struct vm *vm, struct proc *p, struct msg *m);

#endif
