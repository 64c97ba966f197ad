/* lib_error.h - access to the embedded files, also for a Lua state without a host. */
#ifndef VM_LIB_ERROR_H
#define VM_LIB_ERROR_H

#include <lua.h>

/* embedded(name) -> the contents of an embedded file, or nothing. */
int lib_error_embedded(lua_State *L);

#endif
