/* test_lib_metrics.c - the cells as Lua code reaches them. tests/spec/metrics_spec.lua has the rest. */
#include "machine.h"

static void a_series_is_read_back_with_its_cells(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "local metric, about = core.metric_define('m', 'first', 2, 1) eq(about, 'first')\n"
                   "eq(select(2, core.metric_define('m', 'second', 1, 1)), 'first')\n"
                   "local series = core.metric_series(metric, 'a') core.series_add(series, 1, 2.5)\n"
                   "core.series_set(series, 7) eq(select(2, core.metric_series(metric, 'b')), 1)\n"
                   "local cells = core.metrics_read().m.series.a eq(cells[1], 7) eq(cells[2], 2.5)\n"
                   "core.name_route('GET /') eq(core.caller_of('none'), nil)");
    machine_delete(m);
}

static void remaining_lease_time_is_never_negative(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "eq(core.lease_left_ms(), math.huge) core.set_lease(core.boot_ms() + 60000)\n"
                   "eq(math.ceil(core.lease_left_ms() / 30000 - 0.1), 2)\n"
                   "core.set_lease(0) eq(core.lease_left_ms(), 0)");
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_series_is_read_back_with_its_cells),
        cmocka_unit_test(remaining_lease_time_is_never_negative),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
