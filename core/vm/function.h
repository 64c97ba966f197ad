/* function.h - references to functions and tables of one Lua state, as specs carry them: 13 bytes (worker, generation, number, kind).
 * Owns:    the numbers. A value lives on behind its number only while somebody keeps it: a start on its way, or a process that was
 *          sent a spec that names it.
 * Threads: the state's own; vm_release_functions any.
 * Fails:   by raising. */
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

/* The reference to the function or table at idx: the same one while the value lives. */
void vm_function_ref(lua_State *L, int idx, uint8_t out[VM_FUNCTION_BYTES]);
/* Pushes the value; false (nothing pushed) when the reference is of another state, or the value was
 * collected. */
bool vm_function_push(lua_State *L, const uint8_t *bytes, size_t len);
struct sup_function function_parse(const uint8_t bytes[VM_FUNCTION_BYTES]);
/* The reference was given out by this state. */
bool function_is_local(const struct vm *vm, const uint8_t bytes[VM_FUNCTION_BYTES]);
/* The value at idx is what the start of `pid` runs: kept until function_spawned. A number alone keeps
 * nothing. */
void function_spawning(lua_State *L, struct pid pid, int idx);
/* The process has it, or never will. Never raises. */
void function_spawned(lua_State *L, struct pid pid);
/* behavior_reference(table) -> a function that is sent as a reference to the table. */
int function_for_table(lua_State *L);
/* Pushes the table that the function at idx stands for, if it does. */
void function_push_table(lua_State *L, int idx);
/* The value at idx is named by the message being encoded. */
void function_named(lua_State *L, int idx);
/* Keeps all values that the last encoded message names for as long as `owner`, a process of any thread,
 * lives. */
void function_hold(lua_State *L, struct pid owner);
void function_free_all(struct vm *vm);

/* The `release` port (rt.h): the Lua states stop keeping these functions for `owner`. Any thread. */
void vm_release_functions(struct thread *t, struct pid owner, const uint8_t *functions, size_t len);

#endif
