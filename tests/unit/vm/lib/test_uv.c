/* test_uv.c - luv on a worker's loop: whose callbacks and handles they are, and what closes with a
 * process. */
#include "../machine.h"
#include "vm/lib/uv.h"
#include "vm/state/state.h"

/* The loop of worker 1 is looked at: callbacks run. */
static void turn_loop(struct machine *m)
{
    for (int i = 0; i < 3; i++)
        uv_run(&m->sched.workers[1]->loop, UV_RUN_NOWAIT);
    machine_settle(m);
}

static void simulated_host_has_only_synchronous_file_functions(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    m->shared.simulation = &(struct vm_simulation){.seed = 1};
    machine_run(m, "local uv = require 'luv' eq(uv.fs_stat('/').type, 'directory')\n"
                   "core.simulated = true\n" /* the Lua state is older than the simulation */
                   "fails('not_in_simulation', uv.new_timer)\n"
                   "fails('not_in_simulation', uv.fs_stat, '/', print)");
    machine_delete(m);
}

static void callback_error_ends_only_its_own_process(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "dozor.spawn(function() dozor.receive() end, nil, { name = 'other' })\n"
                   "dozor.spawn(function()\n"
                   "  local idle = dozor.uv.new_idle()\n"
                   "  idle:start(function() error('in the callback') end)\n"
                   "  HANDLE = idle\n"
                   "  dozor.receive()\n"
                   "end, nil, { name = 'p' })\n"
                   "dozor.sleep(1)\n"
                   "\n");
    turn_loop(m);
    machine_run(
        m,
        "eq(dozor.whereis('p'), nil) assert(dozor.whereis('other')) eq(dozor.uv.is_closing(HANDLE), true)");
    assert_non_null(strstr(m->logged, "in=a callback"));
    assert_non_null(strstr(m->logged, "in the callback"));
    assert_non_null(strstr(m->logged, "body:4: in function"));
    machine_delete(m);
}

static void a_callback_of_a_process_that_ended_is_not_run(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "local stat = dozor.uv.fs_stat\n"
                   "dozor.spawn(function() stat('/', function() RAN = true end) end)\n"
                   "dozor.sleep(1)\n"
                   "\n");
    uv_loop_t *loop = &m->sched.workers[1]->loop;
    for (int i = 0; i < 10000 && loop->active_reqs.count > 0; i++)
        uv_run(loop, UV_RUN_ONCE);
    assert_int_equal(loop->active_reqs.count, 0);
    machine_run(m, "eq(RAN, nil)");
    machine_delete(m);
}

static void closing_a_lua_state_that_used_luv_leaks_nothing(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    assert_true(lib_uv_close(L));
    machine_run(
        m,
        "local t = dozor.uv.new_timer() t:start(1e6, 0, print) local a = dozor.uv.new_async(print) a:send()\n"
        "dozor.uv.new_idle():start(print) dozor.uv.new_tcp() dozor.uv.new_pipe(false)");
    machine_delete(m);
}

/* --- running a callback as a process --- */

static void a_callback_runs_as_its_process_and_may_not_wait(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct pid pid = machine_waiting(m);
    struct vm *vm = machine_vm(m, 1);
    lua_State *L = vm_main(vm);
    struct vm_frame frame;
    assert_true(vm_enter(vm, pid, &frame));
    if (luaL_dostring(L, "eq(dozor.self(), dozor.whereis('p')) fails('cannot_wait', dozor.sleep, 1)"))
        fail_msg("%s", lua_tostring(L, -1));
    vm_leave(vm, &frame, L, false);
    assert_null(vm_current(L));
    assert_int_not_equal(luaL_dostring(L, "fails('noproc', dozor.self) error('outside')"), 0);
    lua_pop(L, 1);
    machine_delete(m);
}

static void a_callback_that_fails_ends_its_process(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct pid pid = machine_waiting(m);
    struct vm *vm = machine_vm(m, 1);
    lua_State *L = lua_newthread(vm_main(vm));
    struct vm_frame frame;
    assert_true(vm_enter(vm, pid, &frame));
    lua_pushnil(L);
    lua_pushliteral(L, "it failed");
    vm_leave(vm, &frame, L, true);
    assert_int_equal(lua_gettop(L), 0);
    lua_pop(vm_main(vm), 1);
    machine_settle(m);
    assert_null(table_find(&m->rt.table, pid));
    assert_non_null(strstr(m->logged, "in=a callback"));
    assert_non_null(strstr(m->logged, "it failed"));
    assert_false(vm_enter(vm, pid, &frame));
    machine_delete(m);
}

static void callbacks_nest_and_each_sees_its_own_process(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct pid p = machine_waiting(m);
    machine_run(m, "dozor.spawn(function() dozor.receive() end, nil, { name = 'q' }) dozor.sleep(1)");
    struct pid q = names_whereis(&m->rt.names, "q", 1);
    struct vm *vm = machine_vm(m, 1);
    lua_State *L = vm_main(vm);
    struct vm_frame outer, inner;
    assert_true(vm_enter(vm, p, &outer));
    assert_true(vm_enter(vm, q, &inner));
    assert_true(inner.was_in_turn);
    assert_true(pid_eq(vm_self(L)->pid, q));
    vm_leave(vm, &inner, L, false);
    assert_true(pid_eq(vm_self(L)->pid, p));
    assert_true(vm->thread->in_turn);
    vm_leave(vm, &outer, L, false);
    assert_false(vm->thread->in_turn);
    assert_null(vm_current(L));
    machine_delete(m);
}

static void only_a_live_process_of_this_lua_state_can_be_entered(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct pid p = machine_waiting(m);
    struct vm *vm = machine_vm(m, 1);
    struct vm_frame frame;
    assert_false(vm_enter(machine_vm(m, 2), p, &frame));
    assert_false(vm_enter(vm, PID_NONE, &frame));
    assert_false(vm_enter(vm, (struct pid){0, 4000, 1}, &frame));
    struct proc *proc = table_find(&m->rt.table, p)->proc;
    process_begin_exit(vm->thread, proc, m->rt.reasons[REASON_SHUTDOWN], 0);
    assert_false(vm_enter(vm, p, &frame));
    machine_settle(m);
    assert_null(table_find(&m->rt.table, p));
    machine_delete(m);
}

static void a_process_that_is_exiting_inside_its_callback_is_not_reported(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct pid p = machine_waiting(m);
    struct vm *vm = machine_vm(m, 1);
    lua_State *L = lua_newthread(vm_main(vm));
    struct vm_frame frame;
    assert_true(vm_enter(vm, p, &frame));
    if (luaL_dostring(L, "dozor.exit('enough')") == 0)
        fail_msg("exit returned");
    lua_pushnil(L);
    lua_insert(L, -2);
    vm_leave(vm, &frame, L, true);
    lua_pop(vm_main(vm), 1);
    machine_settle(m);
    assert_null(table_find(&m->rt.table, p));
    assert_null(strstr(m->logged, "process crashed"));
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(simulated_host_has_only_synchronous_file_functions),
        cmocka_unit_test(callback_error_ends_only_its_own_process),
        cmocka_unit_test(a_callback_of_a_process_that_ended_is_not_run),
        cmocka_unit_test(closing_a_lua_state_that_used_luv_leaks_nothing),
        cmocka_unit_test(a_callback_runs_as_its_process_and_may_not_wait),
        cmocka_unit_test(a_callback_that_fails_ends_its_process),
        cmocka_unit_test(callbacks_nest_and_each_sees_its_own_process),
        cmocka_unit_test(only_a_live_process_of_this_lua_state_can_be_entered),
        cmocka_unit_test(a_process_that_is_exiting_inside_its_callback_is_not_reported),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
