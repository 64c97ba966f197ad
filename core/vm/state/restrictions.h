/* restrictions.h - checks for restrictions that the system and the embedding program place on a Lua state.
 * Threads: the thread of the Lua state only.
 * Fails:   only vm_check_module_name fails; the other checks disable the unavailable feature. */
#ifndef VM_STATE_RESTRICTIONS_H
#define VM_STATE_RESTRICTIONS_H

#include <lua.h>

/* Limits how much machine code the state keeps. Returns false if the system forbids generating any; the
 * state then always uses the interpreter. */
bool vm_check_compiler(lua_State *L);
/* Disables C modules if they would bind to a different Lua library in the program. */
void vm_check_modules(lua_State *L);
/* Checks that the program may register a module of this name. Returns ERR_EXIST if the name belongs to
 * LuaJIT or dozor, or ERR_NOMEM. Any thread. */
int vm_check_module_name(const char *name);

#endif
