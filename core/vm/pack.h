/* pack.h - the allocator of a Lua state: small blocks are packed by size, without headers or gaps.
 * Owns:    the pages; LuaJIT's allocator owns the larger blocks. Under a simulator, an arena owns all
 *          blocks.
 * Threads: the thread of the Lua state only.
 * Fails:   an allocation returns NULL when the heap or LuaJIT's allocator is out of memory.
 * Lua passes the size of a block when it frees the block, so sizes are not stored. */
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

#define PACK_MAX  128u /* bytes; larger blocks go to LuaJIT's allocator */
#define PACK_STEP 8u

struct pack {
    lua_Alloc large; /* allocates the blocks that are not packed */
    void *ctx;       /* the context of `large`; NULL: none */
    size_t max;      /* the largest packed block size; 0: packing is off */
    /* PRNG state of LuaJIT's allocator, which probes for free addresses on some platforms */
    uint64_t random[4];
    struct slab slabs[PACK_MAX / PACK_STEP];
    struct arena arena;
};

/* An address near the top of this process's address space: the heap lies below it. */
uintptr_t pack_top_address(void);
/* Returns false when out of memory; pack_close must still be called. A Lua value stores 47 bits of an
 * address. If `top_address` needs more, as on ARM64 kernels with 48-bit addresses, packing is off:
 * LuaJIT's allocator finds low addresses, but the heap does not. */
bool pack_open(struct pack *h, struct slab_pool *pool, bool simulated, uintptr_t top_address);
/* Like a lua_Alloc, except for the type of the context. */
void *pack_alloc(struct pack *h, void *p, size_t old_size, size_t new_size);
/* Call after the Lua state has been closed. */
void pack_close(struct pack *h);

#endif
