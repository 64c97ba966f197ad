#include "vm/state/pack.h"

#include <assert.h>
#include <errno.h>
#include <lj_alloc.h>
#include <lj_obj.h>
#include <lj_prng.h>
#include <stdint.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/mman.h>

#include "base/alloc.h"

/* --- the arena --- */

/* An arena is mapped at the first free one of PLACES addresses, starting at FIRST. FIRST is far from the
 * system's own mappings, but low enough for ThreadSanitizer and for kernels with 39-bit addresses.
 * AddressSanitizer occupies the first half of these addresses. */
#define FIRST    ((uintptr_t)1 << 36)
#define PLACES   8192u
#define SMALLEST 16u

bool arena_open(struct arena *a)
{
    memset(a, 0, sizeof *a);
    for (uintptr_t i = 0; i < PLACES; i++) {
        void *wanted = (void *)(FIRST + i * ARENA_BYTES);
        void *got = mmap(wanted, ARENA_BYTES, PROT_READ | PROT_WRITE,
                         MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_FIXED_NOREPLACE, -1, 0);
        if (got == wanted) {
            a->from = a->next = got;
            return true;
        }

        /* Kernels before Linux 4.17 ignore MAP_FIXED_NOREPLACE, and may choose another address. */
        if (got != MAP_FAILED)
            munmap(got, ARENA_BYTES);
        else if (errno != EEXIST)
            return false;
    }
    return false;
}

void arena_close(struct arena *a)
{
    if (a->from)
        munmap(a->from, ARENA_BYTES);
}

static unsigned class_of(size_t size)
{
    unsigned class = 0;
    while (((size_t)SMALLEST << class) < size)
        class ++;
    return class;
}

static void *take(struct arena *a, unsigned class)
{
    void *block = class < ARENA_CLASSES ? a->free[class] : NULL;
    size_t size = (size_t)SMALLEST << class;
    if (block) {
        a->free[class] = *(void **)block;
        return block;
    }

    if (size > (size_t)(a->from + ARENA_BYTES - a->next))
        return NULL;
    block = a->next;
    a->next += size;
    return block;
}

void *arena_alloc(void *arena, void *p, size_t old_size, size_t new_size)
{
    struct arena *a = arena;
    unsigned before = class_of(old_size), class = class_of(new_size);
    if (p && new_size && before == class)
        return p;

    void *block = new_size ? take(a, class) : NULL;
    if (!p || (new_size && !block))
        return block;

    if (block)
        memcpy(block, p, old_size < new_size ? old_size : new_size);
    *(void **)p = a->free[before];
    a->free[before] = p;
    return block;
}

/* --- packed blocks --- */

#define LUA_ADDRESS_BITS 47 /* the width of the pointer in a Lua value */

uintptr_t pack_top_address(void)
{
    return getauxval(AT_RANDOM); /* this data is on the initial stack, which is the highest mapping */
}

bool pack_open(struct pack *h, struct slab_pool *pool, bool simulated, uintptr_t top_address)
{
    static_assert(sizeof(PRNGState) == sizeof h->random, "the size of LuaJIT's PRNG state has changed");
    PRNGState *random = (void *)h->random;
    bool room = true;
    h->max = simulated || top_address >> LUA_ADDRESS_BITS ? 0 : PACK_MAX;
    h->spare_max = PACK_SPARE;

    /* Preallocate a page of each size, because LuaJIT crashes if it runs out of memory creating a state. */
    for (uint32_t i = 0; i < PACK_MAX / PACK_STEP; i++) {
        slab_init(&h->slabs[i], (i + 1) * PACK_STEP, pool);
        room = room && (h->max == 0 || slab_grow(&h->slabs[i]));
    }

    h->large = simulated ? arena_alloc : lj_alloc_f;
    if (simulated)
        h->ctx = arena_open(&h->arena) ? &h->arena : NULL;
    else
        h->ctx = lj_prng_seed_secure(random) ? lj_alloc_create(random) : NULL;
    return room && h->ctx;
}

void pack_set_limit(struct pack *h, size_t limit_bytes)
{
    h->spare_max = limit_bytes / 4 < PACK_SPARE ? limit_bytes / 4 : PACK_SPARE;
}

void pack_close(struct pack *h)
{
    for (uint32_t i = 0; i < PACK_MAX / PACK_STEP; i++)
        slab_fini(&h->slabs[i]);
    if (h->large == arena_alloc)
        arena_close(&h->arena);
    else if (h->ctx)
        lj_alloc_destroy(h->ctx);
}

enum source { SLAB, LUAJIT, HEAP };

/* LuaJIT's allocator maps and unmaps each block of 128 KiB or more, and trims its heap after smaller ones, so
 * that every page of a long string is a page fault. The C library reuses such blocks. */
static enum source source_of(const struct pack *h, size_t size)
{
    return pack_holds(h, size) ? SLAB : h->max && size >= PACK_HUGE ? HEAP : LUAJIT;
}

/* Counts a change of the blocks in the C heap. A busy worker never trims that heap otherwise. */
static void count_huge(struct pack *h, size_t freed, size_t taken)
{
    h->spare = h->spare + freed > taken ? h->spare + freed - taken : 0;
    if (h->spare < h->spare_max)
        return;

    h->spare = 0;
    mem_give_back();
}

/* Allocates or resizes a block that is not in a slab, before or after. */
static void *resize(struct pack *h, enum source source, void *p, size_t old_size, size_t new_size)
{
    if (source == LUAJIT)
        return h->large(h->ctx, p, old_size, new_size);

    void *q = mem_realloc(p, new_size);
    if (q)
        count_huge(h, old_size, new_size);
    return q;
}

static void release(struct pack *h, void *p, size_t size)
{
    enum source source = source_of(h, size);
    if (source == SLAB) {
        slab_free(pack_slab(h, size), p);
    } else if (source == LUAJIT) {
        h->large(h->ctx, p, size, 0);
    } else {
        mem_free(p);
        count_huge(h, size, 0);
    }
}

void *pack_alloc(struct pack *h, void *p, size_t old_size, size_t new_size)
{
    if (new_size == 0) {
        if (p)
            release(h, p, old_size);
        return NULL;
    }

    enum source source = source_of(h, new_size);
    if (p && source == source_of(h, old_size)) {
        if (source != SLAB)
            return resize(h, source, p, old_size, new_size);
        if (pack_slab(h, old_size) == pack_slab(h, new_size))
            return p;
    }

    void *q = source == SLAB ? slab_alloc(pack_slab(h, new_size)) : resize(h, source, NULL, 0, new_size);
    if (p && q) {
        memcpy(q, p, old_size < new_size ? old_size : new_size);
        release(h, p, old_size);
    }
    return q;
}
