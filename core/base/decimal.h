/* decimal.h - formats and parses floating-point numbers with a decimal point, regardless of the locale.
 * Threads: any. */
#ifndef BASE_DECIMAL_H
#define BASE_DECIMAL_H

#include <stddef.h>

/* Like snprintf with "%.*g". */
int decimal_format(char *out, size_t size, int digits, double value);
/* Like strtod. */
double decimal_parse(const char *text);

#endif
