#include "term/state_json.h"

#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>
#include "base/ascii.h"
#include "base/decimal.h"
#include "base/err.h"
#include "base/utf8.h"
#include "term/json.h"
#include "term/json_plain.h"

#define MAX_LEVELS   (3 * TERM_MAX_DEPTH + 1) /* "$pairs" turns one level into three */
#define INTEGER_TEXT 21
#define SHORT_TEXT   64u
#define MAX_HEADER   5 /* the length of the longest header of a map */

static bool is_string(const struct value *v)
{
    return v->type == TERM_STRING || v->type == TERM_PID || v->type == TERM_REF;
}

/* PostgreSQL cannot store NUL in jsonb, not even as an escape. */
static bool is_text(const char *s, size_t len)
{
    return !memchr(s, 0, len) && utf8_is_valid((const uint8_t *)s, len);
}

static bool is_reserved(const struct value *key)
{
    return key->as.str.len > 0 && key->as.str.bytes[0] == '$';
}

static bool is_word(const struct value *v, const char *word)
{
    return v->type == TERM_STRING && ascii_equals(v->as.str.bytes, v->as.str.len, word);
}

/* --- measuring --- */

#define FLOAT64_TAG 0xcb

static size_t extra_digits(double v)
{
    int exponent;
    if (v == 0 || !isfinite(v) || (fabs(v) >= 1e-20 && fabs(v) <= 1e20))
        return 0;
    (void)frexp(v, &exponent);
    return (size_t)abs(exponent) * 301 / 1000; /* log10(2) */
}

size_t state_json_size(const uint8_t *data, size_t len)
{
    struct read r;
    struct value v;
    size_t size = len;
    if (len == 0 || !memchr(data, FLOAT64_TAG, len))
        return size;

    read_init(&r, data, len);
    while (read_next(&r, &v) == OK)
        size += v.type == TERM_FLOAT ? extra_digits(v.as.number) : 0;
    return size;
}

/* --- writing --- */

/* Once this is inlined, the length is a constant, and a comma costs no call. */
static inline __attribute__((always_inline)) int put(struct buf *out, const char *text)
{
    size_t len = strlen(text);
    if (out->cap - out->len < len)
        return buf_append(out, text, len);

    memcpy(out->data + out->len, text, len);
    out->len += len;
    return OK;
}

/* Writes a comma, unless this is the first element after an opening bracket. */
static int put_separator(struct buf *out, bool *is_first)
{
    bool was_first = *is_first;
    *is_first = false;
    return was_first ? OK : put(out, ",");
}

/* Appends a JSON string. Returns ERR_FORMAT, and appends nothing, if the bytes are not text.
 *
 * A short string is written before it is checked. NUL and invalid bytes would both have made the result longer,
 * so most strings are read only once. */
static int write_text(struct buf *out, const char *s, size_t len)
{
    size_t begin = out->len;
    if (len > SHORT_TEXT)
        return is_text(s, len) ? json_write_string(out, s, len) : ERR_FORMAT;

    int err = json_write_string(out, s, len);
    if (err || out->len - begin == len + 2 || is_text(s, len))
        return err;

    out->len = begin;
    return ERR_FORMAT;
}

int state_json_write_string(struct buf *out, const char *s, size_t len)
{
    int err = write_text(out, s, len);
    if (err != ERR_FORMAT)
        return err;

    err = put(out, "{\"$bytes\":\"");
    err = err ? err : buf_reserve(out, 2 * len);
    for (size_t i = 0; i < len && !err; i++) {
        ascii_write_hex((char *)out->data + out->len, 2, (uint8_t)s[i]);
        out->len += 2;
    }
    return err ? err : put(out, "\"}");
}

static int write_number(struct buf *out, double v)
{
    char text[DECIMAL_SIZE];
    size_t len = decimal_format(text, v == 0 ? 0 : v); /* jsonb has no -0 */
    return isfinite(v) ? buf_append(out, text, len) : buf_printf(out, "{\"$number\":\"%s\"}", text);
}

#define FALSE_TAG 0xc2
#define TRUE_TAG  0xc3

/* Like state_json_write, but writes a short string or a boolean inline, without a function call. */
static inline int write_item(struct buf *out, struct read *r)
{
    if (json_plain_copy_short(out, r))
        return OK;
    if (r->at == r->end || (*r->at != FALSE_TAG && *r->at != TRUE_TAG))
        return state_json_write(out, r);
    return *r->at++ == TRUE_TAG ? put(out, "true") : put(out, "false");
}

static int write_list(struct buf *out, struct read *r, uint32_t count)
{
    bool is_first = true;
    int err = put(out, "[");
    for (uint32_t i = 0; i < count && !err; i++) {
        err = put_separator(out, &is_first);
        err = err ? err : write_item(out, r);
    }
    return err ? err : put(out, "]");
}

/* Writes the next key in quotes. Returns ERR_FORMAT, and changes nothing, if the key begins with the reserved
 * character $, or is not a string that is_text accepts. */
static int write_key(struct buf *out, struct read *r)
{
    /* json_plain_copy_short accepts only strings with a header of one byte, so at[1] is the first character
     * of any key that it accepts. */
    bool may_be_reserved = r->end - r->at > 1 && r->at[1] == '$';
    if (!may_be_reserved && json_plain_copy_short(out, r))
        return OK;

    struct read rest = *r;
    struct value key;
    if (read_next(&rest, &key) || !is_string(&key) || is_reserved(&key))
        return ERR_FORMAT;

    int err = write_text(out, key.as.str.bytes, key.as.str.len);
    if (!err)
        *r = rest;
    return err;
}

/* Writes the next key as the name of a JSON object's member. Returns ERR_FORMAT, and changes nothing, if
 * write_key rejects the key. */
static int write_name(struct buf *out, struct read *r, bool *is_first)
{
    size_t begin = out->len;
    int err = *is_first ? OK : put(out, ",");
    err = err ? err : write_key(out, r);
    if (err) {
        out->len = begin;
        return err;
    }

    *is_first = false;
    return put(out, ":");
}

/* The entries of "$pairs" are collected in a second buffer, so that each value is read only once, however
 * deeply it is nested. */
static int write_map(struct buf *out, struct read *r, uint32_t count)
{
    struct buf pairs;
    bool is_first = true;
    int err = put(out, "{");
    buf_init(&pairs);

    for (uint32_t i = 0; i < count && !err; i++) {
        err = write_name(out, r, &is_first);
        if (err != ERR_FORMAT) {
            err = err ? err : write_item(out, r);
        } else {
            err = put(&pairs, pairs.len ? "," : "\"$pairs\":[");
            err = err ? err : write_list(&pairs, r, 2);
        }
    }

    if (pairs.len) {
        err = err ? err : put_separator(out, &is_first);
        err = err ? err : buf_append(out, pairs.data, pairs.len);
        err = err ? err : put(out, "]");
    }

    buf_fini(&pairs);
    return err ? err : put(out, "}");
}

int state_json_write(struct buf *out, struct read *r)
{
    struct value v;
    const uint8_t *at = r->at;
    int err = read_next(r, &v);
    if (err)
        return err;

    switch (v.type) {
    case TERM_STRING:
    case TERM_PID:
    case TERM_REF:
        return state_json_write_string(out, v.as.str.bytes, v.as.str.len);
    case TERM_ARRAY:
        if (v.as.count == 0 && !read_is_empty_list(at, &v))
            return put(out, "{}");
        return write_list(out, r, v.as.count);
    case TERM_MAP:
        return write_map(out, r, v.as.count);
    case TERM_FLOAT:
        return write_number(out, v.as.number);
    case TERM_INT64:
        return buf_printf(out, "{\"$int64\":\"%" PRId64 "\"}", v.as.integer);
    case TERM_UINT64:
        return buf_printf(out, "{\"$uint64\":\"%" PRIu64 "\"}", v.as.uinteger);
    case TERM_NIL:
        return put(out, v.as.boolean ? "null" : "{\"$nil\":true}");
    case TERM_FUNCTION:
        return ERR_FORMAT;
    default:
        return json_write(out, at, (size_t)(r->at - at));
    }
}

/* --- reading: the text is parsed as ordinary JSON, and the result is then copied without its wrappers --- */

static int unwrap(struct build *out, struct read *r);

static int unwrap_all(struct build *out, struct read *r, uint32_t count)
{
    int err = OK;
    for (uint32_t i = 0; i < count && !err; i++)
        err = unwrap(out, r);
    return err;
}

static int unwrap_bytes(struct build *out, const char *hex, size_t len)
{
    build_string(out, hex, len / 2); /* makes room; the bytes are replaced below */
    if (out->err)
        return out->err;

    uint8_t *bytes = out->buf->data + out->buf->len - len / 2;
    for (size_t i = 0; i < len / 2; i++) {
        int high = ascii_hex_value(hex[2 * i]);
        int low = ascii_hex_value(hex[2 * i + 1]);
        if (high < 0 || low < 0)
            return ERR_FORMAT;
        bytes[i] = (uint8_t)(high << 4 | low);
    }
    return len % 2 ? ERR_FORMAT : OK;
}

static int unwrap_integer(struct build *out, const char *digits, size_t len, bool is_signed)
{
    char text[INTEGER_TEXT] = {0};
    char *end;
    if (len == 0 || len >= sizeof text)
        return ERR_FORMAT;
    memcpy(text, digits, len);

    errno = 0;
    if (is_signed)
        build_int64(out, strtoll(text, &end, 10));
    else
        build_uint64(out, strtoull(text, &end, 10));
    return errno || *end ? ERR_FORMAT : OK;
}

static int unwrap_number(struct build *out, const struct value *name)
{
    if (is_word(name, "nan"))
        build_number(out, NAN);
    else if (is_word(name, "inf"))
        build_number(out, INFINITY);
    else if (is_word(name, "-inf"))
        build_number(out, -INFINITY);
    else
        return ERR_FORMAT;
    return OK;
}

/* Converts the only entry of a wrapper. */
static int unwrap_scalar(struct build *out, struct read *r)
{
    struct value key, v;
    if (read_next(r, &key) || read_next(r, &v))
        return ERR_FORMAT;

    if (is_word(&key, "$nil") && v.type == TERM_BOOL) {
        build_nil(out);
        return OK;
    }

    if (v.type != TERM_STRING)
        return ERR_FORMAT;
    if (is_word(&key, "$bytes"))
        return unwrap_bytes(out, v.as.str.bytes, v.as.str.len);
    if (is_word(&key, "$int64") || is_word(&key, "$uint64"))
        return unwrap_integer(out, v.as.str.bytes, v.as.str.len, is_word(&key, "$int64"));
    return is_word(&key, "$number") ? unwrap_number(out, &v) : ERR_FORMAT;
}

/* If the next entry is "$pairs", moves the reader to the first pair and returns true. */
static bool enter_pairs(struct read *r, uint32_t *count)
{
    struct read entry = *r;
    struct value key;
    if (read_next(&entry, &key) || !is_word(&key, "$pairs") || read_array(&entry, count))
        return false;

    *r = entry;
    return true;
}

static int unwrap_pairs(struct build *out, struct read *r, uint32_t count)
{
    int err = OK;
    for (uint32_t i = 0, length; i < count && !err; i++)
        err = read_array(r, &length) || length != 2 ? ERR_FORMAT : unwrap_all(out, r, 2);
    return err;
}

/* Replaces the bytes from `head` to `entries` with the header of a map of `count` entries. */
static int correct_header(struct build *out, size_t head, size_t entries, uint32_t count)
{
    struct buf *b = out->buf;
    uint8_t header[MAX_HEADER];
    size_t end = b->len;
    build_map(out, count); /* also makes room for the move */
    if (out->err)
        return out->err;

    size_t len = b->len - end;
    memcpy(header, b->data + end, len);
    memmove(b->data + head + len, b->data + entries, end - entries);
    memcpy(b->data + head, header, len);
    b->len = head + len + end - entries;
    return OK;
}

/* The entries are not counted in advance, because that would read a value once for each enclosing map. */
static int unwrap_map(struct build *out, struct read *r, uint32_t members)
{
    struct value key;
    if (members == 1 && read_peek(r, &key) == OK && is_reserved(&key) && !is_word(&key, "$pairs"))
        return unwrap_scalar(out, r);

    size_t head = out->buf->len;
    build_map(out, members);
    size_t entries = out->buf->len;

    uint32_t count = 0;
    int err = OK;
    for (uint32_t i = 0; i < members && !err; i++) {
        uint32_t pairs;
        bool is_list = enter_pairs(r, &pairs);
        count += is_list ? pairs : 1;
        err = is_list ? unwrap_pairs(out, r, pairs) : unwrap_all(out, r, 2);
    }

    return err || count == members ? err : correct_header(out, head, entries, count);
}

static int unwrap(struct build *out, struct read *r)
{
    struct value v;
    const uint8_t *at = r->at;
    int err = read_next(r, &v);
    if (err)
        return err;

    if (v.type == TERM_MAP)
        return unwrap_map(out, r, v.as.count);
    build_raw(out, at, (size_t)(r->at - at)); /* a scalar, or the header of a list */
    return v.type == TERM_ARRAY ? unwrap_all(out, r, v.as.count) : OK;
}

/* A wrapper's key begins with "$", which another program may have written as an escape. */
static bool may_have_wrapper(const char *text, size_t len)
{
    return memchr(text, '$', len) || (memchr(text, '\\', len) && memmem(text, len, "\\u0024", 6));
}

int state_json_read(struct build *out, const char *text, size_t len)
{
    if (!may_have_wrapper(text, len))
        return json_read_saved(out, text, len, MAX_LEVELS);

    struct build b = BUILD_EMPTY;
    struct read r;
    int err = json_read_saved(&b, text, len, MAX_LEVELS);
    if (!err) {
        read_init(&r, b.buf->data, b.buf->len);
        err = unwrap(out, &r);
    }
    build_fini(&b);
    return err ? err : build_done(out);
}
