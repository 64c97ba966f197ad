/* slab.h - blocks of one size, packed into pages: no header and no rounding for each.
 * Owns:    its pages. One without blocks goes to the pool, whence any slab of that may take it; what the pool
 *          has too much of goes back to the heap, and its memory to the system.
 * Threads: one at a time.
 * Fails:   slab_take returns NULL when the heap does.
 * A page is aligned to its size, so a block leads to it. Under AddressSanitizer what is not given out is
 * poisoned. */
#ifndef BASE_SLAB_H
#define BASE_SLAB_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "base/list.h"

#if defined(__SANITIZE_ADDRESS__)
#include <sanitizer/asan_interface.h>
#define SLAB_HIDE(p, size) __asan_poison_memory_region(p, size)
#define SLAB_SHOW(p, size) __asan_unpoison_memory_region(p, size)
#else
#define SLAB_HIDE(p, size) ((void)(p), (void)(size))
#define SLAB_SHOW(p, size) ((void)(p), (void)(size))
#endif

#define SLAB_PAGE 65536u
/* The heap keeps a few bytes of its own before each block: with these left free its pages stand side by
 * side. */
#define SLAB_ROOM   (SLAB_PAGE - 16u)
#define SLAB_MAX    1024u /* bytes of a block */
#define SLAB_SPARES 16u   /* pages without blocks that a pool keeps: garbage comes and goes */

struct slab_pool {
    struct list spare; /* slab_page.all */
    uint32_t count;
};

struct slab_page {
    struct list all;  /* of the slab, or spare */
    struct list open; /* in slab.open while it has room */
    void *given_back; /* blocks used before; each holds the next */
    uint32_t used;
    uint32_t fresh; /* where the blocks never used begin */
};

struct slab {
    struct list all, open;
    struct slab_pool *pool;
    uint32_t size; /* of a block */
    uint32_t per_page;
    size_t used; /* blocks given out */
};

void slab_pool_init(struct slab_pool *pool);
/* After all its slabs. */
void slab_pool_fini(struct slab_pool *pool);

/* `size`: a multiple of 8 up to SLAB_MAX. */
void slab_init(struct slab *s, uint32_t size, struct slab_pool *pool);
/* All blocks have been given back. */
void slab_fini(struct slab *s);
/* One more page to take from; false when out of memory. */
bool slab_grow(struct slab *s);
/* The page has no blocks any more. */
void slab_release_page(struct slab *s, struct slab_page *page);

static inline struct slab_page *slab_page_of(void *block)
{
    return (struct slab_page *)(void *)((char *)block - ((uintptr_t)block & (SLAB_PAGE - 1)));
}

/* A block, its bytes as they happen to be; NULL when out of memory. */
static inline void *slab_take(struct slab *s)
{
    if (list_empty(&s->open) && !slab_grow(s))
        return NULL;
    struct slab_page *page = list_entry(s->open.next, struct slab_page, open);
    void *block = page->given_back;
    if (block) {
        SLAB_SHOW(block, s->size);
        page->given_back = *(void **)block;
    } else {
        block = (char *)page + page->fresh;
        page->fresh += s->size;
        SLAB_SHOW(block, s->size);
    }
    s->used++;
    if (++page->used == s->per_page)
        list_remove(&page->open);
    return block;
}

static inline void slab_give(struct slab *s, void *block)
{
    struct slab_page *page = slab_page_of(block);
    *(void **)block = page->given_back;
    page->given_back = block;
    SLAB_HIDE(block, s->size);
    s->used--;
    if (page->used-- == s->per_page)
        list_push_front(&s->open, &page->open);
    if (page->used == 0)
        slab_release_page(s, page);
}

#endif
