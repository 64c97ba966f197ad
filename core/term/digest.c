#include "term/digest.h"

#include <math.h>
#include <string.h>

#include "base/assert.h"
#include "base/hash.h"
#include "term/read.h"
#include "term/term.h"

static uint64_t combine(uint64_t first, uint64_t second)
{
    return hash_mix(hash_mix(first + 1) ^ second);
}

/* True if `hosts` lists the host of `text`. `text` must be a valid pid or ref. Each host's id appears in
 * `hosts` in the same form as in a pid: "/ID.". */
static bool has_host(const char *hosts, const char *text, size_t len)
{
    const char *slash = memchr(text, '/', len);
    const char *dot = memchr(slash, '.', (size_t)(text + len - slash));
    return memmem(hosts, strlen(hosts), slash, (size_t)(dot + 1 - slash)) != NULL;
}

/* Returns the type under which a string, a pid or a ref is hashed. A pid or a ref is encoded as a plain
 * string if its host is unknown, for example after a restart. Digests are saved, so they must not depend on
 * which hosts are known. The type is therefore derived from the syntax of the text. */
static enum term_type type_of_text(const struct value *v, const struct digest_options *o)
{
    const char *text = v->as.str.bytes;
    size_t len = v->as.str.len;
    if (o->is_as_encoded)
        return v->type;

    bool is_pid = term_is_pid(text, len);
    if (!is_pid && !term_is_ref(text, len))
        return TERM_STRING;
    if (o->known_hosts && !has_host(o->known_hosts, text, len))
        return TERM_STRING;
    return is_pid ? TERM_PID : TERM_REF;
}

static uint64_t digest_next(struct read *r, const struct digest_options *o);

/* The digests of the entries are added, so the result does not depend on their order. */
static uint64_t digest_table(struct read *r, const struct value *table, const struct digest_options *o)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < table->as.count; i++) {
        uint64_t key = table->type == TERM_MAP ? digest_next(r, o) : combine(TERM_INT, i + 1);
        sum += combine(key, digest_next(r, o));
    }
    return combine(TERM_MAP, sum);
}

static uint64_t digest_next(struct read *r, const struct digest_options *o)
{
    struct value v;
    uint64_t bits;
    int err = read_next(r, &v);
    ASSERT(!err);

    if (o->is_saved && v.type == TERM_FLOAT && (v.as.number == 0 || isnan(v.as.number)))
        return combine(v.as.number == 0 ? TERM_INT : TERM_FLOAT, 0);

    switch (v.type) {
    case TERM_ARRAY:
    case TERM_MAP:
        return digest_table(r, &v, o);
    case TERM_NIL:
    case TERM_BOOL:
        return combine(v.type, v.as.boolean);
    case TERM_STRING:
    case TERM_PID:
    case TERM_REF:
        return combine(type_of_text(&v, o), hash_fnv64(v.as.str.bytes, v.as.str.len));
    case TERM_FUNCTION:
        return combine(v.type, hash_fnv64(v.as.str.bytes, v.as.str.len));
    default: /* a number of any type */
        memcpy(&bits, &v.as, sizeof bits);
        return combine(v.type, bits);
    }
}

uint64_t digest_with(const uint8_t *data, size_t len, const struct digest_options *options)
{
    struct read r;
    read_init(&r, data, len);
    return digest_next(&r, options);
}

uint64_t digest_of(const uint8_t *data, size_t len)
{
    return digest_with(data, len, &(struct digest_options){0});
}
