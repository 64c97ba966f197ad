/* pack.h - the memory of a Lua state: small blocks packed by size, without a header and without gaps between those of
 * one size.
 * Owns:    the pages; LuaJIT's allocator keeps the larger blocks. Under a simulator an arena keeps all.
 * Threads: the state's own.
 * Fails:   a block is NULL when the heap has no page, or LuaJIT's allocator no block.
 * Lua says how long a block is when it gives it back, so none has to remember it. */
#ifndef VM_PACK_H
#define VM_PACK_H

#include <lua.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "base/slab.h"

#define ARENA_BYTES   ((size_t)1 << 32)
#define ARENA_CLASSES 32u

/* Memory at the same addresses in each run of the program, for Lua states under a simulator: the order of
 * `pairs` depends on the addresses of tables and functions that are keys. */
struct arena {
    char *from, *next;
    void *free[ARENA_CLASSES]; /* lists of freed blocks, one for each power of two */
};

/* Reserves the first address range that no other arena has. False when there is none. */
bool arena_open(struct arena *a);
void arena_close(struct arena *a);
/* A lua_Alloc. */
void *arena_alloc(void *arena, void *p, size_t old_size, size_t new_size);

#define PACK_MAX  128u /* bytes; larger blocks are LuaJIT's */
#define PACK_STEP 8u

struct pack {
    lua_Alloc large;    /* for what is not packed, */
    void *ctx;          /* and its context; NULL: there is none */
    size_t max;         /* of a packed block; 0: none is */
    uint64_t random[4]; /* of LuaJIT's allocator, which looks for free addresses on some machines */
    struct slab slabs[PACK_MAX / PACK_STEP];
    struct arena arena;
};

/* An address near the top of this process's address space: the heap lies below it. */
uintptr_t pack_top_address(void);
/* False when out of memory; close it all the same. A Lua value holds 47 bits of an address. If `top_address` needs more,
 * as on ARM64 kernels with 48-bit addresses, nothing is packed: LuaJIT's allocator finds low addresses, the heap does not. */
bool pack_open(struct pack *h, struct slab_pool *pool, bool simulated, uintptr_t top_address);
/* A lua_Alloc, but for the context. */
void *pack_alloc(struct pack *h, void *p, size_t old_size, size_t new_size);
/* After the state. */
void pack_close(struct pack *h);

#endif
