/* statement.h - the Lua functions that run a prepared statement of SQLite (lua/dozor/store/sqlite). They need
 * no host, because the store's agent calls them. */
#ifndef VM_LIB_STATEMENT_H
#define VM_LIB_STATEMENT_H

#include <lua.h>

/* Adds the function `sqlite_statements` to the table on top of the stack. */
void lib_statement_open(lua_State *L);

#endif
