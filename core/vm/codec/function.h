/* function.h - references to the functions and tables of one Lua state, for use in specs. A reference is 13
 * bytes long and contains the worker, generation, number and kind.
 * Owns:    the reference numbers. A reference keeps its value alive only while a pending spawn or a process
 *          holds the reference. A process holds the references in the specs that were sent to it.
 * Threads: the thread of the Lua state; vm_release_functions on any thread.
 * Fails:   by raising a Lua error. */
#ifndef VM_CODEC_FUNCTION_H
#define VM_CODEC_FUNCTION_H

#include <lua.h>
#include <stddef.h>
#include <stdint.h>
#include "proc/pid.h"
#include "supervisor/machine/types.h"

#define VM_FUNCTION_BYTES 13u
#define VM_FUNCTION_TERM  (3u + VM_FUNCTION_BYTES) /* the size of a reference encoded as a term */

struct spawn;
struct thread;
struct vm;

/* Writes the reference to the function or table at idx. The same value always gets the same reference. */
void vm_function_ref(lua_State *L, int idx, uint8_t out[VM_FUNCTION_BYTES]);
/* Makes the spawn run the function or behaviour table at idx. The spawn points into `term` afterwards. */
void function_fill_spawn(lua_State *L, int idx, struct spawn *s, uint8_t term[VM_FUNCTION_TERM]);
/* Pushes the referenced value. Returns false and pushes nothing if the reference belongs to another Lua state
 * or the value has been collected. */
bool vm_function_push(lua_State *L, const uint8_t *bytes, size_t len);
struct sup_function function_parse(const uint8_t bytes[VM_FUNCTION_BYTES]);
/* True if this Lua state issued the reference. */
bool function_is_local(const struct vm *vm, const uint8_t bytes[VM_FUNCTION_BYTES]);
/* Prevents the value at idx from being collected until function_spawned is called. The value is the function
 * or table that the new process `pid` will run. A reference number alone does not prevent collection. */
void function_spawning(lua_State *L, struct pid pid, int idx);
/* Releases the value that function_spawning retained. Call it when the process has received the value, or
 * never will. Never raises an error. */
void function_spawned(lua_State *L, struct pid pid);
/* behavior_reference(table) -> a function that is sent as a reference to the table. */
int function_for_table(lua_State *L);
/* If the function at idx was returned by behavior_reference, pushes the table that it refers to. */
void function_push_table(lua_State *L, int idx);
/* Records that the message being encoded refers to the value at idx. */
void function_named(lua_State *L, int idx);
/* Prevents all values referenced by the last encoded message from being collected until `owner` exits.
 * `owner` may be a process on any thread. */
void function_hold(lua_State *L, struct pid owner);
void function_free_all(struct vm *vm);

/* Implements the `release` callback (rt.h): the Lua states no longer retain these functions for `owner`. Any
 * thread. */
void vm_release_functions(struct thread *t, struct pid owner, const uint8_t *functions, size_t len);

#endif
