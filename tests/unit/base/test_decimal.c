/* test_decimal.c - numbers as text. tests/integration/embed.sh tries a locale with a decimal comma. */
#include "base/decimal.h"

#include <math.h>
#include <string.h>
#include "check.h"

static void check_text(double value, const char *expected)
{
    char text[DECIMAL_SIZE];
    assert_int_equal(decimal_format(text, value), strlen(expected));
    assert_string_equal(text, expected);
}

static void integers_have_all_their_digits(void **state)
{
    (void)state;
    check_text(0, "0");
    check_text(-0.0, "-0");
    check_text(1798567890123456, "1798567890123456");
    check_text(-0x1p63, "-9223372036854775808");
}

static void other_numbers_have_the_digits_that_they_need(void **state)
{
    (void)state;
    check_text(0.1, "0.1");
    check_text(0.1 + 0.2, "0.30000000000000004");
    check_text(-2.2250738585072014e-308, "-2.2250738585072014e-308");
    check_text(0x1p63, "9.223372036854776e+18");
    check_text(-1e300, "-1e+300");
    check_text(-NAN, "nan");
    check_text(INFINITY, "inf");
    check_text(-INFINITY, "-inf");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(integers_have_all_their_digits),
        cmocka_unit_test(other_numbers_have_the_digits_that_they_need),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
