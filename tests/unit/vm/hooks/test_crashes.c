/* core/vm/hooks/crashes.c: which crashes count against a test or a simulation. */
#include "vm/hooks/crashes.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <cmocka.h>

#include "proc/message.h"
#include "term/build.h"

static void add(struct crash_tally *c, const char *code, const char *message)
{
    struct buf buf;
    struct build b;
    buf_init(&buf);
    build_init(&b, &buf);
    build_map(&b, 2);
    build_kstring(&b, "code", code);
    build_kstring(&b, "message", message);
    assert_int_equal(build_done(&b), 0);
    struct blob *reason = blob_new(buf.data, buf.len);
    crashes_add(c, reason, &(struct log_field){"reason", message, false}, 1);
    blob_unref(reason);
    buf_fini(&buf);
}

static void expect_taken(struct crash_tally *c, uint32_t count, const char *text)
{
    struct buf report;
    assert_int_equal(crashes_take(c, &report), count);
    assert_non_null(memmem(report.data, report.len, text, strlen(text)));
    buf_fini(&report);
}

static void expected_crashes_are_not_counted_until_the_next_take(void **state)
{
    struct crash_tally c;
    (void)state;
    crashes_init(&c);
    crashes_expect(&c, "planned");
    crashes_expect(&c, "too_large");
    add(&c, "error", "as planned");
    add(&c, "too_large", "2 MiB");
    add(&c, "error", "first");
    add(&c, "error", "second");
    expect_taken(&c, 2, "first");
    add(&c, "error", "as planned");
    expect_taken(&c, 1, "as planned");
    crashes_fini(&c);
}

static void faults_explain_only_the_errors_that_they_can_cause(void **state)
{
    struct crash_tally c;
    (void)state;
    crashes_init(&c);
    c.has_faults = true;
    add(&c, "timeout", "no reply");
    add(&c, "error", "timeout");
    expect_taken(&c, 1, "timeout");
    add(&c, "timeout", "no reply");
    expect_taken(&c, 1, "no reply");
    crashes_fini(&c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(expected_crashes_are_not_counted_until_the_next_take),
        cmocka_unit_test(faults_explain_only_the_errors_that_they_can_cause),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
