/* test_open.c - the table of primitives: all that lua/dozor calls is in it, and nothing is there twice. */
#include "machine.h"
#include "vm/state/embed.h"
#include "vm/open.h"

static void every_primitive_that_the_library_calls_exists(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    int modules = 0;
    lua_newtable(L);
    for (const struct embedded *e = embedded_sources; e->name; e++) {
        if (strncmp(e->name, "dozor.", 6) != 0)
            continue;
        lua_pushlstring(L, (const char *)e->data, e->len);
        lua_setfield(L, -2, e->name);
        modules++;
    }
    lua_setglobal(L, "SOURCES");
    assert_true(modules > 10);
    machine_run(
        m,
        "local calls, settings = 0, { simulated = true, script_dir = true, store = true, agent = true,\n"
        "  store_prefix = true, configured_start = true, configured_nodes = true,\n"
        "  next = true, prepare = true,\n"
        "  record_to_json = true, record_from_json = true } -- only the agent has these two\n"
        "for module, source in pairs(SOURCES) do\n"
        "  source = source:gsub('dozor%.core%.', '') -- the types in annotations\n"
        "  for name in source:gmatch('%f[%w_]core%.([%w_]+)') do\n"
        "    if core[name] == nil and not settings[name] then error(module .. ' calls core.' .. name) end\n"
        "    calls = calls + 1\n"
        "  end\n"
        "end\n"
        "assert(calls > 50, calls)\n"
        "\n");
    machine_delete(m);
}

static void a_fresh_table_has_functions_and_three_tokens(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    vm_open_core(L);
    assert_int_equal(lua_gettop(L), 1);
    lua_setglobal(L, "FRESH");
    machine_run(m,
                "local tokens = {}\n"
                "for name, value in pairs(FRESH) do\n"
                "  if type(value) == 'userdata' then tokens[#tokens + 1] = name\n"
                "  else eq(type(value), 'function') end\n"
                "  if name ~= 'prepare' then eq(type(core[name]), type(value)) end -- boot.lua has taken it\n"
                "end\n"
                "table.sort(tokens) eq(tokens, { 'NOREPLY', 'WAIT', 'json_null' })\n"
                "\n");
    machine_delete(m);
}

static void link_and_monitor_fail_outside_a_process(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    if (luaL_dostring(L, "for _, f in ipairs { core.link, core.unlink, core.monitor, core.demonitor, "
                         "core.trap_exit, core.kill } do\n"
                         "  fails('noproc', f, true)\n"
                         "end\n"
                         "\n"))
        fail_msg("%s", lua_tostring(L, -1));
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_primitive_that_the_library_calls_exists),
        cmocka_unit_test(a_fresh_table_has_functions_and_three_tokens),
        cmocka_unit_test(link_and_monitor_fail_outside_a_process),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
