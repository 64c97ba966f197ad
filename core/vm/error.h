/* error.h - creates and raises error tables {code=, message=, where=}, attributed to the calling line of
 * the script.
 * Threads: the thread of the Lua state only.
 * Fails:   out of memory raises Lua's own error. */
#ifndef VM_ERROR_H
#define VM_ERROR_H

#include <lua.h>

struct proc;

/* Pushes an error table with its metatable. Set more fields, then lua_error. */
void vm_push_error(lua_State *L, int err, const char *format, ...) __attribute__((format(printf, 3, 4)));
/* Raises such an error table; never returns. */
int vm_raise(lua_State *L, int err, const char *format, ...) __attribute__((format(printf, 3, 4)));
/* Raises bad_argument {argument=, expected=, got=}. `index` is the stack index of the invalid value (0:
 * missing). */
int vm_raise_argument(lua_State *L, const char *argument, const char *expected, int index);
/* Completes the error table on top of the stack by setting the caller's line and the metatable. */
void error_complete(lua_State *L);
/* Pushes "file:line" of the script's code that called into dozor, or "". */
void error_push_where(lua_State *L);
/* Returns the running process; raises if there is none. */
struct proc *vm_self(lua_State *L);

#endif
