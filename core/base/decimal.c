#include "base/decimal.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <yyjson.h>

#include "base/assert.h"

#define POOL_BYTES 256 /* yyjson needs less than half of this for a number */

static size_t write_number(char out[DECIMAL_SIZE], yyjson_val number)
{
    char pool[POOL_BYTES];
    yyjson_alc allocator;
    size_t len;
    yyjson_alc_pool_init(&allocator, pool, sizeof pool);

    const char *text = yyjson_val_write_opts(&number, 0, &allocator, &len, NULL);
    ASSERT(text && len < DECIMAL_SIZE);
    memcpy(out, text, len + 1);
    return len;
}

/* Respells a large number as printf and JavaScript would: 1500, 1500.0 and 1.5e3 all become 1.5e+3. */
static size_t add_exponent(char text[DECIMAL_SIZE])
{
    char *first = text + (*text == '-');
    char *end = strchr(first, 'e');
    size_t exponent = end ? strtoul(end + 1, NULL, 10) : strcspn(first, ".") - 1;
    if (!end) {
        memmove(first + 2, first + 1, exponent);
        first[1] = '.';
        end = first + 2 + exponent;
    }

    while (end[-1] == '0' || end[-1] == '.')
        end--;

    size_t len = (size_t)(end - text);
    return len + (size_t)snprintf(end, DECIMAL_SIZE - len, "e+%zu", exponent);
}

size_t decimal_format(char out[DECIMAL_SIZE], double value)
{
    yyjson_val number = {0};
    if (!isfinite(value) || (value == 0 && signbit(value)))
        return (size_t)snprintf(out, DECIMAL_SIZE, "%g", isnan(value) ? NAN : value); /* never "-nan" */

    bool is_in_range = value >= -0x1p63 && value < 0x1p63;
    if (is_in_range && value == (double)(int64_t)value)
        yyjson_set_sint(&number, (int64_t)value);
    else
        yyjson_set_real(&number, value);

    size_t len = write_number(out, number);
    return is_in_range ? len : add_exponent(out);
}

size_t decimal_format_exponent(char out[DECIMAL_SIZE], double value)
{
    size_t len = decimal_format(out, value);
    return isfinite(value) && fabs(value) > 0x1p53 ? add_exponent(out) : len;
}
