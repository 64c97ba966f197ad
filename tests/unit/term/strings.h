/* strings.h - random strings, for comparing the fast paths of the JSON writers with their general ones. */
#ifndef TESTS_TERM_STRINGS_H
#define TESTS_TERM_STRINGS_H

#include <stddef.h>
#include <stdint.h>
#include "base/hash.h"

#define RANDOM_STRING_MAX 40

/* Fills `s` and returns the length. About half of the strings have only letters. The others also have bytes that
 * need an escape, the neighbours of those bytes, or parts of UTF-8 sequences. */
static inline size_t random_string(uint64_t *seed, char s[RANDOM_STRING_MAX])
{
    static const char odd[] = "\0\x01\n\x1f !\"#$[\\]\x7f\x80\xa0\xc3\xff";
    size_t len = hash_random(seed) % (RANDOM_STRING_MAX + 1);
    for (size_t i = 0; i < len; i++)
        s[i] = (char)('a' + hash_random(seed) % 26);
    while (len > 0 && hash_random(seed) % 2)
        s[hash_random(seed) % len] = odd[hash_random(seed) % (sizeof odd - 1)];
    return len;
}

#endif
