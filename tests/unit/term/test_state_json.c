/* test_state_json.c - the JSON of saved state. tests/spec/saved_values_spec.lua sends random values through the stores. */
#include "../base/check.h"

#include <math.h>
#include <string.h>
#include "base/err.h"
#include "term/state_json.h"
#include "seed.h"
#include "strings.h"

/* Reads the text, and writes the value to `out` again. */
static int convert(const char *text, struct buf *out)
{
    struct buf term;
    struct build b;
    struct read r;
    buf_init(&term);
    build_init(&b, &term);
    int err = state_json_read(&b, text, strlen(text));
    err = err ? err : term_check(term.data, term.len, 0);
    if (!err) {
        read_init(&r, term.data, term.len);
        assert_int_equal(state_json_write(out, &r), 0);
        assert_true(read_at_end(&r));
    }
    buf_fini(&term);
    return err;
}

static void check_round(const char *text, const char *expected)
{
    struct buf out;
    buf_init(&out);
    assert_int_equal(convert(text, &out), 0);
    assert_int_equal(buf_append_u8(&out, 0), 0);
    assert_string_equal((const char *)out.data, expected);
    buf_fini(&out);
}

static void values_and_wrappers_round_trip(void **state)
{
    (void)state;
    static const char *const same[] = {
        "{\"a\":[1,-2.5,\"x\",true,null,[],{}]}",
        "{\"$bytes\":\"00ff\"}",
        "[{\"$number\":\"nan\"},{\"$number\":\"inf\"},{\"$number\":\"-inf\"}]",
        "[{\"$int64\":\"-9223372036854775808\"},{\"$uint64\":\"18446744073709551615\"}]",
        "{\"$nil\":true}",
        "{\"a\":1,\"$pairs\":[[5,\"x\"],[true,{}],[{\"$bytes\":\"ff\"},1]]}",
        "{\"$pairs\":[[\"$bytes\",\"00\"]]}",
        "{\"$pairs\":[[\"$pairs\",[[1,2]]]]}",
    };
    for (size_t i = 0; i < sizeof same / sizeof same[0]; i++)
        check_round(same[i], same[i]);
}

static void a_database_may_reorder_and_respell(void **state)
{
    (void)state;
    check_round("{\"$pairs\": [[1, 2]], \"a\": 100000000000000000000000}",
                "{\"a\":1e+23,\"$pairs\":[[1,2]]}");
    check_round("-0.0", "0");
    check_round("{\"\\u0024bytes\":\"6162\"}", "\"ab\"");
    check_round("{\"$bytes\":\"6162\"}", "\"ab\"");
}

static void invalid_wrappers_are_rejected(void **state)
{
    (void)state;
    static const char *const wrong[] = {
        "{\"$bytes\":\"0\"}",  "{\"$bytes\":\"zz\"}",    "{\"$bytes\":[1]}",
        "{\"$other\":\"a\"}",  "{\"$number\":\"one\"}",  "{\"$int64\":\"9223372036854775808\"}",
        "{\"$int64\":\"1x\"}", "{\"$uint64\":\"\"}",     "{\"$pairs\":[[1]]}",
        "{\"$pairs\":[1]}",    "{\"$nil\":[true,true]}", "{",
    };
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        struct buf out;
        buf_init(&out);
        assert_int_equal(convert(wrong[i], &out), ERR_FORMAT);
        buf_fini(&out);
    }
}

static void the_deepest_value_fits_even_with_a_wrapper_at_every_level(void **state)
{
    (void)state;
    struct buf text;
    buf_init(&text);
    for (int i = 0; i < TERM_MAX_DEPTH; i++)
        assert_int_equal(buf_printf(&text, "{\"$pairs\":[[0,"), 0);
    assert_int_equal(buf_printf(&text, "{\"$bytes\":\"00\"}"), 0);
    for (int i = 0; i < TERM_MAX_DEPTH; i++)
        assert_int_equal(buf_printf(&text, "]]}"), 0);
    assert_int_equal(buf_append_u8(&text, 0), 0);
    check_round((const char *)text.data, (const char *)text.data);
    buf_fini(&text);
}

static void pairs_may_change_the_length_of_a_header(void **state)
{
    (void)state;
    struct buf text;
    buf_init(&text);
    assert_int_equal(buf_printf(&text, "[{\"a\":1,\"$pairs\":[[0,0]"), 0);
    for (int i = 1; i < 70000; i++)
        assert_int_equal(buf_printf(&text, ",[%d,0]", i), 0);
    assert_int_equal(buf_printf(&text, "]},2]"), 0);
    assert_int_equal(buf_append_u8(&text, 0), 0);
    check_round((const char *)text.data, (const char *)text.data);
    buf_fini(&text);
    check_round("[{\"a\":1,\"b\":1,\"c\":1,\"d\":1,\"e\":1,\"f\":1,\"g\":1,\"h\":1,\"i\":1,\"j\":1,\"k\":1,"
                "\"l\":1,\"m\":1,\"n\":1,\"o\":1,\"$pairs\":[]},2]",
                "[{\"a\":1,\"b\":1,\"c\":1,\"d\":1,\"e\":1,\"f\":1,\"g\":1,\"h\":1,\"i\":1,\"j\":1,\"k\":1,"
                "\"l\":1,\"m\":1,\"n\":1,\"o\":1},2]");
}

static size_t size_of_number(double v)
{
    struct buf term;
    struct build b;
    buf_init(&term);
    build_init(&b, &term);
    build_number(&b, v);
    size_t size = state_json_size(term.data, term.len);
    buf_fini(&term);
    return size;
}

static void only_extreme_numbers_count_with_their_zeros(void **state)
{
    (void)state;
    static const double ordinary[] = {1.5, -0.0, 1e20, -1e-20, INFINITY};
    for (size_t i = 0; i < sizeof ordinary / sizeof ordinary[0]; i++)
        assert_int_equal(size_of_number(ordinary[i]), 9);
    assert_in_range(size_of_number(5e-324), 326, 333);
    assert_in_range(size_of_number(-1e308), 310, 318);
}

/* With `is_wide`, the string gets a header of two bytes, which the writer's fast path does not recognise. */
static void add_string(uint64_t *seed, struct build *b, bool is_wide)
{
    char s[RANDOM_STRING_MAX];
    size_t len = random_string(seed, s);
    if (!is_wide) {
        build_string(b, s, len);
        return;
    }

    build_raw(b, (const uint8_t[]){0xd9, (uint8_t)len}, 2);
    build_raw(b, (const uint8_t *)s, len);
}

static void add_value(uint64_t *seed, struct build *b, bool is_wide, int depth)
{
    enum { MAP, LIST, BOOLEAN, NUMBER, KINDS = 8 };
    uint32_t kind = hash_random(seed) % (depth == 0 ? BOOLEAN : KINDS);
    uint32_t count = depth < 3 ? hash_random(seed) % 6 : 0;
    if (kind == MAP)
        build_map(b, count);
    else if (kind == LIST)
        build_array(b, count);
    else if (kind == BOOLEAN)
        build_bool(b, hash_random(seed) % 2);
    else if (kind == NUMBER)
        build_number(b, (double)(hash_random(seed) % 300));
    else
        add_string(seed, b, is_wide);

    for (uint32_t i = 0; kind <= LIST && i < count; i++) {
        if (kind == MAP)
            add_string(seed, b, is_wide);
        add_value(seed, b, is_wide, depth + 1);
    }
}

static struct buf json_of_random_value(uint64_t seed, bool is_wide)
{
    struct build b = BUILD_EMPTY;
    struct buf out = {};
    struct read r;
    add_value(&seed, &b, is_wide, 0);

    read_init(&r, b.buf->data, b.buf->len);
    assert_int_equal(state_json_write(&out, &r), 0);
    assert_true(read_at_end(&r));
    build_fini(&b);
    return out;
}

static void short_strings_are_stored_as_the_general_path_stores_them(void **state)
{
    (void)state;
    uint64_t seeds = test_seed(1);
    check_round("[true,false,{\"a\":false,\"b\":true}]", "[true,false,{\"a\":false,\"b\":true}]");
    for (int round = 0; round < 25000; round++) {
        uint64_t seed = hash_random(&seeds);
        struct buf fast = json_of_random_value(seed, false), general = json_of_random_value(seed, true);
        assert_int_equal(fast.len, general.len);
        assert_memory_equal(fast.data, general.data, fast.len);
        buf_fini(&fast);
        buf_fini(&general);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(values_and_wrappers_round_trip),
        cmocka_unit_test(a_database_may_reorder_and_respell),
        cmocka_unit_test(invalid_wrappers_are_rejected),
        cmocka_unit_test(pairs_may_change_the_length_of_a_header),
        cmocka_unit_test(only_extreme_numbers_count_with_their_zeros),
        cmocka_unit_test(the_deepest_value_fits_even_with_a_wrapper_at_every_level),
        cmocka_unit_test(short_strings_are_stored_as_the_general_path_stores_them),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
