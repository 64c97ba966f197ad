/* table_copy.c - lj_tab_dup makes a shallow copy of a table. Nested tables are then copied recursively. */
#include "vm/codec/table_copy.h"

#include <lj_gc.h>
#include <lj_tab.h>

#include "vm/state/stack.h"
#include "vm/state/state.h"

#define MAX_DEPTH   32
#define SMALL_SLOTS 128u /* see is_mostly_empty */

struct copying {
    lua_State *L;
    int64_t bytes_left; /* for tables and strings */
    int64_t heap_left;  /* for tables; a string is shared, and so takes no memory */
};

static GCtab *copy(struct copying *c, const GCtab *t, int depth);

static bool charge_bytes(struct copying *c, size_t bytes)
{
    c->bytes_left -= (int64_t)bytes;
    return c->bytes_left >= 0;
}

/* If *v is a table, replaces it with a copy. Returns false if the value must be left to the codec. */
static inline bool copy_value(struct copying *c, TValue *v, int depth)
{
    uint32_t type = tvalue_type(v->u64);
    if (type <= T_NUMBER_MAX || type == T_NIL || type == T_TRUE || type == T_FALSE)
        return true;
    if (type == T_STRING)
        return charge_bytes(c, ((const GCstr *)tvalue_address(v->u64))->len);

    GCtab *inner = type == T_TABLE ? copy(c, tvalue_address(v->u64), depth + 1) : NULL;
    v->u64 = tvalue_of_table(inner);
    return inner;
}

/* True if the hash part may have this key, when the array part has `items` values from index 1 on. */
static inline bool accepts_key(struct copying *c, tvalue key, uint32_t items)
{
    uint32_t type = tvalue_type(key);
    if (type == T_STRING)
        return charge_bytes(c, ((const GCstr *)tvalue_address(key))->len);
    if (type <= T_NUMBER_MAX)
        return items == 0 && tvalue_number(key) != 1;
    return type == T_TRUE || type == T_FALSE;
}

static bool is_sequence(const GCtab *t)
{
    struct tab_size size = tab_measure(t);
    return size.only_indices && size.entries == size.largest;
}

/* A table keeps its capacity when its entries are removed, and so would each copy. */
static inline bool is_mostly_empty(const GCtab *t, uint32_t slots)
{
    return slots > SMALL_SLOTS && tab_measure(t).entries < slots / 4;
}

/* Nothing here runs the garbage collector, so the copies are safe even though they are not on the stack yet.
 * As in the codec, the only metatable that survives is the mark of a list.
 * A copy has the layout of its original, whereas a decoded table does not. The layout decides `#` of a list with
 * holes, and the order of a list that extends into the hash part, so such tables are left to the codec. */
static GCtab *copy(struct copying *c, const GCtab *t, int depth)
{
    uint32_t nodes = t->hmask ? t->hmask + 1 : 0;
    size_t bytes = sizeof *t + t->asize * sizeof(TValue) + nodes * sizeof(Node);
    c->heap_left -= (int64_t)bytes;
    if (depth > MAX_DEPTH || c->heap_left < 0 || !charge_bytes(c, bytes) ||
        is_mostly_empty(t, t->asize + nodes))
        return NULL;

    GCtab *duplicate = lj_tab_dup(c->L, t);
    if (gcrefu(t->metatable) && vm_is_list(vm_state(c->L), t) && is_sequence(t))
        setgcrefr(duplicate->metatable, t->metatable);

    uint32_t items = 0;
    TValue *array = tvref(duplicate->array);
    for (uint32_t i = 0, size = duplicate->asize; i < size; i++) {
        if (tvisnil(&array[i]))
            continue;
        bool follows_hole = i > items + 1;
        if (follows_hole || !copy_value(c, &array[i], depth))
            return NULL;
        items = i;
    }

    for (uint32_t i = 0; i < nodes; i++) {
        Node *n = &noderef(duplicate->node)[i];
        n->val = tab_nodes(t)[i].val; /* since March 2025, lj_tab_dup replaces a table here with nil */
        if (!tvisnil(&n->val) && (!accepts_key(c, n->key.u64, items) || !copy_value(c, &n->val, depth)))
            return NULL;
    }
    return duplicate;
}

GCtab *table_copy_within(lua_State *L, const GCtab *t, uint32_t bytes)
{
    struct copying c = {L, bytes, bytes};
    return copy(&c, t, 1);
}

bool table_copy(lua_State *L, int idx)
{
    /* The copy is limited to a size that memory_admit always accepts (budget_modest_bytes). For a larger
     * table, this function returns false. The caller then encodes the table instead, so that memory_admit can
     * check the table's size. */
    struct copying c = {L, COPY_BYTES, (int64_t)(vm_state(L)->memory.small / 2)};
    lj_gc_check(L);

    GCtab *duplicate = copy(&c, tvalue_address(stack_get(L, idx)), 1);
    if (duplicate)
        stack_push(L, tvalue_of_table(duplicate));
    return duplicate;
}
