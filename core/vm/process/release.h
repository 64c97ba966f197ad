/* release.h - releases a dead process's resources in C libraries before its replacement starts. A socket or a
 * database handle is wrapped in a userdata or cdata with a finaliser. The exit of a process does not trigger
 * a collection, so the replacement would find the port or the file still in use. The replacement therefore
 * runs an incremental garbage collection before it starts. Other processes are not delayed.
 * Threads: the thread of the Lua state only.
 * Fails:   never. */
#ifndef VM_PROCESS_RELEASE_H
#define VM_PROCESS_RELEASE_H

#include "vm/state/state.h"

/* Call as the last step of creating the Lua state. */
void release_init(lua_State *L, struct vm *vm);
/* Call after opening luv. luv handles need no garbage collection, because they are closed with their
 * process. */
void release_know_luv(lua_State *L);
/* Marks the most recently created userdata as belonging to a dozor module, not to a process. */
void release_know_newest(lua_State *L);
/* True if the process requested by this spawn must wait for a garbage collection before it starts. */
bool release_due(const struct vm *vm, const struct spawn *s);
/* Runs one garbage collection step and sets vm.idle_finished. Returns false if a finaliser raised. */
bool release_collect_step(struct vm *vm);

#endif
