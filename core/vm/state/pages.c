#include "vm/state/pages.h"

#include "base/alloc.h"
#include "base/assert.h"

/* Returns the index in `references` of a direct page, or of the table that contains a later page. */
static uint32_t reference_of(uint32_t page)
{
    return page < PAGES_DIRECT ? page : PAGES_DIRECT + (page - PAGES_DIRECT) / REFERENCE_PAGE;
}

GCtab *pages_remote(const GCtab *registry, const struct pages *p, uint32_t page)
{
    const GCtab *pages = tab_inner(registry, p->references[reference_of(page)]);
    return tab_inner(pages, (int32_t)((page - PAGES_DIRECT) % REFERENCE_PAGE) + 1);
}

/* Creates a page or a table of pages, and stores its registry reference in references[at]. */
static bool add_reference(lua_State *L, struct pages *p, uint32_t at)
{
    int *grown = mem_realloc(p->references, (at + 1) * sizeof *grown);
    if (!grown)
        return false;
    p->references = grown;

    lua_createtable(L, REFERENCE_PAGE, 0);
    p->references[at] = luaL_ref(L, LUA_REGISTRYINDEX);
    return true;
}

/* Adds a page. A failure may leave an empty table of pages behind, which the next attempt replaces. */
static bool add_page(lua_State *L, struct pages *p, uint32_t page)
{
    bool direct = page < PAGES_DIRECT, starts_table = (page - PAGES_DIRECT) % REFERENCE_PAGE == 0;
    if ((direct || starts_table) && !add_reference(L, p, reference_of(page)))
        return false;
    if (direct)
        return true;

    lua_rawgeti(L, LUA_REGISTRYINDEX, p->references[reference_of(page)]);
    lua_createtable(L, REFERENCE_PAGE, 0);
    lua_rawseti(L, -2, (int)((page - PAGES_DIRECT) % REFERENCE_PAGE) + 1);
    lua_pop(L, 1);
    return true;
}

static bool grow_free(struct pages *p)
{
    uint32_t cap = p->free_cap ? p->free_cap * 2 : REFERENCE_PAGE;
    uint32_t *grown = mem_realloc(p->free, cap * sizeof *grown);
    if (!grown)
        return false;

    p->free = grown;
    p->free_cap = cap;
    return true;
}

uint32_t pages_reserve(lua_State *L, struct pages *p)
{
    if (p->free_count)
        return p->free[--p->free_count];

    uint32_t number = p->count + 1;
    luaL_checkstack(L, 3, "page");
    /* The free list grows now, so that pages_give never has to allocate. */
    if (number > p->free_cap && !grow_free(p))
        return 0;
    if ((number == 1 || number % REFERENCE_PAGE == 0) && !add_page(L, p, number / REFERENCE_PAGE))
        return 0;

    p->count = number;
    return number;
}

void pages_give(lua_State *L, struct pages *p, uint32_t number)
{
    ASSERT(number > 0 && number <= p->count && p->free_count < p->count);
    lua_pushnil(L);
    pages_set(L, p, number);
    p->free[p->free_count++] = number;
}

void pages_fini(struct pages *p)
{
    mem_free(p->references);
    mem_free(p->free);
}
