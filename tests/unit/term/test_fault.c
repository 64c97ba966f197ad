/* Makes each allocation fail in turn while a value is built. The builder must report the failure, so that the incomplete value is
 * not sent, and nothing may leak. Reading allocates no memory. */
#include "sample.h"

#include "base/alloc.h"
#include "base/err.h"
#include "fault_alloc.h"
#include "term/read.h"

static void build_nested(struct build *b, unsigned depth)
{
    char text[200];
    if (depth == 0) {
        memset(text, 'x', sizeof text);
        build_string(b, text, sizeof text);
        return;
    }
    build_map(b, 4);
    build_kstring(b, "text", "short");
    build_kint(b, "number", (int64_t)depth << 40);
    build_key(b, "pid");
    build_pid(b, PID, strlen(PID));
    build_key(b, "inner");
    build_array(b, 2);
    build_nested(b, depth - 1);
    build_nested(b, depth - 1);
}

static int build(struct buf *buf)
{
    struct build b;
    buf_init(buf);
    build_init(&b, buf);
    build_nested(&b, 6);
    return build_done(&b);
}

static void allocation_failure_in_a_nested_value_persists(void **state)
{
    (void)state;
    size_t live = fault_alloc_live(), n = 1;
    bool failed = true;
    for (; failed; n++) {
        struct buf buf;
        fault_alloc_fail_at(n);
        int err = build(&buf);
        failed = fault_alloc_failed();
        assert_int_equal(err, failed ? ERR_NOMEM : 0);
        assert_true(failed || term_check(buf.data, buf.len, 0) == 0);
        buf_fini(&buf);
        assert_int_equal(fault_alloc_live(), live);
    }
    fault_alloc_fail_at(0);
    assert_true(n > 4);
}

static unsigned read_all(struct read *r)
{
    struct value v;
    unsigned values = 1;
    assert_int_equal(read_next(r, &v), 0);
    uint32_t inner = v.type == TERM_ARRAY ? v.as.count : v.type == TERM_MAP ? 2 * v.as.count : 0;
    for (uint32_t i = 0; i < inner; i++)
        values += read_all(r);
    return values;
}

static void reading_and_checking_allocate_nothing(void **state)
{
    (void)state;
    struct buf buf;
    struct read r;
    char text[100];
    assert_int_equal(build(&buf), 0);
    fault_alloc_reset();
    assert_int_equal(term_check(buf.data, buf.len, 0), 0);
    read_init(&r, buf.data, buf.len);
    assert_true(read_all(&r) > 500);
    assert_true(read_at_end(&r));
    assert_true(read_find(buf.data, buf.len, "inner", &r));
    term_reason_text(buf.data, buf.len, text, sizeof text);
    assert_int_equal(fault_alloc_total(), 0);
    buf_fini(&buf);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(allocation_failure_in_a_nested_value_persists),
        cmocka_unit_test(reading_and_checking_allocate_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
