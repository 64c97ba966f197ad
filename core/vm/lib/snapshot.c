/* snapshot.c - Lua functions for snapshots of files (lua/dozor/runtime/release/snapshot.lua). */
#include <sys/stat.h>

#include "base/err.h"
#include "vm/process/release.h"
#include "vm/state/error.h"
#include "vm/state/lib.h"
#include "vm/state/snapshot.h"
#include "vm/state/state.h"

#define HANDLE_TYPE "dozor.snapshot"

/* A userdata that owns one reference to a snapshot. */
struct handle {
    struct snapshots *all;
    struct snapshot *snapshot;
};

static int collect_handle(lua_State *L)
{
    struct handle *h = lua_touserdata(L, 1);
    if (h->snapshot)
        snapshot_unref(h->all, h->snapshot);
    h->snapshot = NULL;
    return 0;
}

static struct handle *check_handle(lua_State *L)
{
    struct handle *h = luaL_checkudata(L, 1, HANDLE_TYPE);
    luaL_argcheck(L, h->snapshot, 1, "the snapshot has been freed"); /* the caller is another finalizer */
    return h;
}

/* snapshot_open([id]) -> a handle, and its id */
static int snapshot_open(lua_State *L)
{
    bool is_new = lua_isnoneornil(L, 1);
    struct snapshots *all = &vm_state(L)->shared->behaviors->snapshots;

    struct handle *h = lua_newuserdata(L, sizeof *h);
    *h = (struct handle){.all = all};
    if (luaL_newmetatable(L, HANDLE_TYPE)) {
        lua_pushcfunction(L, collect_handle);
        lua_setfield(L, -2, "__gc");
    }
    lua_setmetatable(L, -2);
    release_know_newest(L);

    if (!is_new)
        h->snapshot = snapshot_ref(all, (uint32_t)lua_tonumber(L, 1));
    else if (snapshot_new(all, &h->snapshot))
        return vm_raise(L, ERR_NOMEM, "out of memory");

    lua_pushnumber(L, h->snapshot->id);
    return 2;
}

/* snapshot_text(handle, path [, text]) -> the snapshot's text of the file, or nil */
static int snapshot_text(lua_State *L)
{
    size_t len;
    struct handle *h = check_handle(L);
    const char *path = luaL_checkstring(L, 2), *given = luaL_optlstring(L, 3, NULL, &len);
    if (given && snapshot_add(h->all, h->snapshot, path, given, len))
        return vm_raise(L, ERR_NOMEM, "out of memory");

    struct blob *text = snapshot_get(h->all, h->snapshot, path);
    blob_unref(text); /* the push may raise, and the handle keeps the text alive */
    if (text)
        lua_pushlstring(L, (const char *)text->data, text->len);
    else
        lua_pushnil(L);
    return 1;
}

static int snapshot_use(lua_State *L)
{
    struct handle *h = check_handle(L);
    snapshot_make_current(h->all, h->snapshot);
    return 0;
}

/* file_size(path) -> the size of a regular file, or nothing */
static int file_size(lua_State *L)
{
    struct stat info;
    if (stat(luaL_checkstring(L, 1), &info) != 0 || !S_ISREG(info.st_mode))
        return 0;
    lua_pushnumber(L, (lua_Number)info.st_size);
    return 1;
}

const luaL_Reg lib_snapshot[] = {
    {"snapshot_open", snapshot_open},
    {"snapshot_text", snapshot_text},
    {"snapshot_use", snapshot_use},
    {"file_size", file_size},
    {NULL, NULL},
};
