/* All allocation functions must stay in this one file, so that tests/support/fault_alloc.c can replace
 * them. */
#include "base/alloc.h"

#include <stdckdint.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"

/* malloc takes smaller blocks from a thread's cache, which calloc does not use. */
#define THREAD_CACHE_MAX 1024u

void *mem_alloc(size_t size)
{
    return malloc(size ? size : 1);
}

void *mem_zalloc(size_t count, size_t size)
{
    /* calloc also detects the overflow, but a sanitizer's calloc aborts instead of returning NULL. */
    size_t bytes;
    if (ckd_mul(&bytes, count, size))
        return NULL;
    if (bytes > THREAD_CACHE_MAX)
        return calloc(count, size);

    void *p = mem_alloc(bytes);
    if (p)
        explicit_bzero(p, bytes); /* the compiler would turn malloc and memset into calloc */
    return p;
}

void *mem_realloc(void *p, size_t size)
{
    return realloc(p, size ? size : 1);
}

void *alloc_aligned(size_t align, size_t size)
{
    void *p;
    return posix_memalign(&p, align, size) ? NULL : p;
}

void mem_free(void *p)
{
    free(p);
}

static void *die_if_null(void *p, size_t size)
{
    if (!p)
        die("dozor: out of memory (%zu bytes)", size);
    return p;
}

void *alloc_must(size_t size)
{
    return die_if_null(mem_alloc(size), size);
}

void *zalloc_must(size_t count, size_t size)
{
    return die_if_null(mem_zalloc(count, size), count * size);
}

void *realloc_must(void *p, size_t size)
{
    return die_if_null(mem_realloc(p, size), size);
}

char *mem_strndup(const char *s, size_t len)
{
    if (len == SIZE_MAX)
        return NULL;
    char *copy = mem_alloc(len + 1);
    if (!copy)
        return NULL;

    if (len > 0)
        memcpy(copy, s, len);
    copy[len] = '\0';
    return copy;
}

char *strndup_must(const char *s, size_t len)
{
    return die_if_null(mem_strndup(s, len), len);
}
