/* turn.h - runs the turns of Lua processes. A turn lasts until the process has handled one message or starts
 * to wait. A call to an idle process runs as a nested turn, inside the caller's turn. One coroutine handles
 * the messages of successive ready processes.
 * Threads: the thread of the Lua state only.
 * Fails:   an error raised by a handler ends its process. */
#ifndef VM_PROCESS_TURN_H
#define VM_PROCESS_TURN_H

#include "vm/state/state.h"

/* Implements core.next, which returns the next handler and its arguments to the loop in
 * lua/dozor/boot/boot.lua. */
int turn_next(lua_State *L);
/* Returns the process `to` if the running process may call it directly, otherwise NULL. A direct call
 * requires that `to` is idle and on this worker. Once the caller's time slice is used up, a direct call also
 * requires that the worker's inbox is empty, and that the caller's turn is not itself nested. */
struct proc *turn_idle(struct vm *vm, struct pid to);
/* Pushes the value at idx for use by another process in the same Lua state. A scalar is pushed unchanged, and
 * a table is copied. Returns false if the value must be encoded instead. */
bool turn_share(lua_State *L, int idx);
/* True if a request to this process may be passed on the Lua stack, without encoding. */
bool turn_takes_shared(const struct proc *p);
/* Runs the idle process's handler for this CALL immediately, nested in the caller's turn. If `shared` is
 * true, the original request is at idx, and a copy is popped from the caller's stack. Otherwise the request
 * is in the message. Returns true if the caller's wait is over. Returns false if the caller's turn has ended
 * and the caller must be suspended, which can happen even if the reply has already arrived. Takes ownership
 * of the message. */
bool turn_call_direct(struct vm *vm, struct proc *idle, struct msg *call, bool shared, int idx);
/* True if a process that was just spawned may start immediately, nested in the running process's turn. */
bool turn_may_start(const struct vm *vm);
/* Starts `p`, which is in the run queue, immediately. The start is nested in the spawner's turn, while the
 * spawner is waiting for the reply to its SPAWN. Returns true if the wait is over: either wait.reply is the
 * reply, or co->given indicates that init has returned. Returns false if the spawner's turn has ended and the
 * spawner must be suspended. With `is_direct`, `p` comes from start_create, and the arguments of `init` are
 * popped from the spawner's stack. */
bool turn_start(struct vm *vm, struct proc *p, bool is_direct);

#endif
