/* record.h - the Lua functions that convert a record's value to JSON and back. They need no host, because the
 * store's agent calls them. */
#ifndef VM_LIB_RECORD_H
#define VM_LIB_RECORD_H

#include <lua.h>

#include "base/buf.h"

struct record_json {
    size_t header_len; /* 0 if the value has no header */
    size_t state_len;
    size_t size; /* see state_json_size */
};

/* Replaces the contents of `out` with two JSON texts for the record's value at `idx`: first the value's
 * header, and then its state (record.c defines both parts). Raises an error on failure. */
struct record_json record_write_json(lua_State *L, int idx, struct buf *out);

/* Adds the functions to the table on top of the stack. */
void lib_record_open(lua_State *L);

#endif
