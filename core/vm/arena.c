#include "vm/arena.h"

#include <errno.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>

/* The first address tried: far from the system's own mappings, yet low enough for ThreadSanitizer and for kernels with
 * 39-bit addresses. AddressSanitizer has taken the first half of the places. */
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
