/* test_stream.c - splitting a byte stream into messages. */
#include "options.h"

#include <string.h>
#include "base/err.h"
#include "proc/send.h"
#include "serve/stream.h"
#include "term/read.h"

/* Stores the next message in `out`, or its error as "!code". Returns the number of bytes consumed, or 0 if the message is
 * incomplete. */
static size_t next(struct stream *f, const struct serve_options *o, const char *data, size_t len, char *out)
{
    struct buf term;
    struct build b;
    struct read r;
    struct parsed frame = {0};
    const char *s;
    size_t n;
    buf_init(&term);
    build_init(&b, &term);
    bool found = stream_read(f, o, (const uint8_t *)data, len, &b, &frame);
    out[0] = '\0';
    read_init(&r, term.data, term.len);
    if (found && frame.err)
        sprintf(out, "!%s%s", err_name(frame.err), frame.flags & PARSED_LAST ? " and the end" : "");
    else if (found && !frame.empty && !read_string(&r, &s, &n))
        sprintf(out, "%.*s", (int)n, s);
    buf_fini(&term);
    return found ? frame.used : 0;
}

static void lines_are_found_with_any_fragmentation(void **state)
{
    (void)state;
    struct serve_options *o = test_options_new(&usual_options);
    static const char text[] = "one\r\n\ntwo\nrest";
    char out[64];
    struct stream f = {0};
    assert_int_equal(next(&f, o, text, sizeof text - 1, out), 5);
    assert_string_equal(out, "one");
    assert_int_equal(next(&f, o, text + 5, sizeof text - 6, out), 1);
    assert_string_equal(out, "");
    for (size_t len = 1; len < 4; len++)
        assert_int_equal(next(&f, o, text + 6, len, out), 0);
    assert_int_equal(f.scanned, 3);
    assert_int_equal(next(&f, o, text + 6, 4, out), 4);
    assert_string_equal(out, "two");
    assert_int_equal(next(&f, o, text + 10, 4, out), 0);
    serve_options_unref(o);
}

static void overlong_message_ends_the_stream(void **state)
{
    (void)state;
    struct test_options options = usual_options;
    char out[64], text[1002];
    memset(text, 'x', sizeof text);
    struct serve_options *o = test_options_new(&options);
    struct stream f = {0};
    assert_int_equal(next(&f, o, text, 1000, out), 0);
    assert_int_equal(next(&f, o, text, 1001, out), 1001);
    assert_string_equal(out, "!too_large and the end");
    serve_options_unref(o);
    options.framing = "length";
    o = test_options_new(&options);
    assert_int_equal(next(&f, o, "\0\0\3\xe9", 4, out), 4);
    assert_string_equal(out, "!too_large and the end");
    assert_int_equal(next(&f, o, "\0\0\0\2ab", 6, out), 6);
    assert_string_equal(out, "ab");
    assert_int_equal(next(&f, o, "\0\0\0\2a", 5, out), 0);
    serve_options_unref(o);
}

static void invalid_json_gets_an_error_and_the_connection_stays_open(void **state)
{
    (void)state;
    struct test_options options = usual_options;
    options.framing = "json";
    struct serve_options *o = test_options_new(&options);
    struct stream f = {0};
    struct buf line;
    char out[64];
    struct written written = {0};
    assert_int_equal(next(&f, o, " \n", 2, out), 2); /* a blank line is not a request */
    assert_int_equal(next(&f, o, "\"a\"\n", 4, out), 4);
    assert_string_equal(out, "a");
    assert_int_equal(next(&f, o, "nope\n", 5, out), 5);
    assert_string_equal(out, "!bad_format");
    struct msg *m = proc_send_make_error(PID_NONE, PID_NONE, 1, ERR_FORMAT, "not JSON");
    buf_init(&line);
    assert_int_equal(stream_write(&f, o, m, 0, 0, &line, &written), 0);
    assert_false(written.last);
    assert_int_equal(line.len, strlen("{\"error\":\"not JSON\"}\n"));
    assert_memory_equal(line.data, "{\"error\":\"not JSON\"}\n", line.len);
    msg_free(m);
    buf_fini(&line);
    serve_options_unref(o);
}

static void nil_sends_no_reply_and_a_crash_ends_the_stream(void **state)
{
    (void)state;
    struct serve_options *o = test_options_new(&usual_options);
    struct stream f = {0};
    struct buf line;
    struct written written = {0};
    buf_init(&line);
    static const int errors[] = {ERR_UNHANDLED, ERR_CALLFAILED};
    for (int i = 0; i < 2; i++) {
        struct msg *m = proc_send_make_error(PID_NONE, PID_NONE, 1, errors[i], NULL);
        assert_int_equal(stream_write(&f, o, m, 0, 0, &line, &written), 0);
        assert_int_equal(written.last, errors[i] == ERR_CALLFAILED);
        msg_free(m);
    }
    assert_int_equal(stream_push(&f, o, (const uint8_t *)"\xc0", 1, &line, &written), 0);
    assert_int_equal(line.len, 0);
    assert_int_equal(stream_push(&f, o, (const uint8_t *)"\x07", 1, &line, &written), 0);
    assert_memory_equal(line.data, "7\n", 2);
    buf_fini(&line);
    serve_options_unref(o);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lines_are_found_with_any_fragmentation),
        cmocka_unit_test(overlong_message_ends_the_stream),
        cmocka_unit_test(invalid_json_gets_an_error_and_the_connection_stays_open),
        cmocka_unit_test(nil_sends_no_reply_and_a_crash_ends_the_stream),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
