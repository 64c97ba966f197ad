#include "vm/hooks/frames.h"

#include "vm/state/state.h"
#include "vm/state/traceback.h"

/* Some standard functions, such as table.remove, are written in Lua. They have no line numbers. */
static bool has_source(const GCfunc *fn)
{
    return isluafunc(fn) && funcproto(fn)->firstline != ~(BCLine)0;
}

enum running_code frames_running_code(lua_State *L)
{
    const struct vm *vm = G(L)->allocd;
    lua_Debug frame;
    for (int level = 0; lua_getstack(L, level, &frame); level++) {
        lua_getinfo(L, "f", &frame);
        lua_rawgeti(L, LUA_REGISTRYINDEX, vm->body);
        const GCfunc *fn = lua_topointer(L, -2), *body = lua_topointer(L, -1);
        lua_pop(L, 2);

        if (fn == body)
            return CODE_MAIN_LOOP;
        if (!has_source(fn))
            continue;

        frame.source = proto_chunknamestr(funcproto(fn));
        return traceback_is_ours(&frame) ? CODE_DOZOR : CODE_USER;
    }
    return CODE_DOZOR;
}
