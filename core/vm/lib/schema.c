/* schema.c - decides whether a Lua value satisfies a rule of lua/dozor/runtime/schema.lua, which words the errors.
 * A rule is nil or true (any value), false (none), or a table whose first item is its struct rule.
 * Tables are read in place, so a check allocates nothing and runs no metamethod. Only the rule's depth bounds
 * the recursion, so a value that contains itself does no harm. */
#include <lj_str.h>
#include <math.h>

#include "base/utf8.h"
#include "vm/state/lib.h"
#include "vm/state/state.h"

#define MAX_INTEGER  9007199254740991.0 /* larger integers may have been rounded (RFC 7493, section 2.2) */
#define MAX_ID_BYTES 255u               /* as in is_id of runtime/path.lua */
#define SHORT_STRING 64u                /* for a longer string, utf8_count is faster than is_ascii */

/* JSON's types. A value is never of the kind INTEGER, which only a rule can name. */
enum kind { ARRAY, BOOLEAN, INTEGER, NONE, NUMBER, OBJECT, STRING, FOREIGN };

/* The fields of a rule's table, which keeps their values alive. An absent limit is infinite. */
struct rule {
    bool allows[FOREIGN]; /* by kind */
    bool expects_list;    /* an empty table from Lua counts as an array */
    bool is_id;
    double minimum, maximum, above, below, min_length, max_length, min_items, max_items;
    const GCtab *allowed, *required, *properties; /* NULL if absent */
    tvalue items, others;                         /* rules */
};

struct check {
    lua_State *L;
    tvalue null;     /* dozor.json.null */
    bool is_json;    /* every array is marked as a list */
    tvalue key;      /* after the fault "required", "items" or "properties": the field's name, or the index */
    tvalue key_rule; /* after the last two: the rule that the value under `key` breaks */
};

/* The functions named *_fault return NULL for a valid value, and otherwise a fault: see _meta/core.lua. */
[[gnu::always_inline]] static inline const char *value_fault(struct check *c, tvalue rule, tvalue v);

static tvalue get(const struct check *c, const GCtab *t, tvalue key)
{
    return lj_tab_get(c->L, (GCtab *)(uintptr_t)t, &(TValue){.u64 = key})->u64;
}

static enum kind table_kind(const struct check *c, const struct rule *r, const GCtab *t, uint32_t *count)
{
    uint32_t names = 0, others = 0;
    for (const Node *n = tab_nodes(t), *last = n + t->hmask; n <= last; n++) {
        names += !tvisnil(&n->val) & tvisstr(&n->key);
        others += !tvisnil(&n->val) & !tvisstr(&n->key);
    }
    /* A table with only string keys, which is the usual case, need not be walked again by tab_measure. */
    if (names && !others && !t->asize)
        return OBJECT;

    struct tab_size size = tab_measure(t);
    *count = size.entries;
    if (size.entries == 0)
        return vm_is_list(vm_state(c->L), t) || (r->expects_list && !c->is_json) ? ARRAY : OBJECT;
    if (size.only_indices)
        return size.largest == size.entries ? ARRAY : FOREIGN;
    return names == size.entries ? OBJECT : FOREIGN;
}

static inline bool is_exact_integer(double n)
{
    return fabs(n) <= MAX_INTEGER && n == (double)(int64_t)n;
}

/* True if the checked number, `n` + `excess`, is less than `limit`. If the checked number is a 64-bit
 * integer, `n` is the nearest double, and `excess` is the integer minus `n`. For any other number, `excess`
 * is 0. */
static inline bool is_below(double n, int excess, double limit)
{
    return n < limit || (n == limit && excess < 0);
}

static inline bool is_above(double n, int excess, double limit)
{
    return n > limit || (n == limit && excess > 0);
}

static inline const char *number_fault(const struct check *c, const struct rule *r, double n, bool is_boxed,
                                       int excess)
{
    if (!r->allows[NUMBER] && !(r->allows[INTEGER] && (is_boxed || is_exact_integer(n))))
        return "type";
    if (r->allowed && (excess || get(c, r->allowed, tvalue_of_number(n)) == TVALUE_NIL))
        return "enum";
    if (!isfinite(n))
        return "infinite";

    if (is_below(n, excess, r->minimum))
        return "minimum";
    if (is_above(n, excess, r->maximum))
        return "maximum";
    if (!is_above(n, excess, r->above))
        return "exclusiveMinimum";
    return is_below(n, excess, r->below) ? NULL : "exclusiveMaximum";
}

/* Checks a 64-bit integer. The error of rounding the integer to a double (`excess` above) is computed in a
 * long double, which represents every double and every 64-bit integer exactly. */
static const char *boxed_fault(const struct check *c, const struct rule *r, struct boxed boxed)
{
    long double n = boxed.is_signed ? (long double)(int64_t)boxed.bits : boxed.bits;
    return number_fault(c, r, (double)n, true, (int)(n - (double)n));
}

/* LuaJIT pads a string with NULs to a multiple of four bytes, so no loop over single bytes is needed. */
static inline bool is_ascii(const GCstr *s)
{
    for (uint32_t at = 0, word; at < s->len; at += sizeof word) {
        memcpy(&word, strdata(s) + at, sizeof word);
        if (word & 0x80808080u)
            return false;
    }
    return true;
}

static inline const char *string_fault(const struct rule *r, const GCstr *s)
{
    size_t length =
        s->len <= SHORT_STRING && is_ascii(s) ? s->len : utf8_count((const uint8_t *)strdata(s), s->len);
    if (length == SIZE_MAX)
        return "utf8";
    if (r->is_id && (s->len == 0 || s->len > MAX_ID_BYTES || memchr(strdata(s), 0, s->len)))
        return "format";

    if ((double)length < r->min_length)
        return "minLength";
    return (double)length > r->max_length ? "maxLength" : NULL;
}

static const char *array_fault(struct check *c, const struct rule *r, const GCtab *t, uint32_t count)
{
    if (count < r->min_items || count > r->max_items)
        return count < r->min_items ? "minItems" : "maxItems";

    for (uint32_t i = 1; i <= count; i++) {
        if (value_fault(c, r->items, lj_tab_getint((GCtab *)(uintptr_t)t, (int32_t)i)->u64)) {
            c->key = tvalue_of_number(i);
            c->key_rule = r->items;
            return "items";
        }
    }
    return NULL;
}

/* Of several invalid fields, the first in alphabetical order is reported, so that the same value always gets the
 * same error. */
static const char *object_fault(struct check *c, const struct rule *r, const GCtab *t)
{
    tvalue index, required, first_rule = TVALUE_NIL;
    for (uint32_t at = 0; r->required && tab_next(r->required, &at, &index, &required);) {
        if (tab_field(t, tvalue_address(required)) == TVALUE_NIL) {
            c->key = required;
            return "required";
        }
    }

    GCstr *first = NULL;
    for (const Node *n = tab_nodes(t), *last = n + t->hmask; n <= last; n++) {
        if (tvisnil(&n->val))
            continue;

        GCstr *name = strV(&n->key);
        tvalue named = r->properties ? tab_field(r->properties, name) : TVALUE_NIL;
        tvalue rule = named != TVALUE_NIL ? named : r->others;
        if ((!first || lj_str_cmp(name, first) < 0) && value_fault(c, rule, n->val.u64)) {
            first = name;
            first_rule = rule;
        }
    }

    c->key = tvalue_of_string(first);
    c->key_rule = first_rule;
    return first ? "properties" : NULL;
}

static inline const char *kind_fault(const struct check *c, const struct rule *r, enum kind kind, tvalue v)
{
    if (kind == FOREIGN || !r->allows[kind])
        return kind == FOREIGN ? "foreign" : "type";
    return r->allowed && get(c, r->allowed, v) == TVALUE_NIL ? "enum" : NULL;
}

static const char *table_fault(struct check *c, const struct rule *r, const GCtab *t)
{
    uint32_t count = 0;
    enum kind kind = table_kind(c, r, t, &count);
    const char *fault = kind_fault(c, r, kind, tvalue_of_table(t));
    if (fault)
        return fault;
    return kind == ARRAY ? array_fault(c, r, t, count) : object_fault(c, r, t);
}

/* This function is inlined into the loops over a table's entries, so that checking an entry needs a function
 * call only if the entry is itself a table. */
static inline const char *value_fault(struct check *c, tvalue rule, tvalue v)
{
    if (tvalue_type(rule) != T_TABLE)
        return tvalue_type(rule) == T_FALSE ? "forbidden" : NULL;
    const struct rule *r = uddata(udataV(lj_tab_getint((GCtab *)(uintptr_t)tvalue_address(rule), 1)));

    uint32_t type = tvalue_type(v);
    if (type == T_STRING) {
        const char *fault = kind_fault(c, r, STRING, v);
        return fault ? fault : string_fault(r, tvalue_address(v));
    }
    if (type <= T_NUMBER_MAX)
        return number_fault(c, r, tvalue_number(v), false, 0);
    if (type == T_TABLE)
        return table_fault(c, r, tvalue_address(v));
    if (type == T_TRUE || type == T_FALSE)
        return kind_fault(c, r, BOOLEAN, v);
    if (type == T_NIL || v == c->null)
        return kind_fault(c, r, NONE, c->null);

    struct boxed boxed = type == T_CDATA ? cdata_integer(c->L, tvalue_address(v)) : (struct boxed){0};
    return boxed.is_boxed ? boxed_fault(c, r, boxed) : "foreign";
}

/* schema_fault(rule, value, is_json) -> nothing, or the fault and the two values of struct check */
static int schema_fault(lua_State *L)
{
    lua_settop(L, 3);
    lua_pushlightuserdata(L, NULL);
    struct check c = {.L = L, .null = stack_get(L, 4), .is_json = lua_toboolean(L, 3)};
    const char *fault = value_fault(&c, stack_get(L, 1), stack_get(L, 2));
    if (!fault)
        return 0;

    lua_pushstring(L, fault);
    if (strcmp(fault, "required") != 0 && strcmp(fault, "items") != 0 && strcmp(fault, "properties") != 0)
        return 1;

    stack_push(L, c.key);
    stack_push(L, c.key_rule);
    return 3;
}

/* --- preparing a rule, which is the first argument --- */

static tvalue field(lua_State *L, int idx, const char *name)
{
    lua_getfield(L, idx, name);
    return (--L->top)->u64;
}

static double limit(lua_State *L, const char *name, double absent)
{
    tvalue v = field(L, 1, name);
    return v == TVALUE_NIL ? absent : tvalue_number(v);
}

static const GCtab *table_field(lua_State *L, const char *name)
{
    tvalue v = field(L, 1, name);
    return tvalue_type(v) == T_TABLE ? tvalue_address(v) : NULL;
}

/* schema_prepare(rule): adds the struct rule to a rule's table, whose fields must not change afterwards. */
static int schema_prepare(lua_State *L)
{
    static const char *const names[FOREIGN] = {"array",  "boolean", "integer", "null",
                                               "number", "object",  "string"};
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_settop(L, 1);
    lua_getfield(L, 1, "types");

    struct rule *r = lua_newuserdata(L, sizeof *r);
    *r = (struct rule){
        .expects_list = field(L, 1, "expects_list") == tvalue_of_boolean(true),
        .is_id = field(L, 1, "format") != TVALUE_NIL,
        .minimum = limit(L, "minimum", -INFINITY),
        .maximum = limit(L, "maximum", INFINITY),
        .above = limit(L, "exclusiveMinimum", -INFINITY),
        .below = limit(L, "exclusiveMaximum", INFINITY),
        .min_length = limit(L, "minLength", -INFINITY),
        .max_length = limit(L, "maxLength", INFINITY),
        .min_items = limit(L, "minItems", -INFINITY),
        .max_items = limit(L, "maxItems", INFINITY),
        .allowed = table_field(L, "allowed"),
        .required = table_field(L, "required"),
        .properties = table_field(L, "properties"),
        .items = field(L, 1, "items"),
        .others = field(L, 1, "additionalProperties"),
    };
    for (int kind = 0; kind < FOREIGN; kind++)
        r->allows[kind] = lua_isnil(L, 2) || field(L, 2, names[kind]) != TVALUE_NIL;

    lua_rawseti(L, 1, 1);
    return 0;
}

const luaL_Reg lib_schema[] = {
    {"schema_prepare", schema_prepare}, {"schema_fault", schema_fault}, {NULL, NULL}};
