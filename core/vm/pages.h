/* pages.h - Lua values kept by number, in tables of 256: what the collector looks at in one go stays small
 * however many there are.
 * Owns:    struct pages of each vm: the numbers; the values belong to the Lua state.
 * Threads: the state's own.
 * Fails:   taking a number, out of memory; nothing else can fail.
 * A page is a table of 256 values. The registry refers to the first pages directly, to those behind them by
 * tables of 256 pages: otherwise it would become the large table that pages are there to avoid. */
#ifndef VM_PAGES_H
#define VM_PAGES_H

#include <lauxlib.h>
#include <lua.h>
#include <stdint.h>
#include "vm/stack.h"

#define REFERENCE_PAGE 256u
#define PAGES_DIRECT   128u /* pages that the registry refers to: a turn of theirs looks into one table less */

struct pages {
    int *references;               /* of the direct pages, then of the tables of further ones */
    uint32_t count;                /* numbers ever given out: 1..count */
    uint32_t *free;                /* those given back, */
    uint32_t free_count, free_cap; /* with room for all that are out */
};

/* A number for a value, which is nil; 0, or an error of Lua's: out of memory. */
uint32_t pages_reserve(lua_State *L, struct pages *p);
/* The value is dropped, the number free again. */
void pages_give(lua_State *L, struct pages *p, uint32_t number);
/* Pushes the page behind the direct ones. */
void pages_push_remote(lua_State *L, const struct pages *p, uint32_t page) __attribute__((cold));
/* The Lua state is about to be closed. */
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

/* The value where it takes no more than loads (stack.h); else nil: pages_push tells. */
static inline tvalue pages_get(const GCtab *registry, const struct pages *p, uint32_t number)
{
    bool direct = number < REFERENCE_PAGE * PAGES_DIRECT;
    tvalue page = direct ? stack_reference(registry, p->references[number / REFERENCE_PAGE]) : TVALUE_NIL;
    const GCtab *values = page != TVALUE_NIL ? tvalue_address(page) : NULL;
    uint32_t at = number % REFERENCE_PAGE + 1;
    return values && at < values->asize ? tab_array(values)[at].u64 : TVALUE_NIL;
}

/* The value becomes the one on top of L (popped). Allocates nothing. */
static inline void pages_set(lua_State *L, const struct pages *p, uint32_t number)
{
    pages_push_page(L, p, number);
    lua_insert(L, -2);
    lua_rawseti(L, -2, (int)(number % REFERENCE_PAGE) + 1);
    lua_pop(L, 1);
}

#endif
