/* lib_supervisor.c - supervisors and selectors.
 * A spec is plain data but for its functions, which are written as references. */
#include <string.h>

#include "base/err.h"
#include "supervisor/selectors.h"
#include "vm/encode.h"
#include "vm/error.h"
#include "vm/function.h"
#include "vm/lib.h"
#include "vm/lib_wait.h"
#include "vm/start.h"
#include "vm/state.h"

/* spawn_supervisor(spec): the answer is the pid, or what hindered the start. */
static int spawn_supervisor(lua_State *L)
{
    vm_check_wait(L, "supervisor.start");
    struct msg *spec = encode_message(L, vm_thread(L), 1, "spec", ENCODE_FUNCTIONS, MSG_SEND);
    struct spawn s = {
        .what = SPAWN_SUPERVISOR, .timeout_ms = TIME_FOREVER, .spec = spec->data, .spec_len = spec->len};
    struct msg *m = spawn_hold(&s);
    msg_free(spec);
    return start_on_this_worker(L, m);
}

/* register_selector(name, fn) -> true, or false when the name is taken by another function. */
static int register_selector(lua_State *L)
{
    size_t len;
    uint8_t bytes[VM_FUNCTION_BYTES];
    const char *name = luaL_checklstring(L, 1, &len);
    struct selectors *selectors = vm_shared_of(L)->selectors;
    luaL_checktype(L, 2, LUA_TFUNCTION);
    vm_function_ref(L, 2, bytes);
    struct sup_function function = function_parse(bytes);
    int err = selectors ? selectors_register(selectors, name, len, &function) : OK;
    if (err && err != ERR_EXIST)
        return vm_raise(L, err, "%s", err_text(err));
    if (!err) { /* names of selectors are never taken back */
        lua_pushvalue(L, 2);
        luaL_ref(L, LUA_REGISTRYINDEX);
    }
    lua_pushboolean(L, err == OK);
    return 1;
}

const luaL_Reg lib_supervisor[] = {
    {"spawn_supervisor", spawn_supervisor},
    {"behavior_reference", function_for_table},
    {"register_selector", register_selector},
    {NULL, NULL},
};
