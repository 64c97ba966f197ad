/* start.h - the first turn of a process: its behaviour, its names and links, init, and the answer to who asked for it.
 * Threads: the state's own.
 * Fails:   what is raised in the first turn is the answer to the spawn. */
#ifndef VM_START_H
#define VM_START_H

#include <lua.h>
#include "proc/rt.h"

struct blob;
struct co;
struct proc;
struct vm;

/* The `spawn` port for what Lua runs: BEHAVIOR (not one in C), TABLE, FUNCTION, START. Makes the process; the rest happens in its
 * first turn. Takes the message. */
void vm_spawn(struct thread *t, struct slot *slot, struct msg *msg);
/* The SPAWN the process answers, or NULL. */
struct msg *start_spawn_of(const struct proc *p);
/* A process ends before it has started: removes its link to the asker, who gets an answer instead of an exit. */
void start_unlink(struct vm *vm, struct proc *p);
/* Pushes the first turn of the coroutine's process: its init and arguments when no step of it needs Lua, else
 * the function of boot.lua that takes the steps. */
int start_first(lua_State *L, struct vm *vm, struct co *co);
/* The process of a spawn just sent, if it lives on this worker and its behaviour is known; else NULL. */
struct proc *start_resolved(const struct vm *vm, struct pid pid);
/* Raises when the running process is about to ask the supervisor, on another node, that waits for its init.
 * The question's value is at index 3. */
void start_check_request(lua_State *L, struct pid to, uint16_t code);
/* init returned (its results are on L): the state is stored, the spawn answered. */
void start_init_returned(lua_State *L, struct vm *vm, struct co *co);
/* A start or selector function returned: its value is the answer. */
void start_function_returned(lua_State *L, struct vm *vm, struct co *co);
/* The first turn raised the value whose reason is given: the spawn gets `error` (a term) as it is, or
 * init_failed. */
void vm_start_failed(struct vm *vm, struct proc *p, bool preparing, struct blob *reason);
/* Before a process that waits in its first turn ends: the process that it is starting in its place will
 * answer the spawn. */
void start_hand_over(struct vm *vm, struct proc *p);
/* Sends the packed SPAWN to this worker and waits for its answer without a deadline; `return` the result at once. NULL is out
 * of memory. Check with vm_check_wait before. */
int start_on_this_worker(lua_State *L, struct msg *spawn);

#endif
