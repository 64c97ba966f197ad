#include "vm/state/error.h"

#include <stdarg.h>
#include <string.h>

#include "base/decimal.h"
#include "base/err.h"
#include "vm/state/state.h"
#include "vm/state/traceback.h"

/* True for a stack frame that an error should not be attributed to. This includes the built-in behaviours, so
 * that an error in one of their client functions points to the line that called the function. */
static bool is_ours(const lua_Debug *ar)
{
    return strcmp(ar->what, "C") == 0 || traceback_is_ours(ar) || strncmp(ar->short_src, "[builtin]", 9) == 0;
}

void error_push_where(lua_State *L)
{
    lua_Debug ar;
    for (int level = 0; lua_getstack(L, level, &ar); level++) {
        lua_getinfo(L, "Sl", &ar);
        if (!is_ours(&ar) && ar.currentline > 0) {
            lua_pushfstring(L, "%s:%d", ar.short_src, ar.currentline);
            return;
        }
    }
    lua_pushliteral(L, "");
}

/* If the error came from another process, its `where` field is overwritten with the caller's line. */
void error_complete(lua_State *L)
{
    error_push_where(L);
    if (lua_objlen(L, -1) > 0)
        lua_setfield(L, -2, "where");
    else
        lua_pop(L, 1);

    lua_rawgeti(L, LUA_REGISTRYINDEX, vm_state(L)->error_meta);
    lua_setmetatable(L, -2);
}

static void push_error(lua_State *L, int err, const char *format, va_list args)
{
    luaL_checkstack(L, 8, "error");
    lua_createtable(L, 0, 4);
    lua_pushvfstring(L, format, args);
    lua_setfield(L, -2, "message");
    lua_pushstring(L, err_name(err));
    lua_setfield(L, -2, "code");
    error_complete(L);
}

void vm_push_error(lua_State *L, int err, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    push_error(L, err, format, args);
    va_end(args);
}

int vm_raise(lua_State *L, int err, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    push_error(L, err, format, args);
    va_end(args);
    return lua_error(L);
}

static void push_got(lua_State *L, int index)
{
    char number[DECIMAL_SIZE];
    int type = index ? lua_type(L, index) : LUA_TNONE;
    if (type == LUA_TNONE)
        lua_pushliteral(L, "no value");
    else if (type == LUA_TSTRING && lua_objlen(L, index) <= 64)
        lua_pushfstring(L, "\"%s\"", lua_tostring(L, index));
    else if (type == LUA_TNUMBER)
        lua_pushlstring(L, number, decimal_format(number, lua_tonumber(L, index)));
    else if (type == LUA_TBOOLEAN)
        lua_pushstring(L, lua_toboolean(L, index) ? "true" : "false");
    else
        lua_pushfstring(L, "%s%s", type == LUA_TNIL ? "" : "a ", lua_typename(L, type));
}

int vm_raise_argument(lua_State *L, const char *argument, const char *expected, int index)
{
    luaL_checkstack(L, 10, "error");
    push_got(L, index);
    int got = lua_gettop(L);

    vm_push_error(L, ERR_ARGUMENT, "%s must be %s, got %s", argument, expected, lua_tostring(L, got));
    lua_pushvalue(L, got);
    lua_setfield(L, -2, "got");
    lua_pushstring(L, argument);
    lua_setfield(L, -2, "argument");
    lua_pushstring(L, expected);
    lua_setfield(L, -2, "expected");
    return lua_error(L);
}

void vm_refuse_extra(lua_State *L, const char *signature, int count)
{
    for (int i = count + 1, top = lua_gettop(L); i <= top; i++) {
        if (lua_isnil(L, i))
            continue;
        const char *argument = lua_pushfstring(L, "argument #%d", i);
        vm_raise_argument(L, argument, lua_pushfstring(L, "absent in %s", signature), i);
    }
}

const char *vm_check_string(lua_State *L, int index, const char *argument, size_t *len)
{
    if (lua_type(L, index) != LUA_TSTRING)
        vm_raise_argument(L, argument, "a string", index);
    return lua_tolstring(L, index, len);
}

void vm_note_needs_host(lua_State *L)
{
    if (!vm_shared_of(L)->hostless)
        return;
    lua_pushboolean(L, true);
    lua_setfield(L, LUA_REGISTRYINDEX, "needs_host");
}

struct proc *vm_self(lua_State *L)
{
    struct proc *p = vm_state(L)->current;
    if (!p) {
        vm_note_needs_host(L);
        vm_raise(L, ERR_NOPROC, "this function must be called from a process");
    }
    return p;
}
