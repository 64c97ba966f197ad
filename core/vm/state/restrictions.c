#include "vm/state/restrictions.h"

#include <dlfcn.h>
#include <lauxlib.h>
#include <luajit.h>
#include <lualib.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>

#include "base/err.h"

#define PAGE 4096u

/* Hardened systems forbid making written memory executable, which would make the JIT compiler abort. */
static bool may_compile(void)
{
    void *page = mmap(NULL, PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (page == MAP_FAILED)
        return false;

    bool allowed = mprotect(page, PAGE, PROT_READ | PROT_EXEC) == 0;
    munmap(page, PAGE);
    return allowed;
}

/* Limits the compiled code of a state to 2,000 traces and 4 MiB. LuaJIT frees traces only by flushing them
 * all, which it does at either limit. Rare paths keep becoming hot, so with the defaults of luajit2 (8,000
 * traces and 40 MiB) a node would grow for hours. */
static void limit_compiled_code(lua_State *L)
{
    lua_getfield(L, LUA_REGISTRYINDEX, "_LOADED");
    lua_getfield(L, -1, "jit.opt");
    lua_getfield(L, -1, "start");
    lua_pushliteral(L, "maxtrace=2000");
    lua_pushliteral(L, "maxmcode=4096");
    lua_call(L, 2, 0);
    lua_pop(L, 2);
}

bool vm_check_compiler(lua_State *L)
{
    if (may_compile()) {
        limit_compiled_code(L);
        return true;
    }

    luaJIT_setmode(L, 0, LUAJIT_MODE_ENGINE | LUAJIT_MODE_OFF);
    lua_getglobal(L, "jit"); /* replace jit.on with jit.off, so that scripts cannot enable the compiler */
    if (lua_istable(L, -1)) {
        lua_getfield(L, -1, "off");
        lua_setfield(L, -2, "on");
    }
    lua_pop(L, 1);
    return false;
}

static const char other_lua[] = "cannot load C modules: the program links another Lua library, and C modules "
                                "would use that library instead of dozor's LuaJIT";

/* A loader for `require` that finds nothing. Its result becomes part of the "module not found" error. */
static int find_no_module(lua_State *L)
{
    lua_pushfstring(L, "\n\t%s", other_lua);
    return 1;
}

static int load_no_library(lua_State *L)
{
    lua_pushnil(L);
    lua_pushstring(L, other_lua);
    lua_pushliteral(L, "open");
    return 3;
}

/* The last two entries of package.loaders are the loaders for C modules. */
void vm_check_modules(lua_State *L)
{
    /* Look the symbol up in the main program. With -Bsymbolic, the default search would start in libdozor. */
    void *program = dlopen(NULL, RTLD_LAZY);
    void *modules_use = program ? dlsym(program, "lua_gettop") : NULL;
    if (program)
        dlclose(program);
    if (!modules_use || modules_use == (void *)(uintptr_t)lua_gettop)
        return;

    lua_getglobal(L, "package");
    lua_pushcfunction(L, load_no_library);
    lua_setfield(L, -2, "loadlib");

    lua_getfield(L, -1, "loaders");
    int last = (int)lua_objlen(L, -1);
    lua_pushnil(L);
    lua_rawseti(L, -2, last);
    lua_pushcfunction(L, find_no_module);
    lua_rawseti(L, -2, last - 1);
    lua_pop(L, 2);
}

struct library_query {
    const char *name;
    bool found;
};

/* LuaJIT opens some standard libraries immediately and lists the others in _PRELOAD, so check both tables. */
static int find_library(lua_State *L)
{
    struct library_query *query = lua_touserdata(L, 1);
    luaL_openlibs(L);

    lua_getfield(L, LUA_REGISTRYINDEX, "_LOADED");
    lua_getfield(L, -1, query->name);
    lua_getfield(L, LUA_REGISTRYINDEX, "_PRELOAD");
    lua_getfield(L, -1, query->name);
    query->found = !lua_isnil(L, -1) || !lua_isnil(L, -3);
    return 0;
}

int vm_check_module_name(const char *name)
{
    struct library_query query = {.name = name};
    if (strcmp(name, "dozor") == 0 || strncmp(name, "dozor.", 6) == 0)
        return ERR_EXIST;

    lua_State *L = luaL_newstate();
    if (!L)
        return ERR_NOMEM;
    int failed = lua_cpcall(L, find_library, &query);
    lua_close(L);

    if (failed)
        return ERR_NOMEM;
    if (query.found)
        return ERR_EXIST;
    return OK;
}
