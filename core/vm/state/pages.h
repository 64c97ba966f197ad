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
/* Pushes a page that is not one of the direct pages. */
void pages_push_remote(lua_State *L, const struct pages *p, uint32_t page) __attribute__((cold));
/* Call just before the Lua state is closed. */
void pages_fini(struct pages *p);

static inline void pages_push_page(lua_State *L, const struct pages *p, uint32_t number)
{
    if (number < REFERENCE_PAGE * PAGES_DIRECT)
        lua_rawgeti(L, LUA_REGISTRYINDEX, p->references[number / REFERENCE_PAGE]);
    else
        pages_push_remote(L, p, number / REFERENCE_PAGE);
}

/* Pushes the value. */
static inline void pages_push(lua_State *L, const struct pages *p, uint32_t number)
{
    pages_push_page(L, p, number);
    lua_rawgeti(L, -1, (int)(number % REFERENCE_PAGE) + 1);
    lua_replace(L, -2);
}

/* Returns the value if it can be read directly from memory, without the Lua API (stack.h). Otherwise returns
 * nil, and the caller must use pages_push. */
static inline tvalue pages_get(const GCtab *registry, const struct pages *p, uint32_t number)
{
    bool direct = number < REFERENCE_PAGE * PAGES_DIRECT;
    tvalue page = direct ? stack_reference(registry, p->references[number / REFERENCE_PAGE]) : TVALUE_NIL;
    const GCtab *values = page != TVALUE_NIL ? tvalue_address(page) : NULL;
    uint32_t at = number % REFERENCE_PAGE + 1;
    return values && at < values->asize ? tab_array(values)[at].u64 : TVALUE_NIL;
}

/* Pops the top of L and stores it under `number`. Allocates nothing. */
static inline void pages_set(lua_State *L, const struct pages *p, uint32_t number)
{
    pages_push_page(L, p, number);
    lua_insert(L, -2);
    lua_rawseti(L, -2, (int)(number % REFERENCE_PAGE) + 1);
    lua_pop(L, 1);
}

#endif
