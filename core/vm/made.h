/* made.h - what a child's start function has spawned so far: its own until it returns, then dependents of the child.
 * Owns:    struct made of the function's coroutine.
 * Threads: the state's own.
 * Fails:   made_reserve raises; after it nothing can fail. */
#ifndef VM_MADE_H
#define VM_MADE_H

#include "vm/state.h"

/* The running process is about to ask for a new one: in a start function there will be room to remember it. */
void made_reserve(lua_State *L, struct vm *vm);
/* The spawn was sent with this ref. */
void made_expect(struct co *co, uint64_t ref);
/* Notes the new process if this is the expected reply. */
void made_on_reply(struct vm *vm, struct co *co, const struct msg *m);
/* Ends all that a start function has spawned, when the function will never return. */
void made_abandon(struct vm *vm, struct proc *p);

#endif
