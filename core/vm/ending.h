/* ending.h - the exit of Lua processes: terminate, crashes, and the release of their resources.
 * Threads: the thread of the Lua state; ending_dispose also on the system thread, for the processes of a
 *          lost worker.
 * Fails:   an exit cannot fail; vm_at_end fails when out of memory. */
#ifndef VM_ENDING_H
#define VM_ENDING_H

#include "vm/state.h"

/* Drops the coroutine of a process that is exiting and RUNNING. Returns a new one that will run terminate,
 * or NULL when the process has been finished. */
struct co *ending_begin(struct vm *vm, struct proc *p);
/* Handles a coroutine that died with the error on top of its stack: the process exits with that error. */
void ending_crash(struct vm *vm, struct co *co);
/* Builds an exit reason from the error value on top of L1, leaving the stack unchanged. Uses the traceback
 * below the error if `traced`, otherwise L1's own. Never returns NULL; the caller owns a reference. */
struct blob *ending_reason(struct vm *vm, lua_State *L1, bool traced);
/* Frees what the Lua state keeps for the process: proc_kind.dispose. */
void ending_dispose(struct thread *t, struct proc *p);

/* Registers fn(vm, arg) to be called once, on the process's thread, when the process exits. Used for
 * handles that close with their process. The process must be alive and belong to this vm. */
int vm_at_end(struct vm *vm, struct pid pid, void (*fn)(struct vm *vm, void *arg), void *arg);
/* The `arg` that was given to vm_at_end with this function for the process, or NULL. */
void *vm_at_end_find(struct vm *vm, const struct proc *p, void (*fn)(struct vm *vm, void *arg));
void ending_free_hooks(struct vm *vm);

#endif
