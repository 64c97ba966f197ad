/* test_account.c - which of an account's work counts as recent. */
#include "proc/account.h"
#include "stepped_runtime.h"
#include "term/read.h"

/* Returns a number of the account's `recent`, or -1 if it has none. */
static int64_t recent(struct account *a, uint64_t now_ms, const char *field)
{
    struct build b = BUILD_EMPTY;
    struct read r;
    uint64_t value = 0;
    account_build_recent(&b, a, now_ms);
    assert_int_equal(build_done(&b), 0);
    bool has_field = read_find(b.buf->data, b.buf->len, field, &r) && read_uint(&r, &value) == 0;
    build_fini(&b);
    return has_field ? (int64_t)value : -1;
}

static void only_the_work_of_the_window_is_recent(void **state)
{
    (void)state;
    struct work_tally tally = {.finished = {[WORK_OTHER] = 300000}};
    struct account a = {.tallies = &tally};
    account_fail(&a, 3000000, 1, "s/a", "rare");
    assert_in_range(recent(&a, 3000000, "finished"), 11000, 12000); /* at the average rate */

    tally.finished[WORK_OTHER] += 5000;
    account_fail(&a, 3050000, 2, "s/a", "frequent");
    assert_int_equal(recent(&a, 3119000, "finished"), 5000);
    assert_int_equal(recent(&a, 3119000, "failed"), 3);
    assert_int_equal(recent(&a, 3160000, "finished"), 0);
    assert_int_equal(recent(&a, 3160000, "failed"), 2);
    assert_int_equal(a.failed, 3);
}

static void failures_are_forgotten_after_a_long_pause(void **state)
{
    (void)state;
    struct account a = {.tallies = NULL};
    assert_int_equal(recent(&a, 0, "failed"), -1);
    account_fail(&a, 0, 1, "s/a", "old");
    assert_int_equal(recent(&a, ACCOUNT_RECENT_MS - 1, "failed"), 1);
    assert_int_equal(recent(&a, ACCOUNT_RECENT_MS, "failed"), -1);

    account_fail(&a, ACCOUNT_RECENT_MS, 1, "s/a", "new");
    assert_int_equal(recent(&a, ACCOUNT_RECENT_MS, "failed"), 1);
    assert_int_equal(recent(&a, ACCOUNT_RECENT_MS, "first_ms"), 0);
}

static void calls_count_as_work_and_also_separately(void **state)
{
    (void)state;
    struct work_tally tally = {.finished = {[WORK_OTHER] = 100, [WORK_CALL] = 7}};
    struct account a = {.tallies = &tally};
    account_fail_call(&a, 0, "s/a", "in a call");
    account_fail(&a, 60000, 1, "s/a", "in a cast");
    assert_int_equal(recent(&a, 60000, "finished"), 107);
    assert_int_equal(recent(&a, 60000, "failed"), 2);
    assert_int_equal(recent(&a, 60000, "finished_calls"), 7);
    assert_int_equal(recent(&a, 60000, "failed_calls"), 1);

    assert_int_equal(recent(&a, ACCOUNT_RECENT_MS, "finished_calls"), 0);
    assert_int_equal(recent(&a, ACCOUNT_RECENT_MS, "failed_calls"), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_the_work_of_the_window_is_recent),
        cmocka_unit_test(failures_are_forgotten_after_a_long_pause),
        cmocka_unit_test(calls_count_as_work_and_also_separately),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
