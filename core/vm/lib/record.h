/* record.h - the Lua functions that convert a record's value to JSON and back. They need no host, because the
 * store's agent calls them. */
#ifndef VM_LIB_RECORD_H
#define VM_LIB_RECORD_H

#include <lua.h>

/* Adds the functions to the table on top of the stack. */
void lib_record_open(lua_State *L);

#endif
