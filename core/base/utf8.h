/* utf8.h - recognises valid UTF-8 sequences, and the characters that must not be displayed. */
#ifndef BASE_UTF8_H
#define BASE_UTF8_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#define UTF8_MAX_BYTES  4
#define UTF8_LONG_BYTES 32u
#define UTF8_MARK       "\xef\xbb\xbf" /* the byte order mark, U+FEFF */

/* The character U+2400, which replaces a zero byte in text that is passed on as a C string. */
#define UTF8_NUL_SYMBOL "\xe2\x90\x80"

/* Returns the length in bytes of the UTF-8 character at `s`, or 0 if the sequence is invalid. Reads at most
 * `len` bytes (`len` must be at least 1) and never reads past a zero byte. */
static inline size_t utf8_len(const uint8_t *s, size_t len)
{
    if (s[0] < 0x80)
        return 1;
    size_t n = 0;
    if (s[0] >= 0xc2 && s[0] < 0xe0)
        n = 2;
    else if ((s[0] & 0xf0) == 0xe0)
        n = 3;
    else if (s[0] >= 0xf0 && s[0] < 0xf5)
        n = 4;
    if (n == 0 || n > len)
        return 0;
    for (size_t i = 1; i < n; i++)
        if ((s[i] & 0xc0) != 0x80)
            return 0;
    bool overlong = (s[0] == 0xe0 && s[1] < 0xa0) || (s[0] == 0xf0 && s[1] < 0x90);
    bool no_character = (s[0] == 0xed && s[1] >= 0xa0) || (s[0] == 0xf4 && s[1] >= 0x90);
    return overlong || no_character ? 0 : n;
}

/* Returns the code point of a character whose length `n` comes from utf8_len. */
static inline uint32_t utf8_code_point(const uint8_t *s, size_t n)
{
    uint32_t c = n == 1 ? s[0] : s[0] & (0x7fu >> n);
    for (size_t i = 1; i < n; i++)
        c = c << 6 | (s[i] & 0x3fu);
    return c;
}

/* True for a character with which a client's text could control a terminal, begin a line or reorder the text
 * around it: C0, DEL, C1, the line and paragraph separators, and the bidirectional controls. The dashboard's
 * dom.js has the same list. */
static inline bool utf8_is_control(uint32_t c)
{
    return c < 0x20 || (c >= 0x7f && c <= 0x9f) || c == 0x61c || c == 0x200e || c == 0x200f ||
           (c >= 0x2028 && c <= 0x202e) || (c >= 0x2066 && c <= 0x2069);
}

/* Like utf8_len, but also returns 0 for a control character. */
static inline size_t utf8_printable_len(const uint8_t *s, size_t len)
{
    size_t n = utf8_len(s, len);
    return n > 0 && !utf8_is_control(utf8_code_point(s, n)) ? n : 0;
}

/* Implements utf8_count for a text of at least UTF8_LONG_BYTES. */
size_t utf8_count_long(const uint8_t *s, size_t len);

/* Returns the number of characters, or SIZE_MAX if the text is not valid UTF-8. */
static inline size_t utf8_count(const uint8_t *s, size_t len)
{
    if (len >= UTF8_LONG_BYTES)
        return utf8_count_long(s, len);

    size_t count = len, at = 0;
    while (at < len) {
        for (uint64_t word; len - at >= sizeof word; at += sizeof word) { /* skips ASCII */
            memcpy(&word, s + at, sizeof word);
            if (word & 0x8080808080808080u)
                break;
        }
        while (at < len && s[at] < 0x80)
            at++;

        for (size_t n; at < len && s[at] >= 0x80; at += n) {
            n = utf8_len(s + at, len - at);
            if (n == 0)
                return SIZE_MAX;
            count -= n - 1;
        }
    }
    return count;
}

static inline bool utf8_is_valid(const uint8_t *s, size_t len)
{
    return utf8_count(s, len) != SIZE_MAX;
}

/* True if the character at `s` is a space of any width, a control character, a word joiner or a byte order
 * mark. False for an invalid sequence. */
static inline bool utf8_is_invisible(const uint8_t *s, size_t len)
{
    size_t n = utf8_len(s, len);
    if (n == 0)
        return false;

    uint32_t c = utf8_code_point(s, n);
    return utf8_is_control(c) || c == ' ' || c == 0xa0 || c == 0x1680 || (c >= 0x2000 && c <= 0x200b) ||
           c == 0x202f || c == 0x205f || c == 0x2060 || c == 0x3000 || c == 0xfeff;
}

/* True if the text has a straight quote, or a curly one (U+2018 to U+201F). */
static inline bool utf8_has_quote(const char *text, size_t len)
{
    const uint8_t *s = (const uint8_t *)text;
    for (size_t i = 0; i < len; i++) {
        bool is_curly = i + 2 < len && s[i] == 0xe2 && s[i + 1] == 0x80 && (s[i + 2] & 0xf8) == 0x98;
        if (is_curly || s[i] == '"' || s[i] == '\'')
            return true;
    }
    return false;
}

/* Completes a sentence about a text for which utf8_has_stray_end is true. */
#define UTF8_STRAY_END                                                                                       \
    "begins or ends with a space, a line end, a byte order mark or another invisible character"

/* True if the first or the last character is invisible, as in a value that was pasted or read from a file. */
static inline bool utf8_has_stray_end(const char *text, size_t len)
{
    const uint8_t *s = (const uint8_t *)text;
    if (len == 0)
        return false;

    size_t last = len - 1;
    while (last > 0 && (s[last] & 0xc0) == 0x80)
        last--;
    return utf8_is_invisible(s, len) || utf8_is_invisible(s + last, len - last);
}

#endif
