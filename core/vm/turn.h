/* turn.h - turns: a coroutine takes one message after another, of one ready process after another; and turns inside turns.
 * Threads: the state's own.
 * Fails:   what a handler raises ends its process. */
#ifndef VM_TURN_H
#define VM_TURN_H

#include "vm/state.h"

/* The next handler and its arguments; for the loop of lua/dozor/runtime/boot.lua, as core.next. */
int turn_next(lua_State *L);
/* The process `to` if the running one may put a question to it at once: it lives here, is idle, and the
 * slices allow it. */
struct proc *turn_idle(struct vm *vm, struct pid to);
/* Pushes the value at idx as a process of the same state may have it: a scalar as it is, a table copied.
 * False: it has to become bytes. */
bool turn_share(lua_State *L, int idx);
/* May a question to this process go by the stack? */
bool turn_takes_shared(const struct proc *p);
/* Lets the idle process handle this CALL in a turn nested in that of the running process, the caller.
 * `shared`: a copy of the question is on top of the caller's stack (popped), the original at idx; else it
 * is in the message. True: the caller's wait is over. False: its turn is ended, and it has to be parked.
 * Takes the message. */
bool turn_ask(struct vm *vm, struct proc *idle, struct msg *call, bool shared, int idx);
/* May the running process stand still around the first turn of one it has just made? */
bool turn_may_start(const struct vm *vm);
/* The running process waits for the answer to its SPAWN: the new one, ready in the run queue, has its first
 * turn inside the present one. True: the wait is over, and wait.reply is the answer, or with co->given that
 * init has returned. Else the running process is at rest and has to be parked. */
bool turn_start(struct vm *vm, struct proc *p);

#endif
