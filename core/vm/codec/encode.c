/* encode.c - reads tables directly from LuaJIT's memory, which is five times faster than lua_next. */
#include "vm/codec/encode.h"

#include <lj_tab.h>
#include <string.h>

#include "base/alloc.h"
#include "base/decimal.h"
#include "base/err.h"
#include "base/utf8.h"
#include "vm/state/error.h"
#include "vm/codec/function.h"
#include "vm/codec/ident.h"
#include "vm/state/state.h"

#define TCDATA     10 /* LuaJIT's type number for cdata, which lua.h does not define */
#define MAX_HEAD   5u /* the maximum header size of a string, list or map */
#define MAX_NUMBER 9u
/* A message of this size takes over the scratch buffer, instead of copying it. */
#define TAKEN_BYTES (64u << 10)

/* A table that encloses the value being encoded. The chain of levels gives the value's path for errors. */
struct level {
    const struct level *up;
    const GCtab *table;
    tvalue key; /* the key of the entry being encoded */
};

struct encoder {
    lua_State *L;
    struct vm *vm;
    struct buf *out;
    uint8_t *at;  /* the write position in `out` */
    uint8_t *end; /* the end of the writable space in `out` */
    size_t limit; /* the maximum size of the output, in bytes */
    const char *what;
    unsigned flags;
    int depth;
    struct encode_losses *losses; /* NULL except in encode_state */
};

static inline void value(struct encoder *e, tvalue v, const struct level *at) __attribute__((always_inline));

/* --- paths and errors --- */

#define PATH_KEY_MAX 256u

static bool is_identifier(const char *s, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        bool letter = (s[i] | 32) >= 'a' && (s[i] | 32) <= 'z';
        if (!letter && s[i] != '_' && (i == 0 || s[i] < '0' || s[i] > '9'))
            return false;
    }
    return len > 0;
}

static void push_step(lua_State *L, tvalue key)
{
    size_t len;
    stack_push(L, key);
    int type = lua_type(L, -1);
    if (type == LUA_TSTRING) {
        const char *s = lua_tolstring(L, -1, &len);
        if (len > PATH_KEY_MAX) /* the error must itself fit into a message */
            lua_pushfstring(L, "[a key of %d bytes]", (int)len);
        else
            lua_pushfstring(L, is_identifier(s, len) ? ".%s" : "[\"%s\"]", s);
    } else if (type == LUA_TNUMBER) {
        char number[DECIMAL_SIZE];
        decimal_format(number, lua_tonumber(L, -1));
        lua_pushfstring(L, "[%s]", number);
    } else if (type == LUA_TBOOLEAN) {
        lua_pushfstring(L, "[%s]", lua_toboolean(L, -1) ? "true" : "false");
    } else {
        lua_pushfstring(L, "[a %s]", lua_typename(L, type));
    }

    lua_remove(L, -2);
}

/* Pushes the path of the value being encoded, such as "message.list[3].cb". */
static void push_path(lua_State *L, const char *what, const struct level *at)
{
    const struct level *chain[TERM_MAX_DEPTH + 1];
    int n = 0;
    for (; at && n <= TERM_MAX_DEPTH; at = at->up)
        chain[n++] = at;

    luaL_checkstack(L, n + 5, "path");
    lua_pushstring(L, what);
    for (int i = n; i > 0; i--)
        push_step(L, chain[i - 1]->key);
    lua_concat(L, n + 1);
}

/* Searches `at` and its enclosing levels for the table. Returns NULL if the table is not among them. */
static const struct level *find_level(const struct level *at, const GCtab *table)
{
    while (at && at->table != table)
        at = at->up;
    return at;
}

static int refuse(struct encoder *e, const struct level *at, const char *why)
{
    lua_State *L = e->L;
    luaL_checkstack(L, 8, "error");
    push_path(L, e->what, at);

    vm_push_error(L, e->flags & ENCODE_JSON ? ERR_ARGUMENT : ERR_MESSAGE, "%s: %s", lua_tostring(L, -1), why);
    lua_insert(L, -2);
    lua_setfield(L, -2, "path");
    return lua_error(L);
}

static int refuse_kind(struct encoder *e, const struct level *at, const char *kind)
{
    const char *why = e->flags & ENCODE_JSON ? "%s cannot be encoded as JSON" : "%s cannot be sent";
    luaL_checkstack(e->L, 8, "error");
    return refuse(e, at, lua_pushfstring(e->L, why, kind));
}

/* Raises the error for a value that is too large or too deep. If the cause is a table that contains itself,
 * the error reports that instead, with the path at which the cycle first closes. */
static int refuse_size(struct encoder *e, const struct level *at, const char *why)
{
    const struct level *first = NULL;
    for (const struct level *l = at; l; l = l->up)
        if (find_level(l->up, l->table))
            first = l->up;
    return first ? refuse_kind(e, first, "a table that contains itself") : refuse(e, at, why);
}

/* --- bytes --- */

/* Stores the write position in the buffer. Until resume() is called, Lua code such as a user's finaliser may
 * run, and may reallocate the buffer by encoding another value. */
static void pause(struct encoder *e)
{
    e->out->len = (size_t)(e->at - e->out->data);
}

static void resume(struct encoder *e)
{
    struct buf *b = e->out;
    e->at = b->data + b->len;
    e->end = b->data + (b->cap < e->limit ? b->cap : e->limit);
}

static void grow(struct encoder *e, size_t more, const struct level *at)
{
    struct buf *b = e->out;
    pause(e);
    if (b->len + more > e->limit)
        refuse_size(e, at,
                    e->flags & ENCODE_JSON ? "the value is larger than 64 MiB"
                                           : "the value is larger than 16 MiB");

    if (buf_reserve(b, more))
        vm_raise(e->L, ERR_NOMEM, "out of memory");
    resume(e);
}

static inline void reserve(struct encoder *e, size_t more, const struct level *at)
{
    if ((size_t)(e->end - e->at) < more)
        grow(e, more, at);
}

/* Writes the byte `head`, followed by `width` bytes of `v` in big-endian order. Returns the new position. */
static inline uint8_t *put(uint8_t *p, uint8_t head, uint64_t v, int width)
{
    *p = head;
#if __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__
    v = __builtin_bswap64(v) >> (64 - width * 8);
    memcpy(p + 1, &v, (size_t)width);
#else
    for (int i = 1; i <= width; i++)
        p[i] = (uint8_t)(v >> (width - i) * 8);
#endif
    return p + 1 + width;
}

static inline uint8_t *put_integer(uint8_t *p, int64_t v)
{
    uint64_t u = (uint64_t)v;
    if (v >= -32 && v <= 127) {
        *p = (uint8_t)v;
        return p + 1;
    }

    if (v >= 0 && v <= UINT16_MAX)
        return v <= UINT8_MAX ? put(p, 0xcc, u, 1) : put(p, 0xcd, u, 2);
    if (v >= 0)
        return v <= UINT32_MAX ? put(p, 0xce, u, 4) : put(p, 0xcf, u, 8);

    if (v >= INT16_MIN)
        return v >= INT8_MIN ? put(p, 0xd0, u, 1) : put(p, 0xd1, u, 2);
    return v >= INT32_MIN ? put(p, 0xd2, u, 4) : put(p, 0xd3, u, 8);
}

/* A whole number of magnitude up to 2^53 is encoded as an integer. Negative zero is encoded as a float. */
static inline uint8_t *put_number(uint8_t *p, double v)
{
    const double largest = 9007199254740992.0;
    uint64_t bits;
    int64_t i = v >= -largest && v <= largest ? (int64_t)v : 0;
    memcpy(&bits, &v, sizeof bits);

    if ((double)i != v || (i == 0 && bits != 0))
        return put(p, 0xcb, bits, 8);
    return put_integer(p, i);
}

/* Writes the header of a list (`fix` is 0x90) or a map (`fix` is 0x80). */
static inline uint8_t *put_count(uint8_t *p, uint8_t fix, uint32_t count)
{
    if (count <= 15) {
        *p = (uint8_t)(fix | count);
        return p + 1;
    }

    bool wide = count > UINT16_MAX;
    return put(p, (uint8_t)((fix == 0x90 ? 0xdc : 0xde) + wide), count, wide ? 4 : 2);
}

/* Most strings are short, and two overlapping fixed-size copies are faster than a call to memcpy. */
static inline uint8_t *put_bytes(uint8_t *to, const char *from, size_t len)
{
    if (len > 16) {
        memcpy(to, from, len);
    } else if (len >= 8) {
        memcpy(to + len - 8, from + len - 8, 8);
        memcpy(to, from, 8);
    } else if (len >= 4) {
        memcpy(to + len - 4, from + len - 4, 4);
        memcpy(to, from, 4);
    } else {
        for (size_t i = 0; i < len; i++)
            to[i] = (uint8_t)from[i];
    }
    return to + len;
}

static void ext(struct encoder *e, uint8_t type, const void *data, size_t len, const struct level *at)
{
    reserve(e, len + MAX_HEAD, at);
    if (len == 8)
        *e->at++ = 0xd7;
    else
        e->at = len <= UINT8_MAX ? put(e->at, 0xc7, len, 1) : put(e->at, 0xc8, len, 2);

    *e->at++ = type;
    e->at = put_bytes(e->at, data, len);
}

static void string(struct encoder *e, const GCstr *s, const struct level *at)
{
    uint32_t len = s->len;
    if ((e->flags & ENCODE_UTF8) && !utf8_is_valid((const uint8_t *)strdata(s), len))
        refuse_kind(e, at, "a string that is not valid UTF-8");

    uint8_t type = ident_ext_of(e->vm, s);
    if (type) {
        ext(e, type, strdata(s), len, at);
        return;
    }

    reserve(e, len + MAX_HEAD, at);
    if (len <= 31)
        *e->at++ = (uint8_t)(0xa0 | len);
    else if (len <= UINT8_MAX)
        e->at = put(e->at, 0xd9, len, 1);
    else
        e->at = len <= UINT16_MAX ? put(e->at, 0xda, len, 2) : put(e->at, 0xdb, len, 4);
    e->at = put_bytes(e->at, strdata(s), len);
}

/* --- functions, cdata and other special values; each is passed on top of the stack --- */

static void as_text(struct encoder *e, const struct level *at)
{
    lua_State *L = e->L;
    int idx = lua_gettop(L);
    pause(e);
    if (!luaL_callmeta(L, idx, "__tostring") || !lua_isstring(L, -1))
        lua_pushfstring(L, "%s: %p", luaL_typename(L, idx), lua_topointer(L, idx));
    lua_tostring(L, -1);
    resume(e);

    string(e, stack_string(L, lua_gettop(L)), at);
    lua_settop(L, idx);
}

static void unsendable(struct encoder *e, const struct level *at)
{
    static const char *const kinds[] = {
        [LUA_TLIGHTUSERDATA] = "userdata", [LUA_TUSERDATA] = "userdata",    [LUA_TFUNCTION] = "a function",
        [LUA_TTHREAD] = "a coroutine",     [TCDATA] = "cdata of this type",
    };
    int type = lua_type(e->L, -1);

    if (e->flags & ENCODE_LOSSY) {
        as_text(e, at);
        return;
    }

    if (at && at->table) { /* an object such as a reference can explain why it cannot be sent */
        stack_push(e->L, tvalue_of_table(at->table));
        if (luaL_getmetafield(e->L, lua_gettop(e->L), "__unsendable") && lua_isstring(e->L, -1))
            refuse(e, at->up, lua_tostring(e->L, -1));
    }
    refuse_kind(e, at, kinds[type]);
}

static void cdata(struct encoder *e, const GCcdata *cd, const struct level *at)
{
    uint8_t bytes[9];
    struct boxed v = cdata_integer(e->L, cd);
    if (!v.is_boxed) {
        unsendable(e, at);
        return;
    }

    put(bytes, 0, v.bits, 8);
    ext(e, v.is_signed ? EXT_INT64 : EXT_UINT64, bytes + 1, 8, at);
}

static void function(struct encoder *e, const struct level *at)
{
    uint8_t reference[VM_FUNCTION_BYTES];
    if (!(e->flags & ENCODE_FUNCTIONS)) {
        unsendable(e, at);
        return;
    }

    int top = lua_gettop(e->L);
    pause(e);
    function_push_table(e->L, top);
    vm_function_ref(e->L, -1, reference);
    function_named(e->L, lua_gettop(e->L));
    lua_settop(e->L, top);
    resume(e);

    ext(e, EXT_FUNCTION, reference, sizeof reference, at);
}

static void other(struct encoder *e, tvalue v, const struct level *at)
{
    luaL_checkstack(e->L, 8, "encode");
    stack_push(e->L, v);

    int type = lua_type(e->L, -1);
    if (type == LUA_TFUNCTION)
        function(e, at);
    else if (type == TCDATA)
        cdata(e, tvalue_address(v), at);
    else if (type == LUA_TLIGHTUSERDATA && !lua_touserdata(e->L, -1))
        ext(e, EXT_NULL, "", 0, at);
    else
        unsendable(e, at);

    lua_pop(e->L, 1);
}

/* --- tables --- */

static void key(struct encoder *e, tvalue k, const struct level *here)
{
    uint32_t type = tvalue_type(k);
    if (type == T_STRING) {
        string(e, tvalue_address(k), here);
    } else if (type <= T_NUMBER_MAX || type == T_TRUE || type == T_FALSE) {
        value(e, k, here);
    } else if (e->flags & ENCODE_LOSSY) {
        stack_push(e->L, k);
        as_text(e, here);
        lua_pop(e->L, 1);
    } else {
        refuse(e, here,
               type == T_TABLE ? "a table cannot be used as a key" : "a key of this type cannot be sent");
    }
}

/* A __tostring metamethod may remove entries while the table is being encoded. In that case, the count in the
 * map's header is corrected afterwards. */
static void map(struct encoder *e, uint32_t count, struct level *here)
{
    tvalue v;
    uint32_t it = 0, written = 0;
    size_t head = (size_t)(e->at - e->out->data);
    e->at = put_count(e->at, 0x80, count);

    while (written < count && tab_next(here->table, &it, &here->key, &v)) {
        key(e, here->key, here);
        value(e, v, here);
        written++;
    }

    if (written < count && count <= 15)
        e->out->data[head] = (uint8_t)(0x80 | written);
    else if (written < count)
        put(e->out->data + head, e->out->data[head], written, count > UINT16_MAX ? 4 : 2);
}

/* Writes the elements from index `i` on, as long as they are unsigned 32-bit integers and the output buffer
 * has room. Returns the index of the first element that was not written. The loop calls no function, so the
 * output position stays in a register. */
static inline uint32_t unsigned_run(struct encoder *e, const GCtab *t, uint32_t i, uint32_t count)
{
    const TValue *array = tab_array(t);
    uint8_t *at = e->at, *end = e->end;
    for (uint32_t stop = count < t->asize ? count + 1 : t->asize; i < stop && end - at >= MAX_NUMBER; i++) {
        /* If the element is an unsigned 32-bit integer, adding 2^52 moves that integer into the low bits of
         * the double. Any other element differs from `n`, and ends the loop. */
        uint32_t n = (uint32_t)tvalue_of_number(array[i].n + 0x1p52);
        if (tvalue_of_number(n) != array[i].u64)
            break;
        at = put_integer(at, n);
    }

    e->at = at;
    return i;
}

static void list(struct encoder *e, uint32_t count, struct level *here)
{
    reserve(e, MAX_HEAD, here->up);
    if (count > 0 && !(e->flags & ENCODE_RECORD) && vm_is_list(e->vm, here->table))
        e->at = put(e->at, TERM_MARKED_LIST, count, 4);
    else
        e->at = put_count(e->at, 0x90, count);

    for (uint32_t i = 1; i <= count && (i = unsigned_run(e, here->table, i, count)) <= count; i++) {
        const TValue *v = lj_tab_getint((GCtab *)(uintptr_t)here->table, (int32_t)i);
        here->key = tvalue_of_number(i);
        value(e, v ? v->u64 : TVALUE_NIL, here);
    }
}

static inline void note_table(struct encoder *e, const GCtab *t)
{
    struct buf *b = &e->vm->met;
    const GCtab *meta = tabref(t->metatable);
    if (meta && meta != e->vm->list_meta)
        e->losses->metatables++;

    uintptr_t address = (uintptr_t)t;
    if (b->cap - b->len < sizeof address && buf_reserve(b, sizeof address))
        vm_raise(e->L, ERR_NOMEM, "out of memory");
    memcpy(b->data + b->len, &address, sizeof address);
    b->len += sizeof address;
}

/* Searches the noted addresses for a duplicate, with a hash set that follows them in their buffer. */
static bool has_repeated_table(struct encoder *e)
{
    struct buf *b = &e->vm->met;
    size_t count = b->len / sizeof(uintptr_t);
    if (count < 3) /* the outermost table could occur again only in a cycle */
        return false;

    int shift = __builtin_clzll(count) - 1;
    size_t slots = (size_t)1 << (64 - shift); /* two to four for each address */
    if (buf_reserve(b, slots * sizeof(uintptr_t)))
        vm_raise(e->L, ERR_NOMEM, "out of memory");
    uintptr_t *addresses = (uintptr_t *)(void *)b->data, *set = addresses + count;
    memset(set, 0, slots * sizeof *set);

    for (size_t i = 1; i < count; i++) {
        size_t slot = (size_t)(addresses[i] * 0x9e3779b97f4a7c15u >> shift);
        for (; set[slot]; slot = (slot + 1) & (slots - 1))
            if (set[slot] == addresses[i])
                return true;
        set[slot] = addresses[i];
    }
    return false;
}

/* The table is pushed on the stack while it is encoded, so that it is not collected if a finaliser removes
 * the last other reference to it. */
static void table(struct encoder *e, tvalue v, const struct level *at)
{
    struct level here = {at, tvalue_address(v), TVALUE_NIL};
    luaL_checkstack(e->L, 4, "nesting");
    stack_push(e->L, v);

    if ((e->flags & ENCODE_LOSSY) && (e->depth >= TERM_MAX_DEPTH - 1 || find_level(at, here.table))) {
        as_text(e, at);
        lua_pop(e->L, 1);
        return;
    }
    if (e->depth++ >= TERM_MAX_DEPTH)
        refuse_size(e, find_level(at, here.table) ? &here : at,
                    "the value is nested more than 64 levels deep");

    if (e->losses)
        note_table(e, here.table);

    struct tab_size size = tab_measure(here.table);
    reserve(e, MAX_HEAD, at);
    if (size.entries == 0 && vm_is_list(e->vm, here.table))
        e->at = put_bytes(e->at, TERM_EMPTY_LIST, 3);
    else if (size.only_indices && size.entries == size.largest)
        list(e, size.entries, &here);
    else
        map(e, size.entries, &here);

    e->depth--;
    lua_pop(e->L, 1);
}

/* This is inlined into the loops over a table, so that a number costs no call. */
static inline void value(struct encoder *e, tvalue v, const struct level *at)
{
    uint32_t type = tvalue_type(v);
    if (type <= T_NUMBER_MAX) {
        reserve(e, MAX_NUMBER, at);
        e->at = put_number(e->at, tvalue_number(v));
    } else if (type == T_STRING) {
        string(e, tvalue_address(v), at);
    } else if (type == T_TABLE) {
        table(e, v, at);
    } else if (type == T_TRUE || type == T_FALSE || type == T_NIL) {
        reserve(e, 1, at);
        *e->at++ = type == T_NIL ? 0xc0 : type == T_TRUE ? 0xc3 : 0xc2;
    } else {
        other(e, v, at);
    }
}

/* --- entry points --- */

static struct encoder begin(lua_State *L, const char *what, unsigned flags, struct buf *out)
{
    struct encoder e = {.L = L, .vm = vm_state(L), .out = out, .what = what, .flags = flags};
    e.limit = flags & ENCODE_JSON ? JSON_MAX_BYTES : TERM_MAX_BYTES;
    e.depth = flags & ENCODE_ITEM ? 1 : 0;

    if (!out->data && buf_reserve(out, 1))
        vm_raise(L, ERR_NOMEM, "out of memory");
    resume(&e);
    return e;
}

/* The first `header` bytes of `out` do not count towards the limit. */
static inline void encode_after(lua_State *L, int idx, const char *what, unsigned flags, struct buf *out,
                                size_t header)
{
    struct encoder e = begin(L, what, flags, out);
    e.limit += header; /* `grow` moves `end` */
    value(&e, stack_get(L, idx > 0 ? idx : lua_gettop(L) + 1 + idx), NULL);
    pause(&e);
}

void encode_value(lua_State *L, int idx, const char *what, unsigned flags, struct buf *out)
{
    encode_after(L, idx, what, flags, out, 0);
}

/* A buffer that has grown beyond VM_SCRATCH_MAX is freed, so that one large value does not pin memory. */
static struct buf *reset_scratch(struct buf *b)
{
    if (b->cap > VM_SCRATCH_MAX) {
        buf_fini(b);
        buf_init(b);
    }
    b->len = 0;
    return b;
}

struct encode_losses encode_state(lua_State *L, int idx, struct buf *out)
{
    struct encode_losses losses = {0};
    struct encoder e = begin(L, "state", ENCODE_ITEM | ENCODE_RECORD, out);
    e.losses = &losses;
    reset_scratch(&e.vm->met);

    value(&e, stack_get(L, idx), NULL);
    pause(&e);

    losses.has_repeated_table = has_repeated_table(&e);
    return losses;
}

void encode_args(lua_State *L, int idx, const char *what, unsigned flags, struct buf *out)
{
    struct encoder e = begin(L, what, flags, out);
    struct level here = {NULL, NULL, TVALUE_NIL};
    uint32_t count = 0;

    if (!lua_isnoneornil(L, idx)) {
        if (!lua_istable(L, idx))
            vm_raise_argument(L, what, "a list", idx);
        here.table = lua_topointer(L, idx);
        struct tab_size size = tab_measure(here.table);
        if (!size.only_indices)
            vm_raise_argument(L, what,
                              "a list without named fields (write spawn(what, { { key = value } }) to pass a "
                              "table, and spawn(what, nil, { name = ... }) for options)",
                              idx);
        count = size.largest;
    }
    if (count > VM_ARGS_MAX)
        vm_raise(L, ERR_ARGUMENT, "%s: more than %d arguments", what, VM_ARGS_MAX);

    e.depth = 1;
    list(&e, count, &here);
    pause(&e);
}

struct buf *encode_scratch(struct vm *vm)
{
    return reset_scratch(&vm->scratch);
}

size_t encode_scalar(tvalue v, uint8_t out[ENCODE_SCALAR])
{
    uint32_t type = tvalue_type(v);
    if (type <= T_NUMBER_MAX)
        return (size_t)(put_number(out, tvalue_number(v)) - out);

    if (type == T_STRING) {
        const GCstr *s = tvalue_address(v);
        /* A string that may be a pid or a ref is left to the full encoder. */
        if (s->len >= ENCODE_SCALAR || (s->len > 8 && strdata(s)[0] == '<'))
            return 0;
        out[0] = (uint8_t)(0xa0 | s->len);
        return (size_t)(put_bytes(out + 1, strdata(s), s->len) - out);
    }

    if (type != T_NIL && type != T_FALSE && type != T_TRUE)
        return 0;
    out[0] = type == T_NIL ? 0xc0 : type == T_TRUE ? 0xc3 : 0xc2;
    return 1;
}

/* Returns the new position, or NULL if the string may not fit before `end`. */
static inline __attribute__((always_inline)) uint8_t *put_short_string(struct vm *vm, uint8_t *p,
                                                                       const uint8_t *end, const GCstr *s)
{
    static_assert(MSG_SMALL_ROOM <= UINT8_MAX, "a length is written as one byte");
    size_t len = s->len;
    if (len + MAX_HEAD > (size_t)(end - p))
        return NULL;

    uint8_t type = ident_ext_of(vm, s);
    if (type)
        /* The extension's length and type are written together, as one 16-bit number. */
        p = put(p, 0xc7, len << 8 | type, 2);
    else if (len <= 31)
        *p++ = (uint8_t)(0xa0 | len);
    else
        p = put(p, 0xd9, len, 1);
    return put_bytes(p, strdata(s), len);
}

size_t encode_flat(struct vm *vm, const GCtab *t, uint8_t out[MSG_SMALL_ROOM])
{
    const uint8_t *end = out + MSG_SMALL_ROOM;
    uint8_t *p = out + 1, count = 0;
    if (t->asize || t->hmask >= ENCODE_FLAT_FIELDS)
        return 0;

    for (const Node *n = tab_nodes(t), *last = n + t->hmask; n <= last; n++) {
        tvalue v = n->val.u64;
        uint32_t type = tvalue_type(v);
        if (type == T_NIL)
            continue;

        p = tvisstr(&n->key) ? put_short_string(vm, p, end, strV(&n->key)) : NULL;
        if (!p || p > end - MAX_NUMBER)
            return 0;

        if (type == T_STRING)
            p = put_short_string(vm, p, end, tvalue_address(v));
        else if (type <= T_NUMBER_MAX)
            p = put_number(p, tvalue_number(v));
        else if (type == T_TRUE || type == T_FALSE)
            *p++ = type == T_TRUE ? 0xc3 : 0xc2;
        else
            return 0;
        if (!p)
            return 0;
        count++;
    }

    *out = 0x80 | count;
    return count ? (size_t)(p - out) : 0; /* an empty table is encoded as a list */
}

/* Turns the buffer, which begins with room for a header, into a message. */
static struct msg *take_as_message(struct buf *b, enum msg_kind kind)
{
    uint8_t *fitted = mem_realloc(b->data, b->len);
    b->data = fitted ? fitted : b->data;
    return msg_new_within(kind, b, b->data + sizeof(struct msg), b->len - sizeof(struct msg));
}

struct msg *encode_large_message(lua_State *L, struct thread *t, int idx, const char *what, unsigned flags,
                                 enum msg_kind kind)
{
    /* With a flag, Lua code may run and use the buffer too, so the buffer cannot become the message. */
    struct buf *b = encode_scratch(t->vm);
    size_t header = flags ? 0 : sizeof(struct msg);
    if (buf_reserve(b, header))
        vm_raise(L, ERR_NOMEM, "out of memory");
    b->len = header;
    encode_after(L, idx, what, flags, b, header);

    size_t len = b->len - header;
    if (header && len >= TAKEN_BYTES)
        return take_as_message(b, kind);

    struct msg *m = len > MSG_SMALL_ROOM ? msg_new(kind, len) : thread_new_message(t, kind);
    if (!m)
        vm_raise(L, ERR_NOMEM, "out of memory");

    memcpy(m->bytes, b->data + header, len);
    m->len = (uint32_t)len;
    return m;
}

struct blob *encode_blob(lua_State *L, int idx, const char *what, unsigned flags)
{
    struct buf *b = encode_scratch(vm_state(L));
    encode_value(L, idx, what, flags, b);

    struct blob *blob = blob_new(b->data, b->len);
    if (!blob)
        vm_raise(L, ERR_NOMEM, "out of memory");
    return blob;
}
