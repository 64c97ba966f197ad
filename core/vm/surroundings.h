/* surroundings.h - what the machine and the program around a Lua state keep it from doing.
 * Threads: the state's own.
 * Fails:   only vm_check_module_name does; what is not possible is switched off. */
#ifndef VM_SURROUNDINGS_H
#define VM_SURROUNDINGS_H

#include <lua.h>
#include <stdbool.h>

/* False: this system does not let programs make code, and the state is interpreted for good. */
bool vm_check_compiler(lua_State *L);
/* Refuses modules in C where they would use another Lua of the program. */
void vm_check_modules(lua_State *L);
/* May the program register a module of this name? ERR_EXIST if the name belongs to LuaJIT or dozor; ERR_NOMEM. Any thread. */
int vm_check_module_name(const char *name);

#endif
