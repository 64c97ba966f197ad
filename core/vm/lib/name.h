/* name.h - builds lists of names for Lua. No Lua error may be raised while a lock is held. The names are
 * therefore collected in a buffer under the lock, and pushed as a list after the lock is released. */
#ifndef VM_LIB_NAME_H
#define VM_LIB_NAME_H

#include <lua.h>

#include "base/buf.h"

struct name_list {
    struct buf *buf; /* the buffer from encode_scratch() */
    int err;
};

void name_list_add(struct name_list *names, const char *name, size_t len);
int name_list_push(lua_State *L, const struct name_list *names);

#endif
