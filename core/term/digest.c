#include "term/digest.h"

#include <string.h>

#include "base/assert.h"
#include "term/read.h"

/* The finalizer of SplitMix64. */
static uint64_t mix(uint64_t x)
{
    x = (x ^ x >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
    x = (x ^ x >> 27) * UINT64_C(0x94d049bb133111eb);
    return x ^ x >> 31;
}

static uint64_t combine(uint64_t first, uint64_t second)
{
    return mix(mix(first + 1) ^ second);
}

/* FNV-1a. */
static uint64_t digest_bytes(const char *bytes, size_t len)
{
    uint64_t hash = UINT64_C(0xcbf29ce484222325);
    for (size_t i = 0; i < len; i++)
        hash = (hash ^ (uint8_t)bytes[i]) * UINT64_C(0x100000001b3);
    return hash;
}

static uint64_t digest_next(struct read *r);

/* The digests of the entries are added, so the result does not depend on their order. */
static uint64_t digest_table(struct read *r, const struct value *table)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < table->as.count; i++) {
        uint64_t key = table->type == TERM_MAP ? digest_next(r) : combine(TERM_INT, i + 1);
        sum += combine(key, digest_next(r));
    }
    return combine(TERM_MAP, sum);
}

static uint64_t digest_next(struct read *r)
{
    struct value v;
    uint64_t bits;
    int err = read_next(r, &v);
    ASSERT(!err);
    switch (v.type) {
    case TERM_ARRAY:
    case TERM_MAP:
        return digest_table(r, &v);
    case TERM_NIL:
    case TERM_BOOL:
        return combine(v.type, v.as.boolean);
    case TERM_STRING:
    case TERM_PID:
    case TERM_REF:
    case TERM_FUNCTION:
        return combine(v.type, digest_bytes(v.as.str.bytes, v.as.str.len));
    default: /* a number of any type */
        memcpy(&bits, &v.as, sizeof bits);
        return combine(v.type, bits);
    }
}

uint64_t digest_of(const uint8_t *data, size_t len)
{
    struct read r;
    read_init(&r, data, len);
    return digest_next(&r);
}
