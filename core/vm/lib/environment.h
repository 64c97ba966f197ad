/* environment.h - notices that the user's code has read an unset variable, for release/unset_user.lua.
 * Owns:    nothing.
 * Threads: the thread of the Lua state only.
 * Fails:   by raising a Lua error. */
#ifndef VM_LIB_ENVIRONMENT_H
#define VM_LIB_ENVIRONMENT_H

#include <lua.h>

/* Replaces os.getenv with a function that gives the same results. */
void environment_wrap_getenv(lua_State *L);

#endif
