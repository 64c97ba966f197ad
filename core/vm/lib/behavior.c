/* behavior.c - Lua functions that find, register and bind behaviours
 * (lua/dozor/runtime/behaviors.lua). */
#include <lj_buf.h>

#include "base/alloc.h"
#include "base/err.h"
#include "vm/codec/decode.h"
#include "vm/codec/encode.h"
#include "vm/state/error.h"
#include "vm/process/handlers.h"
#include "vm/state/lib.h"
#include "vm/lib/name.h"
#include "vm/state/state.h"

#define LARGE_BUFFER_BYTES (1u << 20) /* see shrink_string_buffer */

static struct behaviors *behaviors(lua_State *L)
{
    return vm_state(L)->shared->behaviors;
}

/* behavior_find(name) -> "file", source, path; or "table", thread, and whether the table belongs to this Lua
 * state; or nothing if the name is unknown */
static int behavior_find(lua_State *L)
{
    size_t len;
    const struct behavior *b;
    const struct vm *vm = vm_state(L);
    const char *name = vm_check_string(L, 1, "name", &len);

    int err = behaviors_find(behaviors(L), name, len, &b);
    if (err == ERR_NOBEHAVIOR)
        return 0;
    if (err == ERR_OVERLOADED)
        return vm_raise(L, err, "%s: cannot read its file: too many open files", name);
    if (err)
        return vm_raise(L, err, "%s: %s", name, err_text(err));

    if (b->kind == BEHAVIOR_TABLE) {
        lua_pushliteral(L, "table");
        lua_pushnumber(L, b->thread);
        lua_pushboolean(L, b->thread == vm->thread->index && b->generation == vm->generation);
        return 3;
    }

    struct buf *source = encode_scratch(vm_state(L));
    if (behaviors_copy_source(behaviors(L), b, source))
        return vm_raise(L, ERR_NOMEM, "out of memory");

    lua_pushliteral(L, "file");
    lua_pushlstring(L, source->len ? (const char *)source->data : "", source->len);
    lua_pushstring(L, b->path);
    return 3;
}

/* behavior_bind(name or nil, number, table, takes_from, local, counts_args, as_unit, routes, revision,
 * uploads): caches the table's callbacks for later spawns by that name or reference number. See struct handlers
 * for the flags. */
static int behavior_bind(lua_State *L)
{
    size_t len = 0;
    bool named = lua_type(L, 1) == LUA_TSTRING, as_unit = lua_toboolean(L, 7), routes = lua_toboolean(L, 8);
    bool takes_from = lua_toboolean(L, 4), local = lua_toboolean(L, 5), counts_args = lua_toboolean(L, 6);
    uint32_t number = (uint32_t)lua_tonumber(L, 2) | (as_unit ? HANDLERS_UNIT_NUMBER : 0);
    uint32_t revision = (uint32_t)lua_tonumber(L, 9);
    bool uploads = lua_toboolean(L, 10);
    luaL_checktype(L, 3, LUA_TTABLE);
    lua_settop(L, 3);

    if (named && as_unit) {
        lua_pushfstring(L, "%s%c", lua_tostring(L, 1), HANDLERS_UNIT_SUFFIX);
        lua_replace(L, 1);
    }

    const char *name = named ? lua_tolstring(L, 1, &len) : NULL;
    struct handlers *h = handlers_bind(L, vm_state(L), name, len, number);
    h->takes_from = takes_from;
    h->routes = routes;
    h->uploads = uploads;
    h->revision = revision;
    h->local = local;
    h->counts_args = counts_args;
    return 0;
}

/* behavior_hash(name) -> the SHA-256 of the source in use, or nothing unless it has been read from a file */
static int behavior_hash(lua_State *L)
{
    size_t len;
    uint8_t hash[BEHAVIOR_HASH];
    const char *name = vm_check_string(L, 1, "name", &len);
    if (!behaviors_is_loaded_file(behaviors(L), name, len) || !behaviors_hash(behaviors(L), name, len, hash))
        return 0;

    lua_pushlstring(L, (const char *)hash, sizeof hash);
    return 1;
}

static int behavior_replace(lua_State *L)
{
    size_t len, source_len;
    const char *name = vm_check_string(L, 1, "name", &len);
    const char *source = luaL_checklstring(L, 2, &source_len);
    int err = behaviors_replace(behaviors(L), name, len, source, source_len);
    return err ? vm_raise(L, err, "%s", err_text(err)) : 0;
}

/* behavior_forget(name): makes the next spawn bind the name again. Running processes keep their code. */
static int behavior_forget(lua_State *L)
{
    size_t len;
    const char *name = vm_check_string(L, 1, "name", &len);
    handlers_forget(vm_state(L), name, len);

    /* The binding for units is cached separately, under the name with a suffix. */
    lua_pushvalue(L, 1);
    lua_pushfstring(L, "%c", HANDLERS_UNIT_SUFFIX);
    lua_concat(L, 2);
    name = lua_tolstring(L, -1, &len);
    handlers_forget(vm_state(L), name, len);

    /* A file may define behaviour tables, whose cached callbacks would keep all its old modules alive. */
    handlers_forget_unused(vm_state(L));
    return 0;
}

/* shrink_string_buffer(): LuaJIT builds each string, such as the text of a file, in one buffer. A collection only
 * halves that buffer, so a state would keep a second copy of the largest file that its code has read. */
static int shrink_string_buffer(lua_State *L)
{
    SBuf *buffer = &G(L)->tmpbuf;
    if (sbufsz(buffer) <= LARGE_BUFFER_BYTES)
        return 0;

    while (sbufsz(buffer) > LARGE_BUFFER_BYTES / 4)
        lj_buf_shrink(L, buffer);
    mem_give_back();
    return 0;
}

/* set_everywhere(name, value): stores a setting for all current and future Lua states of this host. */
static int set_everywhere(lua_State *L)
{
    size_t len;
    const char *name = vm_check_string(L, 1, "name", &len);
    lua_settop(L, 2);

    struct blob *value = encode_blob(L, 2, "value", 0);
    int err = behaviors_set(behaviors(L), name, len, value);
    blob_unref(value);
    return err ? vm_raise(L, err, "%s", err_text(err)) : 0;
}

/* next_setting(after, applied) -> the number, name and value of the first setting after that number, or nothing.
 * Also records that this state has applied all settings up to `applied`. */
static int next_setting(lua_State *L)
{
    const char *name;
    uint32_t number = (uint32_t)lua_tonumber(L, 1);
    vm_state(L)->last_setting = (uint32_t)lua_tonumber(L, 2);

    struct blob *value = behaviors_next_setting(behaviors(L), &number, &name);
    if (!value)
        return 0;

    lua_pushnumber(L, number);
    lua_pushstring(L, name);

    struct buf *b = encode_scratch(vm_state(L)); /* copy `value`, which would leak if decoding raised */
    int err = buf_append(b, value->data, value->len);
    blob_unref(value);
    if (err)
        return vm_raise(L, err, "%s", err_text(err));

    decode_value(L, b->data, b->len, 0);
    return 3;
}

/* Pushes true on success, or nil and the error code's name. */
static int push_outcome(lua_State *L, int err)
{
    if (!err) {
        lua_pushboolean(L, true);
        return 1;
    }
    lua_pushnil(L);
    lua_pushstring(L, err_name(err));
    return 2;
}

/* behavior_register_file(name, path [, source]) -> true, or nil and an error code */
static int behavior_register_file(lua_State *L)
{
    size_t len;
    const char *name = vm_check_string(L, 1, "name", &len);
    size_t source_len;
    const char *path = luaL_checkstring(L, 2), *source = luaL_optlstring(L, 3, NULL, &source_len);

    if (!source)
        return push_outcome(L, behaviors_register_file(behaviors(L), name, len, path));
    return push_outcome(L, behaviors_register_source(behaviors(L), name, len, path, source, source_len));
}

/* behavior_register_table(name) -> true, or nil and an error code. Registers a table of this Lua state. */
static int behavior_register_table(lua_State *L)
{
    size_t len;
    const struct vm *vm = vm_state(L);
    const char *name = vm_check_string(L, 1, "name", &len);
    return push_outcome(L,
                        behaviors_register_table(behaviors(L), name, len, vm->thread->index, vm->generation));
}

/* c_behavior(name) -> true if a C behaviour is registered under this name */
static int c_behavior(lua_State *L)
{
    size_t len;
    const struct vm_shared *shared = vm_shared_of(L);
    const char *name = vm_check_string(L, 1, "name", &len);
    lua_pushboolean(L, shared->c_behavior_exists && shared->c_behavior_exists(shared->ctx, name, len));
    return 1;
}

/* behavior_set_stubbed(name, is_stubbed) -> true, or nil and an error code */
static int behavior_set_stubbed(lua_State *L)
{
    size_t len;
    const char *name = vm_check_string(L, 1, "name", &len);
    return push_outcome(L, behaviors_set_stubbed(behaviors(L), name, len, lua_toboolean(L, 2)));
}

static void collect(void *names, const char *name, size_t len)
{
    name_list_add(names, name, len);
}

static int behavior_names(lua_State *L)
{
    struct name_list names = {.buf = encode_scratch(vm_state(L))};
    behaviors_each(behaviors(L), collect, &names);
    return name_list_push(L, &names);
}

static int behavior_directories(lua_State *L)
{
    struct name_list names = {.buf = encode_scratch(vm_state(L))};
    behaviors_each_dir(behaviors(L), collect, &names);
    return name_list_push(L, &names);
}

static int load_plugin(lua_State *L)
{
    size_t len;
    const char *why = NULL;
    struct vm_shared *shared = vm_shared_of(L);
    const char *path = vm_check_string(L, 1, "path", &len);
    if (!shared->load_plugin)
        return vm_raise(L, ERR_CONFIG, "this host does not support native extensions");

    int err = shared->load_plugin(shared->ctx, path, &why);
    if (err)
        return vm_raise(L, err, "%s: %s", path, why ? why : err_text(err));
    return 0;
}

const luaL_Reg lib_behavior[] = {
    {"behavior_find", behavior_find},
    {"behavior_directories", behavior_directories},
    {"behavior_bind", behavior_bind},
    {"behavior_register_file", behavior_register_file},
    {"behavior_register_table", behavior_register_table},
    {"behavior_names", behavior_names},
    {"behavior_hash", behavior_hash},
    {"behavior_replace", behavior_replace},
    {"behavior_forget", behavior_forget},
    {"shrink_string_buffer", shrink_string_buffer},
    {"set_everywhere", set_everywhere},
    {"next_setting", next_setting},
    {"c_behavior", c_behavior},
    {"behavior_set_stubbed", behavior_set_stubbed},
    {"load_plugin", load_plugin},
    {NULL, NULL},
};
