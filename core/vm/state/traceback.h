/* traceback.h - tracebacks in the format of debug.traceback, but without dozor's own functions. A call into
 * dozor appears as a call of a C function.
 * Threads: the thread of the Lua state only.
 * Fails:   raises Lua's own memory error when out of memory. */
#ifndef VM_STATE_TRACEBACK_H
#define VM_STATE_TRACEBACK_H

#include <lauxlib.h>

/* True if the function is one of dozor's own. `ar` must have the fields of lua_getinfo option "S". */
bool traceback_is_ours(const lua_Debug *ar);
/* Pushes the traceback of L1, starting at `level`. */
void traceback_push(lua_State *L, lua_State *L1, const char *message, int level);
/* Makes debug.traceback behave like traceback_push. */
void traceback_open(lua_State *L);

#endif
