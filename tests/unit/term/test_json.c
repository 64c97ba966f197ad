/* test_json.c - converting terms to and from JSON. tests/spec/tcp_server_spec.lua compares it with dozor.json. */
#include "../base/check.h"

#include <string.h>
#include "base/err.h"
#include "base/hash.h"
#include "term/json.h"
#include "term/read.h"
#include "seed.h"
#include "strings.h"

static int convert(const char *text, size_t len, struct buf *out, size_t *at)
{
    struct buf term;
    struct build b;
    const char *why;
    buf_init(&term);
    build_init(&b, &term);
    int err = json_read(&b, text, len, JSON_KEEP_NULLS, &why, at);
    if (!err) {
        assert_int_equal(term_check(term.data, term.len, 0), 0);
        assert_int_equal(json_write(out, term.data, term.len), 0);
    } else {
        assert_non_null(why);
    }
    buf_fini(&term);
    return err;
}

static void check_round(const char *text, const char *expected)
{
    struct buf out;
    size_t at;
    buf_init(&out);
    assert_int_equal(convert(text, strlen(text), &out, &at), 0);
    assert_int_equal(out.len, strlen(expected));
    assert_memory_equal(out.data, expected, out.len);
    buf_fini(&out);
}

static void values_round_trip(void **state)
{
    (void)state;
    static const char *const same[] = {
        "null",
        "true",
        "false",
        "0",
        "-7",
        "9007199254740991",
        "0.1",
        "-2.5",
        "\"\"",
        "\"a\\\"\\\\\\n\\u0001\"",
        "[]",
        "{}",
        "[[],{},[1,[2]]]",
        "{\"a\":{\"b\":[null]}}",
        "[1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17]",
    };
    for (size_t i = 0; i < sizeof same / sizeof same[0]; i++)
        check_round(same[i], same[i]);
    check_round(" [ 1 , 2 ] ", "[1,2]");
    check_round("1e3", "1000");
    check_round("-0", "-0");
    check_round("1e999", "null");
    check_round("9007199254740993", "\"9007199254740993\"");
    check_round("\"\\u00e4\\ud83d\\ude00\\ud83d\\/\"", "\"\xc3\xa4\xf0\x9f\x98\x80\xef\xbf\xbd/\"");
}

static void long_string_is_written_as_its_pieces_are(void **state)
{
    (void)state;
    static const char *const pieces[] = {"words, ", "жизнь ", "€", "\"", "\\", "\n", "\x1f", "\x7f", "\xff"};
    uint64_t seed = test_seed(3);
    for (int round = 0; round < 5000; round++) {
        struct buf text = {}, expected = {}, out = {};
        uint64_t kinds = 1 + hash_random(&seed) % (sizeof pieces / sizeof pieces[0]);
        for (uint64_t left = 1 + hash_random(&seed) % 100; left > 0; left--) {
            const char *piece = pieces[hash_random(&seed) % kinds];
            assert_int_equal(buf_append(&text, piece, strlen(piece)), 0);
            assert_int_equal(json_write_string(&out, piece, strlen(piece)), 0);
            assert_int_equal(buf_append(&expected, out.data + 1, out.len - 2), 0); /* without the quotes */
            buf_clear(&out);
        }

        assert_int_equal(json_write_string(&out, (const char *)text.data, text.len), 0);
        assert_int_equal(out.len, expected.len + 2);
        assert_memory_equal(out.data + 1, expected.data, expected.len);
        buf_fini(&text);
        buf_fini(&expected);
        buf_fini(&out);
    }
}

static void bytes_that_are_not_utf8_are_written_as_replacement_characters(void **state)
{
    (void)state;
    static const char expected[] = "\"\xc5\xbd\xef\xbf\xbd\\n\xef\xbf\xbd\"";
    struct buf out;
    buf_init(&out);
    assert_int_equal(json_write_string(&out, "\xc5\xbd\xff\n\xc5", 5), 0);
    assert_int_equal(out.len, strlen(expected));
    assert_memory_equal(out.data, expected, out.len);
    buf_fini(&out);
}

static void invalid_json_is_rejected_with_its_position(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        size_t at;
    } wrong[] = {{"", 0},      {"{", 1},       {"[1,]", 2}, {"{\"a\" 1}", 5}, {"nul", 3}, {"01", 0},
                 {"\"a", 2},   {"\"\\x\"", 2}, {"1 2", 2},  {"-", 1},         {"1.", 2},  {"1e+", 3},
                 {"{1:2}", 1}, {"\"\t\"", 1},  {"[1", 2},   {"\"\\u12", 5}};
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        struct buf out;
        size_t at;
        buf_init(&out);
        assert_int_equal(convert(wrong[i].text, strlen(wrong[i].text), &out, &at), ERR_FORMAT);
        assert_int_equal(at, wrong[i].at);
        buf_fini(&out);
    }
}

static void nesting_has_a_limit(void **state)
{
    (void)state;
    char deep[200];
    struct buf out;
    size_t at;
    memset(deep, '[', sizeof deep);
    buf_init(&out);
    assert_int_equal(convert(deep, sizeof deep, &out, &at), ERR_TOODEEP);
    buf_fini(&out);
}

/* Each input is copied to a block of exactly its size, so that a read past its end is detected. */
static void mutated_and_truncated_input_is_parsed_safely(void **state)
{
    (void)state;
    static const char text[] = "{\"list\":[1,-2.5e3,null,true],\"s\":\"a\\u00e4\\n\",\"o\":{\"x\":[]}}";
    uint64_t seed = test_seed(7);
    for (int i = 0; i < 20000; i++) {
        size_t len = hash_random(&seed) % sizeof text, at;
        char *copy = test_malloc(len + !len);
        struct buf out;
        memcpy(copy, text, len);
        for (int n = 0; len && n < 2; n++)
            copy[hash_random(&seed) % len] = text[hash_random(&seed) % (sizeof text - 1)];
        buf_init(&out);
        (void)convert(copy, len, &out, &at);
        assert_true(at <= len);
        buf_fini(&out);
        test_free(copy);
    }
}

/* Builds [{s: s}, s, ...], and the text that json_write_string gives for it. */
static void build_strings(uint64_t *seed, struct build *b, struct buf *expected)
{
    const uint32_t pairs = 1 + hash_random(seed) % 8;
    build_array(b, 2 * pairs);
    for (uint32_t i = 0; i < 3 * pairs; i++) {
        static const char *const before[] = {",{", ":", "},"};
        char s[RANDOM_STRING_MAX];
        size_t len = random_string(seed, s);
        if (i % 3 == 0)
            build_map(b, 1);
        build_string(b, s, len);
        assert_int_equal(buf_printf(expected, "%s", i == 0 ? "[{" : before[i % 3]), 0);
        assert_int_equal(json_write_string(expected, s, len), 0);
    }
    assert_int_equal(buf_append_u8(expected, ']'), 0);
}

static void strings_inside_a_value_are_written_as_they_are_alone(void **state)
{
    (void)state;
    uint64_t seed = test_seed(2);
    for (int round = 0; round < 25000; round++) {
        struct build b = BUILD_EMPTY;
        struct buf expected = {}, out = {};
        build_strings(&seed, &b, &expected);

        assert_int_equal(json_write(&out, b.buf->data, b.buf->len), 0);
        assert_int_equal(out.len, expected.len);
        assert_memory_equal(out.data, expected.data, out.len);
        build_fini(&b);
        buf_fini(&expected);
        buf_fini(&out);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(values_round_trip),
        cmocka_unit_test(long_string_is_written_as_its_pieces_are),
        cmocka_unit_test(bytes_that_are_not_utf8_are_written_as_replacement_characters),
        cmocka_unit_test(invalid_json_is_rejected_with_its_position),
        cmocka_unit_test(nesting_has_a_limit),
        cmocka_unit_test(mutated_and_truncated_input_is_parsed_safely),
        cmocka_unit_test(strings_inside_a_value_are_written_as_they_are_alone),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
