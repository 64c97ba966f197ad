/* test_fields_owned.c - fields whose values the record owns: strings, lists and terms, including allocation failures. */
#include "../supervisor/machine/literal.h"

#include <stdio.h>

#include "base/alloc.h"
#include "base/err.h"
#include "base/near.h"
#include "fault_alloc.h"
#include "term/fields.h"

struct target {
    char *text;
    bool flag;
    uint64_t count;
    struct string_list texts;
    struct term_copy term;
};

#define AT(member) offsetof(struct target, member)
static const struct field fields[] = {
    {"text", FIELD_STRING, .at = AT(text)},
    {"flag", FIELD_BOOL, .at = AT(flag)},
    {"count", FIELD_COUNT, .at = AT(count), .least = 2, .most = 9},
    {"texts", FIELD_STRINGS, .at = AT(texts)},
    {"anything", FIELD_TERM, .at = AT(term)},
};
#define FIELDS (sizeof fields / sizeof fields[0])

static struct target target;
static struct field_error error;

static int setup(void **state)
{
    (void)state;
    memset(&target, 0, sizeof target);
    fault_alloc_reset();
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    mem_free(target.text);
    string_list_fini(&target.texts);
    mem_free(target.term.data);
    assert_int_equal(fault_alloc_live(), 0);
    return 0;
}

static int read_term(const uint8_t *data, size_t len)
{
    struct fields x;
    struct read r;
    fields_init(&x, &error, ERR_CONFIG, "settings");
    read_init(&r, data, len);
    return fields_read(&x, &r, fields, FIELDS, &target, NULL);
}

static int read_text(const char *text)
{
    struct buf term = literal(text);
    int err = read_term(term.data, term.len);
    buf_fini(&term);
    return err;
}

/* Checks that `text` is rejected, and that the error has this field and, after its path, this message. */
static void refuses(const char *text, const char *field, const char *what)
{
    char message[640];
    assert_int_equal(read_text(text), ERR_CONFIG);
    assert_int_equal(error.code, ERR_CONFIG);
    if (!strstr(what, "unknown key"))
        assert_string_equal(error.field, field);
    snprintf(message, sizeof message, "%s: %s", field, what);
    assert_string_equal(error.message, message);
}

static void every_kind_of_field_is_read_and_owned_by_its_target(void **state)
{
    (void)state;
    assert_int_equal(
        read_text("{ text = \"a\", flag = true, count = 9, texts = { \"x\", \"y\" }, anything = { 1, {} } }"),
        0);
    assert_string_equal(target.text, "a");
    assert_true(target.flag);
    assert_int_equal(target.count, 9);
    assert_int_equal(target.texts.count, 2);
    assert_string_equal(target.texts.items[1], "y");
    assert_int_equal(target.term.len, 5);
    assert_memory_equal(target.term.data, "\x92\x01" TERM_EMPTY_LIST, 5);
}

static void omitted_fields_are_unchanged(void **state)
{
    (void)state;
    target.count = 5;
    assert_int_equal(read_text("{}"), 0);
    assert_int_equal(target.count, 5);
    assert_null(target.text);
}

static void repeated_field_replaces_the_earlier_value(void **state)
{
    (void)state;
    assert_int_equal(read_text("{ text = \"a\", texts = { \"x\", \"y\" }, anything = 1 }"), 0);
    assert_int_equal(read_text("{ text = \"b\", texts = { \"z\" }, anything = 2 }"), 0);
    assert_string_equal(target.text, "b");
    assert_int_equal(target.texts.count, 1);
    assert_int_equal(target.term.data[0], 2);
}

static void unknown_key_suggests_the_closest_known_key(void **state)
{
    (void)state;
    refuses("{ txet = \"a\" }", "settings", "unknown key 'txet'; did you mean 'text'?");
    assert_string_equal(error.field, "settings.txet");
    refuses("{ completely_else = 1 }", "settings",
            "unknown key 'completely_else'; the valid keys are text, flag, count, texts, anything");
}

static void type_error_names_the_value_and_the_field(void **state)
{
    (void)state;
    refuses("{ text = 7 }", "settings.text", "expected a non-empty string, got 7");
    refuses("{ text = \"\" }", "settings.text", "expected a non-empty string, got \"\"");
    refuses("{ flag = 1 }", "settings.flag", "expected true or false, got 1");
    refuses("{ texts = \"x\" }", "settings.texts", "expected a list of at most 1024 strings, got \"x\"");
    refuses("{ texts = { \"x\", 2 } }", "settings.texts[2]", "expected a string, got 2");
    refuses("{ 1, 2 }", "settings", "expected a table with named fields, got {1, 2}");
}

static void number_bounds_are_inclusive(void **state)
{
    (void)state;
    assert_int_equal(read_text("{ count = 2 }"), 0);
    assert_int_equal(target.count, 2);
    refuses("{ count = 1 }", "settings.count", "expected an integer from 2 to 9, got 1");
    refuses("{ count = 10 }", "settings.count", "expected an integer from 2 to 9, got 10");
    refuses("{ count = 2.5 }", "settings.count", "expected an integer from 2 to 9, got 2.5");
    refuses("{ count = -3 }", "settings.count", "expected an integer from 2 to 9, got -3");
    assert_int_equal(target.count, 2);
}

static void string_with_a_zero_byte_is_rejected(void **state)
{
    static const uint8_t text[] = "\x81\xa4text\xa3"
                                  "a\0b";
    static const uint8_t list[] = "\x81\xa5texts\x91\xa3"
                                  "a\0b";
    (void)state;
    assert_int_equal(read_term(text, sizeof text - 1), ERR_CONFIG);
    assert_int_equal(read_term(list, sizeof list - 1), ERR_CONFIG);
    assert_null(target.text);
}

static void a_list_longer_than_the_limit_is_refused_before_it_is_read(void **state)
{
    struct buf term;
    struct build b;
    (void)state;
    for (uint32_t count = 1024; count <= 1025; count++) {
        buf_init(&term);
        build_init(&b, &term);
        build_map(&b, 1);
        build_key(&b, "texts");
        build_array(&b, count);
        for (uint32_t i = 0; i < count; i++)
            build_cstring(&b, "x");
        assert_int_equal(read_term(term.data, term.len), count == 1024 ? 0 : ERR_CONFIG);
        assert_int_equal(target.texts.count, 1024);
        buf_fini(&term);
    }
}

static void malformed_bytes_are_an_error_and_never_read_past_their_end(void **state)
{
    static const uint8_t bytes[] = "\x82\xa4text\xa1z\xa5texts\x92\xa1y";
    (void)state;
    for (size_t len = 0; len < sizeof bytes - 1; len++) {
        uint8_t *cut = malloc(len + 1);
        memcpy(cut, bytes, len);
        assert_int_not_equal(read_term(cut, len), 0);
        free(cut);
    }
}

static void overlong_path_is_truncated_and_fully_restored(void **state)
{
    struct fields x;
    char key[200];
    (void)state;
    memset(key, 'k', sizeof key);
    key[sizeof key - 1] = 0;
    fields_init(&x, &error, ERR_CONFIG, "a");
    size_t mark = fields_enter(&x, key);
    size_t deeper = fields_enter_index(&x, 3);
    assert_int_equal(fields_fail(&x, ERR_CONFIG, "%s", key), ERR_CONFIG);
    assert_true(strlen(error.field) < sizeof error.field);
    assert_true(strlen(error.message) < sizeof error.message);
    fields_leave(&x, deeper);
    fields_leave(&x, mark);
    fields_fail(&x, ERR_NODEID, "b");
    assert_string_equal(error.message, "a: b");
}

static void every_allocation_failure_is_reported_without_leaks(void **state)
{
    static const char all[] = "{ text = \"a\", texts = { \"x\", \"y\" }, anything = { 1 } }";
    struct buf term = literal(all);
    size_t n = 1;
    (void)state;
    for (;; n++) {
        fault_alloc_fail_at(n);
        int err = read_term(term.data, term.len);
        if (!fault_alloc_failed())
            break;
        assert_int_equal(err, ERR_NOMEM);
        assert_int_equal(error.code, ERR_NOMEM);
    }
    assert_true(n > 5);
    buf_fini(&term);
}

static void only_a_close_match_is_suggested(void **state)
{
    static const char *const names[] = {"workers", "work", "spin_us"};
    char word[64];
    (void)state;
    assert_string_equal(near_misspelt("worker", 6, names, 3), "workers");
    assert_string_equal(near_misspelt("work", 4, names, 3), "work");
    assert_null(near_misspelt("secret", 6, names, 3));
    assert_null(near_misspelt("", 0, NULL, 0));
    memset(word, 'w', sizeof word);
    assert_null(near_misspelt(word, sizeof word, names, 3));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(every_kind_of_field_is_read_and_owned_by_its_target),
        TEST(omitted_fields_are_unchanged),
        TEST(repeated_field_replaces_the_earlier_value),
        TEST(unknown_key_suggests_the_closest_known_key),
        TEST(type_error_names_the_value_and_the_field),
        TEST(number_bounds_are_inclusive),
        TEST(string_with_a_zero_byte_is_rejected),
        TEST(a_list_longer_than_the_limit_is_refused_before_it_is_read),
        TEST(malformed_bytes_are_an_error_and_never_read_past_their_end),
        TEST(overlong_path_is_truncated_and_fully_restored),
        TEST(every_allocation_failure_is_reported_without_leaks),
        TEST(only_a_close_match_is_suggested),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
