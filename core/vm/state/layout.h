/* layout.h - direct access to LuaJIT's values and tables, using the types in lj_obj.h of the LuaJIT version
 * that dozor links against.
 * Owns:    nothing.
 * Threads: the thread of the Lua state only.
 * Fails:   never.
 * LuaJIT does not promise to keep its internals. Add a check to assumptions.lua for each new use of them. */
#ifndef VM_STATE_LAYOUT_H
#define VM_STATE_LAYOUT_H

#include <assert.h>
#include <lj_obj.h>
#include <lj_ctype.h>
#include <lj_gc.h>
#include <lj_tab.h>
#include <stdint.h>
#include <string.h>

static_assert(LJ_GC64, "LuaJIT must be built with GC64; other builds use a different value layout");

/* The bits of a TValue: either a double, or a 17-bit type tag followed by a 47-bit address. */
typedef uint64_t tvalue;

#define TYPE(t) ((t)&0x1ffffu)
enum {
    T_NIL = TYPE(LJ_TNIL),
    T_FALSE = TYPE(LJ_TFALSE),
    T_TRUE = TYPE(LJ_TTRUE),
    T_STRING = TYPE(LJ_TSTR),
    T_TABLE = TYPE(LJ_TTAB),
    T_CDATA = TYPE(LJ_TCDATA),
    T_NUMBER_MAX = TYPE(LJ_TISNUM) /* also the tag of integers, on platforms that store them separately */
};

#define TVALUE_NIL (~(tvalue)0)
#define TVALUE_NAN ((tvalue)0xfff8 << 48)

static inline uint32_t tvalue_type(tvalue v)
{
    return (uint32_t)(v >> 47);
}

static inline const void *tvalue_address(tvalue v)
{
    return (const void *)(uintptr_t)(v & LJ_GCVMASK);
}

static inline double tvalue_number(tvalue v)
{
    double d;
    if (LJ_DUALNUM && tvalue_type(v) == T_NUMBER_MAX)
        return (int32_t)(uint32_t)v;
    memcpy(&d, &v, sizeof d);
    return d;
}

/* Encodes a number other than NaN; use TVALUE_NAN for NaN. */
static inline tvalue tvalue_of_number(double d)
{
    tvalue v;
    memcpy(&v, &d, sizeof v);
    return v;
}

static inline tvalue tvalue_of_boolean(bool b)
{
    return ~((tvalue)(b ? 2 : 1) << 47);
}

static inline tvalue tvalue_of_string(const GCstr *s)
{
    return (tvalue)T_STRING << 47 | (uint64_t)(uintptr_t)s;
}

static inline tvalue tvalue_of_table(const GCtab *t)
{
    return (tvalue)T_TABLE << 47 | (uint64_t)(uintptr_t)t;
}

/* True for the values that two processes can share without a copy: nil, a boolean, a number, or a string of
 * at most `max_len` bytes. */
static inline bool tvalue_is_shareable(tvalue v, uint32_t max_len)
{
    uint32_t type = tvalue_type(v);
    if (type <= T_NUMBER_MAX || type == T_NIL || type == T_TRUE || type == T_FALSE)
        return true;
    return type == T_STRING && ((const GCstr *)tvalue_address(v))->len <= max_len;
}

/* Return a table's array part (elements 0..asize-1) and its hash part (nodes 0..hmask). */
static inline const TValue *tab_array(const GCtab *t)
{
    return tvref(t->array);
}

static inline const Node *tab_nodes(const GCtab *t)
{
    return noderef(t->node);
}

/* Returns t[key] for a string key. Like lj_tab_getstr, but inline. */
static inline tvalue tab_field(const GCtab *t, const GCstr *key)
{
    for (const Node *n = hashstr(t, key); n; n = nextnode(n))
        if (n->key.u64 == tvalue_of_string(key))
            return n->val.u64;
    return TVALUE_NIL;
}

/* Returns t[index], which must be a table. */
static inline GCtab *tab_inner(const GCtab *t, int32_t index)
{
    return tabV(lj_tab_getint((GCtab *)(uintptr_t)t, index));
}

/* Like lua_rawseti. Allocates only if the index is new and lies outside the array part. */
static inline void tab_store(lua_State *L, GCtab *t, int32_t index, tvalue v)
{
    TValue *slot = lj_tab_setint(L, t, index);
    slot->u64 = v;
    lj_gc_barriert(L, t, slot);
}

struct tab_size {
    uint32_t entries;
    uint32_t largest;  /* the largest positive integer key */
    bool only_indices; /* all keys are positive integers */
};

static inline void tab_measure_key(struct tab_size *s, tvalue key)
{
    double k = tvalue_type(key) <= T_NUMBER_MAX ? tvalue_number(key) : 0;
    if (k >= 1 && k <= INT32_MAX && k == (double)(int32_t)k)
        s->largest = k > s->largest ? (uint32_t)k : s->largest;
    else
        s->only_indices = false;
}

static inline struct tab_size tab_measure(const GCtab *t)
{
    struct tab_size s = {.only_indices = true};
    for (uint32_t i = 0; i < t->asize; i++) {
        if (tvalue_type(tab_array(t)[i].u64) == T_NIL)
            continue;
        s.entries++;
        s.largest = i;
        s.only_indices &= i > 0;
    }
    for (uint32_t i = 0; t->hmask && i <= t->hmask; i++) {
        if (tvalue_type(tab_nodes(t)[i].val.u64) == T_NIL)
            continue;
        s.entries++;
        tab_measure_key(&s, tab_nodes(t)[i].key.u64);
    }
    return s;
}

/* Finds the next entry at or after position *at, in the order of `pairs`. Returns false after the last entry.
 * Modifying the table during the iteration is safe, but entries may be skipped. */
static inline bool tab_next(const GCtab *t, uint32_t *at, tvalue *key, tvalue *value)
{
    for (; *at < t->asize; ++*at) {
        *value = tab_array(t)[*at].u64;
        if (tvalue_type(*value) == T_NIL)
            continue;
        *key = tvalue_of_number((*at)++);
        return true;
    }
    for (; t->hmask && *at - t->asize <= t->hmask; ++*at) {
        const Node *n = &tab_nodes(t)[*at - t->asize];
        *value = n->val.u64;
        if (tvalue_type(*value) == T_NIL)
            continue;
        *key = n->key.u64;
        ++*at;
        return true;
    }
    return false;
}

/* A 64-bit FFI integer. */
struct boxed {
    bool is_boxed, is_signed;
    uint64_t bits;
};

static inline struct boxed cdata_integer(lua_State *L, const GCcdata *cd)
{
    const CType *type = ctype_raw(ctype_cts(L), cd->ctypeid);
    if (!ctype_isinteger(type->info) || type->size != 8)
        return (struct boxed){0};
    return (struct boxed){true, !(type->info & CTF_UNSIGNED), *(const uint64_t *)cdataptr(cd)};
}

#endif
