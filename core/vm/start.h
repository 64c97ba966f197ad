/* start.h - the first turn of a process: resolves its behaviour, sets up names and links, runs init, and
 * replies to the spawn.
 * Threads: the thread of the Lua state only.
 * Fails:   an error raised in the first turn becomes the reply to the spawn. */
#ifndef VM_START_H
#define VM_START_H

#include <lua.h>
#include "proc/rt.h"

struct blob;
struct co;
struct proc;
struct vm;

/* The `spawn` port for Lua processes: BEHAVIOR (except C behaviours), TABLE, FUNCTION, START. Creates the
 * process; everything else happens in its first turn. Takes ownership of the message. */
void vm_spawn(struct thread *t, struct slot *slot, struct msg *msg);
/* Returns the SPAWN to which the process must reply, or NULL. */
struct msg *start_spawn_of(const struct proc *p);
/* For a process that exits before it has started: removes its link to the spawner, which receives a reply
 * instead of an exit signal. */
void start_unlink(struct vm *vm, struct proc *p);
/* Pushes the function for the first turn of the coroutine's process: init and its arguments if no start
 * step needs Lua, otherwise the function in boot.lua that runs the steps. */
int start_first(lua_State *L, struct vm *vm, struct co *co);
/* Returns the process of a spawn that was just sent, if it is on this worker and its behaviour is known;
 * otherwise NULL. */
struct proc *start_resolved(const struct vm *vm, struct pid pid);
/* Raises if the running process is about to send a request to a remote supervisor that is waiting for the
 * process's init. The request's value is at index 3. */
void start_check_request(lua_State *L, struct pid to, uint16_t code);
/* Call when init has returned, with its results on L. Stores the state and replies to the spawn. */
void start_init_returned(lua_State *L, struct vm *vm, struct co *co);
/* Call when a start or selector function has returned. Its result is the reply to the spawn. */
void start_function_returned(lua_State *L, struct vm *vm, struct co *co);
/* Call when the first turn has raised an error with this exit reason. The spawn fails with that reason
 * unchanged if `preparing`, otherwise with init_failed. */
void vm_start_failed(struct vm *vm, struct proc *p, bool preparing, struct blob *reason);
/* Call before ending a process that is waiting in its first turn. The process that it is starting in its
 * place will reply to the spawn. */
void start_hand_over(struct vm *vm, struct proc *p);
/* Sends the packed SPAWN to this worker and waits for the reply without a deadline. Return the result to
 * Lua immediately. A NULL `spawn` means out of memory. Call vm_check_wait first. */
int start_on_this_worker(lua_State *L, struct msg *spawn);

#endif
