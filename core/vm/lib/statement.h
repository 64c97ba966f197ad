/* statement.h - the Lua functions that run a prepared SQLite statement (lua/dozor/store/sqlite). The store's
 * agent calls these functions, so they must work without a host. */
#ifndef VM_LIB_STATEMENT_H
#define VM_LIB_STATEMENT_H

#include <lua.h>

/* Adds the function `sqlite_statements` to the table on top of the stack. */
void lib_statement_open(lua_State *L);

#endif
