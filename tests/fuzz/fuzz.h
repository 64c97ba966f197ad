/* fuzz.h - helpers for fuzz targets. Each target feeds untrusted bytes to one decoder. The bytes come from
 * libFuzzer (preset `fuzz`) or from replay.c, which replays a corpus in every test run.
 * Owns:    nothing.
 * Threads: one.
 * A target must not crash, leak or hang on any input, and every FUZZ_CHECK condition must be true. */
#ifndef TESTS_FUZZ_H
#define TESTS_FUZZ_H

#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

#define FUZZ_CHECK(condition)                                                                                \
    do {                                                                                                     \
        if (!(condition)) {                                                                                  \
            fprintf(stderr, "%s:%d: does not hold: %s\n", __FILE__, __LINE__, #condition);                   \
            abort();                                                                                         \
        }                                                                                                    \
    } while (0)

/* The input is read as a sequence of small choices and byte strings. */
struct fuzz_input {
    const uint8_t *at;
    size_t left;
};

static inline uint8_t fuzz_u8(struct fuzz_input *in)
{
    if (in->left == 0)
        return 0;
    in->left--;
    return *in->at++;
}

/* Reads a byte string that is preceded by its length (u16). The string is truncated to the remaining
 * input. */
static inline const uint8_t *fuzz_piece(struct fuzz_input *in, size_t *len)
{
    size_t wanted = (size_t)fuzz_u8(in) << 8;
    wanted |= fuzz_u8(in);
    *len = wanted < in->left ? wanted : in->left;
    const uint8_t *piece = in->at;
    in->at += *len;
    in->left -= *len;
    return piece;
}

#endif
