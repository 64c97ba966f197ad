#include "vm/open.h"

#include "vm/hooks/interrupt.h"
#include "vm/lib/record.h"
#include "vm/lib/statement.h"
#include "vm/state/lib.h"
#include "vm/process/wait.h"

#define CORE_FIELDS 512 /* room for all fields of dozor.core, so that the table need not grow */

static void set_token(lua_State *L, const char *name, void *token)
{
    lua_pushlightuserdata(L, token);
    lua_setfield(L, -2, name);
}

void vm_open_core(lua_State *L)
{
    static const luaL_Reg *const lists[] = {
        lib_activity,   lib_address,     lib_behavior, lib_broadcast, lib_cluster, lib_crypto,   lib_encoding,
        lib_durable,    lib_environment, lib_error,    lib_events,    lib_tap,     lib_group,    lib_http,
        lib_io,         lib_json,        lib_link,     lib_log,       lib_message, lib_metrics,  lib_name,
        lib_output,     lib_process,     lib_program,  lib_release,   lib_sim,     lib_snapshot, lib_start,
        lib_supervisor, lib_timer,       lib_uv,       lib_wait,      lib_yield,   lib_trace,    lib_coverage,
        lib_profile,    lib_schema,
    };

    lua_createtable(L, 0, CORE_FIELDS);
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++)
        interrupt_wrap(L, lists[i]);
    interrupt_wrap(L, lib_error_hostless);

    /* These functions enter the core's section themselves, so they need no wrapper. */
    luaL_register(L, NULL, lib_message_inside);
    luaL_register(L, NULL, lib_wait_inside);
    lib_record_open(L);
    lib_statement_open(L);

    set_token(L, "WAIT", vm_wait_token());
    set_token(L, "NOREPLY", vm_noreply());
    set_token(L, "json_null", NULL);
}
