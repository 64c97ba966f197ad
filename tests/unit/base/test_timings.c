/* test_timings.c - the recent totals and the slowest work of a series. */
#include "check.h"

#include <string.h>
#include "base/timings.h"

#define MS     UINT64_C(1000000)
#define MINUTE (60000 * MS)

struct scene {
    struct metrics all;
    struct series *series;
    struct recent_timings recent;
};

static void begin(struct scene *s)
{
    static const struct metric_spec spec = {
        .name = "work", .about = "{}", .cells = TIMING_CELLS, .max_series = 1};
    metrics_init(&s->all);
    s->series = metrics_series(metrics_define(&s->all, &spec), "", 0);
}

static void record(struct scene *s, uint64_t now_ns, uint64_t duration_ns, const char *child)
{
    struct timed_work work = {.now_ns = now_ns, .duration_ns = duration_ns, .wait_ns = -1, .child = child};
    timings_record(&s->all, s->series, 0, &work);
}

static double recent_seconds(struct scene *s, uint64_t now_ns)
{
    timings_read_recent(&s->all, s->series, now_ns, &s->recent);
    return s->recent.cells[TIMING_DURATION];
}

static void recent_work_is_that_of_this_minute_and_the_last(void **state)
{
    (void)state;
    struct scene s;
    begin(&s);
    assert_true(recent_seconds(&s, 10 * MINUTE) == 0);
    record(&s, 10 * MINUTE + 1, 1000 * MS, "a");
    record(&s, 11 * MINUTE + 1, 2000 * MS, "b");
    assert_float_equal(recent_seconds(&s, 12 * MINUTE - 1), 3, 1e-6);
    assert_float_equal(recent_seconds(&s, 12 * MINUTE), 2, 1e-6);
    assert_true(recent_seconds(&s, 13 * MINUTE) == 0 && s.recent.slow_count == 0);
    record(&s, 20 * MINUTE, 4000 * MS, "c");
    assert_float_equal(recent_seconds(&s, 20 * MINUTE), 4, 1e-6);
    assert_float_equal(metrics_get(s.series, TIMING_DURATION), 7, 1e-6);
    assert_true(metrics_get(s.series, TIMING_WAIT + 1) == 0);
    metrics_fini(&s.all);
}

static void faster_work_displaces_none_of_the_slowest(void **state)
{
    (void)state;
    struct scene s;
    begin(&s);
    record(&s, MINUTE, MS - 1, "too fast to be listed");
    recent_seconds(&s, MINUTE);
    assert_int_equal(s.recent.slow_count, 0);
    for (uint64_t i = 0; i < 1000; i++)
        record(&s, MINUTE, i % 100 == 50 ? 40 * MS + i : 20 * MS + i, i % 100 == 50 ? "slow" : "usual");
    recent_seconds(&s, MINUTE);
    assert_int_equal(s.recent.slow_count, TIMING_SLOWEST);
    for (uint32_t i = 0; i < TIMING_SLOWEST; i++) {
        assert_string_equal(s.recent.slowest[i].child, "slow");
        assert_true(s.recent.slowest[i].duration_ns >= 40 * MS + 250);
    }
    metrics_fini(&s.all);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(recent_work_is_that_of_this_minute_and_the_last),
        cmocka_unit_test(faster_work_displaces_none_of_the_slowest),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
