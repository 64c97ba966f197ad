/* open.h - builds the table that `require "dozor.core"` returns. */
#ifndef VM_OPEN_H
#define VM_OPEN_H

#include <lua.h>

/* Pushes the dozor.core table. */
void vm_open_core(lua_State *L);

#endif
