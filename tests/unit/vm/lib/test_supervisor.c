/* test_supervisor.c - behaviour tables as references, and selectors by name. */
#include "../machine.h"
#include "supervisor/selectors.h"
#include "vm/state/state.h"

static void a_behaviour_table_travels_as_a_reference(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    if (luaL_dostring(L, "B = { init = print } R = core.behavior_reference(B)"))
        fail_msg("%s", lua_tostring(L, -1));
    lua_getglobal(L, "R");
    function_push_table(L, -1);
    lua_getglobal(L, "B");
    assert_true(lua_rawequal(L, -1, -2));
    lua_getglobal(L, "print");
    int top = lua_gettop(L);
    function_push_table(L, top);
    assert_int_equal(lua_gettop(L), top);
    lua_settop(L, 0);
    struct buf out;
    buf_init(&out);
    lua_getglobal(L, "R");
    encode_value(L, -1, "spec", ENCODE_FUNCTIONS, &out);
    assert_int_equal(out.data[0], 0xc7);
    assert_int_equal(out.data[out.len - 1], 't');
    assert_true(vm_function_push(L, out.data + 3, out.len - 3));
    lua_getglobal(L, "B");
    assert_true(lua_rawequal(L, -1, -2));
    lua_settop(L, 0);
    buf_fini(&out);
    machine_delete(m);
}

static void selector_name_can_be_registered_only_once(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct selectors selectors;
    struct sup_function found;
    selectors_init(&selectors);
    m->shared.selectors = &selectors;
    machine_run(
        m, "local function pick() return dozor.node() end\n"
           "dozor.selectors.register('pick', pick) dozor.selectors.register('pick', pick)\n"
           "wrong('name', 'different from the names of built-in and registered selectors', '\"pick\"', "
           "function() "
           "dozor.selectors.register('pick', print) end)\n"
           "wrong('name', 'a non-empty string', '\"\"', function() dozor.selectors.register('', "
           "pick) end)\n"
           "wrong('selector', 'a function', 'a table', function() dozor.selectors.register('p', {}) end)\n"
           "assert(not pcall(core.register_selector, 'p', {})) assert(not pcall(core.register_selector, nil, "
           "pick))\n"
           "eq(core.register_selector('pick', print), false)\n"
           "\n");
    assert_true(selectors_find(&selectors, "pick", 4, &found));
    assert_int_equal(found.worker, 1);
    assert_int_equal(found.kind, 'f');
    assert_false(selectors_find(&selectors, "p", 1, &found));
    lua_gc(vm_main(machine_vm(m, 1)), LUA_GCCOLLECT, 0);
    machine_run(m, "collectgarbage()");
    machine_delete(m);
    selectors_fini(&selectors);
}

static void selector_registration_succeeds_without_a_registry(void **state)
{
    (void)state;
    machine_test(
        "eq(core.register_selector('any', print), true) eq(core.register_selector('any', type), true)\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_behaviour_table_travels_as_a_reference),
        cmocka_unit_test(selector_name_can_be_registered_only_once),
        cmocka_unit_test(selector_registration_succeeds_without_a_registry),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
