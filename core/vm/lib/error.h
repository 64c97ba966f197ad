/* error.h - provides access to the embedded files, even in a Lua state that has no host. */
#ifndef VM_LIB_ERROR_H
#define VM_LIB_ERROR_H

#include <lua.h>

/* embedded(name) -> the contents of an embedded file, or nothing. */
int lib_error_embedded(lua_State *L);

#endif
