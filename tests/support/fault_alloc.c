/* fault_alloc.c - a version of the base/alloc.h allocator that counts allocations and fails on demand.
 * Owns:    the counters.
 * Threads: any.
 * Fails:   only when a test has scheduled a failure. */
#include "fault_alloc.h"

#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"

static atomic_size_t live;
static atomic_size_t total;
static atomic_size_t countdown; /* 0: no failure is scheduled */
static atomic_bool failed;
static atomic_uint pauses;

void fault_alloc_reset(void)
{
    atomic_store(&total, 0);
    fault_alloc_fail_at(0);
}

size_t fault_alloc_live(void)
{
    return atomic_load(&live);
}

size_t fault_alloc_total(void)
{
    return atomic_load(&total);
}

void fault_alloc_fail_at(size_t n)
{
    atomic_store(&failed, false);
    atomic_store(&countdown, n);
}

bool fault_alloc_failed(void)
{
    return atomic_load(&failed);
}

void fault_alloc_pause(void)
{
    atomic_fetch_add(&pauses, 1);
}

void fault_alloc_resume(void)
{
    atomic_fetch_sub(&pauses, 1);
}

/* Counts one allocation, and returns true if it must fail. */
static bool is_to_fail(void)
{
    if (atomic_load(&pauses))
        return false;
    atomic_fetch_add(&total, 1);
    size_t n = atomic_load(&countdown);
    while (n > 0 && !atomic_compare_exchange_weak(&countdown, &n, n - 1))
        ;
    if (n != 1)
        return false;
    atomic_store(&failed, true);
    return true;
}

static void *born(void *p)
{
    if (p)
        atomic_fetch_add(&live, 1);
    return p;
}

void *mem_alloc(size_t size)
{
    return is_to_fail() ? NULL : born(malloc(size ? size : 1));
}

void *mem_zalloc(size_t count, size_t size)
{
    if (is_to_fail() || (size && count > SIZE_MAX / size))
        return NULL;
    return born(count && size ? calloc(count, size) : calloc(1, 1));
}

void *mem_realloc(void *p, size_t size)
{
    if (is_to_fail())
        return NULL;
    void *moved = realloc(p, size ? size : 1);
    return p ? moved : born(moved);
}

void *alloc_aligned(size_t align, size_t size)
{
    void *p;
    return is_to_fail() || posix_memalign(&p, align, size) ? NULL : born(p);
}

void mem_free(void *p)
{
    if (p)
        atomic_fetch_sub(&live, 1);
    free(p);
}

static void *must(void *p)
{
    if (!p) {
        fprintf(stderr, "fault_alloc: the machine is out of memory\n");
        abort();
    }
    atomic_fetch_add(&total, 1);
    return born(p);
}

void *alloc_must(size_t size)
{
    return must(malloc(size ? size : 1));
}

void *zalloc_must(size_t count, size_t size)
{
    return must(count && size ? calloc(count, size) : calloc(1, 1));
}

void *realloc_must(void *p, size_t size)
{
    void *moved = must(realloc(p, size ? size : 1));
    if (p)
        atomic_fetch_sub(&live, 1); /* the block was already counted */
    return moved;
}

static char *fill(char *copy, const char *s, size_t len)
{
    if (!copy)
        return NULL;
    if (len > 0)
        memcpy(copy, s, len);
    copy[len] = '\0';
    return copy;
}

char *mem_strndup(const char *s, size_t len)
{
    return fill(len < SIZE_MAX ? mem_alloc(len + 1) : NULL, s, len);
}

char *strndup_must(const char *s, size_t len)
{
    return fill(alloc_must(len + 1), s, len);
}
