/* record.c - converts a record's value (lua/dozor/store/saved_state.lua) to and from the two JSON columns of
 * an SQL store. These functions need no host, because the store's agent calls them.
 *
 * The `header` is the list of the value's first three items, and the `state` is its last item. A value that
 * is not such a list has no header, and its state is its bytes as a string, so no value is ever lost. */
#include "vm/lib/record.h"

#include <lauxlib.h>

#include "base/err.h"
#include "term/state_json.h"

#define VALUE_ITEMS 4
#define LIST_OF(n)  (0x90 | (n))

static int free_buffer(lua_State *L)
{
    buf_fini(lua_touserdata(L, 1));
    return 0;
}

/* Returns the emptied buffer that both functions share. It belongs to the Lua state, so an error that is
 * raised while it is in use leaks nothing. */
static struct buf *scratch(lua_State *L)
{
    struct buf *b = lua_touserdata(L, lua_upvalueindex(1));
    buf_clear(b);
    return b;
}

static int write_header(struct buf *out, struct read *r)
{
    int err = OK;
    for (int i = 0; i < VALUE_ITEMS - 1 && !err; i++) {
        err = buf_append_u8(out, i == 0 ? '[' : ',');
        err = err ? err : state_json_write(out, r);
    }
    return err ? err : buf_append_u8(out, ']');
}

struct record_json record_write_json(lua_State *L, int idx, struct buf *out)
{
    size_t len;
    const char *value = luaL_checklstring(L, idx, &len);
    const uint8_t *bytes = (const uint8_t *)value;

    buf_clear(out);
    size_t header_len = 0;
    int err;
    if (len > 0 && bytes[0] == LIST_OF(VALUE_ITEMS) && term_check(bytes, len, 0) == OK) {
        struct read r;
        read_init(&r, bytes + 1, len - 1);
        err = write_header(out, &r);
        header_len = out->len;
        err = err ? err : state_json_write(out, &r);
    } else {
        err = state_json_write_string(out, value, len);
    }
    if (err)
        luaL_error(L, "%s", err_text(err));
    return (struct record_json){header_len, out->len - header_len, state_json_size(bytes, len)};
}

/* record_to_json(value) -> header or false, state, size (see state_json_size) */
static int record_to_json(lua_State *L)
{
    struct buf *out = scratch(L);
    struct record_json json = record_write_json(L, 1, out);
    if (json.header_len)
        lua_pushlstring(L, (const char *)out->data, json.header_len);
    else
        lua_pushboolean(L, false);
    lua_pushlstring(L, (const char *)out->data + json.header_len, json.state_len);
    lua_pushnumber(L, (lua_Number)json.size);
    return 3;
}

/* record_from_json(header or false, state) -> value. If another program has made the JSON invalid, the value
 * is the state's text, which its reader recognises as damaged. */
static int record_from_json(lua_State *L)
{
    size_t header_len = 0, state_len;
    const char *header = lua_toboolean(L, 1) ? luaL_checklstring(L, 1, &header_len) : NULL;
    const char *state = luaL_checklstring(L, 2, &state_len);

    struct buf *out = scratch(L);
    struct build b;
    build_init(&b, out);
    int err = header ? state_json_read(&b, header, header_len) : OK;
    err = err ? err : state_json_read(&b, state, state_len);
    if (err == ERR_NOMEM)
        return luaL_error(L, "%s", err_text(err));

    struct read r;
    const char *bytes;
    size_t len;
    read_init(&r, out->data, out->len);
    if (!err && header && out->data[0] == LIST_OF(VALUE_ITEMS - 1)) {
        /* The state follows the header's items, so a larger count makes it the list's last item. */
        out->data[0] = LIST_OF(VALUE_ITEMS);
        lua_pushlstring(L, (const char *)out->data, out->len);
    } else if (!err && !header && read_string(&r, &bytes, &len) == OK) {
        lua_pushlstring(L, bytes, len);
    } else {
        lua_pushvalue(L, 2);
    }
    return 1;
}

void lib_record_open(lua_State *L)
{
    static const luaL_Reg functions[] = {
        {"record_to_json", record_to_json}, {"record_from_json", record_from_json}, {NULL, NULL}};

    buf_init(lua_newuserdata(L, sizeof(struct buf)));
    lua_createtable(L, 0, 1);
    lua_pushcfunction(L, free_buffer);
    lua_setfield(L, -2, "__gc");
    lua_setmetatable(L, -2);

    luaL_setfuncs(L, functions, 1);
}
