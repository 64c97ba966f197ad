/* function.h - references to functions and tables of one Lua state, as specs carry them: 13 bytes (worker, generation, number, kind).
 * Owns:    the reference numbers. A reference keeps its value alive only while it is held by a pending
 *          spawn, or by a process that was sent a spec containing it.
 * Threads: the thread of the Lua state; vm_release_functions on any thread.
 * Fails:   by raising a Lua error. */
#ifndef VM_FUNCTION_H
#define VM_FUNCTION_H

#include <lua.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "proc/pid.h"
#include "sup/types.h"

#define VM_FUNCTION_BYTES 13u

struct thread;
struct vm;

/* Writes the reference to the function or table at idx. The reference stays the same while the value
 * lives. */
void vm_function_ref(lua_State *L, int idx, uint8_t out[VM_FUNCTION_BYTES]);
/* Pushes the value; false (nothing pushed) when the reference is of another state, or the value was
 * collected. */
bool vm_function_push(lua_State *L, const uint8_t *bytes, size_t len);
struct sup_function function_parse(const uint8_t bytes[VM_FUNCTION_BYTES]);
/* True if this Lua state issued the reference. */
bool function_is_local(const struct vm *vm, const uint8_t bytes[VM_FUNCTION_BYTES]);
/* Keeps the value at idx, which the new process `pid` will run, alive until function_spawned. A reference
 * number alone does not prevent collection. */
void function_spawning(lua_State *L, struct pid pid, int idx);
/* Releases the value kept by function_spawning: the process has received it, or never will. Never raises. */
void function_spawned(lua_State *L, struct pid pid);
/* behavior_reference(table) -> a function that is sent as a reference to the table. */
int function_for_table(lua_State *L);
/* If the function at idx stands for a table, pushes that table. */
void function_push_table(lua_State *L, int idx);
/* Records that the message being encoded refers to the value at idx. */
void function_named(lua_State *L, int idx);
/* Keeps all values referenced by the last encoded message alive as long as `owner` lives. `owner` may be a
 * process of any thread. */
void function_hold(lua_State *L, struct pid owner);
void function_free_all(struct vm *vm);

/* The `release` port (rt.h): the Lua states stop keeping these functions for `owner`. Any thread. */
void vm_release_functions(struct thread *t, struct pid owner, const uint8_t *functions, size_t len);

#endif
