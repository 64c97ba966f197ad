/* events.c - Lua functions for the system processes, event types and hidden processes. */
#include "base/err.h"
#include "proc/request.h"
#include "vm/codec/function.h"
#include "vm/state/error.h"
#include "vm/codec/ident.h"
#include "vm/state/lib.h"
#include "vm/process/lib_wait.h"
#include "vm/process/start.h"
#include "vm/state/state.h"

/* system() -> the pid of the host's service process. */
static int system_pid(lua_State *L)
{
    vm_push_pid(L, vm_rt(L)->system);
    return 1;
}

/* events() -> the pid of the event hub. */
static int events_pid(lua_State *L)
{
    vm_push_pid(L, vm_rt(L)->events);
    return 1;
}

static int event_types(lua_State *L)
{
    static const char *const types[] = {EVENT_TYPES};
    lua_newtable(L);
    for (int i = 0; i < (int)(sizeof types / sizeof types[0]); i++) {
        lua_pushstring(L, types[i]);
        lua_rawseti(L, -2, i + 1);
    }
    return 1;
}

/* spawn_hidden(what), then result() -> pid. Spawns a function or a behaviour table on this worker. The
 * process is not listed by dozor.processes and does not keep the host running. */
static int spawn_hidden(lua_State *L)
{
    uint8_t term[VM_FUNCTION_TERM];
    struct spawn s = {.flags = SPAWN_HIDDEN, .timeout_ms = TIME_FOREVER};
    if (!lua_istable(L, 1))
        luaL_checktype(L, 1, LUA_TFUNCTION);
    vm_check_wait(L, "spawn");

    function_fill_spawn(L, 1, &s, term);
    return start_on_this_worker(L, spawn_hold(&s), 1);
}

/* launch_hidden(fn) is like spawn_hidden, but accepts only a function, and does not wait for the process to
 * start. A failed start is therefore not reported. */
static int launch_hidden(lua_State *L)
{
    uint8_t term[VM_FUNCTION_TERM];
    struct spawn s = {.flags = SPAWN_HIDDEN, .timeout_ms = TIME_FOREVER};
    luaL_checktype(L, 1, LUA_TFUNCTION);
    function_fill_spawn(L, 1, &s, term);

    struct thread *t = vm_thread(L);
    struct msg *m = spawn_hold(&s);
    struct pid pid = PID_NONE;
    int err = m ? spawn_send(t, t->index, &m, &pid) : ERR_NOMEM;
    msg_free(m);
    if (err)
        return vm_raise(L, err, "%s", err_text(err));

    function_spawning(L, pid, 1);
    return 0;
}

/* rank() -> "service" or "essential", or nothing if the running process may run user code */
static int rank(lua_State *L)
{
    enum rank own = process_rank(vm_self(L));
    lua_pushstring(L, own == RANK_ESSENTIAL ? "essential" : "service");
    return own >= RANK_SERVICE;
}

const luaL_Reg lib_events[] = {
    {"system", system_pid},
    {"events", events_pid},
    {"event_types", event_types},
    {"spawn_hidden", spawn_hidden},
    {"launch_hidden", launch_hidden},
    {"rank", rank},
    {NULL, NULL},
};
