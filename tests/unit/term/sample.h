/* sample.h - shared by the tests of the term layer: the cmocka headers in the required order, sample
 * identifiers in their fixed formats, and one value that contains every type.
 * Owns:    nothing. */
#ifndef TESTS_TERM_SAMPLE_H
#define TESTS_TERM_SAMPLE_H

#include <math.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "term/build.h"

#define PID            "<a@127.0.0.1:4369/1700000000000.12.3>"
#define REF            "<ref a@127.0.0.1:4369/1700000000000.12.3.99>"
#define FUNCTION_BYTES "\0\0\0\1\0\0\0\2\0\0\0\3f"

/* Copies the data to a heap block of exactly `len` bytes, so that an out-of-bounds read is detected. */
static inline uint8_t *sample_exact(const uint8_t *data, size_t len)
{
    uint8_t *copy = malloc(len ? len : 1);
    assert_non_null(copy);
    if (len > 0)
        memcpy(copy, data, len);
    return copy;
}

/* Builds an array of 20 values that covers every type, and every header width that is cheap to produce. */
static inline void sample_all_types(struct buf *buf)
{
    static const char text[300];
    struct build b;
    build_init(&b, buf);
    build_array(&b, 20);
    build_nil(&b);
    build_bool(&b, true);
    build_int(&b, -1);
    build_int(&b, 200);
    build_int(&b, -30000);
    build_int(&b, 100000);
    build_int(&b, INT64_MIN);
    build_uint(&b, UINT64_MAX);
    build_number(&b, 1.5);
    build_string(&b, "short", 5);
    build_string(&b, text, 40);
    build_string(&b, text, 300);
    build_pid(&b, PID, strlen(PID));
    build_ref(&b, REF, strlen(REF));
    build_int64(&b, -5);
    build_uint64(&b, 5);
    build_ext(&b, EXT_FUNCTION, FUNCTION_BYTES, 13);
    build_map(&b, 2);
    build_kint(&b, "n", 1);
    build_number(&b, 0.5);
    build_array(&b, 0);
    build_map(&b, 0);
    build_array(&b, 1);
    build_array(&b, 1);
    build_bool(&b, false);
    assert_int_equal(build_done(&b), 0);
}

#endif
