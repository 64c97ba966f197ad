/* decode.c - builds tables directly in LuaJIT's memory. The garbage collector does not run during decoding,
 * so new objects are safe even though they are not on the stack yet. */
#include "vm/codec/decode.h"

#include <lj_cdata.h>
#include <lj_gc.h>
#include <lj_str.h>
#include <lj_tab.h>
#include <lualib.h> /* for ctype_loadffi */
#include <math.h>
#include <string.h>

#include "base/err.h"
#include "term/read.h"
#include "vm/codec/encode.h"
#include "vm/state/error.h"
#include "vm/codec/function.h"
#include "vm/state/state.h"

#define AS_ARGS           0x8000u /* a private flag; must not overlap enum encode_flag */
#define LONG_STRING_BYTES 1024u   /* a shorter string is interned about as fast as it is looked up */

struct decoder {
    lua_State *L;
    struct vm *vm;
    struct read r;
    unsigned flags;
    int32_t long_string_count; /* the long strings of the broadcast that have been decoded so far */
    uint64_t broadcast_id;     /* 0 if the value is not a broadcast */
};

static tvalue value(struct decoder *d, int depth);

static int malformed(lua_State *L)
{
    return vm_raise(L, ERR_FORMAT, "malformed message");
}

static tvalue pop(lua_State *L)
{
    return (--L->top)->u64;
}

/* Rejects an element count that the remaining input cannot contain. Each value takes at least one byte. */
static void check_count(const struct decoder *d, uint32_t count, uint32_t values)
{
    if (count > (size_t)(d->r.end - d->r.at) / values)
        malformed(d->L);
}

static tvalue list(struct decoder *d, uint32_t count, bool marked, int depth)
{
    check_count(d, count, 1);
    GCtab *t = lj_tab_new_ah(d->L, (int32_t)count, 0);
    TValue *array = tvref(t->array);
    struct read r = d->r; /* the compiler can keep a local copy in registers */
    for (uint32_t i = 1, n; i <= count; i++) {
        if (read_usual_uint(&r, &n)) {
            array[i].u64 = tvalue_of_number(n);
            continue;
        }

        d->r.at = r.at;
        array[i].u64 = value(d, depth + 1);
        r.at = d->r.at;
    }
    d->r.at = r.at;

    if (marked)
        setgcref(t->metatable, obj2gco(d->vm->list_meta));
    return tvalue_of_table(t);
}

/* Decodes `count` more entries into the table. */
static tvalue entries(struct decoder *d, GCtab *t, uint32_t count, int depth)
{
    for (uint32_t i = 0; i < count; i++) {
        TValue key = {.u64 = value(d, depth + 1)};
        if (tvisnil(&key) || (tvisnum(&key) && tvisnan(&key)))
            malformed(d->L);
        tvalue v = value(d, depth + 1);
        TValue *slot = tvisstr(&key) ? lj_tab_setstr(d->L, t, strV(&key)) : lj_tab_set(d->L, t, &key);
        slot->u64 = v;
    }

    t->nomm = 0; /* a new table is marked as having no metamethods, and lj_tab_setstr keeps that mark */
    return tvalue_of_table(t);
}

/* --- maps whose keys have been seen before --- */

static inline uint32_t load32(const char *s)
{
    uint32_t v;
    memcpy(&v, s, sizeof v);
    return v;
}

/* If the next value equals `string`, consumes that value and returns true. `string` must have 1 to 31
 * bytes. */
static inline bool skip_string(struct decoder *d, const GCstr *string)
{
    uint32_t len = string->len;
    if ((size_t)(d->r.end - d->r.at) <= len || *d->r.at != (0xa0 | len))
        return false;

    const char *p = (const char *)d->r.at + 1, *s = strdata(string);
    bool same;
    if (len > 8)
        same = memcmp(p, s, len) == 0;
    else if (len >= 4)
        same = load32(p) == load32(s) && load32(p + len - 4) == load32(s + len - 4);
    else
        same = p[0] == s[0] && p[len / 2] == s[len / 2] && p[len - 1] == s[len - 1];

    if (same)
        d->r.at += 1 + len;
    return same;
}

static inline bool skip_key(struct decoder *d, const struct shape *shape, uint32_t i)
{
    return skip_string(d, strV(&tab_nodes(shape->table)[shape->nodes[i]].key));
}

/* Caches the *shape* of the table `t`, which is its list of keys, if all the keys are short strings. `t` was
 * decoded from the `count` entries at `r`. Values that are short strings are cached too, because a field such
 * as a tag or a status often has the same value in the next map. */
static void learn_shape(struct decoder *d, struct read r, GCtab *t, uint32_t count, uint32_t place)
{
    struct shape shape = {.count = (uint8_t)count};
    for (uint32_t i = 0; i < count; i++) {
        struct value key;
        const uint8_t *skipped;
        size_t len;
        if (*r.at <= 0xa0 || *r.at > 0xbf || read_next(&r, &key) || read_skip(&r, &skipped, &len))
            return;
        const TValue *v = lj_tab_getstr(t, lj_str_new(d->L, key.as.str.bytes, key.as.str.len));
        if (!v || tvisnil(v))
            return;
        static_assert(offsetof(Node, val) == 0, "the address of a value is that of its node");
        shape.nodes[i] = (uint8_t)((const Node *)v - tab_nodes(t));
    }

    shape.table = lj_tab_dup(d->L, t);
    for (uint32_t i = 0; i < count; i++) {
        TValue *v = &noderef(shape.table->node)[shape.nodes[i]].val;
        if (!tvisstr(v) || strV(v)->len == 0 || strV(v)->len > 31)
            v->u64 = tvalue_of_boolean(true); /* the collector would free a key whose value is nil */
    }
    tab_store(d->L, d->vm->shapes.pinned, (int32_t)place, tvalue_of_table(shape.table));
    d->vm->shapes.at[place] = shape;
}

/* A map with the keys of a cached shape starts as a copy of its table, so no key is interned or inserted. */
static tvalue map(struct decoder *d, uint32_t count, int depth)
{
    check_count(d, count, 2);
    if (count == 0 || count > SHAPE_FIELDS)
        return entries(d, lj_tab_new_ah(d->L, 0, (int32_t)count), count, depth);

    const uint8_t *start = d->r.at;
    /* The count and the first two bytes of the first key select the cache entry. */
    uint32_t place = (count * 31 + start[0] * 7u + start[1]) % SHAPES, matched = 0;
    struct shape shape = d->vm->shapes.at[place]; /* a nested map may replace the cached one */
    Node *nodes = NULL;
    if (shape.count == count && skip_key(d, &shape, 0)) {
        GCtab *copy = lj_tab_dup(d->L, shape.table);
        nodes = noderef(copy->node);
        do {
            const TValue *usual = &tab_nodes(shape.table)[shape.nodes[matched]].val;
            bool is_usual = tvisstr(usual) && skip_string(d, strV(usual));
            nodes[shape.nodes[matched]].val.u64 = is_usual ? usual->u64 : value(d, depth + 1);
            if (++matched == count)
                return tvalue_of_table(copy);
        } while (skip_key(d, &shape, matched));
    }

    /* The keys differ. The values that are already decoded move to a new table. */
    GCtab *t = lj_tab_new_ah(d->L, 0, (int32_t)count);
    for (uint32_t i = 0; i < matched; i++)
        *lj_tab_setstr(d->L, t, strV(&nodes[shape.nodes[i]].key)) = nodes[shape.nodes[i]].val;
    entries(d, t, count - matched, depth);

    if (++d->vm->shapes.missed % SHAPE_MISSES_PER_INSERT == 0)
        learn_shape(d, (struct read){start, d->r.at}, t, count, place);
    return tvalue_of_table(t);
}

/* --- other values --- */

static tvalue json_null(lua_State *L)
{
    lua_pushlightuserdata(L, NULL);
    return pop(L);
}

static tvalue boxed(lua_State *L, CTypeID type, uint64_t bits)
{
    TValue v;
    ctype_loadffi(L);
    GCcdata *cd = lj_cdata_new_(L, type, sizeof bits);
    *(uint64_t *)cdataptr(cd) = bits;
    setcdataV(L, &v, cd);
    return v.u64;
}

/* A reference that belongs to another Lua state decodes as nil. In the arguments of a process, such a
 * reference raises an error. */
static tvalue function(struct decoder *d, const struct value *v)
{
    bool found = (d->flags & ENCODE_FUNCTIONS) &&
                 vm_function_push(d->L, (const uint8_t *)v->as.str.bytes, v->as.str.len);
    if (!found && (d->flags & AS_ARGS))
        vm_raise(d->L, ERR_MESSAGE, "args: a function cannot be sent to another worker");
    return found ? pop(d->L) : TVALUE_NIL;
}

/* Returns the list of the broadcast's long strings that this worker has interned, in the order in which they
 * are encoded. Only a weak table refers to the list, so the next garbage collection frees it. */
static GCtab *interned_strings(struct decoder *d)
{
    TValue id = {.u64 = tvalue_of_number((double)d->broadcast_id)};
    TValue *entry = lj_tab_set(d->L, d->vm->broadcast_strings, &id);
    if (tvisnil(entry)) {
        entry->u64 = tvalue_of_table(lj_tab_new_ah(d->L, 1, 0));
        lj_gc_anybarriert(d->L, d->vm->broadcast_strings);
    }
    return tabV(entry);
}

/* Returns the next long string of a broadcast. Interning a string compares all its bytes, so only the first
 * member on this worker does that, and the others reuse the result. If a member's decoding raises an error
 * halfway, the list stays incomplete, and the next member adds the rest. */
static tvalue broadcast_string(struct decoder *d, const struct value *v)
{
    GCtab *interned = interned_strings(d);
    int32_t index = ++d->long_string_count;
    const TValue *found = lj_tab_getint(interned, index);
    if (found && !tvisnil(found))
        return found->u64;

    tvalue string = tvalue_of_string(lj_str_new(d->L, v->as.str.bytes, v->as.str.len));
    tab_store(d->L, interned, index, string);
    return string;
}

/* Converts an integer or a float to a Lua number. Returns false for other types. */
static inline bool number(const struct value *v, tvalue *out)
{
    if (v->type == TERM_INT)
        *out = tvalue_of_number((double)v->as.integer);
    else if (v->type == TERM_UINT)
        *out = tvalue_of_number((double)v->as.uinteger);
    else if (v->type == TERM_FLOAT)
        *out = isnan(v->as.number) ? TVALUE_NAN : tvalue_of_number(v->as.number);
    return v->type == TERM_INT || v->type == TERM_UINT || v->type == TERM_FLOAT;
}

static bool is_marked(const struct decoder *d, const uint8_t *at, const struct value *array)
{
    if (array->as.count == 0)
        return read_is_empty_list(at, array);
    return *at == TERM_MARKED_LIST || (d->flags & ENCODE_RECORD);
}

static tvalue general_value(struct decoder *d, int depth)
{
    struct value v;
    tvalue n;
    const uint8_t *from = d->r.at;
    if (depth > TERM_MAX_DEPTH + 1 || read_next(&d->r, &v))
        malformed(d->L);

    if (number(&v, &n))
        return n;
    switch (v.type) {
    case TERM_BOOL:
        return tvalue_of_boolean(v.as.boolean);
    case TERM_STRING:
    case TERM_PID:
    case TERM_REF:
        if (v.as.str.len >= LONG_STRING_BYTES && d->broadcast_id)
            return broadcast_string(d, &v);
        return tvalue_of_string(lj_str_new(d->L, v.as.str.bytes, v.as.str.len));
    case TERM_ARRAY:
        return list(d, v.as.count, is_marked(d, from, &v), depth);
    case TERM_MAP:
        return map(d, v.as.count, depth);
    case TERM_INT64:
        return boxed(d->L, CTID_INT64, (uint64_t)v.as.integer);
    case TERM_UINT64:
        return boxed(d->L, CTID_UINT64, v.as.uinteger);
    case TERM_FUNCTION:
        return function(d, &v);
    default:
        return v.as.boolean ? json_null(d->L) : TVALUE_NIL;
    }
}

/* Decodes one value. The common types are recognised by their first byte, without calling read_next. */
static inline tvalue value(struct decoder *d, int depth)
{
    const uint8_t *p = d->r.at;
    size_t left = (size_t)(d->r.end - p);
    /* MessagePack never uses the tag 0xc1, so it stands for the end of the input. */
    uint8_t tag = left ? *p : 0xc1;

    /* Integers from -32 to 127 are stored in the tag itself. */
    if (tag <= 0x7f || tag >= 0xe0) {
        d->r.at++;
        return tvalue_of_number((int8_t)tag);
    }

    /* A string of up to 31 bytes has its length in the tag. */
    if (tag >= 0xa0 && tag <= 0xbf && left > (tag & 31u)) {
        d->r.at += 1 + (tag & 31u);
        return tvalue_of_string(lj_str_new(d->L, (const char *)p + 1, tag & 31u));
    }

    uint32_t n;
    if (read_usual_uint(&d->r, &n))
        return tvalue_of_number(n);

    if (tag <= 0x8f && depth <= TERM_MAX_DEPTH + 1) { /* a map of up to 15 entries */
        d->r.at++;
        return map(d, tag & 15u, depth);
    }

    return general_value(d, depth);
}

/* --- the cache of frequent strings --- */

static inline uint64_t load64(const char *s)
{
    uint64_t v;
    memcpy(&v, s, sizeof v);
    return v;
}

/* Returns the string's index in the cache, which is a hash of its first and last 8 bytes. */
static inline uint32_t cache_index(const char *s, uint32_t len)
{
    uint64_t first = 0, last = 0;
    if (len >= 8) {
        first = load64(s);
        last = load64(s + len - 8);
    } else if (len >= 4) {
        first = load32(s);
        last = load32(s + len - 4);
    } else if (len) {
        first = (uint8_t)s[0] | (uint32_t)(uint8_t)s[len / 2] << 8;
        last = (uint8_t)s[len - 1];
    }
    return (uint32_t)((first + last * 31 + len) * 0x9e3779b97f4a7c15ull >> (64 - STRING_CACHE_BITS));
}

/* Returns the cached Lua string with these bytes, or NULL. `len` must not exceed CACHED_STRING_MAX. */
static const GCstr *find_cached_string(const struct string_cache *k, const char *bytes, uint32_t len)
{
    const GCstr *s = k->at[cache_index(bytes, len)];
    return s && s->len == len && memcmp(strdata(s), bytes, len) == 0 ? s : NULL;
}

/* Records a cache miss for the string on top of the stack, and leaves the string there. One miss in
 * MISSES_PER_INSERT adds its string to the cache. */
static void note_cache_miss(lua_State *L, struct vm *vm)
{
    struct string_cache *k = &vm->string_cache;
    size_t len;
    const char *bytes = lua_tolstring(L, -1, &len);
    if (++k->missed % MISSES_PER_INSERT || len > CACHED_STRING_MAX)
        return;

    /* The entry in vm.pinned keeps the collector from freeing the cached string. */
    uint32_t place = cache_index(bytes, (uint32_t)len);
    k->at[place] = NULL;
    lua_rawgeti(L, LUA_REGISTRYINDEX, vm->pinned);
    lua_pushvalue(L, -2);
    lua_rawseti(L, -2, (int)(VM_DESTS + place) + 1); /* ident.c uses the first VM_DESTS entries */
    lua_pop(L, 1);
    k->at[place] = tvalue_address(stack_get(L, lua_gettop(L)));
}

/* --- the memory that a value needs --- */

/* Lua stores equal strings once, so a string that `recent` still contains costs nothing. */
static size_t string_cost(struct value *recent, const struct value *v)
{
    uint32_t len = v->as.str.len;
    struct value *last = &recent[cache_index(v->as.str.bytes, len)];
    if (last->as.str.bytes && last->as.str.len == len &&
        memcmp(last->as.str.bytes, v->as.str.bytes, len) == 0)
        return 0;

    *last = *v;
    return sizeof(GCstr) + len + 2 * sizeof(GCRef); /* the string table has up to two slots for each string */
}

size_t decode_cost(const uint8_t *data, size_t len)
{
    struct read r = {data, data + len};
    struct value v, recent[STRING_CACHE_SIZE] = {0};
    size_t bytes = 0;
    while (read_next(&r, &v) == OK) {
        if (v.type == TERM_ARRAY)
            bytes += sizeof(GCtab) + (v.as.count ? v.as.count + (size_t)1 : 0) * sizeof(TValue);
        else if (v.type == TERM_MAP)
            bytes += sizeof(GCtab) + (v.as.count ? sizeof(Node) << hsize2hbits(v.as.count) : 0);
        else if (v.type == TERM_STRING || v.type == TERM_PID || v.type == TERM_REF)
            bytes += string_cost(recent, &v);
        else if (v.type == TERM_INT64 || v.type == TERM_UINT64)
            bytes += sizeof(GCcdata) + sizeof(uint64_t);
    }
    return bytes;
}

/* --- entry points --- */

/* Decodes a value that needs no Lua allocation. Returns false for any other value. */
static inline bool value_without_allocation(const struct vm *vm, const uint8_t *data, size_t len, tvalue *out)
{
    struct read r = {data, data + len};
    struct value v;
    uint8_t tag = len ? data[0] : 0xc1;

    /* A short string needs no allocation only if it is in the cache. */
    if (tag >= 0xa0 && tag <= 0xbf && len == 1 + (tag & 31u)) {
        const GCstr *s = find_cached_string(&vm->string_cache, (const char *)data + 1, tag & 31u);
        *out = tvalue_of_string(s);
        return s;
    }

    if (tag <= 0x7f || tag >= 0xe0) {
        *out = tvalue_of_number((int8_t)tag);
        return true;
    }

    if (tag == 0xc0 || tag == 0xc2 || tag == 0xc3) {
        *out = tag == 0xc0 ? TVALUE_NIL : tvalue_of_boolean(tag == 0xc3);
        return true;
    }

    /* These are the tags of the floats and the remaining integers. */
    return tag >= 0xca && tag <= 0xd3 && read_next(&r, &v) == OK && number(&v, out);
}

/* Not inlined, so that decode_fixed needs no stack frame for the common numbers. */
static __attribute__((noinline)) bool push_fixed(lua_State *L, struct vm *vm, const uint8_t *data, size_t len)
{
    tvalue v = TVALUE_NIL;
    if (!value_without_allocation(vm, data, len, &v))
        return false;
    stack_push(L, v);
    return true;
}

bool decode_fixed(lua_State *L, struct vm *vm, const uint8_t *data, size_t len)
{
    uint32_t n;
    if (len == 1 && data[0] <= 0x7f)
        n = data[0];
    else if (!read_usual_uint(&(struct read){data, data + len}, &n))
        return push_fixed(L, vm, data, len);

    stack_push(L, tvalue_of_number(n));
    return true;
}

/* Ends the claim that reserved memory for decoding a value (budget_claim in hooks/budget.h). The claim must
 * end as soon as the value is decoded. Otherwise other workers would count the value's memory twice, as
 * claimed and as used, for the rest of the turn. A turn may last a long time. */
static inline void end_claim(struct vm *vm)
{
    if (vm->memory.claimed)
        vm->memory.release_claim(&vm->memory);
}

void decode_value(lua_State *L, const uint8_t *data, size_t len, unsigned flags)
{
    struct decoder d = {.L = L, .vm = vm_state(L), .r = {data, data + len}, .flags = flags};
    lj_gc_check(L);
    stack_push(L, len ? value(&d, 0) : TVALUE_NIL);
    end_claim(d.vm);
}

void decode_message(lua_State *L, struct vm *vm, const uint8_t *data, size_t len)
{
    bool is_table = len && data[0] >= 0x80 && data[0] <= 0x9f;
    if (!is_table && decode_fixed(L, vm, data, len))
        return;

    decode_value(L, data, len, 0);
    if (len && data[0] >= 0xa0 && data[0] <= 0xbf)
        note_cache_miss(L, vm);
}

void decode_broadcast(lua_State *L, struct vm *vm, const uint8_t *data, size_t len, uint64_t id)
{
    if (len < LONG_STRING_BYTES) {
        decode_message(L, vm, data, len);
        return;
    }

    struct decoder d = {.L = L, .vm = vm, .r = {data, data + len}, .broadcast_id = id};
    lj_gc_check(L);
    stack_push(L, value(&d, 0));
    end_claim(vm);
}

int decode_args(lua_State *L, const uint8_t *data, size_t len, unsigned flags)
{
    struct decoder d = {.L = L, .vm = vm_state(L), .r = {data, data + len}, .flags = flags | AS_ARGS};
    uint32_t count;
    if (len == 0)
        return 0;

    if (read_array(&d.r, &count))
        malformed(L);
    if (count > (size_t)(d.r.end - d.r.at) || !lua_checkstack(L, (int)count + 4))
        vm_raise(L, ERR_TOOLARGE, "too many arguments: %d", (int)count);

    lj_gc_check(L);
    for (uint32_t i = 0; i < count; i++) {
        luaL_checkstack(L, 4, "arguments"); /* a step of the collector may have shrunk the stack again */
        stack_push(L, value(&d, 0));
    }
    end_claim(d.vm);
    return (int)count;
}
