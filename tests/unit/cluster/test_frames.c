/* test_frames.c - control frames, which consist of a type byte and a term: sending to one or all peers, and validation. */
#include "recorded_routes.h"

static void a_control_frame_is_a_byte_and_a_term(void **state)
{
    struct recorded_routes r;
    struct frame_out f;
    struct read reader;
    const char *s;
    size_t len;
    (void)state;
    begin(&r);
    assert_int_equal(routes_open(&r.routes, r.b, 5, NET_VERSION_NEWEST), 0);
    frame_begin(&f, CLUSTER_CANCEL);
    build_array(&f.build, 2);
    build_cstring(&f.build, "name");
    build_nil(&f.build);
    assert_int_equal(f.buf.data[0], CLUSTER_CANCEL);
    read_init(&reader, f.buf.data + 1, f.buf.len - 1);
    assert_int_equal(frame_read_array(&reader, 2), 0);
    assert_int_equal(frame_read_text(&reader, 3, &s, &len), ERR_FORMAT);
    read_init(&reader, f.buf.data + 2, f.buf.len - 2);
    assert_int_equal(frame_read_text(&reader, 4, &s, &len), 0);
    assert_int_equal(frame_read_optional(&reader, 4, &s, &len), 0);
    assert_null(s);
    assert_int_equal(frame_send(&f, &r.routes, 5), 0);
    assert_string_equal(r.transport.text, "5/0/8!;");
    end(&r);
}

static void broadcast_skips_one_peer_and_a_dropped_frame_is_not_sent(void **state)
{
    (void)state;
    struct recorded_routes r;
    struct frame_out f;
    begin(&r);
    assert_int_equal(routes_open(&r.routes, r.b, 5, NET_VERSION_NEWEST), 0);
    assert_int_equal(routes_open(&r.routes, r.c, 6, NET_VERSION_NEWEST), 0);
    frame_begin(&f, CLUSTER_CANCEL);
    build_nil(&f.build);
    frame_broadcast(&f, &r.routes, 6);
    assert_string_equal(r.transport.text, "5/0/2!;");
    frame_begin(&f, CLUSTER_CANCEL);
    build_cstring(&f.build, "never sent");
    frame_drop(&f);
    assert_string_equal(r.transport.text, "5/0/2!;");
    end(&r);
}

static void failed_send_returns_the_error_without_leaks(void **state)
{
    (void)state;
    struct recorded_routes r;
    struct frame_out f;
    begin(&r);
    assert_int_equal(routes_open(&r.routes, r.b, 5, NET_VERSION_NEWEST), 0);
    r.transport.answer = ERR_OVERLOADED;
    frame_begin(&f, CLUSTER_CANCEL);
    build_nil(&f.build);
    assert_int_equal(frame_send(&f, &r.routes, 5), ERR_OVERLOADED);
    frame_begin(&f, CLUSTER_CANCEL);
    f.build.err = ERR_NOMEM;
    assert_int_equal(frame_send(&f, &r.routes, 5), ERR_NOMEM);
    assert_string_equal(r.transport.text, "5/0/2!;");
    assert_int_equal(routes_take_overrun(&r.routes), 5);
    assert_int_equal(routes_take_overrun(&r.routes), 0);
    routes_attach(&r.routes, NULL);
    frame_begin(&f, CLUSTER_CANCEL);
    build_nil(&f.build);
    assert_int_equal(frame_send(&f, &r.routes, 5), ERR_NOCONNECTION);
    end(&r);
}

static void string_field_rejects_empty_overlong_and_non_string_values(void **state)
{
    (void)state;
    struct read r;
    const char *s = "x";
    size_t len = 9;
    read_init(&r, (const uint8_t *)"\xa0", 1);
    assert_int_equal(frame_read_text(&r, 4, &s, &len), ERR_FORMAT);
    read_init(&r,
              (const uint8_t *)"\xa5"
                               "abcde",
              6);
    assert_int_equal(frame_read_text(&r, 4, &s, &len), ERR_FORMAT);
    read_init(&r, (const uint8_t *)"\x05", 1);
    assert_int_not_equal(frame_read_text(&r, 4, &s, &len), 0);
    read_init(&r, (const uint8_t *)"", 0);
    assert_int_not_equal(frame_read_text(&r, 4, &s, &len), 0);
    assert_int_not_equal(frame_read_optional(&r, 4, &s, &len), 0);
    read_init(&r,
              (const uint8_t *)"\xa4"
                               "abcd\xc0",
              6);
    assert_int_equal(frame_read_optional(&r, 4, &s, &len), 0);
    assert_memory_equal(s, "abcd", len);
    assert_int_equal(frame_read_optional(&r, 4, &s, &len), 0);
    assert_null(s);
    assert_int_equal(len, 0);
    read_init(&r, (const uint8_t *)"\x91", 1);
    assert_int_not_equal(frame_read_optional(&r, 4, &s, &len), 0);
}

static void array_must_have_the_expected_length(void **state)
{
    (void)state;
    struct read r;
    read_init(&r, (const uint8_t *)"\x92\x01\x02", 3);
    assert_int_equal(frame_read_array(&r, 2), 0);
    read_init(&r, (const uint8_t *)"\x92\x01\x02", 3);
    assert_int_equal(frame_read_array(&r, 3), ERR_FORMAT);
    read_init(&r, (const uint8_t *)"\x80", 1);
    assert_int_not_equal(frame_read_array(&r, 0), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_control_frame_is_a_byte_and_a_term),
        cmocka_unit_test(broadcast_skips_one_peer_and_a_dropped_frame_is_not_sent),
        cmocka_unit_test(failed_send_returns_the_error_without_leaks),
        cmocka_unit_test(string_field_rejects_empty_overlong_and_non_string_values),
        cmocka_unit_test(array_must_have_the_expected_length),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
