/* decimal.h - floating-point numbers as text, with a decimal point whatever locale the program has set.
 * Threads: any. */
#ifndef BASE_DECIMAL_H
#define BASE_DECIMAL_H

#include <stddef.h>

/* As snprintf with "%.*g". */
int decimal_format(char *out, size_t size, int digits, double value);
/* As strtod. */
double decimal_parse(const char *text);

#endif
