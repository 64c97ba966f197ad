/* embed.c - a build tool that runs embed.lua with the same LuaJIT that dozor is linked with. */
#include <lauxlib.h>
#include <lualib.h>
#include <stdio.h>

int main(int argc, char **argv)
{
    lua_State *L = luaL_newstate();
    if (!L || argc < 2)
        return 1;
    luaL_openlibs(L);

    int err = luaL_loadfile(L, argv[1]);
    for (int i = 2; i < argc && !err; i++)
        lua_pushstring(L, argv[i]);
    err = err ? err : lua_pcall(L, argc - 2, 0, 0);
    if (err)
        fprintf(stderr, "embed: %s\n", lua_tostring(L, -1));

    lua_close(L);
    return err ? 1 : 0;
}
