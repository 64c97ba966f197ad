/* error.h - the functions of error.c that also work in a Lua state that has no host. */
#ifndef VM_LIB_ERROR_H
#define VM_LIB_ERROR_H

#include <lauxlib.h>

extern const luaL_Reg lib_error_hostless[];

#endif
