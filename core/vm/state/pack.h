/* pack.h - the allocator of a Lua state: small blocks are packed by size, without headers or gaps.
 * Owns:    the pages. Larger blocks belong to LuaJIT's allocator, and the largest to the C heap. Under a
 *          simulator, an arena owns all blocks.
 * Threads: the thread of the Lua state only.
 * Fails:   an allocation returns NULL when the heap or LuaJIT's allocator is out of memory.
 * Lua passes the size of a block when it frees the block, so sizes are not stored. */
#ifndef VM_STATE_PACK_H
#define VM_STATE_PACK_H

#include <lua.h>
#include <stddef.h>
#include <stdint.h>
#include "base/slab.h"

#define ARENA_BYTES   ((size_t)1 << 32)
#define ARENA_CLASSES 32u

/* Memory that has the same addresses in every run of the program. Lua states use this allocator under the
 * simulator, because the order of `pairs` depends on the addresses of the tables and functions used as
 * keys. */
struct arena {
    char *from, *next;
    void *free[ARENA_CLASSES]; /* lists of freed blocks, one for each power of two */
};

/* Reserves the first address range that no other arena is using. Returns false if no range is free. */
bool arena_open(struct arena *a);
void arena_close(struct arena *a);
/* Implements lua_Alloc for an arena. */
void *arena_alloc(void *arena, void *p, size_t old_size, size_t new_size);

#define PACK_MAX   192u /* bytes, the hash part of a table with eight fields; larger blocks are not packed */
#define PACK_STEP  8u
#define PACK_HUGE  (32u << 10) /* blocks of at least this size come from the C heap, if packing is on */
#define PACK_SPARE (64u << 20) /* once this much of them is free, it goes back to the operating system */

struct pack {
    lua_Alloc large;  /* allocates the blocks that are not packed */
    void *ctx;        /* the context of `large`; NULL: none */
    size_t max;       /* the largest packed block size; 0: packing is off */
    size_t spare;     /* bytes of huge blocks that were freed, and have not been allocated again */
    size_t spare_max; /* PACK_SPARE, unless pack_set_limit has lowered it */
    /* PRNG state of LuaJIT's allocator, which probes for free addresses on some platforms */
    uint64_t random[4];
    struct slab slabs[PACK_MAX / PACK_STEP];
    struct arena arena;
};

/* Returns the slab for a size for which pack_holds is true. */
static inline struct slab *pack_slab(struct pack *h, size_t size)
{
    return &h->slabs[(size - 1) / PACK_STEP];
}

/* True if blocks of this size are in a slab. The subtraction wraps around for a size of 0, so an empty
 * block is never packed. */
static inline bool pack_holds(const struct pack *h, size_t size)
{
    return size - 1 < h->max;
}

/* Returns an address near the top of the program's address space. The heap is below this address. */
uintptr_t pack_top_address(void);
/* Returns false when out of memory; pack_close must still be called. A Lua value stores 47 bits of an
 * address. If `top_address` needs more bits, as on ARM64 kernels with 48-bit addresses, packing is disabled.
 * LuaJIT's allocator can find low addresses on such systems, but the C heap cannot. */
bool pack_open(struct pack *h, struct slab_pool *pool, bool simulated, uintptr_t top_address);
/* Keeps the free huge blocks, which smaller ones cannot reuse, to a quarter of the Lua state's limit. */
void pack_set_limit(struct pack *h, size_t limit_bytes);
/* Like a lua_Alloc, except for the type of the context. */
void *pack_alloc(struct pack *h, void *p, size_t old_size, size_t new_size);
/* Call after the Lua state has been closed. */
void pack_close(struct pack *h);

#endif
