/* exit.h - handles the exit of Lua processes: runs `terminate`, handles crashes and releases resources.
 * Threads: the thread of the Lua state. vm_exit_dispose also runs on the system thread, for the processes of
 *          a lost worker.
 * Fails:   an exit cannot fail; vm_at_end fails when out of memory. */
#ifndef VM_PROCESS_EXIT_H
#define VM_PROCESS_EXIT_H

#include "vm/state/state.h"

/* Drops the coroutine of a process that is exiting and RUNNING. Returns a new coroutine that will run
 * `terminate`, or NULL if the exit is already complete. */
struct co *vm_exit_begin(struct vm *vm, struct proc *p);
/* Handles a coroutine that has died with an error on top of its stack. The process exits with that error. */
void vm_exit_crash(struct vm *vm, struct co *co);
/* Builds an exit reason from the error value on top of L1, leaving the stack unchanged. If `traced` is true,
 * uses the traceback that is below the error on the stack; otherwise builds a traceback of L1. Never returns
 * NULL; the caller owns a reference. */
struct blob *vm_exit_reason(struct vm *vm, lua_State *L1, bool traced);
/* Implements proc_kind.release. */
bool vm_exit_release(struct thread *t, struct proc *p);
/* Frees the Lua state's data for the process. Implements proc_kind.dispose. */
void vm_exit_dispose(struct thread *t, struct proc *p);

/* Registers fn(vm, arg) to be called once, on the process's thread, when the process exits. Used for
 * handles that close with their process. The process must be alive and belong to this vm. */
int vm_at_end(struct vm *vm, struct pid pid, void (*fn)(struct vm *vm, void *arg), void *arg);
/* Returns the `arg` that was passed to vm_at_end for this process and function, or NULL. */
void *vm_at_end_find(struct vm *vm, const struct proc *p, void (*fn)(struct vm *vm, void *arg));
void vm_exit_free_hooks(struct vm *vm);

#endif
