/* decimal.h - formats numbers without losing digits, and with a decimal point in every locale.
 * Threads: any. */
#ifndef BASE_DECIMAL_H
#define BASE_DECIMAL_H

#include <stddef.h>
#include <stdint.h>

#define DECIMAL_SIZE 32 /* enough for any number and its NUL */

/* Writes a number so that it can be read back exactly, and returns its length. An integer that fits in an
 * int64_t has all its digits, and any other number has as few as possible. Also writes nan, inf and -inf. */
size_t decimal_format(char out[DECIMAL_SIZE], double value);
/* Like decimal_format, but writes a finite number beyond 2^53 with an exponent. */
size_t decimal_format_exponent(char out[DECIMAL_SIZE], double value);

/* Writes an integer's digits, at most 20 and without a NUL, and returns their end. Faster than snprintf. */
static inline char *decimal_put(char *out, uint64_t value)
{
    char digits[20];
    int count = 0;
    do
        digits[count++] = (char)('0' + value % 10);
    while (value /= 10);
    while (count > 0)
        *out++ = digits[--count];
    return out;
}

#endif
