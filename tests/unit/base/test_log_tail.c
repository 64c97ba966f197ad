/* test_log_tail.c - the recent lines of a log. */
#include "base/log_tail.h"

#include "check.h"

static void reading_begins_at_an_offset(void **state)
{
    (void)state;
    struct log_tail tail;
    struct buf out;
    log_tail_init(&tail);
    buf_init(&out);
    log_tail_add(&tail, "one\n", 4);
    log_tail_add(&tail, "two\n", 4);

    assert_int_equal(log_tail_read(&tail, 4, &out), 0);
    assert_int_equal(log_tail_read(&tail, 99, &out), 0);
    assert_int_equal(out.len, 4);
    assert_memory_equal(out.data, "two\n", 4);

    buf_fini(&out);
    log_tail_fini(&tail);
}

static void old_lines_are_dropped_whole(void **state)
{
    (void)state;
    static const char line[] = "a line of the log\n";
    const size_t len = sizeof line - 1, kept = LOG_KEPT_BYTES;
    struct log_tail tail;
    struct buf out;
    log_tail_init(&tail);
    buf_init(&out);
    while (tail.total < 5 * kept)
        log_tail_add(&tail, line, len);

    assert_int_equal(log_tail_read(&tail, 0, &out), 0);
    assert_in_range(out.len, kept - len, 2 * kept + len);
    assert_memory_equal(out.data, line, len);

    buf_fini(&out);
    log_tail_fini(&tail);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(reading_begins_at_an_offset),
        cmocka_unit_test(old_lines_are_dropped_whole),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
