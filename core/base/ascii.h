/* ascii.h - ASCII character classes, hex digits and comparison. The C library's functions depend on the
 * program's locale: in a Turkish locale, for example, the lower case of "I" is not "i". */
#ifndef BASE_ASCII_H
#define BASE_ASCII_H

#include <stddef.h>
#include <stdint.h>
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

/* Returns the value of a hexadecimal digit in lower case, or -1. */
static inline int ascii_hex_value(int c)
{
    if (c >= '0' && c <= '9')
        return c - '0';
    return c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
}

/* Returns the value of two hexadecimal digits in either case, or -1. */
static inline int ascii_hex_byte(const char *s)
{
    int high = ascii_hex_value(ascii_lower(s[0])), low = ascii_hex_value(ascii_lower(s[1]));
    return high < 0 || low < 0 ? -1 : high << 4 | low;
}

/* Writes the last `digits` hexadecimal digits of the value, in lower case and without a NUL. */
static inline void ascii_write_hex(char *out, size_t digits, uint64_t value)
{
    for (; digits > 0; value >>= 4)
        out[--digits] = "0123456789abcdef"[value & 15];
}

/* True if the `len` bytes at `s` are exactly `word`. */
static inline bool ascii_equals(const char *s, size_t len, const char *word)
{
    return len == strlen(word) && memcmp(s, word, len) == 0;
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
