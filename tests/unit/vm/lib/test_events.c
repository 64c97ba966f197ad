/* test_events.c - the pids of the core's own processes. */
#include "../machine.h"

static void system_and_event_hub_pids_are_exposed(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "eq(core.system(), nil) eq(core.events(), nil)\n"
                   "dozor.spawn(function() dozor.receive() end, nil, { name = 'a' })\n"
                   "dozor.spawn(function() dozor.receive() end, nil, { name = 'b' })");
    m->rt.system = names_whereis(&m->rt.names, "a", 1);
    m->rt.events = names_whereis(&m->rt.names, "b", 1);
    machine_run(m, "eq(core.system(), dozor.whereis('a')) eq(core.events(), dozor.whereis('b'))");
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(system_and_event_hub_pids_are_exposed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
