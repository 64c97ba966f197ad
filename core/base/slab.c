#include "base/slab.h"

#include <sys/mman.h>
#include "base/alloc.h"
#include "base/assert.h"

#define HEADER_BYTES ((uint32_t)sizeof(struct slab_page))
/* The assumed page size of the system. With larger pages, madvise fails and only malloc releases memory. */
#define SYSTEM_PAGE 4096u

void slab_pool_init(struct slab_pool *pool)
{
    list_init(&pool->spare);
    pool->max_count = SLAB_IDLE_SPARES;
    pool->count = 0;
}

/* malloc returns memory to the system only from the end of its heap, so the page is released with madvise.
 * The first and last system pages are excluded, because malloc stores its metadata there. */
static void free_page(struct slab_page *page)
{
    SLAB_UNPOISON(page, SLAB_ROOM);
    (void)madvise((char *)page + SYSTEM_PAGE, SLAB_PAGE - 2 * SYSTEM_PAGE, MADV_DONTNEED);
    mem_free(page);
}

void slab_pool_trim(struct slab_pool *pool, uint32_t kept)
{
    for (; pool->count > kept; pool->count--)
        free_page(list_entry(list_pop_front(&pool->spare), struct slab_page, all));
}

void slab_pool_fini(struct slab_pool *pool)
{
    slab_pool_trim(pool, 0);
}

void slab_init(struct slab *s, uint32_t size, struct slab_pool *pool)
{
    ASSERT(size >= sizeof(void *) && size % 8 == 0 && size <= SLAB_MAX);

    list_init(&s->all);
    list_init(&s->open);
    s->pool = pool;
    s->size = size;
    s->per_page = (SLAB_ROOM - HEADER_BYTES) / size;
    s->used = 0;
}

void slab_fini(struct slab *s)
{
    ASSERT(s->used == 0);
    while (!list_empty(&s->all)) /* only pages that were never used remain */
        slab_release_page(s, list_entry(s->all.next, struct slab_page, all));
}

static struct slab_page *acquire_page(struct slab_pool *pool)
{
    struct list *node = list_pop_front(&pool->spare);
    if (node) {
        pool->count--;
        return list_entry(node, struct slab_page, all);
    }

    struct slab_page *page = alloc_aligned(SLAB_PAGE, SLAB_ROOM);
    if (page)
        SLAB_POISON((char *)page + HEADER_BYTES, SLAB_ROOM - HEADER_BYTES);
    return page;
}

bool slab_grow(struct slab *s)
{
    struct slab_page *page = acquire_page(s->pool);
    if (!page)
        return false;

    page->free_list = NULL;
    page->used = 0;
    page->fresh = HEADER_BYTES;
    list_push_back(&s->all, &page->all);
    list_push_front(&s->open, &page->open);
    return true;
}

void slab_release_page(struct slab *s, struct slab_page *page)
{
    struct slab_pool *pool = s->pool;
    list_remove(&page->all);
    list_remove(&page->open);

    list_push_front(&pool->spare, &page->all);
    pool->count++;
    slab_pool_trim(pool, pool->max_count);
}
