/* test_start.c - spawn messages that a script cannot send. tests/spec/spawn_spec.lua tests the rest. */
#include "../machine.h"
#include "vm/state/state.h"

/* Sends the SPAWN as nobody; the machine comes to rest. */
static struct pid spawn(struct machine *m, struct spawn *s)
{
    struct pid pid;
    struct msg *msg = spawn_pack(&m->rt.nodes, s);
    assert_int_equal(spawn_send(&m->sched.workers[1]->thread, 1, &msg, &pid), 0);
    machine_settle(m);
    return pid;
}

static void released_function_is_not_run(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    uint8_t term[3 + VM_FUNCTION_BYTES] = {0xc7, VM_FUNCTION_BYTES, EXT_FUNCTION};
    lua_State *L = vm_main(machine_vm(m, 1));
    lua_newtable(L);
    vm_function_ref(L, -1, term + 3);
    lua_pop(L, 1);
    lua_gc(L, LUA_GCCOLLECT, 0);
    struct spawn s = {.what = SPAWN_TABLE, .function = term, .function_len = sizeof term};
    spawn(m, &s);
    s.what = SPAWN_FUNCTION;
    spawn(m, &s);
    s.what = SPAWN_START;
    spawn(m, &s);
    s.function_len = 2;
    spawn(m, &s);
    assert_int_equal(atomic_load(&m->rt.table.count), 0);
    machine_delete(m);
}

static void worker_without_a_lua_state_refuses_spawns(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct thread *system = &m->sched.workers[0]->thread;
    struct spawn s = {.what = SPAWN_BEHAVIOR, .name = {"cache", 5}};
    struct msg *msg = spawn_pack(&m->rt.nodes, &s);
    assert_int_equal(spawn_send(system, THREAD_SYSTEM, &msg, NULL), 0);
    machine_settle(m);
    assert_int_equal(atomic_load(&m->rt.table.count), 0);
    machine_delete(m);
}

static void start_function_runs_once_and_its_process_exits(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    uint8_t term[3 + VM_FUNCTION_BYTES] = {0xc7, VM_FUNCTION_BYTES, EXT_FUNCTION};
    lua_State *L = vm_main(machine_vm(m, 1));
    if (luaL_dostring(L, "RAN = 0 function F() RAN = RAN + 1 return 'the answer' end"))
        fail_msg("%s", lua_tostring(L, -1));
    lua_getglobal(L, "F");
    vm_function_ref(L, -1, term + 3);
    lua_pop(L, 1);
    struct spawn s = {.what = SPAWN_START, .function = term, .function_len = sizeof term};
    struct pid pid = spawn(m, &s);
    assert_null(table_find(&m->rt.table, pid));
    machine_run(m, "eq(RAN, 1)");
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(released_function_is_not_run),
        cmocka_unit_test(worker_without_a_lua_state_refuses_spawns),
        cmocka_unit_test(start_function_runs_once_and_its_process_exits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
