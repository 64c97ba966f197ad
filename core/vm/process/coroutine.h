/* coroutine.h - the pool of coroutines that run Lua processes. Each coroutine runs the loop in
 * lua/dozor/boot/boot.lua, which calls turn_next.
 * Owns:    every struct co, whether in the pool or assigned to a process.
 * Threads: the thread of the Lua state only.
 * Fails:   only co_get, when out of memory. */
#ifndef VM_PROCESS_COROUTINE_H
#define VM_PROCESS_COROUTINE_H

#include "vm/state/state.h"

/* Returns a coroutine for the process; NULL when out of memory. */
struct co *co_get(struct vm *vm, struct proc *p);
/* True if another process may reuse the coroutine. False if the previous process's code may still refer to
 * the coroutine or has replaced the coroutine's global environment, and after co_retire_all. */
static inline bool co_is_reusable(const struct vm *vm, const struct co *co)
{
    return !co->known && !co->is_retired && gcrefp(co->L->env, const void) == vm->globals;
}
/* Returns an idle coroutine to the pool. The coroutine stays suspended in turn_next. */
void co_put(struct vm *vm, struct co *co);
/* Frees a coroutine that will not be resumed, because it has raised an error or its process is exiting. */
void co_drop(struct vm *vm, struct co *co);
/* Like co_drop for the coroutine of an exiting process. If possible, empties the
 * coroutine and returns it to the pool, which costs much less than creating and collecting another. */
void co_recycle(struct vm *vm, struct co *co);
/* Drops the idle coroutines. Their stacks still hold their last handler's arguments, which would keep the
 * objects of dead processes from being collected. */
void co_empty_pool(struct vm *vm);
/* Like co_empty_pool, but also drops each busy coroutine once its process has finished with it. Unused slots
 * of its stack may still refer to the objects of an earlier process. */
void co_retire_all(struct vm *vm);
/* Frees the data that the coroutine held while it handled its last message. */
void co_clear(struct co *co);
/* Pushes the function `core.resumer` for the calling thread. */
void co_push_resumer(lua_State *L);

#endif
