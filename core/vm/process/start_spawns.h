/* start_spawns.h - the processes that a child's start function has spawned so far. These processes belong to
 * the start function until it returns. They then become dependents of the child.
 * Owns:    struct start_spawns of the function's coroutine.
 * Threads: the thread of the Lua state only.
 * Fails:   start_spawns_reserve may raise a Lua error; once start_spawns_reserve has succeeded, the other
 *          functions cannot fail. */
#ifndef VM_PROCESS_START_SPAWNS_H
#define VM_PROCESS_START_SPAWNS_H

#include "vm/state/state.h"

/* Call before the running process spawns another process. If a child's start function is running, reserves
 * room to record the new pid. */
void start_spawns_reserve(lua_State *L, struct vm *vm);
/* Records the ref with which the spawn was sent. */
void start_spawns_expect(struct co *co, uint64_t ref);
/* Records the new process if `m` is the expected reply. */
void start_spawns_on_reply(struct vm *vm, struct co *co, const struct msg *m);
/* Ends all processes spawned by a start function that will never return. */
void start_spawns_abandon(struct vm *vm, struct proc *p);

#endif
