/* error.c - Lua functions that create the core's errors, find misspellings, and read embedded files. */
#include "base/err.h"
#include "base/near.h"
#include "vm/state/embed.h"
#include "vm/state/error.h"
#include "vm/state/lib.h"

/* make_error(code, message [, fields]) -> an error table like those that the core raises */
static int make_error(lua_State *L)
{
    const char *code = luaL_checkstring(L, 1);
    const char *message = luaL_checkstring(L, 2);
    int err = err_from_name(code);
    lua_settop(L, 3);

    vm_push_error(L, err ? err : ERR_ARGUMENT, "%s", message);
    lua_pushvalue(L, 1); /* an application's own code is not in the table */
    lua_setfield(L, 4, "code");
    if (!lua_istable(L, 3))
        return 1;

    lua_pushnil(L);
    while (lua_next(L, 3)) {
        lua_pushvalue(L, -2);
        lua_insert(L, -2); /* error, key, key, value */
        lua_settable(L, 4);
    }
    return 1;
}

/* raise(text): raises a string error, prefixed with the location of the user code that called into dozor. */
static int raise(lua_State *L)
{
    luaL_checkstring(L, 1);
    error_push_where(L);
    if (lua_objlen(L, -1) > 0)
        lua_pushliteral(L, ": ");
    else
        lua_pushliteral(L, "");
    lua_pushvalue(L, 1);
    lua_concat(L, 3);
    return lua_error(L);
}

/* edit_distance(a, b) -> the number of edits between two words */
static int edit_distance(lua_State *L)
{
    size_t a_len, b_len;
    const char *a = luaL_checklstring(L, 1, &a_len), *b = luaL_checklstring(L, 2, &b_len);
    lua_pushnumber(L, (double)near_distance(a, a_len, b, b_len));
    return 1;
}

/* embedded(name) -> the contents of an embedded file, or nothing */
static int embedded(lua_State *L)
{
    const struct embedded *e = embedded_find(embedded_sources, luaL_checkstring(L, 1));
    if (!e)
        return 0;
    lua_pushlstring(L, (const char *)e->data, e->len);
    return 1;
}

const luaL_Reg lib_error[] = {{"make_error", make_error}, {"raise", raise}, {NULL, NULL}};
const luaL_Reg lib_error_hostless[] = {
    {"edit_distance", edit_distance}, {"embedded", embedded}, {NULL, NULL}};
