/* slab.h - an allocator of fixed-size blocks, packed into pages with no per-block header or rounding.
 * Owns:    its pages. An empty page goes to the pool, where any slab that shares the pool can reuse it. The
 *          pool frees surplus pages and returns their memory to the operating system.
 * Threads: one at a time.
 * Fails:   slab_alloc returns NULL when out of memory.
 * A page is aligned to its size, so the page address can be computed from a block address. Under
 * AddressSanitizer, unallocated blocks are poisoned. */
#ifndef BASE_SLAB_H
#define BASE_SLAB_H

#include <stddef.h>
#include <stdint.h>
#include "base/list.h"

#if defined(__SANITIZE_ADDRESS__)
#include <sanitizer/asan_interface.h>
#define SLAB_POISON(p, size)   __asan_poison_memory_region(p, size)
#define SLAB_UNPOISON(p, size) __asan_unpoison_memory_region(p, size)
#else
#define SLAB_POISON(p, size)   ((void)(p), (void)(size))
#define SLAB_UNPOISON(p, size) ((void)(p), (void)(size))
#endif

#define SLAB_PAGE 65536u
/* The heap allocator stores a small header before each allocation. Leaving space for that header lets
 * consecutive pages be adjacent. */
#define SLAB_ROOM (SLAB_PAGE - 16u)
#define SLAB_MAX  1024u /* maximum block size in bytes */
/* A pool keeps at most SLAB_SPARES empty pages, and at most SLAB_IDLE_SPARES while the worker that owns the
 * pool is idle. Empty pages are kept because each garbage collection empties pages that are filled again
 * before the next collection. Reusing a page that has been returned to the system costs 14 page faults. */
#define SLAB_SPARES      128u
#define SLAB_IDLE_SPARES 16u

struct slab_pool {
    struct list spare; /* empty pages, linked by slab_page.all */
    uint32_t count;
    uint32_t max_count; /* SLAB_IDLE_SPARES, unless the owner has raised it */
};

struct slab_page {
    struct list all;  /* in slab.all or slab_pool.spare */
    struct list open; /* in slab.open while the page has free blocks */
    void *free_list;  /* each freed block points to the next */
    uint32_t used;
    uint32_t fresh; /* offset of the first block that has never been allocated */
};

struct slab {
    struct list all, open;
    struct slab_pool *pool;
    uint32_t size; /* block size in bytes */
    uint32_t per_page;
    size_t used; /* number of allocated blocks */
};

void slab_pool_init(struct slab_pool *pool);
/* Frees the pool's empty pages until at most `kept` of them are left. Their memory goes back to the
 * system. */
void slab_pool_trim(struct slab_pool *pool, uint32_t kept);
/* Call after slab_fini on every slab that uses the pool. */
void slab_pool_fini(struct slab_pool *pool);

/* `size` must be a multiple of 8 and at most SLAB_MAX. */
void slab_init(struct slab *s, uint32_t size, struct slab_pool *pool);
/* All blocks must have been freed with slab_free. */
void slab_fini(struct slab *s);
/* Adds a page to the slab. Returns false when out of memory. */
bool slab_grow(struct slab *s);
/* Releases a page that has no allocated blocks. */
void slab_release_page(struct slab *s, struct slab_page *page);

static inline struct slab_page *slab_page_of(void *block)
{
    return (struct slab_page *)(void *)((char *)block - ((uintptr_t)block & (SLAB_PAGE - 1)));
}

/* Returns an uninitialised block. The slab must have an open page. */
static inline void *slab_alloc_open(struct slab *s)
{
    struct slab_page *page = list_entry(s->open.next, struct slab_page, open);
    void *block = page->free_list;
    if (block) {
        SLAB_UNPOISON(block, s->size);
        page->free_list = *(void **)block;
    } else {
        block = (char *)page + page->fresh;
        page->fresh += s->size;
        SLAB_UNPOISON(block, s->size);
    }
    s->used++;
    if (++page->used == s->per_page)
        list_remove(&page->open);
    return block;
}

/* Returns an uninitialised block, or NULL when out of memory. */
static inline void *slab_alloc(struct slab *s)
{
    return list_empty(&s->open) && !slab_grow(s) ? NULL : slab_alloc_open(s);
}

static inline void slab_free(struct slab *s, void *block)
{
    struct slab_page *page = slab_page_of(block);
    uint32_t used = page->used--;
    *(void **)block = page->free_list;
    page->free_list = block;
    SLAB_POISON(block, s->size);
    s->used--;

    /* A page that was full is reused last, so that it can become empty while the collector sweeps it. */
    if (used == s->per_page)
        list_push_back(&s->open, &page->open);
    if (used == 1)
        slab_release_page(s, page);
}

#endif
