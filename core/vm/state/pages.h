/* pages.h - stores Lua values by number in tables of 256 values each. The collector therefore traverses only
 * a small table per step, regardless of the total number of values.
 * Owns:    struct pages of each vm, which tracks the numbers. The values belong to the Lua state.
 * Threads: the thread of the Lua state only.
 * Fails:   reserving a number fails when out of memory; nothing else can fail.
 * A page is a table of 256 values. The registry refers to the first pages directly, and to later pages
 * through tables of 256 pages. Without this indirection, the registry itself would become a large table. */
#ifndef VM_STATE_PAGES_H
#define VM_STATE_PAGES_H

#include <lauxlib.h>
#include <lua.h>
#include <stdint.h>
#include "vm/state/stack.h"

#define REFERENCE_PAGE 256u
#define PAGES_DIRECT   128u /* pages referenced directly by the registry, which saves one lookup */

struct pages {
    int *references;               /* registry references: the direct pages, then the tables of later pages */
    uint32_t count;                /* the numbers 1..count have been issued at least once */
    uint32_t *free;                /* released numbers */
    uint32_t free_count, free_cap; /* `free` has room for all numbers in use */
};

/* Reserves a number, whose value is initially nil. When out of memory, returns 0 or raises a Lua error. */
uint32_t pages_reserve(lua_State *L, struct pages *p);
/* Drops the value and releases its number. */
void pages_give(lua_State *L, struct pages *p, uint32_t number);
/* Returns a page that is not one of the direct pages. */
GCtab *pages_remote(const GCtab *registry, const struct pages *p, uint32_t page);
/* Call just before the Lua state is closed. */
void pages_fini(struct pages *p);

static inline GCtab *pages_page(const GCtab *registry, const struct pages *p, uint32_t number)
{
    uint32_t page = number / REFERENCE_PAGE;
    return page < PAGES_DIRECT ? tab_inner(registry, p->references[page]) : pages_remote(registry, p, page);
}

static inline tvalue pages_get(const GCtab *registry, const struct pages *p, uint32_t number)
{
    return tab_array(pages_page(registry, p, number))[number % REFERENCE_PAGE + 1].u64;
}

/* Pushes the value. */
static inline void pages_push(lua_State *L, const struct pages *p, uint32_t number)
{
    lua_pushnil(L); /* grows the stack if necessary */
    L->top[-1].u64 = pages_get(tabV(registry(L)), p, number);
}

/* Pops the top of L and stores it under `number`. Allocates nothing. */
static inline void pages_set(lua_State *L, const struct pages *p, uint32_t number)
{
    GCtab *page = pages_page(tabV(registry(L)), p, number);
    tab_store(L, page, (int32_t)(number % REFERENCE_PAGE) + 1, (--L->top)->u64);
}

#endif
