/* test_metrics.c - summing metrics over threads, the limit on the number of series, and the end of a series. */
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
    static const _Atomic uint64_t exits = 1;
    m->all->writers.exits = &exits;
    assert_null(metrics_series(m, "c", 1));
    assert_int_equal(m->searched_at, 0); /* none of these series can end, so a search would be wasted */
    assert_ptr_equal(metrics_series(m, "", 0), first);
    assert_int_equal(atomic_load(&m->dropped), 1);
    metrics_fini(&all);
}

/* The writers from FIRST_CHILD on represent children, which exit in the order of their numbers. */
#define FIRST_CHILD 100u

struct children {
    struct metrics all;
    struct metric *metric;
    _Atomic uint64_t exits;
    uint32_t questions;
};

static bool has_ended(void *ctx, uint64_t child)
{
    struct children *c = ctx;
    c->questions++;
    return child < FIRST_CHILD + atomic_load(&c->exits);
}

static void children_init(struct children *c, uint32_t max_series)
{
    *c = (struct children){};
    metrics_init(&c->all);
    c->all.writers = (struct metric_writers){has_ended, c, &c->exits};
    c->metric = metrics_define(&c->all, &(struct metric_spec){"name", "about", 1, max_series, NULL});
}

/* Adds 1 to the series whose key is one letter. Returns the number of updates that have been dropped so far. */
static uint64_t count_as(struct children *c, char key, uint32_t thread, uint64_t writer)
{
    metrics_update(c->metric, &key, 1, &(struct metric_update){METRIC_COUNT, thread, writer, 1}, NULL);
    return atomic_load(&c->metric->dropped);
}

static void add_value(void *values, const struct metric *m, const struct series *s)
{
    (void)m;
    ((double *)values)[s->key[0] - 'a'] = metrics_get(s, 0);
}

static double value_of(struct children *c, char key)
{
    double values[26] = {};
    metrics_each_series(c->metric, add_value, values);
    return values[key - 'a'];
}

static void the_least_recently_used_series_of_ended_children_make_room(void **state)
{
    (void)state;
    struct children c;
    children_init(&c, 8);
    for (char key = 'a'; key <= 'h'; key++)
        count_as(&c, key, 0, FIRST_CHILD);
    count_as(&c, 'a', 0, FIRST_CHILD);
    count_as(&c, 'b', 1, FIRST_CHILD + 1); /* this child keeps running, on another thread */
    count_as(&c, 'b', 0, FIRST_CHILD);
    assert_int_equal(count_as(&c, 'z', 0, FIRST_CHILD + 1), 1);

    c.exits++;
    assert_int_equal(count_as(&c, 'z', 0, FIRST_CHILD + 1), 1);
    assert_true(value_of(&c, 'c') == 0 && value_of(&c, 'd') == 0 && value_of(&c, 'e') == 1);
    assert_true(value_of(&c, 'a') == 2 && value_of(&c, 'b') == 3 && value_of(&c, 'z') == 1);

    for (char key = 'm'; key <= 'y'; key++)
        count_as(&c, key, 0, FIRST_CHILD + 1);
    assert_true(value_of(&c, 'a') == 0 && value_of(&c, 'b') == 3);
    metrics_fini(&c.all);
}

static void a_full_metric_is_searched_again_only_after_an_exit(void **state)
{
    (void)state;
    struct children c;
    children_init(&c, 1);
    count_as(&c, 'a', 0, FIRST_CHILD + 1);
    for (uint64_t i = 1; i <= 100; i++)
        assert_int_equal(count_as(&c, 'b', 0, WRITER_OTHER), i);
    assert_int_equal(c.questions, 1);

    c.exits++;
    count_as(&c, 'b', 0, WRITER_OTHER);
    assert_int_equal(c.questions, 2);

    /* Nor is a search repeated after it has removed every abandoned series that it found. */
    c.exits++;
    count_as(&c, 'b', 0, FIRST_CHILD + 2);
    c.questions = 0;
    count_as(&c, 'c', 0, WRITER_OTHER);
    assert_int_equal(c.questions, 0);
    metrics_fini(&c.all);
}

static void *count_and_remove(void *c)
{
    for (uint32_t i = 0; i < 5000; i++) {
        count_as(c, 'a', i, WRITER_OTHER);
        count_as(c, (char)('b' + i % 2), i, WRITER_OTHER);
        metrics_remove(((struct children *)c)->metric, i % 3 ? "b" : "c", 1);
    }
    return NULL;
}

static void removing_series_disturbs_no_update_of_another(void **state)
{
    (void)state;
    struct children c;
    pthread_t threads[4];
    children_init(&c, 3);
    for (int i = 0; i < 4; i++)
        assert_int_equal(pthread_create(&threads[i], NULL, count_and_remove, &c), 0);
    for (int i = 0; i < 4; i++)
        pthread_join(threads[i], NULL);

    assert_true(value_of(&c, 'a') == 20000);
    assert_int_equal(atomic_load(&c.metric->dropped), 0);
    metrics_fini(&c.all);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(threads_share_a_series_and_lose_no_update),
        cmocka_unit_test(series_beyond_the_limit_are_refused_and_counted),
        cmocka_unit_test(the_least_recently_used_series_of_ended_children_make_room),
        cmocka_unit_test(a_full_metric_is_searched_again_only_after_an_exit),
        cmocka_unit_test(removing_series_disturbs_no_update_of_another),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
