/* start.h - starts a Lua process: resolves its behaviour, sets up names and links, runs init, and replies to
 * the spawn.
 * Threads: the thread of the Lua state only.
 * Fails:   an error raised during the start is sent as the reply to the spawn. */
#ifndef VM_PROCESS_START_H
#define VM_PROCESS_START_H

#include <lua.h>
#include "proc/rt.h"

#define FIRST_ARGS 3u /* the number of arguments that the loop in boot.lua passes on */

struct blob;
struct co;
struct handlers;
struct proc;
struct vm;

/* Implements the `spawn` callback (rt.h) for Lua processes: SPAWN_BEHAVIOR (except C behaviours),
 * SPAWN_TABLE, SPAWN_FUNCTION and SPAWN_START. Only creates the process; the rest of the start happens when
 * the process first runs. Takes ownership of the message. */
void vm_spawn(struct thread *t, struct slot *slot, struct msg *msg);
/* Returns the SPAWN to which the process must reply, or NULL. */
struct msg *start_spawn_of(const struct proc *p);
/* Removes the link between the spawner and a process that exits before it has finished starting. The spawner
 * receives a reply instead of an exit signal. */
void start_unlink(struct vm *vm, struct proc *p);
/* Pushes the first function that the new process runs. If no start step needs Lua, this is `init`, followed
 * by its arguments. Otherwise it is the function in boot.lua that runs the start steps. */
int start_first(lua_State *L, struct vm *vm, struct co *co);
/* Returns the process created by the spawn that was just sent. The process is returned only if it is on this
 * worker and its behaviour is known. Otherwise returns NULL. */
struct proc *start_resolved(const struct vm *vm, struct pid pid);
/* Raises an error if the running process is about to send a request to a remote supervisor while that
 * supervisor is waiting for the process's init to finish. The request's value is at index 3. */
void start_check_request(lua_State *L, struct pid to, uint16_t code);
/* Call when init has returned, with its results on L. Stores the state and replies to the spawn. */
void start_init_returned(lua_State *L, struct vm *vm, struct co *co);
/* Call when a start or selector function has returned. Its result is the reply to the spawn. */
void start_function_returned(lua_State *L, struct vm *vm, struct co *co);
/* Call when starting the process has raised an error with this exit reason. If `preparing` is true, the spawn
 * fails with the reason unchanged; otherwise it fails with init_failed. */
void vm_start_failed(struct vm *vm, struct proc *p, bool preparing, struct blob *reason);
/* Sends the encoded SPAWN to this worker and waits for the reply without a deadline. The calling C function
 * must return the result to Lua immediately. A NULL `spawn` means out of memory. Call vm_check_wait first.
 * `body` is as in vm_request_spawn. */
int start_on_this_worker(lua_State *L, struct msg *spawn, int body);

/* The steps of a direct spawn, which neither encodes nor sends anything. None runs the garbage collector, so
 * no finaliser can invalidate the result of an earlier step. turn_start must follow start_create at once. */

/* Returns the behaviour whose name or table is at idx, or NULL if a Lua step must precede its `init`. */
struct handlers *start_find_bound(lua_State *L, struct vm *vm, int idx);
/* Pushes copies of the items of the optional list at idx, padded with nil to FIRST_ARGS values. Returns false
 * and pushes nothing if the list must be encoded. Raises when out of memory. */
bool start_push_args(lua_State *L, int idx);
/* Creates a process without options. Its SPAWN only records that the running process awaits the reply `ref`.
 * Errors: ERR_NOMEM, ERR_TOOLARGE. */
int start_create(struct proc **out, struct vm *vm, struct handlers *h, uint64_t ref);

/* Makes the value at index 1 the state of a starting process. A process that has a state runs `terminate`. */
void start_store_state(lua_State *L, struct vm *vm, struct proc *p);

#endif
