#include "sched/spin.h"

#include "../base/check.h"

#define LIMIT 20000u

static void zero_limit_disables_spinning(void **state)
{
    (void)state;
    struct spin s;
    spin_init(&s, 0);
    for (int i = 0; i < 1000; i++) {
        assert_int_equal(spin_limit_ns(&s), 0);
        spin_waited(&s, 0);
    }
}

static void short_waits_keep_spinning_enabled(void **state)
{
    (void)state;
    struct spin s;
    spin_init(&s, LIMIT);
    for (int i = 0; i < 100; i++) {
        assert_int_equal(spin_limit_ns(&s), LIMIT);
        spin_waited(&s, 300);
    }
}

static void a_few_long_waits_disable_spinning(void **state)
{
    (void)state;
    struct spin s;
    spin_init(&s, LIMIT);
    for (int i = 0; i < 100; i++)
        spin_waited(&s, 300);
    int spun = 0;
    while (spin_limit_ns(&s) > 0) {
        spin_waited(&s, 1000000);
        spun++;
    }
    assert_in_range(spun, 2, 4);
}

static void one_short_wait_is_enough_to_spin_again(void **state)
{
    (void)state;
    struct spin s;
    spin_init(&s, LIMIT);
    while (spin_limit_ns(&s) > 0)
        spin_waited(&s, UINT64_MAX);
    spin_waited(&s, LIMIT);
    assert_int_equal(spin_limit_ns(&s), LIMIT);
}

static void idle_thread_rarely_retries_spinning(void **state)
{
    (void)state;
    struct spin s;
    spin_init(&s, LIMIT);
    uint64_t spun = 0;
    for (int i = 0; i < 6400; i++) {
        spun += spin_limit_ns(&s);
        spin_waited(&s, UINT64_MAX);
    }
    /* Only the first few waits spin, and after that one wait in 64. */
    assert_in_range(spun, 90 * SPIN_TRY_FACTOR * LIMIT, 104 * SPIN_TRY_FACTOR * LIMIT);
}

/* While the other thread sleeps, each of its replies takes 35 us. Once this thread spins for that long, the other thread finds it
 * awake and starts to spin too. */
static void successful_retry_keeps_spinning_enabled(void **state)
{
    (void)state;
    struct spin s;
    spin_init(&s, LIMIT);
    uint64_t ns;
    do {
        ns = spin_limit_ns(&s);
        if (ns <= LIMIT)
            spin_waited(&s, 35000);
    } while (ns <= LIMIT);
    for (unsigned i = 1; i < SPIN_TRY_WAITS; i++) {
        spin_waited(&s, i < 3 ? 35000 : 300);
        assert_int_equal(spin_limit_ns(&s), LIMIT * SPIN_TRY_FACTOR);
    }
    spin_waited(&s, 300);
    assert_int_equal(spin_limit_ns(&s), LIMIT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(zero_limit_disables_spinning),
        cmocka_unit_test(short_waits_keep_spinning_enabled),
        cmocka_unit_test(a_few_long_waits_disable_spinning),
        cmocka_unit_test(one_short_wait_is_enough_to_spin_again),
        cmocka_unit_test(idle_thread_rarely_retries_spinning),
        cmocka_unit_test(successful_retry_keeps_spinning_enabled),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
