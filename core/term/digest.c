#include "term/digest.h"

#include <math.h>
#include <string.h>

#include "base/assert.h"
#include "base/hash.h"
#include "term/read.h"

static uint64_t combine(uint64_t first, uint64_t second)
{
    return hash_mix(hash_mix(first + 1) ^ second);
}

static uint64_t digest_next(struct read *r, bool is_saved);

/* The digests of the entries are added, so the result does not depend on their order. */
static uint64_t digest_table(struct read *r, const struct value *table, bool is_saved)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < table->as.count; i++) {
        uint64_t key = table->type == TERM_MAP ? digest_next(r, is_saved) : combine(TERM_INT, i + 1);
        sum += combine(key, digest_next(r, is_saved));
    }
    return combine(TERM_MAP, sum);
}

static uint64_t digest_next(struct read *r, bool is_saved)
{
    struct value v;
    uint64_t bits;
    int err = read_next(r, &v);
    ASSERT(!err);

    if (is_saved && v.type == TERM_FLOAT && (v.as.number == 0 || isnan(v.as.number)))
        return combine(v.as.number == 0 ? TERM_INT : TERM_FLOAT, 0);

    switch (v.type) {
    case TERM_ARRAY:
    case TERM_MAP:
        return digest_table(r, &v, is_saved);
    case TERM_NIL:
    case TERM_BOOL:
        return combine(v.type, v.as.boolean);
    case TERM_STRING:
    case TERM_PID:
    case TERM_REF:
    case TERM_FUNCTION:
        return combine(v.type, hash_fnv64(v.as.str.bytes, v.as.str.len));
    default: /* a number of any type */
        memcpy(&bits, &v.as, sizeof bits);
        return combine(v.type, bits);
    }
}

uint64_t digest_of(const uint8_t *data, size_t len)
{
    struct read r;
    read_init(&r, data, len);
    return digest_next(&r, false);
}

uint64_t digest_of_saved(const uint8_t *data, size_t len)
{
    struct read r;
    read_init(&r, data, len);
    return digest_next(&r, true);
}
