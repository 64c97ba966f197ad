/* test_ident.c - what a text, a name and a time mean as an argument; the caches never change that. */
#include "../machine.h"
#include "vm/state/state.h"

static void pid_and_ref_strings_are_recognized_by_their_bytes(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    struct pid pid;
    struct ref ref;
    static const char *const neither[] = {"",
                                          "<",
                                          "<>",
                                          "<local@127.0.0.1:0/1.2>",
                                          "<local@127.0.0.1:0/1.2.3",
                                          "name",
                                          "local@127.0.0.1:0/1.2.3>",
                                          "<ref >",
                                          "<ref local@127.0.0.1:0/1.2.3>"};
    for (size_t i = 0; i < sizeof neither / sizeof neither[0]; i++) {
        lua_pushstring(L, neither[i]);
        assert_false(vm_to_pid(L, -1, &pid));
        assert_false(vm_to_ref(L, -1, &ref));
        assert_int_equal(ident_ext(machine_vm(m, 1), neither[i], strlen(neither[i])), 0);
    }
    lua_pushnumber(L, 5);
    assert_false(vm_to_pid(L, -1, &pid));
    assert_false(vm_to_ref(L, -1, &ref));
    lua_settop(L, 0);
    for (int round = 0; round < 3; round++) { /* the second is answered from the cache */
        lua_pushliteral(L, "<b@127.0.0.1:4000/5.6.7>");
        assert_true(vm_to_pid(L, -1, &pid));
        assert_int_equal(pid.slot, 6);
        assert_int_equal(pid.gen, 7);
        assert_false(vm_to_ref(L, -1, &ref));
        lua_pushliteral(L, "<ref b@127.0.0.1:4000/5.6.7.8>");
        assert_true(vm_to_ref(L, -1, &ref));
        assert_int_equal(ref.num, 8);
        assert_false(vm_to_pid(L, -1, &pid));
        lua_settop(L, 0);
    }
    machine_delete(m);
}

static void strings_too_long_for_the_cache_resolve_identically(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    struct pid pid;
    struct ref ref;
    char host[200], text[400];
    memset(host, 'h', sizeof host - 1);
    host[sizeof host - 1] = '\0';
    snprintf(text, sizeof text, "b@%s:4000", host);
    machine_meet(m, text);
    snprintf(text, sizeof text, "<b@%s:4000/5.6.7>", host);
    lua_pushstring(L, text);
    assert_true(vm_to_pid(L, -1, &pid));
    assert_false(vm_to_ref(L, -1, &ref));
    assert_int_equal(ident_ext(machine_vm(m, 1), text, strlen(text)), EXT_PID);
    vm_push_pid(L, pid);
    assert_true(lua_rawequal(L, -1, -2));
    snprintf(text, sizeof text, "<ref b@%s:4000/5.6.7.8>", host);
    lua_pushstring(L, text);
    assert_true(vm_to_ref(L, -1, &ref));
    assert_false(vm_to_pid(L, -1, &pid));
    assert_int_equal(ident_ext(machine_vm(m, 1), text, strlen(text)), EXT_REF);
    vm_push_ref(L, ref);
    assert_true(lua_rawequal(L, -1, -2));
    lua_settop(L, 0);
    machine_delete(m);
}

static void pid_is_pushed_as_a_string_and_no_pid_as_nil(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    struct pid pid, same;
    vm_push_pid(L, PID_NONE);
    assert_true(lua_isnil(L, -1));
    lua_pushliteral(L, "<b@127.0.0.1:4000/5.6.7>");
    assert_true(vm_to_pid(L, -1, &pid));
    for (uint32_t i = 0; i < 600; i++) { /* more than the cache has places */
        same = (struct pid){pid.node, i + 1, 7};
        vm_push_pid(L, same);
        struct pid back;
        assert_true(vm_to_pid(L, -1, &back) && pid_eq(back, same));
        lua_pop(L, 1);
    }
    lua_settop(L, 0);
    machine_delete(m);
}

static void destination_stays_cached_until_evicted(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct vm *vm = machine_vm(m, 1);
    lua_State *L = vm_main(vm);
    struct pid pid, known = PID_NONE;
    lua_pushliteral(L, "<b@127.0.0.1:4000/5.6.7>");
    assert_false(ident_known(vm, L, 1, &known));
    assert_true(vm_to_pid(L, 1, &pid));
    ident_learn(vm, L, 1, pid);
    assert_true(ident_known(vm, L, 1, &known));
    assert_true(pid_eq(pid, known));
    lua_pushliteral(L, "a name");
    ident_learn(vm, L, 2, pid); /* names are not learnt */
    assert_false(ident_known(vm, L, 2, &known));
    lua_pushnumber(L, 1);
    ident_learn(vm, L, 3, pid);
    assert_false(ident_known(vm, L, 3, &known));
    lua_newtable(L);
    ident_learn(vm, L, 4, pid);
    assert_false(ident_known(vm, L, 4, &known));
    lua_settop(L, 0);
    machine_delete(m);
}

static void pid_of_an_unknown_host_stays_a_string_until_the_host_is_known(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct vm *vm = machine_vm(m, 1);
    lua_State *L = vm_main(vm);
    static const char text[] = "<c@127.0.0.1:4000/6.6.7>";
    struct pid pid, known;
    uint32_t host;
    lua_pushstring(L, text);
    assert_int_equal(ident_ext(vm, text, sizeof text - 1), 0);
    assert_true(vm_to_pid(L, 1, &pid));
    assert_int_equal(pid.node, NODE_UNKNOWN);
    ident_learn(vm, L, 1, pid);
    assert_false(ident_known(vm, L, 1, &known));
    assert_int_equal(nodes_learn(&m->rt.nodes, 6, "c@127.0.0.1:4000", 16, &host), 0);
    assert_int_equal(ident_ext(vm, text, sizeof text - 1), EXT_PID);
    assert_true(vm_to_pid(L, 1, &pid));
    assert_int_equal(nodes_resolve(&m->rt.nodes, pid.node), host);
    lua_settop(L, 0);
    machine_delete(m);
}

static void a_time_is_a_number_infinity_or_absent(void **state)
{
    (void)state;
    machine_test("local t = dozor.now()\n"
                 "dozor.sleep(0.5) eq(dozor.now() - t < 2, true)\n"
                 "for _, forever in ipairs { 'infinity', math.huge, 1e300, 9.3e12 } do\n"
                 "  local pid = dozor.spawn(function() dozor.sleep(forever) end) dozor.sleep(100)\n"
                 "  eq(dozor.alive(pid), true) dozor.kill(pid)\n"
                 "end\n"
                 "local expected = 'milliseconds (a number >= 0) or \"infinity\"'\n"
                 "wrong('ms', expected, '\"Infinity\"', function() dozor.sleep('Infinity') end)\n"
                 "wrong('ms', expected, '\"5\"', function() dozor.sleep('5') end)\n"
                 "wrong('ms', expected, '-1', function() dozor.sleep(-1) end)\n"
                 "fails('bad_argument', dozor.sleep, 0/0)\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(pid_and_ref_strings_are_recognized_by_their_bytes),
        cmocka_unit_test(strings_too_long_for_the_cache_resolve_identically),
        cmocka_unit_test(pid_is_pushed_as_a_string_and_no_pid_as_nil),
        cmocka_unit_test(destination_stays_cached_until_evicted),
        cmocka_unit_test(pid_of_an_unknown_host_stays_a_string_until_the_host_is_known),
        cmocka_unit_test(a_time_is_a_number_infinity_or_absent),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
