/* test_crash_rate.c - the limit on crash reports per second, and the count of suppressed reports. */
#include "check.h"
#include <stdio.h>
#include <string.h>
#include "base/crash_rate.h"

static void ten_crashes_per_second_are_reported_and_the_rest_counted(void **state)
{
    struct crash_rate r = {0};
    uint64_t over, now = 5300000000ull;
    (void)state;
    for (int i = 0; i < 10; i++) {
        assert_true(crash_rate_admit(&r, now, &over));
        assert_int_equal(over, 0);
    }
    assert_false(crash_rate_admit(&r, now, &over));
    assert_int_equal(over, 6000000000ull);
    assert_false(crash_rate_admit(&r, now + 1, &over));
    assert_int_equal(over, 0);
    assert_int_equal(r.left_out, 2);
    assert_true(crash_rate_admit(&r, 6000000000ull, &over)); /* the next second */
    assert_int_equal(r.left_out, 2);
}

static void suppressed_count_is_reported_once(void **state)
{
    struct crash_rate r = {.left_out = 7};
    struct log log;
    struct env env;
    struct log_fd to = {.fd = -1, .env = &env};
    char text[400] = "";
    FILE *file = tmpfile();
    (void)state;
    env_system(&env);
    to.fd = fileno(file);
    log_init_fd(&log, &to, LOG_INFO);
    crash_rate_report(&r, &log, "worker");
    crash_rate_report(&r, &log, "worker");
    rewind(file);
    size_t len = fread(text, 1, sizeof text - 1, file);
    fclose(file);
    text[len] = 0;
    char *first = strstr(text, "too many crashes; further reports are suppressed behavior=worker left_out=7");
    assert_non_null(first);
    assert_null(strstr(first + 1, "too many crashes"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ten_crashes_per_second_are_reported_and_the_rest_counted),
        cmocka_unit_test(suppressed_count_is_reported_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
