#include "vm/lib/environment.h"

#include <ctype.h>
#include <lj_bc.h>
#include <lj_frame.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "vm/state/lib.h"
#include "vm/state/state.h"

/* In the registry: a weak table that has the tables whose `user` an unset variable has set. */
#define UNSET_USERS "dozor.unset_users"
#define OWN_SOURCE  "=[dozor]"
#define MAX_CALLERS 4 /* how many frames, such as those of helpers, may pass a result on to `user` */

/* Whether the instructions after a call give its result a default, as in `f() or "app"`. */
static bool has_default(const BCIns *next)
{
    BCOp op = bc_op(next[0]);
    return (op == BC_IST || op == BC_ISTC) && bc_op(next[2]) == BC_KSTR; /* a jump lies between them */
}

static bool is_named_like_user(const char *name)
{
    char upper[128] = "";
    for (size_t i = 0; name[i] && i < sizeof upper - 1; i++)
        upper[i] = (char)toupper((unsigned char)name[i]);
    return strstr(upper, "USER") || strstr(upper, "RUN_AS") || strstr(upper, "OWNER");
}

static bool is_user_store(GCproto *proto, BCIns store)
{
    return bc_op(store) == BC_TSETS &&
           strcmp(strdata(gco2str(proto_kgc(proto, ~(ptrdiff_t)bc_c(store)))), "user") == 0;
}

/* Whether the register that gets a call's result is stored as `user`, before another call overwrites it. */
static bool reaches_user(GCproto *proto, const BCIns *next)
{
    BCReg result = bc_a(next[-1]);
    for (; next < proto_bc(proto) + proto->sizebc; next++) {
        BCOp op = bc_op(*next);
        if (op == BC_TSETS && bc_a(*next) == result)
            return is_user_store(proto, *next);
        if (op >= BC_CALLM && op <= BC_CALLT && bc_a(*next) <= result)
            return false;
    }
    return false;
}

static bool is_called_by_dozor(lua_State *L)
{
    lua_Debug caller;
    return lua_getstack(L, 1, &caller) && lua_getinfo(L, "S", &caller) &&
           strncmp(caller.source, OWN_SOURCE, strlen(OWN_SOURCE)) == 0;
}

/* Remembers a table whose `user` the caller is about to set, because a table forgets a nil when it grows. */
static void note_user(lua_State *L, const TValue *caller, BCIns store)
{
    const TValue *table = caller + 1 + bc_b(store);
    if (!tvistab(table))
        return;

    stack_push(L, table->u64);
    lua_pushboolean(L, true);
    lua_rawset(L, lua_upvalueindex(1));
}

/* Whether the running call's nil may become a `user`, to judge by its callers' code or the variable's name. */
static bool may_be_user(lua_State *L, const char *name)
{
    const TValue *frame = L->base - 1;
    for (int i = 0; i < MAX_CALLERS; i++) {
        if (frame_isvarg(frame))
            frame = frame_prevd(frame);
        if (!frame_islua(frame) && !frame_iscont(frame)) /* compiled code calls through a continuation */
            break;

        const BCIns *next = frame_islua(frame) ? frame_pc(frame) : frame_contpc(frame);
        frame = frame_prev(frame);
        if (!isluafunc(frame_func(frame)))
            break;

        GCproto *proto = funcproto(frame_func(frame));
        if (next <= proto_bc(proto) || next >= proto_bc(proto) + proto->sizebc)
            break;
        if (i == 0 && has_default(next))
            return false;
        if (i == 0 && is_user_store(proto, *next))
            note_user(L, frame, *next);
        if (reaches_user(proto, next))
            return true;
    }
    return is_named_like_user(name);
}

static void note_absence(struct vm_shared *shared, const char *name)
{
    /* relaxed: this only chooses the one thread that writes the name. */
    if (atomic_exchange_explicit(&shared->is_unset_user_claimed, true, memory_order_relaxed))
        return;

    (void)snprintf(shared->unset_user, sizeof shared->unset_user, "%s", name);
    /* release: pairs with the load in unset_user_variable. */
    atomic_store_explicit(&shared->has_unset_user, true, memory_order_release);
}

static int getenv_noting_absence(lua_State *L)
{
    const char *name = luaL_checkstring(L, 1);
    const char *value = getenv(name);
    if (!value && !is_called_by_dozor(L) && may_be_user(L, name))
        note_absence(vm_state(L)->shared, name);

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

/* unset_user_variable() -> the first unset variable that the code on this host may have used as a user */
static int unset_user_variable(lua_State *L)
{
    struct vm_shared *shared = vm_state(L)->shared;
    /* acquire: pairs with the store in note_absence. */
    bool is_known = atomic_load_explicit(&shared->has_unset_user, memory_order_acquire);
    lua_pushstring(L, is_known ? shared->unset_user : NULL);
    return 1;
}

/* is_root() -> whether this OS process runs as root */
static int is_root(lua_State *L)
{
    lua_pushboolean(L, geteuid() == 0);
    return 1;
}

const luaL_Reg lib_environment[] = {{"has_nil_user", has_nil_user},
                                    {"unset_user_variable", unset_user_variable},
                                    {"is_root", is_root},
                                    {NULL, NULL}};
