/* lib.h - the C functions of `require "dozor.core"`. Each file exports a list, and open.c merges the lists.
 * All functions run on the thread of the Lua state and report errors by raising. lua/dozor/_meta/core.lua
 * declares them for Lua code.
 *
 * A C function that waits must return the result of wait_park or of a function in lib_wait.h. The function's
 * Lua wrapper then calls core.result(). That call returns the decoded reply, or raises an error if the reply
 * is an error table:
 *
 *     function M.children(sup)  core.request(sup, REQ_CHILDREN, nil)  return core.result()  end
 *
 * core.request(dest, code, value [, timeout_ms [, functions]]) can send any REQUEST listed in
 * proc/request.h. */
#ifndef VM_STATE_LIB_H
#define VM_STATE_LIB_H

#include <lauxlib.h>

extern const luaL_Reg lib_activity[], lib_address[], lib_behavior[], lib_broadcast[], lib_cluster[],
    lib_crypto[], lib_durable[], lib_environment[], lib_error[], lib_events[], lib_tap[], lib_group[],
    lib_http[], lib_io[], lib_json[], lib_link[], lib_log[], lib_message[], lib_metrics[], lib_name[],
    lib_output[], lib_process[], lib_program[], lib_release[], lib_sim[], lib_snapshot[], lib_start[],
    lib_supervisor[], lib_timer[], lib_trace[], lib_uv[], lib_wait[], lib_yield[], lib_coverage[],
    lib_profile[], lib_schema[];

/* The functions that need no host, and which commands and the store's agent therefore have too. */
extern const luaL_Reg lib_encoding[], lib_error_hostless[];

/* Defines a wrapper that runs the given function inside the core's section (sched/section.h). interrupt_wrap
 * does the same for all other functions, but uses an indirect call. The indirect call costs 2 % of the time
 * per message. */
#define INSIDE_FUNCTION(name)                                                                                \
    static int inside_##name(lua_State *L)                                                                   \
    {                                                                                                        \
        INSIDE(&worker_of_thread(vm_state(L)->thread)->section);                                             \
        return name(L);                                                                                      \
    }
extern const luaL_Reg lib_message_inside[], lib_wait_inside[];

#endif
