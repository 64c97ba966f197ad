/* table_copy.h - copies tables between processes of the same Lua state without encoding them.
 * Owns:    nothing.
 * Threads: the thread of the Lua state only.
 * Fails:   returns false and pushes nothing; the codec then encodes or rejects the value. Raises when out
 *          of memory.
 * A call to an idle process of the same worker and its reply need no encoding, because only those two
 * processes see them. The copy equals the result of encoding and decoding. */
#ifndef VM_TABLE_COPY_H
#define VM_TABLE_COPY_H

#include <lua.h>
#include <stdbool.h>

#define COPY_STRING 65536u /* maximum string length; longer strings go to the codec, which enforces limits */

/* Pushes a copy of the table at idx (above 0). */
bool table_copy(lua_State *L, int idx);

#endif
