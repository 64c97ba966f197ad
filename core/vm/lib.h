/* lib.h - the functions that Lua calls, `require "dozor.core"`: a list for each file that has some, which open.c joins. All run
 * on the state's own thread and raise what is wrong.
 *
 * A function that waits ends with `return wait_park(L)` or with what one of the functions of lib_wait.h returned. The Lua function
 * around it then calls core.result(), which returns the decoded answer or raises its error table:
 *
 *     function M.children(sup)  core.request(sup, REQ_CHILDREN, nil)  return core.result()  end
 *
 * core.request(dest, code, value [, timeout_ms [, functions]]) serves every REQUEST of proc/request.h. */
#ifndef VM_LIB_H
#define VM_LIB_H

#include <lauxlib.h>

extern const luaL_Reg lib_address[], lib_behavior[], lib_cluster[], lib_durable[], lib_error[], lib_events[],
    lib_io[], lib_json[], lib_link[], lib_log[], lib_message[], lib_metrics[], lib_name[], lib_output[],
    lib_process[], lib_program[], lib_release[], lib_sim[], lib_start[], lib_supervisor[], lib_timer[],
    lib_uv[], lib_wait[], lib_yield[];

/* Defines a function that runs the given one inside the core's section. interrupt_wrap does that for all others, by way
 * of a call through a pointer, which takes 2 % of the time of a message. */
#define INSIDE_FUNCTION(name)                                                                                \
    static int inside_##name(lua_State *L)                                                                   \
    {                                                                                                        \
        INSIDE(&worker_of_thread(vm_state(L)->thread)->section);                                             \
        return name(L);                                                                                      \
    }
extern const luaL_Reg lib_message_inside[], lib_wait_inside[];

#endif
