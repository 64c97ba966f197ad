/* release.h - releases the resources that an exiting process holds in C libraries. A file or a connection
 * is wrapped in a userdata or cdata with a finaliser, and the process that has created one is an "owner".
 * A file of the io library counts only until it is closed.
 *
 * A replacement may start on any worker. So an owner that is a crashed or stopped child runs an
 * incremental garbage collection before its exit is announced. Other owners exit at once, and leave that to
 * the next child that restarts on their worker. Waiting processes share the cycles. Sleep causes none.
 * Of the siblings that a supervisor stops one at a time, only the last on each worker waits, for all of them.
 * Threads: the thread of the Lua state only.
 * Fails:   never; without memory to record an owner, its exit does not wait. */
#ifndef VM_PROCESS_RELEASE_H
#define VM_PROCESS_RELEASE_H

#include "vm/state/state.h"

/* Makes the io library report the files that it closes. Call before any Lua code runs. */
void release_wrap_files(lua_State *L);
/* Call as the last step of creating the Lua state. */
void release_init(lua_State *L, struct vm *vm);
/* Call after opening luv. luv handles need no garbage collection, because they are closed with their
 * process. */
void release_know_luv(lua_State *L);
/* Marks the most recently created userdata as belonging to a dozor module, not to a process. */
void release_know_newest(lua_State *L);
/* True if the process requested by this spawn must wait for a garbage collection before it starts. */
bool release_due(const struct vm *vm, const struct spawn *s);
/* False while the exit of a child that has created objects with finalisers must wait for their collection. */
bool release_is_done(struct vm *vm, const struct proc *p);
/* Runs a step of that collection. Returns false if the process does not wait for one. */
bool release_continue(struct vm *vm, const struct proc *p);
/* Runs one garbage collection step and sets vm.idle_finished. Returns false if a finaliser raised. */
bool release_collect_step(struct vm *vm);

#endif
