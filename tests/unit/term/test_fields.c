/* test_fields.c - the values that each type of field accepts, and the message and path of each error. */
#include <stdio.h>
#include "../supervisor/machine/literal.h"
#include "base/alloc.h"
#include "base/err.h"
#include "term/fields.h"

struct record {
    bool flag;
    char *name;
    int word;
    uint64_t ms;
    uint64_t count;
    double number;
};

#define AT(field) .at = offsetof(struct record, field)
static const char *const colours[] = {"red", "green", "blue", NULL};

static const struct field fields[] = {
    {"flag", FIELD_BOOL, AT(flag), .mark = 1},
    {"name", FIELD_NAME, AT(name), .mark = 2},
    {"registered", FIELD_REGISTERED, AT(name)},
    {"word", FIELD_WORD, AT(word), .words = colours},
    {"ms", FIELD_TIME, AT(ms)},
    {"soon", FIELD_TIME, AT(ms), .least = 1, .expected = "a while"},
    {"count", FIELD_COUNT, AT(count), .least = 1, .most = 7, .expected = "a few"},
    {"number", FIELD_NUMBER, AT(number), .least = 0, .most = 1, .expected = "a half"},
    {"later", FIELD_LATER, .mark = 4},
};
#undef AT

static int read_record(const char *text, struct record *record, uint32_t *given, struct field_error *error)
{
    struct buf term = literal(text);
    struct fields x;
    struct read r;
    memset(record, 0, sizeof *record);
    fields_init(&x, error, ERR_SPEC, "");
    fields_enter(&x, "f");
    read_init(&r, term.data, term.len);
    int err = fields_read(&x, &r, fields, sizeof fields / sizeof fields[0], record, given);
    assert_string_equal(x.path, "f"); /* restored */
    assert_true(err || read_at_end(&r));
    buf_fini(&term);
    return err;
}

static struct record taken(const char *text)
{
    struct record record;
    struct field_error error;
    if (read_record(text, &record, NULL, &error))
        fail_msg("%s", error.message);
    return record;
}

static void refused(const char *text, const char *message)
{
    struct record record;
    struct field_error error;
    assert_int_equal(read_record(text, &record, NULL, &error), ERR_SPEC);
    assert_int_equal(error.code, ERR_SPEC);
    assert_string_equal(error.message, message);
    assert_null(record.name);
}

static void a_time_is_rounded_up_or_infinite(void **state)
{
    (void)state;
    assert_int_equal(taken("{ ms = 0 }").ms, 0);
    assert_int_equal(taken("{ ms = 1.2 }").ms, 2);
    assert_int_equal(taken("{ ms = 9007199254740992 }").ms, 9007199254740992u);
    assert_true(taken("{ ms = inf }").ms == UINT64_MAX);
    assert_true(taken("{ ms = \"infinity\" }").ms == UINT64_MAX);
    refused("{ ms = -1 }", "f.ms: expected milliseconds (a number >= 0) or \"infinity\", got -1");
    refused("{ ms = \"soon\" }", "f.ms: expected milliseconds (a number >= 0) or \"infinity\", got \"soon\"");
    refused("{ ms = 1e300 }", "f.ms: expected milliseconds (a number >= 0) or \"infinity\", got 1e+300");
    assert_int_equal(taken("{ soon = 0.5 }").ms, 1);
    refused("{ soon = 0 }", "f.soon: expected a while, got 0");
    refused("{ soon = -0.5 }", "f.soon: expected a while, got -0.5");
}

static void a_name_has_1_to_255_bytes(void **state)
{
    (void)state;
    char text[300] = "{ name = \"";
    size_t head = strlen(text);
    memset(text + head, 'n', 255);
    strcpy(text + head + 255, "\" }");
    struct record r = taken(text);
    assert_int_equal(strlen(r.name), 255);
    mem_free(r.name);
    strcpy(text + head + 255, "n\" }");
    struct field_error error;
    assert_int_equal(read_record(text, &r, NULL, &error), ERR_SPEC);
    assert_non_null(strstr(error.message, "a string of 1 to 255 bytes"));
    refused("{ name = \"\" }", "f.name: expected a string of 1 to 255 bytes with no NUL bytes, got \"\"");
    refused("{ name = 7 }", "f.name: expected a string of 1 to 255 bytes with no NUL bytes, got 7");
}

static void a_registered_name_does_not_begin_like_a_pid(void **state)
{
    (void)state;
    refused("{ registered = \"<a\" }",
            "f.registered: expected a name that does not begin with \"<\", got \"<a\"");
    struct record r = taken("{ registered = \"a<\" }");
    assert_string_equal(r.name, "a<");
    mem_free(r.name);
}

static void enum_value_must_be_one_of_those_listed(void **state)
{
    (void)state;
    assert_int_equal(taken("{ word = \"blue\" }").word, 2);
    refused("{ word = \"pink\" }", "f.word: expected \"red\", \"green\" or \"blue\", got \"pink\"");
    refused("{ word = 1 }", "f.word: expected \"red\", \"green\" or \"blue\", got 1");
}

static void numbers_counts_and_booleans_are_validated(void **state)
{
    (void)state;
    assert_true(taken("{ number = 0.5 }").number == 0.5);
    refused("{ number = 1.5 }", "f.number: expected a half, got 1.5");
    assert_int_equal(taken("{ count = 7 }").count, 7);
    refused("{ count = 8 }", "f.count: expected a few, got 8");
    refused("{ count = 1.5 }", "f.count: expected a few, got 1.5");
    assert_true(taken("{ flag = true }").flag);
    refused("{ flag = 1 }", "f.flag: expected true or false, got 1");
}

static void parser_reports_which_fields_were_given(void **state)
{
    (void)state;
    struct record record;
    struct field_error error;
    uint32_t given = 9;
    assert_int_equal(read_record("{ later = { 1, 2 }, flag = false, ms = 1 }", &record, &given, &error), OK);
    assert_int_equal(given, 5);
    assert_int_equal(read_record("{}", &record, &given, &error), OK);
    assert_int_equal(given, 0);
}

static void non_table_or_unknown_field_is_rejected(void **state)
{
    (void)state;
    refused("{ flag = true, flag = false }", "f.flag: duplicate key");
    refused("{ flagg = true }", "f: unknown key 'flagg'; did you mean 'flag'?");
    refused("{ 1 }", "f: expected a table with named fields, got {1}");
    refused("1", "f: expected a table with named fields, got 1");
    refused("{ 1 = true }", "f: expected a string key, got 1");
}

static void a_list_is_an_array_or_a_table_without_entries(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        int err;
        uint32_t count;
    } cases[] = {{"{ 1, 2 }", OK, 2}, {"{}", OK, 0}, {"{ x = 1 }", ERR_SPEC, 9}, {"\"x\"", ERR_SPEC, 9}};
    for (size_t i = 0; i < 4; i++) {
        struct buf term = literal(cases[i].text);
        struct field_error error;
        struct fields x;
        struct read r;
        uint32_t count = 9;
        fields_init(&x, &error, ERR_SPEC, "");
        read_init(&r, term.data, term.len);
        assert_int_equal(fields_list(&x, &r, "a list", &count), cases[i].err);
        assert_int_equal(count, cases[i].count);
        assert_true(!cases[i].err || strstr(error.message, "expected a list"));
        buf_fini(&term);
    }
}

static void overlong_path_is_truncated_and_restored(void **state)
{
    (void)state;
    struct field_error error;
    struct fields x;
    size_t marks[64];
    fields_init(&x, &error, ERR_SPEC, "");
    for (int i = 0; i < 64; i++)
        marks[i] = i % 2 ? fields_enter_index(&x, 4000000000u) : fields_enter(&x, "children");
    assert_int_equal(strlen(x.path), sizeof x.path - 1);
    assert_int_equal(fields_fail(&x, ERR_SPEC, "%s", "no"), ERR_SPEC);
    assert_int_equal(memcmp(error.field, "children[4000000000].children[", 30), 0);
    for (int i = 64; i-- > 0;)
        fields_leave(&x, marks[i]);
    assert_string_equal(x.path, "");
    x.whole = "spec";
    x.child_id = "kid and more";
    x.child_id_len = 3;
    fields_fail(&x, ERR_DUPLICATECHILD, "twice");
    assert_string_equal(error.message, "spec (child \"kid\"): twice");
    assert_string_equal(error.child_id, "kid");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_time_is_rounded_up_or_infinite),
        cmocka_unit_test(a_name_has_1_to_255_bytes),
        cmocka_unit_test(a_registered_name_does_not_begin_like_a_pid),
        cmocka_unit_test(enum_value_must_be_one_of_those_listed),
        cmocka_unit_test(numbers_counts_and_booleans_are_validated),
        cmocka_unit_test(parser_reports_which_fields_were_given),
        cmocka_unit_test(non_table_or_unknown_field_is_rejected),
        cmocka_unit_test(a_list_is_an_array_or_a_table_without_entries),
        cmocka_unit_test(overlong_path_is_truncated_and_restored),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
