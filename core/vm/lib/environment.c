#include "vm/lib/environment.h"

#include <lj_bc.h>
#include <lj_frame.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "vm/state/lib.h"
#include "vm/state/state.h"

/* In the registry: a weak table that has the tables whose `user` an unset variable has set. */
#define UNSET_USERS "dozor.unset_users"
#define OWN_SOURCE  "=[dozor]"

/* Whether the instructions after a call test or compare its result, as in `f() or 80`. `f() or nil` does not
 * count. */
static bool is_test(const BCIns *next)
{
    BCOp op = bc_op(next[0]);
    if (op == BC_IST || op == BC_ISTC) /* a jump follows, and then the alternative */
        return bc_op(next[2]) != BC_KPRI || bc_d(next[2]) != 0;
    return op <= BC_ISF; /* the comparisons and tests come first */
}

static bool is_called_by_dozor(lua_State *L)
{
    lua_Debug caller;
    return lua_getstack(L, 1, &caller) && lua_getinfo(L, "S", &caller) &&
           strncmp(caller.source, OWN_SOURCE, strlen(OWN_SOURCE)) == 0;
}

/* Remembers a table whose `user` the caller is about to set, because a table forgets a nil when it grows. */
static void note_user(lua_State *L, const TValue *frame, BCIns store)
{
    const TValue *caller = frame_prevl(frame);
    const TValue *table = caller + 1 + bc_b(store);
    GCobj *key = proto_kgc(funcproto(frame_func(caller)), ~(ptrdiff_t)bc_c(store));
    if (!tvistab(table) || strcmp(strdata(gco2str(key)), "user") != 0)
        return;

    stack_push(L, table->u64);
    lua_pushboolean(L, true);
    lua_rawset(L, lua_upvalueindex(1));
}

static void note_absence(lua_State *L)
{
    const TValue *frame = L->base - 1; /* a call from compiled code has a continuation's frame */
    const BCIns *next = frame_islua(frame)    ? frame_pc(frame)
                        : frame_iscont(frame) ? frame_contpc(frame)
                                              : NULL;
    if (next && is_test(next))
        return;

    /* relaxed: a spec reaches another thread only in a message, which orders this write. */
    atomic_store_explicit(&vm_state(L)->shared->has_unset_variable, true, memory_order_relaxed);
    if (frame_islua(frame) && bc_op(*next) == BC_TSETS)
        note_user(L, frame, *next);
}

static int getenv_noting_absence(lua_State *L)
{
    const char *value = getenv(luaL_checkstring(L, 1));
    if (!value && !is_called_by_dozor(L))
        note_absence(L);

    lua_pushstring(L, value);
    return 1;
}

void environment_wrap_getenv(lua_State *L)
{
    lua_getglobal(L, "os");
    luaL_newmetatable(L, UNSET_USERS);
    lua_pushliteral(L, "k");
    lua_setfield(L, -2, "__mode");
    lua_pushvalue(L, -1);
    lua_setmetatable(L, -2);

    lua_pushcclosure(L, getenv_noting_absence, 1);
    lua_setfield(L, -2, "getenv");
    lua_pop(L, 1);
}

/* has_nil_user(table) -> whether the table was given `user = nil` */
static int has_nil_user(lua_State *L)
{
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_settop(L, 1);
    lua_pushliteral(L, "user");
    lua_getfield(L, LUA_REGISTRYINDEX, UNSET_USERS);
    lua_pushvalue(L, 1);
    lua_rawget(L, -2);

    const TValue *value = lj_tab_getstr(tabV(L->base), stack_string(L, 2));
    lua_pushboolean(L, value ? tvisnil(value) : lua_toboolean(L, -1));
    return 1;
}

/* has_unset_variable() -> whether the user's code on this host has taken nil from os.getenv without a test */
static int has_unset_variable(lua_State *L)
{
    lua_pushboolean(L, atomic_load_explicit(&vm_state(L)->shared->has_unset_variable, memory_order_relaxed));
    return 1;
}

/* is_root() -> whether this OS process runs as root */
static int is_root(lua_State *L)
{
    lua_pushboolean(L, geteuid() == 0);
    return 1;
}

const luaL_Reg lib_environment[] = {{"has_nil_user", has_nil_user},
                                    {"has_unset_variable", has_unset_variable},
                                    {"is_root", is_root},
                                    {NULL, NULL}};
