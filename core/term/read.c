/* Only the subset of MessagePack that build.c writes is accepted, but with headers of any width. There is no
 * bin, float 32 or unknown ext type. A count that exceeds the remaining input is rejected, so callers can
 * safely allocate room for `count` elements. */
#include "term/read.h"

#include <string.h>

#include "base/ascii.h"
#include "base/err.h"

void read_init(struct read *r, const uint8_t *data, size_t len)
{
    r->at = data;
    r->end = len > 0 ? data + len : data;
}

bool read_at_end(const struct read *r)
{
    return r->at == r->end;
}

/* Loads a big-endian number of 1, 2, 4 or 8 bytes. */
static inline uint64_t load(const uint8_t *p, size_t width)
{
    if (width <= 2)
        return width == 1 ? p[0] : (uint32_t)p[0] << 8 | p[1];

    uint64_t high = (uint32_t)p[0] << 24 | (uint32_t)p[1] << 16 | (uint32_t)p[2] << 8 | p[3];
    if (width == 4)
        return high;
    return high << 32 | ((uint32_t)p[4] << 24 | (uint32_t)p[5] << 16 | (uint32_t)p[6] << 8 | p[7]);
}

static inline size_t left(const uint8_t *p, const uint8_t *end)
{
    return (size_t)(end - p);
}

/* The following functions parse the bytes after a tag, starting at `p`. They return the end of the value (for
 * a table, the end of its header), or NULL if the input is malformed. */

static inline const uint8_t *bytes(const uint8_t *p, const uint8_t *end, struct value *v, enum term_type type,
                                   size_t len)
{
    if (left(p, end) < len)
        return NULL;

    v->type = type;
    v->as.str.bytes = (const char *)p;
    v->as.str.len = (uint32_t)len;
    return p + len;
}

static inline const uint8_t *table(const uint8_t *p, const uint8_t *end, struct value *v, enum term_type type,
                                   uint64_t count)
{
    if (left(p, end) < (type == TERM_MAP ? count * 2 : count))
        return NULL;

    v->type = type;
    v->as.count = (uint32_t)count;
    return p;
}

static const uint8_t *unsigned_int(const uint8_t *p, const uint8_t *end, struct value *v, size_t width)
{
    if (left(p, end) < width)
        return NULL;

    uint64_t n = load(p, width);
    v->type = n > INT64_MAX ? TERM_UINT : TERM_INT;
    v->as.uinteger = n;
    return p + width;
}

static const uint8_t *signed_int(const uint8_t *p, const uint8_t *end, struct value *v, size_t width)
{
    if (left(p, end) < width)
        return NULL;

    unsigned shift = (unsigned)(64 - 8 * width);
    v->type = TERM_INT;
    v->as.integer = (int64_t)(load(p, width) << shift) >> shift;
    return p + width;
}

static const uint8_t *float64(const uint8_t *p, const uint8_t *end, struct value *v)
{
    if (left(p, end) < 8)
        return NULL;

    uint64_t bits = load(p, 8);
    v->type = TERM_FLOAT;
    memcpy(&v->as.number, &bits, sizeof bits);
    return p + 8;
}

static const uint8_t *string(const uint8_t *p, const uint8_t *end, struct value *v, size_t width)
{
    if (left(p, end) < width)
        return NULL;
    return bytes(p + width, end, v, TERM_STRING, (size_t)load(p, width));
}

static const uint8_t *wide_table(const uint8_t *p, const uint8_t *end, struct value *v, enum term_type type,
                                 size_t width)
{
    if (left(p, end) < width)
        return NULL;
    return table(p + width, end, v, type, load(p, width));
}

/* `p` points to the type byte, which is followed by `len` bytes. */
static const uint8_t *ext(const uint8_t *p, const uint8_t *end, struct value *v, size_t len)
{
    if (left(p, end) < 1 || left(p + 1, end) < len)
        return NULL;

    uint8_t type = *p++;
    switch (type) {
    case EXT_PID:
    case EXT_REF:
        if (len > TERM_MAX_ID)
            return NULL;
        return bytes(p, end, v, type == EXT_PID ? TERM_PID : TERM_REF, len);
    case EXT_INT64:
    case EXT_UINT64:
        if (len != 8)
            return NULL;
        v->type = type == EXT_INT64 ? TERM_INT64 : TERM_UINT64;
        v->as.uinteger = load(p, 8);
        return p + 8;
    case EXT_FUNCTION:
        if (len != 13 || (p[12] != 'f' && p[12] != 't'))
            return NULL;
        return bytes(p, end, v, TERM_FUNCTION, len);
    case EXT_NULL:
        v->type = TERM_NIL;
        v->as.boolean = true;
        return len == 0 ? p : NULL;
    default:
        return NULL;
    }
}

static const uint8_t *wide_ext(const uint8_t *p, const uint8_t *end, struct value *v, size_t width)
{
    if (left(p, end) < width)
        return NULL;
    return ext(p + width, end, v, (size_t)load(p, width));
}

static const uint8_t *boolean(const uint8_t *p, struct value *v, bool value)
{
    v->type = TERM_BOOL;
    v->as.boolean = value;
    return p;
}

/* Parses the tags 0xc0 to 0xdf. Within each group of tags, the width doubles from one tag to the next. */
static const uint8_t *tagged(uint8_t tag, const uint8_t *p, const uint8_t *end, struct value *v)
{
    switch (tag) {
    case 0xc0:
        v->type = TERM_NIL;
        v->as.boolean = false;
        return p;
    case 0xc2:
        return boolean(p, v, false);
    case 0xc3:
        return boolean(p, v, true);
    case 0xc7:
    case 0xc8:
    case 0xc9:
        return wide_ext(p, end, v, (size_t)1 << (tag - 0xc7));
    case 0xcb:
        return float64(p, end, v);
    case 0xcc: /* these are frequent, and a constant width makes each a single load */
        return unsigned_int(p, end, v, 1);
    case 0xcf:
        return unsigned_int(p, end, v, 8);
    case 0xd0:
    case 0xd1:
    case 0xd2:
    case 0xd3:
        return signed_int(p, end, v, (size_t)1 << (tag - 0xd0));
    case 0xd4:
    case 0xd5:
    case 0xd6:
    case 0xd7:
    case 0xd8:
        return ext(p, end, v, (size_t)1 << (tag - 0xd4));
    case 0xd9:
    case 0xda:
    case 0xdb:
        return string(p, end, v, (size_t)1 << (tag - 0xd9));
    case 0xdc:
    case 0xdd:
        return wide_table(p, end, v, TERM_ARRAY, (size_t)2 << (tag - 0xdc));
    case 0xde:
    case 0xdf:
        return wide_table(p, end, v, TERM_MAP, (size_t)2 << (tag - 0xde));
    default:
        return NULL;
    }
}

static inline const uint8_t *parse(const uint8_t *p, const uint8_t *end, struct value *v)
{
    if (p == end)
        return NULL;

    uint8_t tag = *p++;
    if (tag <= 0x7f || tag >= 0xe0) {
        v->type = TERM_INT;
        v->as.integer = (int8_t)tag;
        return p;
    }
    /* Ids and counters are common, so the tags of 32-bit and 16-bit unsigned integers are handled here, which
     * saves a call of the function `tagged`. */
    if (tag == 0xce)
        return unsigned_int(p, end, v, 4);
    if (tag == 0xcd)
        return unsigned_int(p, end, v, 2);
    if (tag >= 0xc0)
        return tagged(tag, p, end, v);
    if (tag >= 0xa0)
        return bytes(p, end, v, TERM_STRING, tag & 0x1f);
    return table(p, end, v, tag >= 0x90 ? TERM_ARRAY : TERM_MAP, tag & 0x0f);
}

int read_next(struct read *r, struct value *out)
{
    const uint8_t *next = parse(r->at, r->end, out);
    if (!next)
        return ERR_FORMAT;
    r->at = next;
    return 0;
}

int read_peek(const struct read *r, struct value *out)
{
    return parse(r->at, r->end, out) ? 0 : ERR_FORMAT;
}

static inline bool is_table(const struct value *v)
{
    return v->type == TERM_ARRAY || v->type == TERM_MAP;
}

static inline uint64_t children(const struct value *v)
{
    return v->type == TERM_MAP ? (uint64_t)v->as.count * 2 : v->as.count;
}

/* Skips the contents of a table whose header has been read. After an error, *at is undefined. */
static int skip_table(const uint8_t **at, const uint8_t *end, const struct value *head)
{
    uint64_t open[TERM_MAX_DEPTH]; /* elements left in each enclosing table */
    size_t depth = 1;
    open[0] = children(head);
    while (depth > 0) {
        struct value v;
        if (open[depth - 1] == 0) {
            depth--;
            continue;
        }

        open[depth - 1]--;
        *at = parse(*at, end, &v);
        if (!*at)
            return ERR_FORMAT;

        if (!is_table(&v))
            continue;
        if (depth == TERM_MAX_DEPTH)
            return ERR_TOODEEP;
        open[depth++] = children(&v);
    }
    return 0;
}

int read_skip(struct read *r, const uint8_t **data, size_t *len)
{
    struct value v;
    const uint8_t *from = r->at;
    const uint8_t *at = parse(from, r->end, &v);
    if (!at)
        return ERR_FORMAT;

    if (is_table(&v)) {
        int err = skip_table(&at, r->end, &v);
        if (err)
            return err;
    }

    r->at = at;
    if (data)
        *data = from;
    if (len)
        *len = (size_t)(at - from);
    return 0;
}

/* Reads the next value if it has this type. Otherwise the cursor does not move. */
static int next_of_type(struct read *r, struct value *v, enum term_type type)
{
    const uint8_t *next = parse(r->at, r->end, v);
    if (!next || v->type != type)
        return ERR_FORMAT;
    r->at = next;
    return 0;
}

int read_string(struct read *r, const char **s, size_t *len)
{
    struct value v;
    int err = next_of_type(r, &v, TERM_STRING);
    if (err)
        return err;

    *s = v.as.str.bytes;
    *len = v.as.str.len;
    return 0;
}

/* Both bounds are powers of two, so a double represents them exactly. */
static bool int_of(const struct value *v, int64_t *out)
{
    if (v->type == TERM_INT) {
        *out = v->as.integer;
        return true;
    }

    /* Any other type becomes 0.5, which fails the test for a whole number. */
    double d = v->type == TERM_FLOAT ? v->as.number : 0.5;
    if (!(d >= -0x1p63 && d < 0x1p63) || d != (double)(int64_t)d)
        return false;
    *out = (int64_t)d;
    return true;
}

static bool uint_of(const struct value *v, uint64_t *out)
{
    if (v->type == TERM_UINT || (v->type == TERM_INT && v->as.integer >= 0)) {
        *out = v->as.uinteger;
        return true;
    }

    double d = v->type == TERM_FLOAT ? v->as.number : 0.5;
    if (!(d >= 0 && d < 0x1p64) || d != (double)(uint64_t)d)
        return false;
    *out = (uint64_t)d;
    return true;
}

static bool number_of(const struct value *v, double *out)
{
    if (v->type == TERM_INT)
        *out = (double)v->as.integer;
    else if (v->type == TERM_UINT)
        *out = (double)v->as.uinteger;
    else if (v->type == TERM_FLOAT)
        *out = v->as.number;
    else
        return false;
    return true;
}

int read_int(struct read *r, int64_t *v)
{
    struct value value;
    const uint8_t *next = parse(r->at, r->end, &value);
    if (!next || !int_of(&value, v))
        return ERR_FORMAT;
    r->at = next;
    return 0;
}

int read_uint(struct read *r, uint64_t *v)
{
    struct value value;
    const uint8_t *next = parse(r->at, r->end, &value);
    if (!next || !uint_of(&value, v))
        return ERR_FORMAT;
    r->at = next;
    return 0;
}

/* Lists of numbers are read one call at a time, so the whole parser is inlined here. */
__attribute__((flatten)) int read_number(struct read *r, double *v)
{
    struct value value;
    const uint8_t *next = parse(r->at, r->end, &value);
    if (!next || !number_of(&value, v))
        return ERR_FORMAT;
    r->at = next;
    return 0;
}

int read_bool(struct read *r, bool *v)
{
    struct value value;
    int err = next_of_type(r, &value, TERM_BOOL);
    if (!err)
        *v = value.as.boolean;
    return err;
}

int read_array(struct read *r, uint32_t *count)
{
    struct value value;
    int err = next_of_type(r, &value, TERM_ARRAY);
    if (!err)
        *count = value.as.count;
    return err;
}

int read_map(struct read *r, uint32_t *count)
{
    struct value value;
    int err = next_of_type(r, &value, TERM_MAP);
    if (!err)
        *count = value.as.count;
    return err;
}

bool read_find(const uint8_t *data, size_t len, const char *key, struct read *value)
{
    struct read r;
    uint32_t pairs;
    size_t key_len = strlen(key);
    read_init(&r, data, len);
    if (read_map(&r, &pairs))
        return false;

    for (uint32_t i = 0; i < pairs; i++) {
        struct value k;
        const uint8_t *bytes_of_value;
        size_t value_len;
        if (read_peek(&r, &k) || read_skip(&r, NULL, NULL) || read_skip(&r, &bytes_of_value, &value_len))
            return false;

        if (k.type != TERM_STRING || k.as.str.len != key_len || memcmp(k.as.str.bytes, key, key_len) != 0)
            continue;
        read_init(value, bytes_of_value, value_len);
        return true;
    }
    return false;
}

bool read_find_string(const uint8_t *data, size_t len, const char *key, const char **s, size_t *slen)
{
    struct read value;
    return read_find(data, len, key, &value) && read_string(&value, s, slen) == 0;
}

bool read_find_int(const uint8_t *data, size_t len, const char *key, int64_t *v)
{
    struct read value;
    return read_find(data, len, key, &value) && read_int(&value, v) == 0;
}

int read_error_code(const uint8_t *data, size_t len, int other)
{
    char name[64] = "";
    const char *s;
    size_t n;
    if (read_find_string(data, len, "code", &s, &n) && n < sizeof name)
        memcpy(name, s, n);

    int err = err_from_name(name);
    return err ? err : other;
}

bool read_field_is_true(const uint8_t *data, size_t len, const char *key)
{
    struct read r;
    bool value;
    return read_find(data, len, key, &r) && read_bool(&r, &value) == 0 && value;
}

bool read_field_is(const uint8_t *data, size_t len, const char *key, const char *word)
{
    const char *s;
    size_t n;
    return read_find_string(data, len, key, &s, &n) && ascii_equals(s, n, word);
}
