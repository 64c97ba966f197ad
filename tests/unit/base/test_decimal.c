/* test_decimal.c - numbers as text. tests/integration/embed.sh tries a locale with a decimal comma. */
#include "base/decimal.h"

#include <locale.h>
#include "check.h"

static void doubles_round_trip_with_seventeen_digits(void **state)
{
    char text[40];
    (void)state;
    assert_int_equal(decimal_format(text, sizeof text, 14, 2.25), 4);
    assert_string_equal(text, "2.25");
    decimal_format(text, sizeof text, 17, 1.0 / 3);
    assert_true(decimal_parse(text) == 1.0 / 3);
}

static void the_thread_keeps_its_locale(void **state)
{
    char text[40];
    (void)state;
    decimal_format(text, sizeof text, 14, decimal_parse("1.5"));
    assert_ptr_equal(uselocale((locale_t)0), LC_GLOBAL_LOCALE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(doubles_round_trip_with_seventeen_digits),
        cmocka_unit_test(the_thread_keeps_its_locale),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
