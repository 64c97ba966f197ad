/* An image has one entry for each table, and begins with that of the state itself. An entry is a head, the
 * table's array part, and then the key and the value of each node. */
#include "vm/codec/image.h"

enum { HEAD_TABLE, HEAD_METATABLE, HEAD_SIZES, HEAD_SLOTS };

#define KNOWN_METATABLES 16

struct drawing {
    lua_State *L;
    TValue *slots; /* NULL while the slots are only counted */
    size_t count;
    /* The first few metatables that have an entry, so that they get only one. */
    const GCtab *metatables[KNOWN_METATABLES];
};

static tvalue metatable_of(const GCtab *t)
{
    return tabref(t->metatable) ? tvalue_of_table(tabref(t->metatable)) : TVALUE_NIL;
}

/* Packs the sizes of the table's hash part and array part into one slot. An image is itself a Lua table, so
 * the collector examines this slot. The slot's highest bit is clear, so the collector treats the slot as a
 * number. */
static tvalue sizes_of(const GCtab *t)
{
    return (tvalue)t->hmask << 32 | t->asize;
}

static void add_entry(struct drawing *d, const GCtab *t)
{
    size_t first = d->count;
    d->count += HEAD_SLOTS + t->asize + 2 * ((size_t)t->hmask + 1);
    if (!d->slots)
        return;

    TValue *at = d->slots + first;
    at[HEAD_TABLE].u64 = tvalue_of_table(t);
    at[HEAD_METATABLE].u64 = metatable_of(t);
    at[HEAD_SIZES].u64 = sizes_of(t);
    at += HEAD_SLOTS;

    for (uint32_t i = 0; i < t->asize; i++)
        *at++ = tab_array(t)[i];
    for (uint32_t i = 0; i <= t->hmask; i++) {
        const Node *n = &tab_nodes(t)[i];
        (at++)->u64 =
            tvisnil(&n->val) ? TVALUE_NIL : n->key.u64; /* an empty node's key may have been freed */
        *at++ = n->val;
    }
}

/* A record has the fields of a metatable without a name (store/identities.lua), but nothing below them. */
static bool add_metatable(struct drawing *d, GCtab *metatable)
{
    for (int i = 0; i < KNOWN_METATABLES; i++) {
        if (d->metatables[i] == metatable)
            return true;
        if (!d->metatables[i]) {
            d->metatables[i] = metatable;
            break;
        }
    }

    add_entry(d, metatable);
    const TValue *mode = lj_tab_getstr(metatable, mmname_str(G(d->L), MM_mode));
    return !mode || tvisnil(mode);
}

/* Returns false if the table cannot have an image. The encoder has limited the depth of the recursion. */
static bool add_table(struct drawing *d, const GCtab *t)
{
    add_entry(d, t);
    if (tabref(t->metatable) && !add_metatable(d, tabref(t->metatable)))
        return false;

    tvalue key, v;
    for (uint32_t at = 0; tab_next(t, &at, &key, &v);)
        if (tvalue_type(v) == T_CDATA || (tvalue_type(v) == T_TABLE && !add_table(d, tvalue_address(v))))
            return false;
    return true;
}

tvalue image_new(lua_State *L, const GCtab *state, size_t max_slots)
{
    struct drawing counted = {.L = L};
    if (!add_table(&counted, state) || counted.count > max_slots)
        return TVALUE_NIL;

    /* A new table is white, so filling it needs no write barrier. */
    GCtab *image = lj_tab_new(L, (uint32_t)counted.count, 0);
    add_table(&(struct drawing){.L = L, .slots = tvref(image->array)}, state);
    return tvalue_of_table(image);
}

bool image_matches(const GCtab *image, const GCtab *state)
{
    const TValue *at = tab_array(image), *end = at + image->asize;
    if (at[HEAD_TABLE].u64 != tvalue_of_table(state))
        return false;

    while (at < end) {
        const GCtab *t = tvalue_address(at[HEAD_TABLE].u64);
        if (at[HEAD_METATABLE].u64 != metatable_of(t) || at[HEAD_SIZES].u64 != sizes_of(t))
            return false;
        at += HEAD_SLOTS;

        for (const TValue *item = tab_array(t), *after = item + t->asize; item < after; item++, at++)
            if (at->u64 != item->u64)
                return false;

        for (const Node *n = tab_nodes(t), *last = n + t->hmask; n <= last; n++, at += 2)
            if (at[1].u64 != n->val.u64 || (at[0].u64 != n->key.u64 && !tvisnil(&n->val)))
                return false;
    }
    return true;
}
