/* table_copy.c - lj_tab_dup makes a shallow copy of a table. Nested tables are then copied recursively. */
#include "vm/codec/table_copy.h"

#include <lj_gc.h>
#include <lj_tab.h>

#include "vm/state/stack.h"
#include "vm/state/state.h"

#define MAX_DEPTH  32
#define MAX_WEIGHT (1u << 20) /* approximate size limit in bytes; larger tables are encoded instead */

struct copying {
    lua_State *L;
    uint32_t weight;
};

static GCtab *copy(struct copying *c, const GCtab *t, int depth);

static bool weighs(struct copying *c, uint32_t more)
{
    c->weight += more;
    return more <= MAX_WEIGHT && c->weight <= MAX_WEIGHT;
}

/* If *v is a table, replaces it with a copy. Returns false if the value must be left to the codec. */
static inline bool copy_value(struct copying *c, TValue *v, int depth)
{
    uint32_t type = tvalue_type(v->u64);
    if (type <= T_NUMBER_MAX || type == T_NIL || type == T_TRUE || type == T_FALSE)
        return true;
    if (type == T_STRING) {
        uint32_t len = ((const GCstr *)tvalue_address(v->u64))->len;
        return len <= COPY_STRING && weighs(c, len);
    }
    GCtab *inner = type == T_TABLE ? copy(c, tvalue_address(v->u64), depth + 1) : NULL;
    v->u64 = tvalue_of_table(inner);
    return inner;
}

static inline bool is_key(tvalue key)
{
    uint32_t type = tvalue_type(key);
    return type == T_STRING || type <= T_NUMBER_MAX || type == T_TRUE || type == T_FALSE;
}

static bool is_sequence(const GCtab *t)
{
    struct tab_size size = tab_measure(t);
    return size.only_indices && size.entries == size.largest;
}

/* Nothing here runs the garbage collector, so the copies are safe even though they are not on the stack yet.
 * As in the codec, the only metatable that survives is the mark of a list. */
static GCtab *copy(struct copying *c, const GCtab *t, int depth)
{
    uint32_t nodes = t->hmask ? t->hmask + 1 : 0;
    if (depth > MAX_DEPTH || !weighs(c, (t->asize + nodes) * 8))
        return NULL;
    GCtab *duplicate = lj_tab_dup(c->L, t);
    if (gcrefu(t->metatable) && vm_is_list(vm_state(c->L), t) && is_sequence(t))
        setgcrefr(duplicate->metatable, t->metatable);
    for (uint32_t i = 0; i < duplicate->asize; i++)
        if (!copy_value(c, &tvref(duplicate->array)[i], depth))
            return NULL;
    for (uint32_t i = 0; i < nodes; i++) {
        Node *n = &noderef(duplicate->node)[i];
        n->val = tab_nodes(t)[i].val; /* since March 2025, lj_tab_dup replaces a table here with nil */
        if (tvalue_type(n->val.u64) != T_NIL && (!is_key(n->key.u64) || !copy_value(c, &n->val, depth)))
            return NULL;
    }
    return duplicate;
}

GCtab *table_copy_within(lua_State *L, const GCtab *t, uint32_t bytes)
{
    struct copying c = {L, MAX_WEIGHT - bytes};
    return copy(&c, t, 1);
}

bool table_copy(lua_State *L, int idx)
{
    struct copying c = {L, 0};
    lj_gc_check(L);
    GCtab *duplicate = copy(&c, tvalue_address(stack_get(L, idx)), 1);
    if (duplicate)
        stack_push(L, tvalue_of_table(duplicate));
    return duplicate;
}
