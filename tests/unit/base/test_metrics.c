/* test_metrics.c - summing metrics over threads, and the limit on the number of series. */
#include "check.h"

#include "base/metrics.h"

static const struct metric_spec spec = {"name", "about", 2, 2, NULL};

static void *count(void *all)
{
    for (uint32_t i = 0; i < 10000; i++)
        metrics_add(metrics_series(metrics_define(all, &spec), "key", 3), i, 1, 1);
    return NULL;
}

static void threads_share_a_series_and_lose_no_update(void **state)
{
    (void)state;
    struct metrics all;
    pthread_t threads[4];
    metrics_init(&all);
    for (int i = 0; i < 4; i++)
        assert_int_equal(pthread_create(&threads[i], NULL, count, &all), 0);
    for (int i = 0; i < 4; i++)
        pthread_join(threads[i], NULL);
    struct series *s = metrics_series(metrics_define(&all, &spec), "key", 3);
    assert_true(metrics_get(s, 0) == 0 && metrics_get(s, 1) == 40000);
    metrics_fini(&all);
}

static void series_beyond_the_limit_are_refused_and_counted(void **state)
{
    (void)state;
    struct metrics all;
    metrics_init(&all);
    struct metric *m = metrics_define(&all, &spec);
    struct series *first = metrics_series(m, "", 0);
    assert_non_null(metrics_series(m, "b", 1));
    assert_null(metrics_series(m, "c", 1));
    assert_ptr_equal(metrics_series(m, "", 0), first);
    assert_int_equal(atomic_load(&m->dropped), 1);
    metrics_fini(&all);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(threads_share_a_series_and_lose_no_update),
        cmocka_unit_test(series_beyond_the_limit_are_refused_and_counted),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
