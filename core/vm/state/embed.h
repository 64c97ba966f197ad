/* embed.h - the Lua sources inside the binary: lua/dozor as modules, behaviors/ as built-in behaviours.
 * Owns:    the bytes (constant; written by embed.lua when dozor is built).
 * Threads: any. */
#ifndef VM_STATE_EMBED_H
#define VM_STATE_EMBED_H

#include <stddef.h>
#include <string.h>

struct embedded {
    const char *name; /* the module name ("dozor.process") or "behaviors/NAME"; NULL ends the list */
    const char *path; /* for tracebacks: "[dozor]/process.lua", "[builtin]/NAME.lua" */
    const unsigned char *data;
    size_t len;
};

extern const struct embedded embedded_sources[];
/* The same modules as bytecode, compiled by the build's LuaJIT. */
extern const struct embedded embedded_code[];

/* Returns the entry with this name, or NULL. */
static inline const struct embedded *embedded_find(const struct embedded *list, const char *name)
{
    for (const struct embedded *e = list; e->name; e++) {
        if (strcmp(e->name, name) == 0)
            return e;
    }
    return NULL;
}

#endif
