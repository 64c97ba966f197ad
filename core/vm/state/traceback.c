#include "vm/state/traceback.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>

#define FIRST_LINES 12 /* a deep traceback shows only its first lines and its last levels */
#define LAST_LEVELS 10

bool traceback_is_ours(const lua_Debug *ar)
{
    return strncmp(ar->source, "=[dozor]", 8) == 0;
}

static bool get_frame(lua_State *L, int level, lua_Debug *ar)
{
    return lua_getstack(L, level, ar) && lua_getinfo(L, "Snl", ar);
}

/* A coroutine that died of an error has no current line for its innermost function. Recover the line from the
 * "FILE:LINE:" prefix of the error message. */
static void find_line(lua_State *L, lua_Debug *ar)
{
    size_t len = strlen(ar->short_src);
    const char *message =
        lua_status(L) > LUA_YIELD && lua_type(L, -1) == LUA_TSTRING ? lua_tostring(L, -1) : NULL;
    if (message && ar->currentline <= 0 && strncmp(message, ar->short_src, len) == 0 && message[len] == ':')
        ar->currentline = atoi(message + len + 1);
}

/* `named` is true if user code called the function. Only then is the caller's name for the function shown. */
static void push_line(lua_State *L, const lua_Debug *ar, bool named)
{
    if (*ar->what == 'C' || traceback_is_ours(ar))
        lua_pushliteral(L, "\n\t[C]:");
    else if (ar->currentline > 0)
        lua_pushfstring(L, "\n\t%s:%d:", ar->short_src, ar->currentline);
    else
        lua_pushfstring(L, "\n\t%s:", ar->short_src);

    if (named && *ar->namewhat)
        lua_pushfstring(L, " in function '%s'", ar->name);
    else if (*ar->what == 'm')
        lua_pushliteral(L, " in main chunk");
    else if (*ar->what == 'C' || traceback_is_ours(ar))
        lua_pushliteral(L, " in a function");
    else
        lua_pushfstring(L, " in function <%s:%d>", ar->short_src, ar->linedefined);
    lua_concat(L, 3);
}

void traceback_push(lua_State *L, lua_State *L1, const char *message, int level)
{
    lua_Debug ar, caller;
    int lines = 0;
    luaL_checkstack(L, 6, "traceback");
    lua_pushfstring(L, message ? "%s\nstack traceback:" : "%sstack traceback:", message ? message : "");

    bool more = get_frame(L1, level, &ar);
    if (more)
        find_line(L1, &ar);

    for (; more; ar = caller) {
        more = get_frame(L1, ++level, &caller);
        bool called_by_user = more && !traceback_is_ours(&caller);
        if (!called_by_user && (*ar.what == 'C' || traceback_is_ours(&ar)))
            continue;

        push_line(L, &ar, called_by_user);
        if (++lines != FIRST_LINES)
            continue;

        /* The first lines are complete, so a deep stack is skipped up to its last levels. */
        lua_getstack(L1, INT_MAX, &ar); /* this fails, but sets i_ci to the depth of the stack */
        if (ar.i_ci - LAST_LEVELS <= level)
            continue;
        level = ar.i_ci - LAST_LEVELS;
        more = get_frame(L1, level, &caller);
        lua_pushliteral(L, "\n\t...");
        lua_concat(L, 2);
    }
}

/* debug.traceback([thread,] [message [, level]]) */
static int traceback(lua_State *L)
{
    int arg = lua_isthread(L, 1);
    lua_State *L1 = arg ? lua_tothread(L, 1) : L;
    if (!lua_isnoneornil(L, arg + 1) && !lua_isstring(L, arg + 1)) {
        lua_pushvalue(L, arg + 1); /* like the standard function, return a non-string value unchanged */
        return 1;
    }

    traceback_push(L, L1, lua_tostring(L, arg + 1), (int)luaL_optinteger(L, arg + 2, L == L1));
    return 1;
}

void traceback_open(lua_State *L)
{
    lua_getglobal(L, "debug");
    lua_pushcfunction(L, traceback);
    lua_setfield(L, -2, "traceback");
    lua_pop(L, 1);
}
