/* alloc.h - memory allocation for the whole core.
 * Owns:    nothing; the caller owns the memory that is returned.
 * Threads: any.
 * Fails:   the functions return NULL when out of memory. The _must variants abort with a message instead. Use
 *          the _must variants only for small, fixed-size control structs, never for sizes that a script, a
 *          peer or other input can choose.
 * Tests link against tests/support/fault_alloc.c instead of alloc.c. That file provides the same functions
 * but counts allocations and can make them fail on demand. */
#ifndef BASE_ALLOC_H
#define BASE_ALLOC_H

#include <malloc.h>
#include <stddef.h>

void *mem_alloc(size_t size);                   /* uninitialised; size 0 gives a unique pointer */
void *mem_zalloc(size_t count, size_t size);    /* zeroed; NULL when count * size overflows */
void *mem_realloc(void *p, size_t size);        /* on failure the old block stays valid */
void *alloc_aligned(size_t align, size_t size); /* uninitialised; `align` is a power of two */
void mem_free(void *p);                         /* accepts NULL */

/* Returns free memory to the operating system. By itself, glibc returns only the end of its heap. */
static inline void mem_give_back(void)
{
#ifdef __GLIBC__
    malloc_trim(0);
#endif
}

void *alloc_must(size_t size);
void *zalloc_must(size_t count, size_t size);
void *realloc_must(void *p, size_t size);

/* Returns a copy of `len` bytes followed by a terminating zero byte, or NULL when out of memory. */
char *mem_strndup(const char *s, size_t len);
char *strndup_must(const char *s, size_t len);

#endif
