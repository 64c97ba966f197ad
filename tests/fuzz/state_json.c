/* state_json.c - fuzzes the JSON of saved state. Each input is tried as an encoded value, as a text that
 * another program has written into the store, and as a client's JSON. Every value must survive a round trip. */
#include <math.h>
#include <string.h>
#include "base/buf.h"
#include "fuzz.h"
#include "term/json.h"
#include "term/state_json.h"

#define MAX_GROWTH 20 /* a byte becomes at most {"$nil":true}, or a key in "$pairs" with its punctuation */

enum meaning_kind { OF_STRING = 1, OF_LIST, OF_MAP, OF_NUMBER, OF_NAN, OF_OTHER };

static uint64_t combine(uint64_t first, uint64_t second)
{
    uint64_t x = (first + 1) * 0x9e3779b97f4a7c15u ^ second;
    x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9u;
    return x ^ x >> 27;
}

static uint64_t meaning_of_number(double number)
{
    uint64_t bits = 0;
    if (isnan(number))
        return OF_NAN;
    if (number != 0)
        memcpy(&bits, &number, sizeof bits);
    return combine(OF_NUMBER, bits);
}

/* Returns a hash that is equal for values that Lua cannot tell apart, whatever the order of a map is. */
static uint64_t meaning(struct read *r)
{
    struct value v;
    const uint8_t *at = r->at;
    uint64_t hash = 0;
    FUZZ_CHECK(read_next(r, &v) == 0);
    switch (v.type) {
    case TERM_STRING:
    case TERM_PID:
    case TERM_REF:
        for (size_t i = 0; i < v.as.str.len; i++)
            hash = combine(hash, (uint8_t)v.as.str.bytes[i]);
        return combine(OF_STRING, hash);
    case TERM_ARRAY:
        for (uint32_t i = 0; i < v.as.count; i++)
            hash = combine(hash, meaning(r));
        return combine(v.as.count > 0 || read_is_empty_list(at, &v) ? OF_LIST : OF_MAP, hash);
    case TERM_MAP:
        for (uint32_t i = 0; i < v.as.count; i++) {
            uint64_t key = meaning(r);
            hash += combine(key, meaning(r));
        }
        return combine(OF_MAP, hash);
    case TERM_INT:
        return meaning_of_number((double)v.as.integer);
    case TERM_UINT:
        return meaning_of_number((double)v.as.uinteger);
    case TERM_FLOAT:
        return meaning_of_number(v.as.number);
    case TERM_NIL:
    case TERM_BOOL:
        return combine(OF_OTHER + v.type, v.as.boolean);
    default:
        return combine(OF_OTHER + v.type, v.as.uinteger);
    }
}

/* jsonb refuses NUL, also as an escape. */
static void check_text(const struct buf *text)
{
    FUZZ_CHECK(!memchr(text->data, 0, text->len));
    for (size_t i = 0; i + 5 < text->len; i++)
        if (text->data[i] == '\\')
            FUZZ_CHECK(memcmp(text->data + ++i, "u0000", 5) != 0);
}

static void round_trip(const uint8_t *data, size_t len)
{
    struct buf text, back;
    struct build b;
    struct read r, again;
    if (term_check(data, len, 0))
        return;
    buf_init(&text);
    read_init(&r, data, len);
    FUZZ_CHECK(state_json_write(&text, &r) == 0 && read_at_end(&r));
    FUZZ_CHECK(text.len <= MAX_GROWTH * state_json_size(data, len));
    check_text(&text);

    char *exact = malloc(text.len); /* so that the sanitizer sees a read past the end */
    FUZZ_CHECK(exact);
    memcpy(exact, text.data, text.len);
    buf_init(&back);
    build_init(&b, &back);
    FUZZ_CHECK(state_json_read(&b, exact, text.len) == 0);
    FUZZ_CHECK(term_check(back.data, back.len, 0) == 0);
    read_init(&r, data, len);
    read_init(&again, back.data, back.len);
    FUZZ_CHECK(meaning(&r) == meaning(&again));
    free(exact);
    buf_fini(&text);
    buf_fini(&back);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct buf term;
    struct build b;
    const char *why;
    size_t at;
    FUZZ_CHECK(state_json_size(data, len) >= len);
    round_trip(data, len);

    buf_init(&term);
    build_init(&b, &term);
    if (state_json_read(&b, (const char *)data, len) == 0)
        round_trip(term.data, term.len);

    buf_clear(&term);
    build_init(&b, &term);
    if (json_read(&b, (const char *)data, len, JSON_KEEP_NULLS, &why, &at) == 0) {
        FUZZ_CHECK(term_check(term.data, term.len, 0) == 0);
        round_trip(term.data, term.len);
    }
    buf_fini(&term);
    return 0;
}
