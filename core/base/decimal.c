#include "base/decimal.h"

#include <locale.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"

/* Switches this thread to the "C" locale, and returns the previous locale. */
static locale_t enter_c_locale(void)
{
    locale_t c = newlocale(LC_ALL_MASK, "C", (locale_t)0);
    ASSERT(c); /* the "C" locale is built into the C library and needs no allocation */
    return uselocale(c);
}

static void leave_c_locale(locale_t previous)
{
    freelocale(uselocale(previous));
}

size_t decimal_format(char out[DECIMAL_SIZE], double value)
{
    if (isnan(value))
        return (size_t)snprintf(out, DECIMAL_SIZE, "nan");
    if (value >= -0x1p63 && value < 0x1p63 && value == trunc(value))
        return (size_t)snprintf(out, DECIMAL_SIZE, "%.0f", value);
    locale_t previous = enter_c_locale();
    int len, digits = 15;
    do
        len = snprintf(out, DECIMAL_SIZE, "%.*g", digits++, value);
    while (strtod(out, NULL) != value);
    leave_c_locale(previous);
    return (size_t)len;
}

double decimal_parse(const char *text)
{
    locale_t previous = enter_c_locale();
    double value = strtod(text, NULL);
    leave_c_locale(previous);
    return value;
}
