/* lib_uv.h - luv on the worker's own loop: `dozor.uv`.
 * Owns:    luv's place in the registry; which process made which handle is known to lua/dozor/runtime/handles.lua.
 * Threads: the state's own.
 * Fails:   by raising; not_in_simulation under the simulator.
 * A callback is a turn of the process that passed it: it may send but not wait, its error ends that process,
 * and what the process opened is closed when it ends. What would take the loop out of the scheduler's hands
 * (run, stop, walk, loop_close) raises and says what to do instead. */
#ifndef VM_LIB_UV_H
#define VM_LIB_UV_H

#include <lua.h>
#include <stdbool.h>
#include "vm/state.h"

struct vm_frame {
    struct proc *proc;
    struct proc *previous;
    bool was_in_turn;
};
/* Runs Lua code as a process, outside of its turns. Until vm_leave, `self`, `send` and `cast` work and waiting
 * is refused. False when the process is gone: its code must not run. */
bool vm_enter(struct vm *vm, struct pid pid, struct vm_frame *frame);
/* `failed`: an error value is on top of L's stack, with the traceback below it or nil (both are popped): the
 * process ends with it. L is then not the main coroutine, which looks at the value. */
void vm_leave(struct vm *vm, struct vm_frame *frame, lua_State *L, bool failed);

/* Before lua_close, when every process of the state has ended: lets handles and requests finish. False: a
 * request is still under way in another thread (a name lookup, say); then the state must not be freed, for
 * its answer will look for it. */
bool lib_uv_close(lua_State *L);

#endif
