/* vm.h - one Lua state, in which the Lua processes of one worker run.
 * Owns:    the state, its pool of coroutines, the values of its processes, the references to functions.
 * Threads: a vm belongs to its worker's thread. All threads read vm_shared; see its members for what may
 *          change.
 * Fails:   vm_new and the functions that create messages can run out of memory. Functions that take a
 *          lua_State raise error tables. */
#ifndef VM_VM_H
#define VM_VM_H

#include <lua.h>
#include "proc/rt.h"
#include "proc/spawn.h"
#include "vm/state/shared.h"

struct vm;

/* Creates the Lua state for this worker and sets thread->vm. Returns NULL when out of memory, or when the
 * embedded Lua code fails to load (which is logged). */
struct vm *vm_new(struct thread *t, struct vm_shared *shared);
/* Ends the remaining Lua processes with reason `shutdown`, without running `terminate`, and frees the
 * state. */
void vm_free(struct vm *vm);
/* Creates the SPAWN that runs the script as process `main`. The caller fills in `from` and `ref` and sends
 * the message to a worker with spawn_send. The reply arrives before the script runs. To learn the script's
 * outcome, monitor the process. Its exit reason is either `normal` or an error table with a message and a
 * traceback. Returns NULL when out of memory. */
struct msg *vm_main_message(struct rt *rt, const char *script, int argc, const char *const *argv);
/* Like vm_main_message, for code in memory. `name` appears in messages and tracebacks. */
struct msg *vm_code_message(struct rt *rt, const char *name, const char *code, size_t len, int argc,
                            const char *const *argv);
/* Runs some garbage collection if the worker has been idle for long enough. Returns the time at which to call
 * this function again: 0 for at once, or TIME_FOREVER if no work remains. */
uint64_t vm_idle(struct vm *vm, uint64_t idle_since_ns);

/* Returns the main coroutine of the Lua state, which is valid until the vm is freed. */
lua_State *vm_main(struct vm *vm);

/* Like lua_newstate, but `seed` determines the order in which `pairs` visits string keys. */
lua_State *vm_new_seeded_state(lua_Alloc alloc, void *ctx, uint64_t seed);

/* Puts dozor's modules first in package.loaders, so that no user file can shadow them. Works on any Lua
 * state. */
void vm_add_searcher(lua_State *L);

#endif
