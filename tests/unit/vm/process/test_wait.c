/* test_wait.c - a process is parked in the middle of its code, and goes on there. */
#include "../machine.h"
#include "vm/state/state.h"

static void yield_in_terminate_is_reported_and_the_exit_continues(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "local pid, ref = dozor.spawn({ init = function() end, terminate = function() "
                   "coroutine.yield() end }, {}, { monitor = true })\n"
                   "dozor.stop(pid, 'enough') eq(dozor.receive(1000).reason, 'enough')\n");
    assert_non_null(strstr(m->logged, "attempt to yield from outside a coroutine"));
    machine_delete(m);
}

/* As luv would call it: outside of turns, as the process. */
static void call_back(struct machine *m, const char *code)
{
    struct vm *vm = machine_vm(m, 1);
    struct vm_frame frame;
    assert_true(vm_enter(vm, names_whereis(&m->rt.names, "p", 1), &frame));
    if (luaL_dostring(vm->L, code))
        fail_msg("%s", lua_tostring(vm->L, -1));
    vm_leave(vm, &frame, vm->L, false);
}

static void a_callback_resumes_the_process_that_asked_for_its_coroutine(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "dozor.spawn(function() me = coroutine.running() got = { coroutine.yield() } "
                   "again = { coroutine.yield() } dozor.sleep(50) slept = true end, {}, { name = 'p' }) "
                   "dozor.sleep(1)\n");
    call_back(m, "eq({ coroutine.resume(me, nil, 'data') }, { true })\n"
                 "eq({ coroutine.resume(me) }, { false, 'cannot resume non-suspended coroutine' })\n");
    machine_run(m, "dozor.sleep(1) eq(got, { [2] = 'data' })");
    call_back(m, "eq({ coroutine.resume(me, unpack({}, 1, 100)) }, { false, 'too many values to resume a "
                 "process with' })\n"
                 "eq({ coroutine.resume(me) }, { true })\n");
    machine_run(m, "dozor.sleep(1) eq(again, {})"
                   "eq({ coroutine.resume(me) }, { false, 'cannot resume a coroutine that has finished or "
                   "belongs to another process' })");
    call_back(m, "eq({ coroutine.resume(me) }, { false, 'cannot resume non-suspended coroutine' })\n");
    machine_run(m, "eq(slept, nil) dozor.sleep(100) eq(slept, true)\n"
                   "eq({ coroutine.resume(me) }, { false, 'cannot resume a coroutine that has finished or "
                   "belongs to another process' })");
    machine_delete(m);
}

static int resume_by_hand(lua_State *L)
{
    lua_State *own = lua_newthread(L);
    lua_pushvalue(L, 1);
    lua_xmove(L, own, 1);
    lua_pushinteger(L, lua_resume(own, 0));
    return 1;
}

static void wait_swallowed_by_a_c_library_is_harmless(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_register(vm_main(machine_vm(m, 1)), "resume_by_hand", resume_by_hand);
    machine_run(m, "local server = { init = function() end, handle_call = function(ms) if ms then "
                   "return resume_by_hand(function() dozor.sleep(ms) end) end return 'fine' end }\n"
                   "local pid = dozor.spawn(server)\n"
                   "for _, ms in ipairs { 5, 0, 'infinity' } do eq(dozor.call(pid, ms), 1) dozor.sleep(10) "
                   "eq(dozor.call(pid), 'fine') end\n");
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(yield_in_terminate_is_reported_and_the_exit_continues),
        cmocka_unit_test(a_callback_resumes_the_process_that_asked_for_its_coroutine),
        cmocka_unit_test(wait_swallowed_by_a_c_library_is_harmless),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
