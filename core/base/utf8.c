/* utf8.c - validates a long text 16 bytes at a time, so that non-ASCII text is checked quickly too.
 *
 * Whether a byte is valid depends only on that byte and the three bytes before it (RFC 3629, section 4). The
 * text is therefore loaded into four SIMD vectors, at offsets that are one byte apart. A *lane* is one byte
 * position in a vector. The same lane of the four vectors holds a byte and the three bytes before it, so all
 * 16 bytes can be checked at once, without a branch. */
#include "base/utf8.h"

#define BLOCK  16u
#define BEFORE (UTF8_MAX_BYTES - 1u)
#define ONES   UINT64_C(0x0101010101010101)

/* The compiler uses SSE2 or NEON for these vector types. A comparison gives -1 in each lane for which it is
 * true. */
typedef uint8_t block __attribute__((vector_size(BLOCK)));
typedef int8_t lanes __attribute__((vector_size(BLOCK)));
typedef uint64_t halves __attribute__((vector_size(BLOCK)));

struct tally {
    lanes faults;
    size_t continuations; /* bytes that do not begin a character */
};

static inline block load(const uint8_t *s)
{
    block bytes;
    memcpy(&bytes, s, sizeof bytes);
    return bytes;
}

static inline bool has_high_bit(block bytes)
{
    halves both = (halves)bytes;
    return (both[0] | both[1]) & 0x80 * ONES;
}

/* Returns -1 in each lane whose byte has all the 1 bits of `prefix` set. The bytes are tested with a bit mask
 * because SSE2 has no unsigned comparison. */
static inline lanes begins_with(block bytes, uint8_t prefix)
{
    return (bytes & prefix) == prefix;
}

/* Returns -1 in each lane in which the byte of `c` makes a three-byte or four-byte character invalid: an
 * overlong encoding, a surrogate, or a code point above U+10FFFF. In each lane, `first` holds the byte that
 * precedes the byte of `c` in the text. */
static inline lanes out_of_range(block c, block first)
{
    /* `from_a0` and `below_90` are meaningful only in the lanes in which `c` has a continuation byte. */
    lanes from_a0 = begins_with(c, 0x20), below_90 = (c & 0x30) == 0;
    lanes is_overlong = ((first == 0xe0) & ~from_a0) | ((first == 0xf0) & below_90);
    lanes is_surrogate = (first == 0xed) & from_a0;
    lanes is_too_large = (c >= 0xf5) | ((first == 0xf4) & ~below_90);
    return is_overlong | is_surrogate | is_too_large;
}

/* Checks the block at `s`. The three bytes before the block are read too, so they must be accessible. */
static inline void check_block(struct tally *t, const uint8_t *s)
{
    block c = load(s), third = load(s - 3);
    if (!has_high_bit(c | third))
        return;

    block first = load(s - 1);
    lanes continues = (c & 0xc0) == 0x80, must_continue = begins_with(first, 0xc0);
    /* The checks for three-byte and four-byte characters can usually be skipped, because most alphabets have
     * no character of more than two bytes. */
    if (has_high_bit((block)(begins_with(c, 0xe0) | begins_with(third, 0xe0)))) {
        must_continue |= begins_with(load(s - 2), 0xe0) | begins_with(third, 0xf0);
        t->faults |= out_of_range(c, first);
    }
    lanes is_overlong = (c & 0xfe) == 0xc0;
    t->faults |= (continues ^ must_continue) | is_overlong;

    /* Each byte of `counts` is 1 for a continuation byte, and otherwise 0. Multiplying a 64-bit word by ONES
     * puts the sum of the word's eight bytes into the highest byte of the product. */
    halves counts = (halves)-continues;
    t->continuations += (counts[0] + counts[1]) * ONES >> 56;
}

size_t utf8_count_long(const uint8_t *s, size_t len)
{
    struct tally t = {};
    uint8_t head[BEFORE + BLOCK] = {}, tail[BEFORE + BLOCK] = {};
    memcpy(head + BEFORE, s, BLOCK);
    check_block(&t, head + BEFORE);

    size_t at = BLOCK;
    for (; len - at >= BLOCK; at += BLOCK)
        check_block(&t, s + at);

    /* In `tail`, at least one zero byte follows the text, so a truncated last character fails the check. */
    memcpy(tail, s + at - BEFORE, BEFORE + len - at);
    check_block(&t, tail + BEFORE);

    return has_high_bit((block)t.faults) ? SIZE_MAX : len - t.continuations;
}
