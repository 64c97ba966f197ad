#include "term/build.h"

#include <stdio.h>

#include "base/err.h"
#include "sample.h"

struct fixture {
    struct buf buf;
    struct build b;
};

static void begin(struct fixture *f)
{
    buf_init(&f->buf);
    build_init(&f->b, &f->buf);
}

/* Asserts that exactly these bytes were written, and resets the builder for the next value. */
#define assert_bytes(f, text)                                                                                \
    do {                                                                                                     \
        assert_int_equal(build_done(&(f)->b), 0);                                                            \
        assert_int_equal((f)->buf.len, sizeof(text) - 1);                                                    \
        assert_memory_equal((f)->buf.data, text, sizeof(text) - 1);                                          \
        buf_clear(&(f)->buf);                                                                                \
    } while (0)

static void integers_take_their_shortest_form(void **state)
{
    (void)state;
    struct fixture f;
    begin(&f);
    static const struct {
        int64_t v;
        const char *bytes;
        size_t len;
    } cases[] = {
        {0, "\x00", 1},
        {127, "\x7f", 1},
        {128, "\xcc\x80", 2},
        {255, "\xcc\xff", 2},
        {256, "\xcd\x01\x00", 3},
        {65535, "\xcd\xff\xff", 3},
        {65536, "\xce\x00\x01\x00\x00", 5},
        {UINT32_MAX, "\xce\xff\xff\xff\xff", 5},
        {4294967296, "\xcf\x00\x00\x00\x01\x00\x00\x00\x00", 9},
        {INT64_MAX, "\xcf\x7f\xff\xff\xff\xff\xff\xff\xff", 9},
        {-1, "\xff", 1},
        {-32, "\xe0", 1},
        {-33, "\xd0\xdf", 2},
        {-128, "\xd0\x80", 2},
        {-129, "\xd1\xff\x7f", 3},
        {-32768, "\xd1\x80\x00", 3},
        {-32769, "\xd2\xff\xff\x7f\xff", 5},
        {INT32_MIN, "\xd2\x80\x00\x00\x00", 5},
        {(int64_t)INT32_MIN - 1, "\xd3\xff\xff\xff\xff\x7f\xff\xff\xff", 9},
        {INT64_MIN, "\xd3\x80\x00\x00\x00\x00\x00\x00\x00", 9},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        build_int(&f.b, cases[i].v);
        assert_int_equal(f.buf.len, cases[i].len);
        assert_memory_equal(f.buf.data, cases[i].bytes, cases[i].len);
        buf_clear(&f.buf);
    }
    build_uint(&f.b, 5);
    assert_bytes(&f, "\x05");
    build_uint(&f.b, UINT64_MAX);
    assert_bytes(&f, "\xcf\xff\xff\xff\xff\xff\xff\xff\xff");
    buf_fini(&f.buf);
}

static void numbers_are_encoded_as_integers_only_if_lossless(void **state)
{
    (void)state;
    struct fixture f;
    begin(&f);
    build_number(&f.b, 3.0);
    assert_bytes(&f, "\x03");
    build_number(&f.b, -9007199254740992.0);
    assert_bytes(&f, "\xd3\xff\xe0\x00\x00\x00\x00\x00\x00");
    build_number(&f.b, 9007199254740994.0);
    assert_bytes(&f, "\xcb\x43\x40\x00\x00\x00\x00\x00\x01");
    build_number(&f.b, 0.0);
    assert_bytes(&f, "\x00");
    build_number(&f.b, -0.0);
    assert_bytes(&f, "\xcb\x80\x00\x00\x00\x00\x00\x00\x00");
    build_number(&f.b, 0.5);
    assert_bytes(&f, "\xcb\x3f\xe0\x00\x00\x00\x00\x00\x00");
    build_number(&f.b, (double)INFINITY);
    assert_bytes(&f, "\xcb\x7f\xf0\x00\x00\x00\x00\x00\x00");
    build_number(&f.b, (double)NAN);
    assert_int_equal(f.buf.len, 9);
    assert_int_equal(f.buf.data[0], 0xcb);
    buf_fini(&f.buf);
}

static void header_size_grows_with_the_length(void **state)
{
    (void)state;
    struct fixture f;
    static const char text[70000];
    static const struct {
        size_t len;
        const char *head;
        size_t head_len;
    } cases[] = {
        {0, "\xa0", 1},
        {31, "\xbf", 1},
        {32, "\xd9\x20", 2},
        {255, "\xd9\xff", 2},
        {256, "\xda\x01\x00", 3},
        {65535, "\xda\xff\xff", 3},
        {65536, "\xdb\x00\x01\x00\x00", 5},
    };
    begin(&f);
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        build_string(&f.b, text, cases[i].len);
        assert_int_equal(f.buf.len, cases[i].head_len + cases[i].len);
        assert_memory_equal(f.buf.data, cases[i].head, cases[i].head_len);
        buf_clear(&f.buf);
    }
    build_array(&f.b, 15);
    assert_bytes(&f, "\x9f");
    build_array(&f.b, 16);
    assert_bytes(&f, "\xdc\x00\x10");
    build_array(&f.b, 65536);
    assert_bytes(&f, "\xdd\x00\x01\x00\x00");
    build_map(&f.b, 15);
    assert_bytes(&f, "\x8f");
    build_map(&f.b, 65535);
    assert_bytes(&f, "\xde\xff\xff");
    build_map(&f.b, UINT32_MAX);
    assert_bytes(&f, "\xdf\xff\xff\xff\xff");
    buf_fini(&f.buf);
}

static void ext_values_carry_type_and_bytes(void **state)
{
    (void)state;
    struct fixture f;
    static const char zeros[300];
    begin(&f);
    build_int64(&f.b, -2);
    assert_bytes(&f, "\xd7\x03\xff\xff\xff\xff\xff\xff\xff\xfe");
    build_uint64(&f.b, 258);
    assert_bytes(&f, "\xd7\x04\x00\x00\x00\x00\x00\x00\x01\x02");
    build_pid(&f.b, "<p>", 3);
    assert_bytes(&f, "\xc7\x03\x01<p>");
    build_ref(&f.b, "<r>!", 4);
    assert_bytes(&f, "\xd6\x02<r>!");
    build_ext(&f.b, EXT_PID, zeros, 300);
    assert_int_equal(f.buf.len, 304);
    assert_memory_equal(f.buf.data, "\xc8\x01\x2c\x01", 4);
    buf_fini(&f.buf);
}

static void map_entries_have_helpers(void **state)
{
    (void)state;
    struct fixture f;
    begin(&f);
    build_map(&f.b, 5);
    build_kstring(&f.b, "a", "x");
    build_kstring(&f.b, "b", NULL);
    build_kint(&f.b, "c", -1);
    build_kbool(&f.b, "d", false);
    build_kraw(&f.b, "e", (const uint8_t *)"\x90", 1);
    assert_bytes(&f, "\x85\xa1"
                     "a\xa1x\xa1"
                     "b\xc0\xa1"
                     "c\xff\xa1"
                     "d\xc2\xa1"
                     "e\x90");
    buf_fini(&f.buf);
}

static void a_map_that_counts_itself_has_the_same_bytes(void **state)
{
    (void)state;
    static const uint32_t counts[] = {0, 1, 15, 16, 65536};
    for (size_t i = 0; i < sizeof counts / sizeof counts[0]; i++) {
        struct fixture by_hand, f;
        begin(&by_hand);
        begin(&f);
        build_array(&by_hand.b, 1);
        build_array(&f.b, 1);

        build_map(&by_hand.b, counts[i]);
        size_t map = build_open_map(&f.b);
        for (uint32_t n = 0; n < counts[i]; n++) {
            static const uint8_t nested[] = {0x81, 1, 0x92, 2, 3};
            build_kraw(&by_hand.b, "k", nested, sizeof nested);
            build_kraw(&f.b, "k", nested, sizeof nested);
        }
        build_close_map(&f.b, map);

        assert_int_equal(build_done(&f.b), OK);
        assert_int_equal(f.buf.len, by_hand.buf.len);
        assert_memory_equal(f.buf.data, by_hand.buf.data, f.buf.len);
        buf_fini(&by_hand.buf);
        buf_fini(&f.buf);
    }
}

static void closing_a_map_after_a_key_fails(void **state)
{
    (void)state;
    struct fixture f;
    begin(&f);
    size_t map = build_open_map(&f.b);
    build_key(&f.b, "k");
    build_close_map(&f.b, map);
    assert_int_equal(build_done(&f.b), ERR_FORMAT);
    buf_fini(&f.buf);
}

static void first_error_persists(void **state)
{
    (void)state;
    struct fixture f;
    begin(&f);
    f.buf.limit = 4;
    build_string(&f.b, "abc", 3);
    assert_int_equal(build_done(&f.b), 0);
    build_nil(&f.b);
    assert_int_equal(build_done(&f.b), ERR_TOOLARGE);
    f.buf.limit = 0;
    build_nil(&f.b);
    build_int(&f.b, 100000);
    build_kraw(&f.b, "k", (const uint8_t *)"x", 1);
    assert_int_equal(build_done(&f.b), ERR_TOOLARGE);
    assert_int_equal(f.buf.len, 4);
    build_ext(&f.b, EXT_PID, NULL, 100000);
    assert_int_equal(build_done(&f.b), ERR_TOOLARGE);
    buf_fini(&f.buf);
}

static void a_value_fits_a_buffer_of_exactly_its_size(void **state)
{
    (void)state;
    struct buf whole, tight;
    buf_init(&whole);
    sample_all_types(&whole);
    buf_init(&tight);
    tight.limit = whole.len;
    sample_all_types(&tight);
    assert_int_equal(tight.len, whole.len);
    assert_memory_equal(tight.data, whole.data, whole.len);
    buf_fini(&whole);
    buf_fini(&tight);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(integers_take_their_shortest_form),
        cmocka_unit_test(numbers_are_encoded_as_integers_only_if_lossless),
        cmocka_unit_test(header_size_grows_with_the_length),
        cmocka_unit_test(ext_values_carry_type_and_bytes),
        cmocka_unit_test(map_entries_have_helpers),
        cmocka_unit_test(a_map_that_counts_itself_has_the_same_bytes),
        cmocka_unit_test(closing_a_map_after_a_key_fails),
        cmocka_unit_test(first_error_persists),
        cmocka_unit_test(a_value_fits_a_buffer_of_exactly_its_size),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
