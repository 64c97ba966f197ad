/* decimal.h - formats and parses floating-point numbers with a decimal point, regardless of the locale.
 * Threads: any. */
#ifndef BASE_DECIMAL_H
#define BASE_DECIMAL_H

#include <stddef.h>

#define DECIMAL_SIZE 32 /* enough for any number and its NUL */

/* Writes a number so that it can be read back exactly, and returns its length. An integer that fits in an
 * int64_t has all its digits, and any other number has as few as possible. Also writes nan, inf and -inf. */
size_t decimal_format(char out[DECIMAL_SIZE], double value);
/* Like strtod. */
double decimal_parse(const char *text);

#endif
