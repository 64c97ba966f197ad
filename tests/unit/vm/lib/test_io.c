/* test_io.c - waiting for descriptors and lookups. */
#include <unistd.h>

#include "../machine.h"

/* Runs the loop of worker 1 until it has had an event. */
static void turn_loop(struct machine *m)
{
    uv_run(&m->sched.workers[1]->loop, UV_RUN_ONCE);
    machine_settle(m);
}

static void a_process_is_woken_when_its_descriptor_is_ready(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    int ends[2];
    char code[256];
    assert_int_equal(pipe(ends), 0);
    snprintf(code, sizeof code,
             "local io = require 'dozor.runtime.io'\n"
             "dozor.spawn(function() WOKEN = io.wait(%d, io.READ, math.huge) end)",
             ends[0]);
    machine_run(m, code);
    machine_run(m, "eq(WOKEN, nil)");
    close(ends[1]);
    turn_loop(m);
    machine_run(m, "eq(WOKEN, true)");
    close(ends[0]);
    machine_delete(m);
}

static void a_lookup_wakes_its_process(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "local io = require 'dozor.runtime.io'\n"
                   "dozor.spawn(function() FOUND = io.resolve('127.1', math.huge) end)");
    turn_loop(m);
    machine_run(m, "eq(FOUND, { '127.0.0.1' })");
    machine_delete(m);
}

static void a_state_closes_while_its_processes_wait(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "local io = require 'dozor.runtime.io'\n"
                   "dozor.spawn(function() io.resolve('127.1', math.huge) end)\n"
                   "dozor.spawn(function() dozor.http.request 'http://127.0.0.1:0/' end)");
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_process_is_woken_when_its_descriptor_is_ready),
        cmocka_unit_test(a_lookup_wakes_its_process),
        cmocka_unit_test(a_state_closes_while_its_processes_wait),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
