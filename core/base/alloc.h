/* alloc.h - all allocations of the core.
 * Owns:    nothing; the caller owns what it gets.
 * Threads: any.
 * Fails:   mem_alloc and friends return NULL; the _must forms abort with a message and are for small, fixed
 *          control structs only (never for sizes chosen by a script, a peer or input).
 * Tests link tests/support/fault_alloc.c in its place: the same functions, counted, failing on demand. */
#ifndef BASE_ALLOC_H
#define BASE_ALLOC_H

#include <stddef.h>

void *mem_alloc(size_t size);                   /* uninitialised; size 0 gives a unique pointer */
void *mem_zalloc(size_t count, size_t size);    /* zeroed; NULL when count * size overflows */
void *mem_realloc(void *p, size_t size);        /* on NULL the old block stands */
void *alloc_aligned(size_t align, size_t size); /* uninitialised, at a multiple of `align`, a power of two */
void mem_free(void *p);                         /* NULL is fine */

void *alloc_must(size_t size);
void *zalloc_must(size_t count, size_t size);
void *realloc_must(void *p, size_t size);

/* A copy of len bytes with a terminating zero byte behind them. NULL when out of memory. */
char *mem_strndup(const char *s, size_t len);
char *strndup_must(const char *s, size_t len);

#endif
