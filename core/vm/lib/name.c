/* name.c - Lua functions for locally registered names. */
#include "base/err.h"
#include "proc/names.h"
#include "proc/vacancy.h"
#include "vm/codec/encode.h"
#include "vm/state/error.h"
#include "vm/codec/ident.h"
#include "vm/state/lib.h"
#include "vm/lib/name.h"
#include "vm/state/state.h"

static const char *check_name(lua_State *L, int idx, const char *argument, size_t *len)
{
    const char *name = vm_check_string(L, idx, argument, len);
    if (*len == 0 || *len > NAME_BYTES_MAX || name[0] == '<')
        vm_raise_argument(L, argument, "a string of 1 to 255 bytes that does not start with \"<\"", idx);
    return name;
}

static int register_(lua_State *L)
{
    size_t len;
    struct pid owner = PID_NONE;
    struct rt *rt = vm_rt(L);
    const char *name = check_name(L, 1, "name", &len);
    struct pid pid = vm_self(L)->pid;
    if (!ident_known(vm_state(L), L, 2, &pid) && !lua_isnoneornil(L, 2))
        pid = vm_check_pid(L, 2);
    if (!nodes_is_self(&rt->nodes, pid.node))
        return vm_raise_argument(L, "pid", "a pid on this node", 2);

    int err = vacancy_register(vm_thread(L), name, len, pid, &owner);
    if (!err)
        return 0;

    vm_push_error(L, err,
                  err == ERR_NAMETAKEN ? "the name %s is already registered"
                                       : "cannot register %s: no such process",
                  name);
    lua_pushvalue(L, 1);
    lua_setfield(L, -2, "name");
    vm_push_pid(L, owner);
    lua_setfield(L, -2, "owner");
    return lua_error(L);
}

/* check_name(name, argument): raises bad_argument unless the name is valid for registration. */
static int check(lua_State *L)
{
    size_t len;
    check_name(L, 1, luaL_checkstring(L, 2), &len);
    return 0;
}

static int unregister(lua_State *L)
{
    size_t len;
    const char *name = check_name(L, 1, "name", &len);
    lua_pushboolean(L, names_unregister(&vm_rt(L)->names, name, len));
    return 1;
}

static int whereis(lua_State *L)
{
    size_t len;
    const char *name = check_name(L, 1, "name", &len);
    vm_push_pid(L, names_whereis(&vm_rt(L)->names, name, len));
    return 1;
}

void name_list_add(struct name_list *names, const char *name, size_t len)
{
    if (!names->err)
        names->err = buf_append_u16(names->buf, (uint16_t)len);
    if (!names->err)
        names->err = buf_append(names->buf, name, len);
}

int name_list_push(lua_State *L, const struct name_list *names)
{
    int n = 0;
    if (names->err)
        return vm_raise(L, names->err, "%s", err_text(names->err));

    lua_newtable(L);
    for (size_t at = 0; at < names->buf->len;) {
        size_t len = (size_t)names->buf->data[at] << 8 | names->buf->data[at + 1];
        lua_pushlstring(L, (const char *)names->buf->data + at + 2, len);
        lua_rawseti(L, -2, ++n);
        at += 2 + len;
    }
    return 1;
}

static void collect(void *names, const char *name, size_t len, struct pid pid)
{
    (void)pid;
    if (len == 0 || name[0] != '$') /* names that start with '$' are internal */
        name_list_add(names, name, len);
}

static int registered(lua_State *L)
{
    struct name_list names = {.buf = encode_scratch(vm_state(L))};
    names_each(&vm_rt(L)->names, collect, &names);
    return name_list_push(L, &names);
}

const luaL_Reg lib_name[] = {
    {"register", register_},    {"unregister", unregister}, {"whereis", whereis},
    {"registered", registered}, {"check_name", check},      {NULL, NULL},
};
