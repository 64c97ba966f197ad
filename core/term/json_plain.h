/* json_plain.h - recognises and copies *plain* text: ASCII that needs no escaping in a JSON string.
 * Threads: any; everything here is pure. */
#ifndef TERM_JSON_PLAIN_H
#define TERM_JSON_PLAIN_H

#include <endian.h>

#include "base/buf.h"
#include "term/read.h"

/* Examines the eight bytes at `s`, and returns 0 if all are plain. Otherwise the result marks the first byte
 * that is not plain, by setting the high bit of the corresponding byte of the result. Later bytes may be
 * marked too. A byte that is not ASCII already has its high bit set. The three subtractions below set that
 * bit in a control character, a quote and a backslash respectively, because subtracting from such a byte
 * wraps around. */
static inline uint64_t json_plain_mark_others(const void *s)
{
    const uint64_t ones = 0x0101010101010101u;
    uint64_t w;
    memcpy(&w, s, sizeof w);
    w = le64toh(w);
    return (w | (w - ' ' * ones) | ((w ^ '"' * ones) - ones) | ((w ^ '\\' * ones) - ones)) & 0x80 * ones;
}

/* Writes the next value as JSON if it is a plain string of at most 31 bytes, as most keys and values are. For
 * any other value, returns false without consuming or appending anything. The function copies eight bytes at
 * a time, so it also returns false if the string is near the end of the reader's input, or if `out` is nearly
 * full. */
static inline bool json_plain_copy_short(struct buf *out, struct read *r)
{
    const size_t word = sizeof(uint64_t), fixstr_tag = 0xa0, fixstr_max = 31;
    size_t len = r->at < r->end ? *r->at - fixstr_tag : SIZE_MAX;
    if (len > fixstr_max || (size_t)(r->end - r->at) <= len + word || out->cap - out->len <= len + word)
        return false;

    const uint8_t *from = r->at + 1;
    uint8_t *to = out->data + out->len;
    uint64_t marks = 0;
    size_t at = 0;
    for (; len - at >= word; at += word) {
        marks |= json_plain_mark_others(from + at);
        memcpy(to + 1 + at, from + at, word);
    }

    uint64_t rest_of_string = (UINT64_C(1) << (len - at) * 8) - 1;
    if (marks | (json_plain_mark_others(from + at) & rest_of_string))
        return false;

    memcpy(to + 1 + at, from + at, word);
    to[0] = to[len + 1] = '"';
    out->len += len + 2;
    r->at = from + len;
    return true;
}

#endif
