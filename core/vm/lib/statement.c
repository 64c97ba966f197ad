/* statement.c - binds a statement's parameters, runs the statement and reads its rows, all in one call from
 * Lua. The FFI would need separate calls for each parameter and each column, and LuaJIT would run many of
 * those calls in its interpreter.
 *
 * A statement is passed as the FFI pointer that sqlite3_prepare_v2 has produced. A string is bound as a blob,
 * a number or `true` as an integer, and nil or `false` as NULL. A column that is NULL is read as `false`. */
#include "vm/lib/statement.h"

#include <dlfcn.h>
#include <lauxlib.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "vm/lib/record.h"
#include "vm/state/layout.h"

enum { SQLITE_INTEGER = 1, SQLITE_NULL = 5, SQLITE_ROW = 100 };
#define SQLITE_STATIC nullptr

#define FUNCTIONS(X)                                                                                         \
    X(int, bind_blob, void *, int, const void *, int, void *)                                                \
    X(int, bind_text, void *, int, const void *, int, void *)                                                \
    X(int, bind_int64, void *, int, int64_t)                                                                 \
    X(int, bind_parameter_count, void *)                                                                     \
    X(int, step, void *)                                                                                     \
    X(int, reset, void *)                                                                                    \
    X(int, clear_bindings, void *)                                                                           \
    X(void *, db_handle, void *)                                                                             \
    X(int, changes, void *)                                                                                  \
    X(void *, column_value, void *, int)                                                                     \
    X(int, value_type, void *)                                                                               \
    X(double, value_double, void *)                                                                          \
    X(const void *, value_blob, void *)                                                                      \
    X(int, value_bytes, void *)

/* Every Lua function in this file has this struct as its upvalue. */
struct sqlite {
#define DECLARE(result, name, ...) result (*name)(__VA_ARGS__);
    FUNCTIONS(DECLARE)
    struct buf json;
};

static struct sqlite *sqlite_of(lua_State *L)
{
    return lua_touserdata(L, lua_upvalueindex(1));
}

static void *statement_of(lua_State *L)
{
    return *(void *const *)cdataptr(cdataV(L->base));
}

static void finish(const struct sqlite *lib, void *statement)
{
    lib->reset(statement);
    lib->clear_bindings(statement); /* so a parameter that the next run omits will be NULL */
}

static int64_t saturate(lua_Number n)
{
    if (n >= 0x1p63)
        return INT64_MAX;
    return n > -0x1p63 ? (int64_t)n : INT64_MIN;
}

/* Binds a value that is neither a string nor a Lua number. */
static void bind_other(lua_State *L, const struct sqlite *lib, void *statement, int idx, int place)
{
    const TValue *value = L->base + idx - 1;
    struct boxed boxed = tviscdata(value) ? cdata_integer(L, cdataV(value)) : (struct boxed){};
    if (boxed.is_boxed || tvistrue(value)) {
        lib->bind_int64(statement, place, boxed.is_boxed ? (int64_t)boxed.bits : 1);
        return;
    }

    finish(lib, statement);
    luaL_error(L, "a %s cannot be a parameter of a statement", luaL_typename(L, idx));
}

/* Binds the Lua arguments, starting at the stack index `first`, to the statement's parameters. SQLite does
 * not copy the strings, because the Lua stack keeps them alive. */
static void bind_arguments(lua_State *L, const struct sqlite *lib, void *statement, int first)
{
    for (int i = first, last = lua_gettop(L); i <= last; i++) {
        int type = lua_type(L, i), place = i - first + 1;
        if (type == LUA_TSTRING) {
            size_t len;
            const char *bytes = lua_tolstring(L, i, &len);
            lib->bind_blob(statement, place, bytes, (int)len, SQLITE_STATIC);
        } else if (type == LUA_TNUMBER) {
            lib->bind_int64(statement, place, saturate(lua_tonumber(L, i)));
        } else if (lua_toboolean(L, i)) {
            bind_other(L, lib, statement, i, place);
        }
    }
}

static int run_change(lua_State *L, const struct sqlite *lib, void *statement)
{
    lua_pushinteger(L, lib->step(statement));
    finish(lib, statement);
    lua_pushinteger(L, lib->changes(lib->db_handle(statement)));
    return 2;
}

/* change(statement, ...) -> SQLite's result code, and the number of changed rows */
static int change(lua_State *L)
{
    const struct sqlite *lib = sqlite_of(L);
    bind_arguments(L, lib, statement_of(L), 2);
    return run_change(L, lib, statement_of(L));
}

/* change_value(statement, value, ...) -> the same results as `change`. `value` is the value of a store record
 * (record.h). Unless `value` is nil or false, record_write_json converts it, and the resulting header, state
 * and size are bound to the statement's last three parameters. */
static int change_value(lua_State *L)
{
    struct sqlite *lib = sqlite_of(L);
    void *statement = statement_of(L);
    if (lua_toboolean(L, 2)) {
        struct record_json json = record_write_json(L, 2, &lib->json);
        const uint8_t *text = lib->json.data;
        int last = lib->bind_parameter_count(statement);
        if (json.header_len)
            lib->bind_text(statement, last - 2, text, (int)json.header_len, SQLITE_STATIC);
        lib->bind_text(statement, last - 1, text + json.header_len, (int)json.state_len, SQLITE_STATIC);
        lib->bind_int64(statement, last, (int64_t)json.size);
    }

    bind_arguments(L, lib, statement, 3);
    return run_change(L, lib, statement);
}

/* Pushes the current row as a table. Argument 2 is the list of the table's field names. */
static void push_row(lua_State *L, const struct sqlite *lib, void *statement)
{
    int count = (int)lua_objlen(L, 2);
    lua_createtable(L, 0, count);
    for (int i = 0; i < count; i++) {
        void *value = lib->column_value(statement, i);
        int type = lib->value_type(value);

        lua_rawgeti(L, 2, i + 1);
        if (type == SQLITE_NULL) {
            lua_pushboolean(L, false);
        } else if (type == SQLITE_INTEGER) {
            lua_pushnumber(L, lib->value_double(value));
        } else {
            /* Call value_blob before value_bytes, because value_blob may convert the value, which can change
             * the length. */
            const char *bytes = lib->value_blob(value);
            lua_pushlstring(L, bytes ? bytes : "", (size_t)lib->value_bytes(value));
        }
        lua_rawset(L, -3);
    }
}

/* rows(statement, names, ...) -> SQLite's result code, and the list of all rows */
static int rows(lua_State *L)
{
    const struct sqlite *lib = sqlite_of(L);
    void *statement = statement_of(L);
    bind_arguments(L, lib, statement, 3);

    int code;
    lua_createtable(L, 1, 0);
    for (int count = 1; (code = lib->step(statement)) == SQLITE_ROW; count++) {
        push_row(L, lib, statement);
        lua_rawseti(L, -2, count);
    }
    finish(lib, statement);

    lua_pushinteger(L, code);
    lua_insert(L, -2);
    return 2;
}

/* next_row(statement, names, ...) -> SQLite's result code, and the next row if there is one. Pass the
 * statement's parameters only in the first call, and keep the parameters alive until `finish` has been
 * called. */
static int next_row(lua_State *L)
{
    const struct sqlite *lib = sqlite_of(L);
    void *statement = statement_of(L);
    bind_arguments(L, lib, statement, 3);

    int code = lib->step(statement);
    lua_pushinteger(L, code);
    if (code != SQLITE_ROW)
        return 1;
    push_row(L, lib, statement);
    return 2;
}

/* finish(statement): ends a series of calls to `next_row`. */
static int finish_rows(lua_State *L)
{
    finish(sqlite_of(L), statement_of(L));
    return 0;
}

static int free_sqlite(lua_State *L)
{
    buf_fini(&((struct sqlite *)lua_touserdata(L, 1))->json);
    return 0;
}

/* sqlite_statements(file) -> a table of the functions above. The caller must have loaded the SQLite library
 * `file`, and must keep it loaded. */
static int sqlite_statements(lua_State *L)
{
    static const luaL_Reg functions[] = {{"change", change},      {"change_value", change_value},
                                         {"rows", rows},          {"next_row", next_row},
                                         {"finish", finish_rows}, {NULL, NULL}};
    const char *file = luaL_checkstring(L, 1);
    struct sqlite *lib = sqlite_of(L);

    void *library = dlopen(file, RTLD_LAZY | RTLD_NOLOAD);
    bool is_complete = library;
#define FIND(result, name, ...)                                                                              \
    is_complete = is_complete && (*(void **)&lib->name = dlsym(library, "sqlite3_" #name));
    FUNCTIONS(FIND)
    if (library)
        dlclose(library);
    if (!is_complete)
        return luaL_error(L, "%s lacks a function of SQLite", file);

    lua_newtable(L);
    lua_pushvalue(L, lua_upvalueindex(1));
    luaL_setfuncs(L, functions, 1);
    return 1;
}

void lib_statement_open(lua_State *L)
{
    /* Create the userdata now, while the Lua state is being created. If a process created the userdata later,
     * that process would count as the owner of a resource (process/release.h). */
    struct sqlite *lib = lua_newuserdata(L, sizeof *lib);
    *lib = (struct sqlite){};
    lua_createtable(L, 0, 1);
    lua_pushcfunction(L, free_sqlite);
    lua_setfield(L, -2, "__gc");
    lua_setmetatable(L, -2);

    lua_pushcclosure(L, sqlite_statements, 1);
    lua_setfield(L, -2, "sqlite_statements");
}
