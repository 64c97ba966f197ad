/* uv.h - luv on the worker's own loop: `dozor.uv`.
 * Owns:    luv's registry entry. lua/dozor/runtime/handles.lua tracks which process created each handle.
 * Threads: the thread of the Lua state only.
 * Fails:   by raising a Lua error; not_in_simulation under the simulator.
 * A callback runs on behalf of the process that registered it. The callback may send messages but must not
 * wait. An error in the callback ends that process. The handles of a process are closed when it exits.
 * Functions that would take control of the loop from the scheduler (run, stop, walk, loop_close) raise an
 * error that suggests an alternative. */
#ifndef VM_LIB_UV_H
#define VM_LIB_UV_H

#include <lua.h>
#include "vm/state/state.h"

struct vm_frame {
    struct proc *proc;
    struct proc *previous;
    bool was_in_turn;
};
/* Prepares to run Lua code on behalf of a process, outside the process's own coroutine. Until vm_leave is
 * called, `self`, `send` and `cast` work, but waiting is not allowed. Returns false if the process has
 * exited, in which case its code must not run. */
bool vm_enter(struct vm *vm, struct pid pid, struct vm_frame *frame);
/* Undoes vm_enter. If `failed` is true, an error value must be on top of L's stack, and the next value down
 * must be a traceback or nil. Both values are popped, and the process exits with that error. In that case L
 * must not be the main coroutine, because the main coroutine is used to inspect the error value. */
void vm_leave(struct vm *vm, struct vm_frame *frame, lua_State *L, bool failed);

/* Lets handles and requests finish. Call it before lua_close, after every process of the state has exited.
 * Returns false if a request (such as a name lookup) is still running on another thread. In that case the Lua
 * state must not be freed, because the request's completion will access the state. */
bool lib_uv_close(lua_State *L);

#endif
