/* error.h - creates and raises error tables {code=, message=, where=}, attributed to the calling line of the
 * script.
 * Threads: the thread of the Lua state only.
 * Fails:   raises Lua's own memory error when out of memory. */
#ifndef VM_STATE_ERROR_H
#define VM_STATE_ERROR_H

#include <lj_obj.h>
#include <lua.h>

struct proc;

/* Pushes an error table with its metatable set. The caller may add fields and then call lua_error. */
void vm_push_error(lua_State *L, int err, const char *format, ...) __attribute__((format(printf, 3, 4)));
/* Builds an error table like vm_push_error and raises it. Never returns. */
int vm_raise(lua_State *L, int err, const char *format, ...) __attribute__((format(printf, 3, 4)));
/* Raises bad_argument {argument=, expected=, got=}. `index` is the stack index of the invalid value (0:
 * missing). */
int vm_raise_argument(lua_State *L, const char *argument, const char *expected, int index);
/* Returns the string at `index`, or raises bad_argument. No error quotes a string, so it may be a secret. */
const char *vm_check_string(lua_State *L, int index, const char *argument, size_t *len);
/* Completes the error table on top of the stack by setting the caller's line and the metatable. */
void error_complete(lua_State *L);
/* Pushes the "file:line" of the script code that called into dozor, or "" if there is none. */
void error_push_where(lua_State *L);
/* Returns the running process; raises if there is none. */
struct proc *vm_self(lua_State *L);
/* In a state without a host, sets `needs_host` in the Lua registry: a call may have had another result on a
 * node. The check of a config then knows that a file's error is not certain, however the file words it. */
void vm_note_needs_host(lua_State *L);
/* Raises bad_argument if any argument after the first `count` is not nil. */
void vm_refuse_extra(lua_State *L, const char *signature, int count);
static inline void vm_check_count(lua_State *L, const char *signature, int count)
{
    if (L->top - L->base > count)
        vm_refuse_extra(L, signature, count);
}

#endif
