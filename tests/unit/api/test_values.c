/* test_values.c - readers and builders: a round trip of every type, all errors, and all limits. */
#include "hosted.h"

#include <math.h>
#include "base/alloc.h"
#include "term/term.h"

static int setup(void **state)
{
    *state = dz_builder_new();
    return 0;
}

static int teardown(void **state)
{
    dz_builder_free(*state);
    return 0;
}

static void built_values_are_read_back_in_order(void **state)
{
    dz_builder *b = *state;
    const char *s;
    size_t len;
    bool flag = false;
    int64_t i = 0;
    double d = 0;
    uint32_t count = 0;
    dz_builder_array(b, 7);
    dz_builder_nil(b);
    dz_builder_bool(b, true);
    dz_builder_int(b, -5);
    dz_builder_number(b, 2.5);
    dz_builder_string(b, "text");
    dz_builder_bytes(b, "a\0b", 3);
    dz_builder_map(b, 1);
    dz_builder_string(b, "key");
    dz_builder_string(b, NULL);
    assert_int_equal(dz_builder_error(b), 0);
    dz_reader r = dz_builder_read(b);
    assert_true(dz_reader_array(&r, &count) && count == 7);
    assert_true(dz_reader_nil(&r));
    assert_true(dz_reader_bool(&r, &flag) && flag);
    assert_true(dz_reader_int(&r, &i) && i == -5);
    assert_true(dz_reader_number(&r, &d) && d == 2.5);
    assert_true(dz_reader_is(&r, "text") && dz_reader_skip(&r));
    assert_true(dz_reader_string(&r, &s, &len) && len == 3 && memcmp(s, "a\0b", 3) == 0);
    assert_true(dz_reader_map(&r, &count) && count == 1);
    assert_true(dz_reader_skip(&r) && dz_reader_nil(&r));
    assert_int_equal(dz_reader_type(&r), DZ_TYPE_NONE);
    assert_false(dz_reader_skip(&r));
}

static void reading_the_wrong_type_fails_without_advancing(void **state)
{
    dz_builder *b = *state;
    const char *s;
    size_t len;
    bool flag;
    int64_t i;
    double d;
    uint32_t count;
    dz_process p;
    dz_builder_string(b, "text");
    dz_reader r = dz_builder_read(b), before = r;
    assert_false(dz_reader_nil(&r) || dz_reader_bool(&r, &flag) || dz_reader_int(&r, &i) ||
                 dz_reader_number(&r, &d));
    assert_false(dz_reader_array(&r, &count) || dz_reader_map(&r, &count) || dz_reader_process(&r, &p));
    assert_false(dz_reader_id_text(&r, &s, &len));
    assert_ptr_equal(r.at, before.at);
    assert_true(dz_reader_string(&r, &s, &len));
    assert_false(dz_reader_string(&r, &s, &len));
}

static void only_whole_numbers_are_read_as_int64(void **state)
{
    static const int64_t all[] = {0,         -1,       1 << 20, INT64_C(1) << 53, -(INT64_C(1) << 53),
                                  INT64_MAX, INT64_MIN};
    dz_builder *b = *state;
    int64_t i;
    for (size_t n = 0; n < sizeof all / sizeof all[0]; n++) {
        dz_builder_clear(b);
        dz_builder_int(b, all[n]);
        dz_reader r = dz_builder_read(b);
        assert_int_equal(dz_reader_type(&r), DZ_TYPE_NUMBER);
        assert_true(dz_reader_int(&r, &i));
        assert_true(i == all[n]);
    }
    const double odd[] = {0.5, NAN, INFINITY, 1e300};
    for (size_t n = 0; n < 4; n++) {
        dz_builder_clear(b);
        dz_builder_number(b, odd[n]);
        dz_reader r = dz_builder_read(b);
        assert_false(dz_reader_int(&r, &i));
        assert_int_equal(dz_reader_type(&r), DZ_TYPE_NUMBER);
    }
}

static void boxed_number_beyond_int64_is_not_an_int(void **state)
{
    dz_builder *b = *state;
    int64_t i;
    build_uint64(&b->build, UINT64_MAX);
    dz_reader r = dz_builder_read(b);
    assert_false(dz_reader_int(&r, &i));
    dz_builder_clear(b);
    build_uint64(&b->build, INT64_MAX);
    r = dz_builder_read(b);
    assert_true(dz_reader_int(&r, &i));
    assert_true(i == INT64_MAX);
}

static void field_lookup_matches_whole_keys_without_advancing(void **state)
{
    struct buf term = literal("{ name = \"n\", names = 2, 5 = 3 }");
    dz_reader r = {.at = term.data, .end = term.data + term.len}, v;
    int64_t i = 0;
    (void)state;
    assert_true(dz_reader_find(&r, "names", &v) && dz_reader_int(&v, &i));
    assert_int_equal(i, 2);
    assert_false(dz_reader_find(&r, "nam", &v));
    assert_int_equal(dz_reader_type(&r), DZ_TYPE_MAP);
    assert_true(dz_reader_find(&r, "name", &v));
    assert_true(dz_reader_is(&v, "n"));
    assert_false(dz_reader_is(&v, "na"));
    assert_false(dz_reader_find(&v, "name", &v));
    buf_fini(&term);
}

static void truncated_input_is_not_read_past_its_end(void **state)
{
    struct buf term = literal("{ { a = \"text\" }, 1.5, -70000 }");
    (void)state;
    for (size_t len = 0; len < term.len; len++) {
        uint8_t *cut = malloc(len + 1);
        memcpy(cut, term.data, len);
        dz_reader r = {.at = cut, .end = cut + len};
        char out[16];
        assert_false(dz_reader_skip(&r));
        assert_int_equal(dz_reader_print(&r, out, sizeof out), 0);
        assert_string_equal(out, "");
        free(cut);
    }
    buf_fini(&term);
}

static void printing_is_truncated_to_the_buffer_size(void **state)
{
    dz_builder *b = *state;
    char out[8] = "unset";
    dz_builder_string(b, "a text that is long");
    dz_reader r = dz_builder_read(b);
    size_t len = dz_reader_print(&r, out, sizeof out);
    assert_true(len < sizeof out);
    assert_int_equal(strlen(out), len);
    assert_int_equal(dz_reader_print(&r, out, 0), 0);
}

static void anything_but_exactly_one_value_is_an_error(void **state)
{
    dz_builder *b = *state;
    assert_int_equal(dz_builder_error(b), ERR_FORMAT);
    dz_builder_nil(b);
    assert_int_equal(dz_builder_error(b), 0);
    dz_builder_nil(b);
    assert_int_equal(dz_builder_error(b), ERR_FORMAT);
    dz_builder_clear(b);
    dz_builder_map(b, 1);
    dz_builder_string(b, "key");
    assert_int_equal(dz_builder_error(b), ERR_FORMAT);
}

static void first_error_persists_until_the_builder_is_cleared(void **state)
{
    dz_builder *b = *state;
    dz_reader none = {.at = NULL, .end = NULL};
    dz_builder_array(b, 1);
    dz_builder_copy(b, &none);
    assert_int_equal(dz_builder_error(b), ERR_FORMAT);
    dz_builder_nil(b);
    assert_int_equal(dz_builder_error(b), ERR_FORMAT);
    dz_builder_clear(b);
    dz_builder_nil(b);
    assert_int_equal(dz_builder_error(b), 0);
}

static void values_are_limited_to_16_mib(void **state)
{
    dz_builder *b = *state;
    char *bytes = calloc(1, TERM_MAX_BYTES);
    dz_builder_bytes(b, bytes, TERM_MAX_BYTES - 5);
    assert_int_equal(dz_builder_error(b), 0);
    dz_builder_clear(b);
    dz_builder_bytes(b, bytes, TERM_MAX_BYTES);
    assert_int_equal(dz_builder_error(b), ERR_TOOLARGE);
    free(bytes);
}

static void nesting_has_a_limit(void **state)
{
    dz_builder *b = *state;
    for (int i = 0; i < TERM_MAX_DEPTH + 1; i++)
        dz_builder_array(b, 1);
    dz_builder_nil(b);
    assert_int_equal(dz_builder_error(b), ERR_TOODEEP);
}

static void a_copy_takes_one_whole_value(void **state)
{
    dz_builder *b = *state;
    struct buf term = literal("{ { 1, 2 }, 3 }");
    dz_reader r = {.at = term.data + 1, .end = term.data + term.len};
    char out[32];
    dz_builder_copy(b, &r);
    assert_int_equal(dz_builder_error(b), 0);
    dz_reader copy = dz_builder_read(b);
    dz_reader_print(&copy, out, sizeof out);
    assert_string_equal(out, "{1, 2}");
    buf_fini(&term);
}

static void lua_literal_is_appended_as_one_value_and_its_errors_persist(void **state)
{
    dz_builder *b = *state;
    char out[64], *why = (char *)b;
    dz_builder_array(b, 2);
    dz_builder_int(b, 1);
    assert_int_equal(dz_builder_lua(b, "{ id = 'c', args = { 1, nil, 3 } }", &why), 0);
    assert_null(why);
    dz_reader r = dz_builder_read(b), id;
    assert_int_equal(dz_builder_error(b), 0);
    assert_true(dz_reader_array(&r, NULL) && dz_reader_skip(&r) && dz_reader_find(&r, "id", &id));
    dz_reader_print(&id, out, sizeof out);
    assert_string_equal(out, "\"c\"");
    dz_builder_clear(b);
    assert_int_equal(dz_builder_lua(b, "{ id = }", &why), ERR_SCRIPT);
    expect_text(why, "unexpected symbol");
    free(why);
    dz_builder_nil(b);
    assert_int_equal(dz_builder_error(b), ERR_SCRIPT);
    assert_int_equal(dz_builder_lua(b, NULL, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_builder_lua(NULL, "1", &why), ERR_NOMEM);
    free(why);
}

static void lua_literal_may_have_a_byte_order_mark_but_no_undefined_variable(void **state)
{
    dz_builder *b = *state;
    char *why;
    assert_int_equal(dz_builder_lua(b, "\xef\xbb\xbf{ user = 'nobody' }", NULL), 0);

    dz_builder_clear(b);
    assert_int_equal(dz_builder_lua(b, "{ user = nobody }", &why), ERR_SCRIPT);
    expect_text(why, "lua:1: 'nobody' is not defined");
    free(why);
}

static void pid_round_trips_through_values_and_strings(void **state)
{
    struct hosted *f = *state;
    dz_process recorder = hosted_recorder(f), again;
    char text[400], cut[6];
    const char *s;
    size_t len;
    dz_builder_clear(f->b);
    dz_builder_process(f->b, f->host, recorder);
    dz_reader r = dz_builder_read(f->b);
    assert_int_equal(dz_reader_type(&r), DZ_TYPE_PROCESS);
    assert_false(dz_reader_process(&r, &again)); /* a builder's reader has no host */
    dz_reader copy = r;
    assert_true(dz_reader_id_text(&copy, &s, &len));
    r.host = f->host;
    copy = r;
    assert_true(dz_reader_string(&copy, &s, &len)); /* in Lua, a pid is a string */
    assert_int_equal(dz_host_process_text(f->host, recorder, text, sizeof text), len);
    assert_memory_equal(s, text, len);
    assert_int_equal(dz_reader_type(&copy), DZ_TYPE_NONE);
    assert_true(dz_reader_process(&r, &again) && dz_process_equal(again, recorder));
    size_t whole = dz_host_process_text(f->host, recorder, text, sizeof text);
    assert_int_equal(whole, strlen(text));
    assert_int_equal(dz_host_process_parse(f->host, text, whole, &again), 0);
    assert_true(dz_process_equal(again, recorder));
    assert_int_equal(dz_host_process_text(f->host, recorder, cut, sizeof cut), whole);
    assert_int_equal(strlen(cut), 5);
}

static void invalid_pid_string_is_rejected_and_no_process_formats_as_empty(void **state)
{
    struct hosted *f = *state;
    dz_process none = DZ_NO_PROCESS_INIT, p = none;
    char text[16] = "x";
    assert_int_equal(dz_host_process_parse(f->host, "<nonsense>", 10, &p), ERR_FORMAT);
    assert_int_equal(dz_host_process_parse(f->host, "", 0, &p), ERR_FORMAT);
    assert_true(dz_process_is_none(p));
    assert_int_equal(dz_host_process_text(f->host, none, text, sizeof text), 0);
    assert_string_equal(text, "");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

static void numbers_of_every_width_are_read(void **state)
{
    static const double numbers[] = {0,     127,        128,    255,  256, 65535,
                                     65536, 0x1p32 - 1, 0x1p32, -200, 0.5, 70000};
    dz_builder *b = *state;
    uint32_t count = sizeof numbers / sizeof *numbers;
    dz_builder_array(b, count);
    for (uint32_t i = 0; i < count; i++)
        dz_builder_number(b, numbers[i]);

    double d = -1;
    dz_reader r = dz_builder_read(b);
    assert_true(dz_reader_array(&r, &count));
    for (uint32_t i = 0; i < count; i++) {
        dz_reader skipping = r;
        assert_true(dz_reader_number(&skipping, NULL));
        assert_true(dz_reader_number(&r, &d) && d == numbers[i]);
    }
    assert_false(dz_reader_number(&r, &d));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(built_values_are_read_back_in_order),
        TEST(reading_the_wrong_type_fails_without_advancing),
        TEST(only_whole_numbers_are_read_as_int64),
        TEST(boxed_number_beyond_int64_is_not_an_int),
        TEST(field_lookup_matches_whole_keys_without_advancing),
        TEST(truncated_input_is_not_read_past_its_end),
        TEST(printing_is_truncated_to_the_buffer_size),
        TEST(anything_but_exactly_one_value_is_an_error),
        TEST(first_error_persists_until_the_builder_is_cleared),
        TEST(values_are_limited_to_16_mib),
        TEST(nesting_has_a_limit),
        TEST(a_copy_takes_one_whole_value),
        TEST(lua_literal_is_appended_as_one_value_and_its_errors_persist),
        TEST(lua_literal_may_have_a_byte_order_mark_but_no_undefined_variable),
        HOSTED(pid_round_trips_through_values_and_strings),
        HOSTED(invalid_pid_string_is_rejected_and_no_process_formats_as_empty),
        TEST(numbers_of_every_width_are_read),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
