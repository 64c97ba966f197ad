/* next.c - turns dozor into `dozor-next`, which pretends to be the next minor version, for the row
 * "rolling-upgrade". It adds a column to the store and fills it, and adds a field to its calls and to its
 * profile. tests.cmake also gives it a newer protocol. The Lua modules are edited while they load. */
#include <lauxlib.h>
#include <string.h>

#include "base/assert.h"
#include "dozor.h"
#include "vm/state/embed.h"

#define QUOTE(x)   #x
#define TEXT_OF(x) QUOTE(x)
#define MAJOR      TEXT_OF(DZ_VERSION_MAJOR)
#define MINOR      TEXT_OF(DZ_VERSION_MINOR)

static const struct edit {
    const char *module, *before, *after;
} edits[] = {
    {"dozor.store.common.operations", "M.VERSION = \"" MAJOR "." MINOR "\"",
     "M.VERSION = '" MAJOR ".' .. (" MINOR " + 1)"},
    {"dozor.store.postgres.engine", "then repair_function(self) end",
     "then transact(self, { { 'ALTER TABLE dozor_record ADD IF NOT EXISTS saved_by text' } }) end"},
    {"dozor.store.postgres.sql", "SET version = n.version,", "SET saved_by = 'next', version = n.version,"},
    {"dozor.routing.address", "message = message", "priority = 1, message = message"},
    {"dozor.coordinator.peers", "function M.announce()", "function M.announce() M.me.zone = 'east'"},
};

int __real_luaL_loadbuffer(lua_State *L, const char *data, size_t len, const char *name);
int __wrap_luaL_loadbuffer(lua_State *L, const char *data, size_t len, const char *name);

int __wrap_luaL_loadbuffer(lua_State *L, const char *data, size_t len, const char *name)
{
    for (size_t i = 0; i < sizeof edits / sizeof edits[0]; i++) {
        const struct embedded *source = embedded_find(embedded_sources, edits[i].module);
        if (strcmp(name + (*name == '='), source->path) != 0)
            continue;
        ASSERT(strstr((const char *)source->data, edits[i].before)); /* or the edit is out of date */
        const char *text = luaL_gsub(L, (const char *)source->data, edits[i].before, edits[i].after);
        int err = __real_luaL_loadbuffer(L, text, strlen(text), name);
        lua_remove(L, -2);
        return err;
    }
    return __real_luaL_loadbuffer(L, data, len, name);
}
