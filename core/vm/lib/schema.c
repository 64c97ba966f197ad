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
static const char *value_fault(struct check *c, tvalue rule, tvalue v);

static tvalue get(const struct check *c, const GCtab *t, tvalue key)
{
    return lj_tab_get(c->L, (GCtab *)(uintptr_t)t, &(TValue){.u64 = key})->u64;
}

static enum kind table_kind(const struct check *c, const struct rule *r, const GCtab *t, uint32_t *count)
{
    struct tab_size size = tab_measure(t);
    *count = size.entries;
    if (size.entries == 0)
        return vm_is_list(vm_state(c->L), t) || (r->expects_list && !c->is_json) ? ARRAY : OBJECT;
    if (size.only_indices)
        return size.largest == size.entries ? ARRAY : FOREIGN;

    uint32_t names = 0;
    for (const Node *n = tab_nodes(t), *last = n + t->hmask; n <= last; n++)
        names += !tvisnil(&n->val) && tvisstr(&n->key);
    return names == size.entries ? OBJECT : FOREIGN;
}

/* A long double represents every double and every 64-bit integer exactly. */
static const char *number_fault(const struct check *c, const struct rule *r, long double n, bool is_boxed)
{
    double rounded = (double)n;
    bool is_integer = is_boxed || (fabs(rounded) <= MAX_INTEGER && rounded == (double)(int64_t)rounded);
    if (!r->allows[NUMBER] && !(r->allows[INTEGER] && is_integer))
        return "type";
    if (r->allowed && (rounded != n || get(c, r->allowed, tvalue_of_number(rounded)) == TVALUE_NIL))
        return "enum";
    if (!isfinite(rounded))
        return "infinite";

    if (n < r->minimum || n > r->maximum)
        return n < r->minimum ? "minimum" : "maximum";
    if (n <= r->above || n >= r->below)
        return n <= r->above ? "exclusiveMinimum" : "exclusiveMaximum";
    return NULL;
}

static const char *string_fault(const struct rule *r, const GCstr *s)
{
    size_t length = utf8_count((const uint8_t *)strdata(s), s->len);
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
    tvalue index, first_rule = TVALUE_NIL;
    for (uint32_t at = 0; r->required && tab_next(r->required, &at, &index, &c->key);)
        if (get(c, t, c->key) == TVALUE_NIL)
            return "required";

    GCstr *first = NULL;
    for (const Node *n = tab_nodes(t), *last = n + t->hmask; n <= last; n++) {
        if (tvisnil(&n->val))
            continue;

        GCstr *name = strV(&n->key);
        const TValue *named = r->properties ? lj_tab_getstr((GCtab *)(uintptr_t)r->properties, name) : NULL;
        tvalue rule = named && !tvisnil(named) ? named->u64 : r->others;
        if ((!first || lj_str_cmp(name, first) < 0) && value_fault(c, rule, n->val.u64)) {
            first = name;
            first_rule = rule;
        }
    }

    c->key = tvalue_of_string(first);
    c->key_rule = first_rule;
    return first ? "properties" : NULL;
}

static const char *value_fault(struct check *c, tvalue rule, tvalue v)
{
    if (tvalue_type(rule) != T_TABLE)
        return tvalue_type(rule) == T_FALSE ? "forbidden" : NULL;
    const struct rule *r = uddata(udataV(lj_tab_getint((GCtab *)(uintptr_t)tvalue_address(rule), 1)));

    uint32_t type = tvalue_type(v), count = 0;
    if (type <= T_NUMBER_MAX)
        return number_fault(c, r, tvalue_number(v), false);
    struct boxed boxed = type == T_CDATA ? cdata_integer(c->L, tvalue_address(v)) : (struct boxed){0};
    if (boxed.is_boxed)
        return number_fault(c, r, boxed.is_signed ? (long double)(int64_t)boxed.bits : boxed.bits, true);

    enum kind kind = FOREIGN;
    if (type == T_STRING)
        kind = STRING;
    else if (type == T_TABLE)
        kind = table_kind(c, r, tvalue_address(v), &count);
    else if (type == T_TRUE || type == T_FALSE)
        kind = BOOLEAN;
    else if (type == T_NIL || v == c->null)
        kind = NONE;

    if (kind == FOREIGN || !r->allows[kind])
        return kind == FOREIGN ? "foreign" : "type";
    if (r->allowed && get(c, r->allowed, kind == NONE ? c->null : v) == TVALUE_NIL)
        return "enum";

    if (kind == STRING)
        return string_fault(r, tvalue_address(v));
    if (kind == ARRAY)
        return array_fault(c, r, tvalue_address(v), count);
    return kind == OBJECT ? object_fault(c, r, tvalue_address(v)) : NULL;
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
