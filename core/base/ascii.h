/* ascii.h - ASCII character classes and case-insensitive comparison. The C library's functions depend on the
 * program's locale: in a Turkish locale, for example, the lower case of "I" is not "i". */
#ifndef BASE_ASCII_H
#define BASE_ASCII_H

#include <stdbool.h>
#include <stddef.h>
#include <string.h>

static inline bool ascii_is_letter(char c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
}

static inline bool ascii_is_digit(char c)
{
    return c >= '0' && c <= '9';
}

static inline int ascii_lower(char c)
{
    return c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : (unsigned char)c;
}

/* Like memcmp, but ignores the case of ASCII letters. */
static inline int ascii_casecmp(const char *a, const char *b, size_t len)
{
    for (size_t i = 0; i < len; i++)
        if (ascii_lower(a[i]) != ascii_lower(b[i]))
            return ascii_lower(a[i]) - ascii_lower(b[i]);
    return 0;
}

/* Returns the length of the identifier (letters, digits and _, not beginning with a digit) at the start of a
 * string, or 0 if there is none. */
static inline size_t ascii_identifier_length(const char *text)
{
    if (*text >= '0' && *text <= '9')
        return 0;
    return strspn(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_");
}

#endif
