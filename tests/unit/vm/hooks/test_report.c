/* test_report.c - the log line of a crash, and how many of them a second. */
#include "../machine.h"

static void a_crash_is_logged_with_its_message(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "local server = { init = function() end, handle_call = function() error('boom') end }\n"
                   "local pid = dozor.spawn(server) dozor.register('srv', pid)\n"
                   "pcall(dozor.call, pid, 'crash') dozor.sleep(1)");
    assert_non_null(strstr(m->logged, "process crashed"));
    assert_non_null(strstr(m->logged, "name=srv"));
    assert_non_null(strstr(m->logged, "in=handle_call"));
    assert_non_null(strstr(m->logged, "message=\"crash\""));
    assert_non_null(strstr(m->logged, "boom"));
    machine_delete(m);
}

static void crashes_of_one_behaviour_are_reported_ten_times_a_second(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "for i = 1, 50 do\n"
                   "  local pid = dozor.spawn(function() error('again') end)\n"
                   "end dozor.sleep(1)");
    int lines = 0;
    for (const char *at = m->logged; (at = strstr(at, "process crashed")) != NULL; at++)
        lines++;
    assert_int_equal(lines, 10);
    assert_null(strstr(m->logged, "too many crashes"));
    machine_run(m, "dozor.sleep(1001)");
    assert_non_null(strstr(
        m->logged, "too many crashes; further reports are suppressed behavior=(function) left_out=40"));
    machine_delete(m);
}

static void errors_of_event_handlers_suppress_no_report_of_a_process(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "for i = 1, 50 do require('dozor.core').fail_event('a handler', 'no pager') end\n"
                   "dozor.spawn(function() error('unrelated') end) dozor.sleep(1001)");

    assert_non_null(strstr(m->logged, "unrelated"));
    assert_non_null(strstr(m->logged, "behavior=(event handler) left_out=40"));
    machine_delete(m);
}

static void suppressed_count_is_reported_when_the_lua_state_closes_at_the_latest(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "local b = { init = function() end, handle_cast = function() error('again') end }\n"
                   "for i = 1, 12 do dozor.cast(dozor.spawn(b), 1) end dozor.sleep(1)");
    assert_null(strstr(m->logged, "too many crashes"));
    sched_stop(&m->sched);
    assert_non_null(strstr(m->logged, "behavior=(table) left_out=2"));
    sched_fini(&m->sched);
    line_queue_delete(m->shared.output, 0);
    metrics_fini(&m->metrics);
    rosters_fini(&m->rosters);
    behaviors_fini(&m->behaviors);
    rt_fini(&m->rt);
    free(m);
}

static void script_crash_is_left_to_the_host_to_report(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct msg *msg = vm_main_message(&m->rt, "/nowhere/main.lua", 0, NULL);
    assert_int_equal(spawn_send(&m->sched.workers[1]->thread, 1, &msg, NULL), 0);
    machine_settle(m);
    assert_null(strstr(m->logged, "process crashed"));
    machine_delete(m);
}

static void crash_report_names_the_callback(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "local function crash() error('boom') end\n"
                   "local b = { init = function() end, handle_call = crash, handle_cast = crash, handle_info "
                   "= crash, terminate = crash }\n"
                   "dozor.cast(dozor.spawn(b), { 'a', 1 })\n"
                   "dozor.send(dozor.spawn(b), 'an info')\n"
                   "dozor.stop(dozor.spawn(b))\n"
                   "dozor.spawn(function() crash() end)\n"
                   "dozor.sleep(1)\n"
                   "\n");
    assert_non_null(strstr(m->logged, "in=handle_cast message={\"a\", 1}"));
    assert_non_null(strstr(m->logged, "in=handle_info message=\"an info\""));
    assert_non_null(strstr(m->logged, "in=terminate"));
    assert_non_null(strstr(m->logged, "behavior=(function) in=a plain process"));
    assert_non_null(strstr(m->logged, "behavior=(table) in=handle_cast"));
    machine_delete(m);
}

static void refused_start_or_voluntary_exit_is_not_a_crash(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "pcall(dozor.spawn, { init = function() error('refused') end })\n"
                   "dozor.spawn(function() dozor.exit('odd') end) dozor.kill(dozor.spawn(function() "
                   "dozor.receive() end))\n"
                   "dozor.sleep(1)");
    assert_null(strstr(m->logged, "process crashed"));
    machine_delete(m);
}

static void report_limit_is_per_behavior_and_resets_each_second(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "dozor.sleep(1000 - dozor.now() % 1000)\n"
                   "local function crash(behavior) dozor.cast(dozor.spawn(behavior), 1) end\n"
                   "local a = { init = function() end, handle_cast = function() error('A') end }\n"
                   "local b = { init = function() end, handle_cast = function() error('B') end }\n"
                   "for i = 1, 15 do crash(a) end\n"
                   "crash(b) dozor.sleep(1000) crash(a) dozor.sleep(1)\n"
                   "\n");
    int a = 0, b = 0;
    for (const char *at = m->logged; (at = strstr(at, "process crashed")) != NULL; at++) {
        const char *end = strchr(at, '\n'), *reason = strstr(at, ": A");
        a += reason && reason < end;
        b += !(reason && reason < end);
    }
    assert_int_equal(a, 11);
    assert_int_equal(b, 1);
    machine_delete(m);
}

static void overlong_message_is_truncated(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "local b = { init = function() end, handle_cast = function(m) error(m) end }\n"
                   "dozor.cast(dozor.spawn(b), ('x'):rep(5000)) dozor.sleep(1)");
    assert_non_null(strstr(m->logged, "process crashed"));
    assert_true(strlen(m->logged) < 5000);
    machine_delete(m);
}

static void accidental_extra_return_value_is_reported_once(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(
        m, "local b = { init = function() return {} end, handle_call = function(m) return m:gsub('a', 'b') "
           "end }\n"
           "for i = 1, 3 do eq(dozor.call(dozor.spawn(b), 'banana'), 'bbnbnb') end\n"
           "local n = { init = function() return 1 end, handle_call = function(m, s) return s, s + 1 end }\n"
           "local p = dozor.spawn(n) dozor.call(p, 1) eq(dozor.call(p, 1), 2)");
    const char *at = strstr(
        m->logged, "did the handler return an extra value? behavior=(table) in=handle_call returned=number");
    assert_non_null(at);
    assert_null(strstr(at + 1, "did the handler return an extra value?"));
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_crash_is_logged_with_its_message),
        cmocka_unit_test(crashes_of_one_behaviour_are_reported_ten_times_a_second),
        cmocka_unit_test(errors_of_event_handlers_suppress_no_report_of_a_process),
        cmocka_unit_test(suppressed_count_is_reported_when_the_lua_state_closes_at_the_latest),
        cmocka_unit_test(script_crash_is_left_to_the_host_to_report),
        cmocka_unit_test(crash_report_names_the_callback),
        cmocka_unit_test(refused_start_or_voluntary_exit_is_not_a_crash),
        cmocka_unit_test(report_limit_is_per_behavior_and_resets_each_second),
        cmocka_unit_test(accidental_extra_return_value_is_reported_once),
        cmocka_unit_test(overlong_message_is_truncated),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
