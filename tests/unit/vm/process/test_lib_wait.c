/* test_lib_wait.c - timeouts, wake-ups, and waits outside a process. tests/spec/waits_spec.lua tests the
 * rest. */
#include "../machine.h"

static void timeout_fires_once_and_timely_messages_are_kept(void **state)
{
    (void)state;
    machine_test("local me = dozor.self()\n"
                 "local t = dozor.now()\n"
                 "eq({ dozor.receive(30) }, { [2] = 'timeout' }) eq(dozor.now() - t, 30)\n"
                 "dozor.send_after(10, me, 'in time') eq(dozor.receive('infinity'), 'in time')\n"
                 "t = dozor.now() dozor.sleep(0) eq(dozor.now() - t < 2, true)\n"
                 "fails('timeout', dozor.await, function() end, 0)\n");
}

static void event_wakes_only_its_waiter(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "dozor.spawn(function() core.await_park(core.await_token()) core.result() GOT = true end, "
                   "nil, { name = 'p' })\n"
                   "dozor.spawn(function() dozor.sleep('infinity') end, nil, { name = 'q' }) dozor.sleep(1)");
    struct vm *vm = machine_vm(m, 1);
    struct pid p = names_whereis(&m->rt.names, "p", 1), q = names_whereis(&m->rt.names, "q", 1);
    uint64_t token = ((struct co *)table_find(&m->rt.table, p)->proc->kind_data)->token;
    vm_wake(vm, p, token + 1);
    vm_wake(machine_vm(m, 2), p, token);
    vm_wake(vm, q, token);
    vm_wake(vm, (struct pid){0, 4000, 1}, token);
    machine_settle(m);
    assert_non_null(table_find(&m->rt.table, p)->proc->wait);
    vm_wake(vm, p, token);
    machine_settle(m);
    machine_run(m, "eq(GOT, true) eq(dozor.whereis('p'), nil) eq(dozor.info('q').status, 'waiting')");
    machine_delete(m);
}

static void waiting_fails_outside_a_process(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    if (luaL_dostring(
            L, "for _, name in ipairs { 'sleep', 'call', 'wait_message', 'await_token', 'await_park', "
               "'spawn' } do\n"
               "  local e = fails('cannot_wait', core[name], 1)\n"
               "  assert(e.message:find('was not called from a process'), e.message)\n"
               "end\n"
               "for _, name in ipairs { 'receive', 'take', 'look', 'result', 'received', 'take_seen' } do\n"
               "  local ok, e = pcall(core[name], 1)\n"
               "  assert(not ok and (e.code == 'noproc' or e.code == 'cannot_wait'), name)\n"
               "end\n"
               "\n"))
        fail_msg("%s", lua_tostring(L, -1));
    machine_delete(m);
}

static void look_skips_messages_without_its_word_and_reports_how_far_it_came(void **state)
{
    (void)state;
    machine_test("for i = 1, 3 do dozor.send(dozor.self(), { tag = 'other', n = i }) end\n"
                 "local found, _, at, number = core.look(nil, nil, 'wanted')\n"
                 "eq(found, false)\n"
                 "dozor.send(dozor.self(), { tag = 'other', n = 4 })\n"
                 "eq(select(2, core.look(at, number)).n, 4)\n"
                 "eq(select(2, core.look(nil, nil, 'other')).n, 1)");
}

static void receive_by_fields_marks_the_messages_that_it_has_ruled_out(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(
        m,
        "dozor.spawn(function()\n"
        "  for _, tag in ipairs { 'a', 'b', 'wanted', 'c' } do dozor.send(dozor.self(), { tag = tag }) end\n"
        "  for _ = 1, 2 do dozor.receive(0, { tag = 'wanted' }) end\n"
        "  dozor.sleep('infinity')\n"
        "end, nil, { name = 'p' }) dozor.sleep(1)");

    const struct mailbox *box = &table_find(&m->rt.table, names_whereis(&m->rt.names, "p", 1))->proc->mail;
    assert_non_null(box->tail);
    assert_ptr_equal(box->ruled_out, box->tail);
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(timeout_fires_once_and_timely_messages_are_kept),
        cmocka_unit_test(event_wakes_only_its_waiter),
        cmocka_unit_test(waiting_fails_outside_a_process),
        cmocka_unit_test(look_skips_messages_without_its_word_and_reports_how_far_it_came),
        cmocka_unit_test(receive_by_fields_marks_the_messages_that_it_has_ruled_out),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
