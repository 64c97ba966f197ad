/* test_start_spawns.c - what a start function has spawned ends with it, unless it returns. */
#include "../machine.h"

/* Runs the global function F as a start function. */
static void start(struct machine *m, const char *code)
{
    uint8_t term[3 + VM_FUNCTION_BYTES] = {0xc7, VM_FUNCTION_BYTES, EXT_FUNCTION};
    lua_State *L = vm_main(machine_vm(m, 1));
    if (luaL_dostring(L, code))
        fail_msg("%s", lua_tostring(L, -1));
    lua_getglobal(L, "F");
    vm_function_ref(L, -1, term + 3);
    lua_pop(L, 1);
    struct spawn s = {.what = SPAWN_START, .function = term, .function_len = sizeof term};
    struct msg *msg = spawn_pack(&m->rt.nodes, &s);
    assert_int_equal(spawn_send(&m->sched.workers[1]->thread, 1, &msg, NULL), 0);
    machine_settle(m);
}

#define SPAWNS_FIVE                                                                                          \
    "function F() for i = 1, 5 do dozor.spawn(function() dozor.sleep 'infinity' end, nil, { name = 'p' .. "  \
    "i "                                                                                                     \
    "}) end "

static void spawned_processes_end_when_the_start_function_raises(void **state)
{
    struct machine *m = machine_new();
    (void)state;
    start(m, SPAWNS_FIVE "error 'no' end");
    machine_run(m, "for i = 1, 5 do eq(dozor.whereis('p' .. i), nil) end");
    machine_delete(m);
}

static void spawned_processes_survive_when_the_start_function_returns(void **state)
{
    struct machine *m = machine_new();
    (void)state;
    start(m, SPAWNS_FIVE "return 1 end");
    machine_run(m, "for i = 1, 5 do dozor.kill(assert(dozor.whereis('p' .. i))) end");
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(spawned_processes_end_when_the_start_function_raises),
        cmocka_unit_test(spawned_processes_survive_when_the_start_function_returns),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
