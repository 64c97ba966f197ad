/* test_activity.c - what a process reports about itself, and the sweep over waiting calls. */
#include "../machine.h"

#define PRELUDE                                                                                              \
    "local request = require 'dozor.runtime.request'\n"                                                      \
    "local function activity(pid, call) return request.call(pid, request.ACTIVITY, { call = call }) end\n"   \
    "local runs = { init = function() return {} end, handle_cast = function(f) jobs[f]() end,\n"             \
    "  handle_call = function(f) return jobs[f]() end }\n"                                                   \
    "local a, b = dozor.spawn(runs), dozor.spawn(runs)\n"

static void a_process_reports_its_callback_and_its_wait(void **state)
{
    (void)state;
    machine_test(
        PRELUDE
        "jobs = { nap = function() dozor.sleep(100) return 1 end, ask = function() dozor.call(b, 'nap') "
        "end,\n"
        "  save = function() core.describe_wait 'store' dozor.sleep(10) dozor.sleep(10) end }\n"
        "eq({ activity(a).callback, activity(a).waits_for }, {})\n"
        "dozor.cast(a, 'ask') dozor.sleep(40)\n"
        "local seen = activity(a)\n"
        "eq({ seen.callback, seen.callback_ms, seen.waits_for, seen.target }, { 'handle_cast', 40, 'call', b "
        "})\n"
        "seen = activity(b, seen.call)\n"
        "eq({ seen.callback, seen.waits_for, seen.progress }, { 'handle_call', 'sleep', 'handling' })\n"
        "dozor.sleep(100) dozor.cast(a, 'save') dozor.sleep(5) eq(activity(a).waits_for, 'store')\n"
        "dozor.sleep(10) eq(activity(a).waits_for, 'sleep')\n");
}

static void the_sweep_stops_while_an_examined_call_still_waits(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, PRELUDE "jobs = { defer = function() return dozor.NOREPLY end,\n"
                           "  ask = function() dozor.call(b, 'defer', 'infinity') end }\n"
                           "dozor.cast(a, 'ask') dozor.sleep(1000) eq(activity(a).waits_for, 'call')\n");
    for (uint32_t worker = 1; worker <= MACHINE_WORKERS; worker++)
        assert_true(timers_next(machine_vm(m, worker)->thread) == TIME_FOREVER);
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_process_reports_its_callback_and_its_wait),
        cmocka_unit_test(the_sweep_stops_while_an_examined_call_still_waits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
