/* ending.h - how Lua processes end: terminate, crashes, and what goes with the process.
 * Threads: the state's own; ending_dispose also the system thread, for those of a lost worker.
 * Fails:   an end cannot fail; vm_at_end, out of memory. */
#ifndef VM_ENDING_H
#define VM_ENDING_H

#include "vm/state.h"

/* Drops the coroutine of a process that is exiting and RUNNING. Returns a new one that will run terminate,
 * or NULL when the process has been finished. */
struct co *ending_begin(struct vm *vm, struct proc *p);
/* The coroutine died of the error on top of its stack. The process is exiting with it. */
void ending_crash(struct vm *vm, struct co *co);
/* The reason made of the error value on top of L1 (stack unchanged), with the traceback below it (traced) or
 * L1's own. Never NULL. The caller has a share. */
struct blob *ending_reason(struct vm *vm, lua_State *L1, bool traced);
/* Frees what the Lua state keeps for the process: proc_kind.dispose. */
void ending_dispose(struct thread *t, struct proc *p);

/* Calls fn(vm, arg) in the process's last moment, on its thread, once; for handles that close with their process. The process is
 * alive and of this vm. */
int vm_at_end(struct vm *vm, struct pid pid, void (*fn)(struct vm *vm, void *arg), void *arg);
/* The `arg` that was given to vm_at_end with this function for the process, or NULL. */
void *vm_at_end_find(struct vm *vm, const struct proc *p, void (*fn)(struct vm *vm, void *arg));
void ending_free_hooks(struct vm *vm);

#endif
