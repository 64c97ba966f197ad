/* turn.h - runs turns, including nested turns. One coroutine handles the messages of successive ready
 * processes.
 * Threads: the thread of the Lua state only.
 * Fails:   an error raised by a handler ends its process. */
#ifndef VM_TURN_H
#define VM_TURN_H

#include "vm/state.h"

/* core.next: returns the next handler and its arguments to the loop in lua/dozor/runtime/boot.lua. */
int turn_next(lua_State *L);
/* Returns the process `to` if the running process may call it directly: it is on this worker, it is idle,
 * and the time slices allow it. Otherwise returns NULL. */
struct proc *turn_idle(struct vm *vm, struct pid to);
/* Pushes the value at idx for another process of the same Lua state: a scalar unchanged, a table as a
 * copy. Returns false if the value must be encoded instead. */
bool turn_share(lua_State *L, int idx);
/* True if a request to this process may be passed on the Lua stack, without encoding. */
bool turn_takes_shared(const struct proc *p);
/* Runs the idle process's handler for this CALL in a turn nested in the caller's turn. If `shared`, a copy
 * of the request is popped from the caller's stack and the original is at idx; otherwise the request is in
 * the message. Returns true if the caller's wait is over, false if the caller's turn has ended and it must
 * be parked. Takes ownership of the message. */
bool turn_ask(struct vm *vm, struct proc *idle, struct msg *call, bool shared, int idx);
/* True if the first turn of a process that was just spawned may be nested in the running process's turn. */
bool turn_may_start(const struct vm *vm);
/* Runs the first turn of `p`, which is ready in the run queue, nested in the turn of the process that is
 * waiting for the reply to its SPAWN. Returns true if the wait is over: either wait.reply is the reply, or
 * co->given indicates that init has returned. Returns false if the spawner's turn has ended and it must be
 * parked. */
bool turn_start(struct vm *vm, struct proc *p);

#endif
