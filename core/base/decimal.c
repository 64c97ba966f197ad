#include "base/decimal.h"

#include <locale.h>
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

int decimal_format(char *out, size_t size, int digits, double value)
{
    locale_t previous = enter_c_locale();
    int len = snprintf(out, size, "%.*g", digits, value);
    leave_c_locale(previous);
    return len;
}

double decimal_parse(const char *text)
{
    locale_t previous = enter_c_locale();
    double value = strtod(text, NULL);
    leave_c_locale(previous);
    return value;
}
