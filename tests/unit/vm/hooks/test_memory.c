/* Limits and blame, with sizes made up. */
#include "vm/hooks/memory.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>
#include <string.h>

#define MB ((size_t)1 << 20)

static void hard_limit_is_a_quarter_higher_but_at_least_64_megabytes(void **state)
{
    (void)state;
    struct memory m;
    memory_init(&m, NULL);
    assert_true(m.alarm == SIZE_MAX && m.hard == SIZE_MAX);
    memory_set_limit(&m, 0);
    assert_true(m.alarm == SIZE_MAX);
    memory_set_limit(&m, 100);
    assert_int_equal(m.alarm, 100 * MB);
    assert_int_equal(m.hard, 164 * MB);
    memory_set_limit(&m, 1000);
    assert_int_equal(m.hard, 1250 * MB);
}

static char cache, routes; /* stand for two behaviours */

#define HOLDER(behavior, mb)                                                                                 \
    {                                                                                                        \
        .proc = &(struct proc){.kind_state = &(behavior)}, .bytes = (mb)*MB,                                 \
        .serves_client = &(behavior) == handlers                                                             \
    }

/* Returns the megabytes of the first victim under a limit of 80 MB, or 0 if there is none. */
static size_t first_victim_mb(struct holder *all, size_t count)
{
    struct memory m;
    size_t total;
    memory_init(&m, NULL);
    memory_set_limit(&m, 80);
    m.used = 90 * MB;
    const struct holder *first = memory_choose_group(&m, all, count, &total);
    return first ? first->bytes / MB : 0;
}

static void the_largest_behavior_is_chosen_and_not_the_largest_process(void **state)
{
    (void)state;
    const char *handlers = NULL;
    struct holder all[] = {HOLDER(cache, 15), HOLDER(routes, 30), HOLDER(cache, 20)};
    assert_int_equal(first_victim_mb(all, 3), 20);
}

static void handlers_of_connections_go_first_if_they_keep_an_eighth(void **state)
{
    (void)state;
    const char *handlers = &routes;
    struct holder many[] = {HOLDER(routes, 5), HOLDER(cache, 70), HOLDER(routes, 6)};
    struct holder few[] = {HOLDER(routes, 9), HOLDER(cache, 70)};
    assert_int_equal(first_victim_mb(many, 3), 6);
    assert_int_equal(first_victim_mb(few, 2), 70);
}

static void no_small_behavior_is_blamed(void **state)
{
    (void)state;
    const char *handlers = &routes;
    struct holder all[] = {HOLDER(routes, 9), HOLDER(cache, 9)};
    assert_int_equal(first_victim_mb(all, 2), 0);
    assert_int_equal(first_victim_mb(NULL, 0), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(hard_limit_is_a_quarter_higher_but_at_least_64_megabytes),
        cmocka_unit_test(the_largest_behavior_is_chosen_and_not_the_largest_process),
        cmocka_unit_test(handlers_of_connections_go_first_if_they_keep_an_eighth),
        cmocka_unit_test(no_small_behavior_is_blamed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
