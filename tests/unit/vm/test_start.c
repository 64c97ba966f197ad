/* test_start.c - the first turn of a process: its behaviour, its name, init, and the answer to who asked. */
#include "machine.h"
#include "vm/state.h"

static void init_may_refuse_and_time_out(void **state)
{
    (void)state;
    machine_test("local e = fails('init_failed', dozor.spawn, { init = function() error('no') end })\n"
                 "eq(e.reason.code, 'error') assert(e.reason.message:find('no'))\n"
                 "e = fails('init_failed', dozor.spawn, { init = function() dozor.exit('gone') end })\n"
                 "eq(e.reason, 'gone')\n"
                 "local slow\n"
                 "fails('timeout', dozor.spawn, { init = function() slow = dozor.self() dozor.sleep(1000) "
                 "end }, nil,\n"
                 "  { timeout_ms = 50, name = 'slow' })\n"
                 "dozor.sleep(1) eq(dozor.alive(slow), false) eq(dozor.whereis('slow'), nil)\n"
                 "local before = #dozor.processes()\n"
                 "fails('init_failed', dozor.spawn, { init = function() error('no') end }, nil, { link = "
                 "true, monitor = true })\n"
                 "eq(dozor.receive(0), nil) eq(#dozor.processes(), before)\n");
}

static void an_init_may_wait(void **state)
{
    (void)state;
    machine_test(
        SERVER
        "local pid = dozor.spawn(server)\n"
        "local other = dozor.spawn({ init = function() dozor.sleep(20) return dozor.call(pid, 'inc') end,\n"
        "  handle_call = function(_, n) return n end })\n"
        "eq(dozor.call(other, 1), 1)\n");
}

static void name_is_registered_before_init_and_a_duplicate_fails_the_start(void **state)
{
    (void)state;
    machine_test(
        "local seen\n"
        "local pid = dozor.spawn({ init = function() seen = dozor.whereis('n') == dozor.self() end "
        "}, nil, { name = 'n' })\n"
        "eq(seen, true)\n"
        "local ran = false\n"
        "local e = fails('name_taken', dozor.spawn, { init = function() ran = true end }, nil, { "
        "name = 'n' })\n"
        "eq(e.name, 'n') eq(e.owner, pid) eq(ran, false) eq(e.message, 'the name n is already registered')\n"
        "e = fails('name_taken', dozor.spawn, function() ran = true end, nil, { name = 'n' }) "
        "eq(ran, false)\n");
}

static void table_raised_by_init_is_passed_to_the_spawner(void **state)
{
    (void)state;
    machine_test(
        "local e = fails('init_failed', dozor.spawn, { init = function() error { code = 'mine', n = 7 } end "
        "})\n"
        "eq(e.reason.code, 'mine') eq(e.reason.n, 7) assert(e.message:find('^init raised an error: mine'), "
        "e.message)\n"
        "e = fails('init_failed', dozor.spawn, { init = function() dozor.exit { code = 'left' } end })\n"
        "eq(e.reason, { code = 'left' })\n"
        "e = fails('init_failed', dozor.spawn, { init = function() dozor.kill(dozor.self()) end }) "
        "eq(e.reason, 'killed')\n");
}

static void plain_process_counts_as_started_once_runnable(void **state)
{
    (void)state;
    machine_test(
        "local order = {}\n"
        "local pid = dozor.spawn(function(a, b) order[#order + 1] = 'ran' error('later') end, { 1 })\n"
        "dozor.sleep(1) eq(order, { 'ran' }) eq(dozor.alive(pid), false)\n");
}

static void process_states_are_isolated_and_their_slots_reused(void **state)
{
    (void)state;
    machine_test(
        "local b = { init = function(i) return { i } end, handle_call = function(_, s) return s[1] end }\n"
        "for round = 1, 3 do\n"
        "  local pids = {}\n"
        "  for i = 1, 700 do pids[i] = dozor.spawn(b, { i }) end\n"
        "  for i = 1, 700 do eq(dozor.call(pids[i], 1), i) end\n"
        "  for i = 1, 700, 2 do dozor.stop(pids[i]) end\n"
        "  for i = 2, 700, 2 do eq(dozor.call(pids[i], 1), i) end\n"
        "  for i = 2, 700, 2 do dozor.kill(pids[i]) end\n"
        "end\n");
}

static void a_table_without_init_or_with_a_misspelled_callback_does_not_start(void **state)
{
    (void)state;
    machine_test("fails('bad_argument', dozor.spawn, { handle_call = function() end })\n"
                 "local e = fails('bad_argument', dozor.spawn, { init = function() end, handle_cal = "
                 "function() end })\n"
                 "assert(e.message:find(\"did you mean 'handle_call'\"), e.message)\n"
                 "eq(#dozor.processes(), 1)\n");
}

static void start_args_and_start_other_are_only_for_first_turns(void **state)
{
    (void)state;
    machine_test("eq(fails('bad_argument', core.start_args).message, 'this function can be called only while "
                 "a process is starting')\n"
                 "eq(fails('bad_argument', core.start_other, 1).message, 'this function can be called only "
                 "while a process is starting')\n"
                 "local e = fails('cannot_wait', table.sort, { 1, 2 }, function() core.start_other(1) end) "
                 "eq(e.call, 'spawn')\n");
}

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
    struct spawn s = {.what = SPAWN_BEHAVIOR, .name = {"counter", 7}};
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
        cmocka_unit_test(init_may_refuse_and_time_out),
        cmocka_unit_test(an_init_may_wait),
        cmocka_unit_test(name_is_registered_before_init_and_a_duplicate_fails_the_start),
        cmocka_unit_test(table_raised_by_init_is_passed_to_the_spawner),
        cmocka_unit_test(plain_process_counts_as_started_once_runnable),
        cmocka_unit_test(process_states_are_isolated_and_their_slots_reused),
        cmocka_unit_test(a_table_without_init_or_with_a_misspelled_callback_does_not_start),
        cmocka_unit_test(start_args_and_start_other_are_only_for_first_turns),
        cmocka_unit_test(released_function_is_not_run),
        cmocka_unit_test(worker_without_a_lua_state_refuses_spawns),
        cmocka_unit_test(start_function_runs_once_and_its_process_exits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
