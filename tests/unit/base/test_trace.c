/* test_trace.c - the headers of W3C Trace Context. */
#include "check.h"

#include <stdio.h>
#include <string.h>
#include "base/trace.h"

#define IDS    "4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7"
#define PARENT "00-" IDS "-01"

/* Returns the text form of the headers' context, or "" if they have none. */
static const char *text_of(const char *parent, const char *state)
{
    static char text[TRACE_TEXT_MAX + 1];
    struct trace *trace = trace_from_headers(parent, strlen(parent), state, strlen(state));
    size_t len = trace ? trace_format(trace, text) : 0;
    text[len] = '\0';
    trace_unref(trace);
    return text;
}

static void a_malformed_traceparent_is_ignored(void **state)
{
    (void)state;
    static const char *const malformed[] = {
        "",
        "00-" IDS,
        "00-" IDS "-0",
        "00-" IDS "-0g",
        "00-" IDS "_01",
        PARENT "-more",
        "01-" IDS "-01.more",
        "ff-" IDS "-01",
        "00-4BF92F3577B34DA6A3CE929D0E0E4736-00f067aa0ba902b7-01",
        "00-00000000000000000000000000000000-00f067aa0ba902b7-01",
        "00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000000-01",
    };
    for (size_t i = 0; i < sizeof malformed / sizeof malformed[0]; i++)
        assert_string_equal(text_of(malformed[i], "a=1"), "");
}

static void a_later_version_loses_what_is_not_known(void **state)
{
    (void)state;
    assert_string_equal(text_of("cc-" IDS "-ff-more", ""), "00-" IDS "-03");
}

static void a_tracestate_is_normalized_or_dropped(void **state)
{
    (void)state;
    assert_string_equal(text_of(PARENT, " a=1 ,,\tb@c= x y,"), PARENT " a=1,b@c= x y");
    static const char *const invalid[] = {"a=1,b", "a=1,B=2",        "a=1,b=", "a=b=c",
                                          "@a=1",  "a=1\r\nhost: x", "a=\033"};
    for (size_t i = 0; i < sizeof invalid / sizeof invalid[0]; i++)
        assert_string_equal(text_of(PARENT, invalid[i]), PARENT);
}

static void a_long_tracestate_keeps_the_members_that_fit(void **state)
{
    (void)state;
    char list[1024] = "";
    snprintf(list, sizeof list, "a=%0250d,b=%0250d,c=%0250d", 0, 0, 0);
    assert_int_equal(strlen(text_of(PARENT, list)), TRACEPARENT_LEN + 1 + 252 + 1 + 252);
    size_t len = 0;
    for (int i = 0; i < 33; i++)
        len += (size_t)snprintf(list + len, sizeof list - len, "k%d=1,", i);
    assert_string_equal(text_of(PARENT, list), PARENT);
}

static void the_text_form_can_be_parsed(void **state)
{
    (void)state;
    static const char given[] = PARENT " a=1,b=2";
    char text[TRACE_TEXT_MAX], id[TRACE_ID_TEXT];
    struct trace *trace = trace_parse(given, sizeof given - 1);
    assert_int_equal(trace_format(trace, text), sizeof given - 1);
    assert_memory_equal(text, given, sizeof given - 1);
    assert_string_equal(trace_format_id(trace, id), "4bf92f3577b34da6a3ce929d0e0e4736");
    trace_unref(trace);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_malformed_traceparent_is_ignored),
        cmocka_unit_test(a_later_version_loses_what_is_not_known),
        cmocka_unit_test(a_tracestate_is_normalized_or_dropped),
        cmocka_unit_test(a_long_tracestate_keeps_the_members_that_fit),
        cmocka_unit_test(the_text_form_can_be_parsed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
