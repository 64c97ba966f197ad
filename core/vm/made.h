/* made.h - the processes that a child's start function has spawned so far. These processes belong to the
 * start function until it returns. They then become dependents of the child.
 * Owns:    struct made of the function's coroutine.
 * Threads: the thread of the Lua state only.
 * Fails:   made_reserve may raise a Lua error; once made_reserve has succeeded, the other functions cannot
 *          fail. */
#ifndef VM_MADE_H
#define VM_MADE_H

#include "vm/state.h"

/* Call before the running process spawns another process. If a child's start function is running, reserves
 * room to record the new pid. */
void made_reserve(lua_State *L, struct vm *vm);
/* Records the ref with which the spawn was sent. */
void made_expect(struct co *co, uint64_t ref);
/* Records the new process if `m` is the expected reply. */
void made_on_reply(struct vm *vm, struct co *co, const struct msg *m);
/* Ends all processes spawned by a start function that will never return. */
void made_abandon(struct vm *vm, struct proc *p);

#endif
