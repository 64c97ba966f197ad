/* table_copy.h - copies tables between processes of the same Lua state without encoding them.
 * Owns:    nothing.
 * Threads: the thread of the Lua state only.
 * Fails:   returns false and pushes nothing; the codec then encodes or rejects the value. Raises when out of
 *          memory.
 * When a process calls an idle process on the same worker, neither the request nor the reply needs encoding,
 * because only those two processes see the values. The copy equals the result of encoding and decoding,
 * except for the order in which `pairs` visits a table that is not a list. */
#ifndef VM_CODEC_TABLE_COPY_H
#define VM_CODEC_TABLE_COPY_H

#include <lua.h>
#include "term/types.h"
#include "vm/state/layout.h"

/* The size of the largest value that is copied, or shared if it is a string. Its encoding would take at most 9/8
 * of this, so only the codec needs to enforce the limit of a message. */
#define COPY_BYTES (TERM_MAX_BYTES / 8 * 7)

/* Pushes a copy of the table at idx (a positive index). */
bool table_copy(lua_State *L, int idx);
/* Returns a copy that nothing refers to yet, or NULL if table_copy would fail or the copy needs more than about
 * `bytes`. Never runs the garbage collector. */
GCtab *table_copy_within(lua_State *L, const GCtab *t, uint32_t bytes);

#endif
