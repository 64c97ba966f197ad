#include "term/json.h"

#include <endian.h>
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <string.h>
#include <yyjson.h>
#include "base/alloc.h"
#include "base/ascii.h"
#include "base/decimal.h"
#include "base/err.h"
#include "base/map.h"
#include "base/utf8.h"
#include "term/json_plain.h"
#include "term/read.h"

#define MAX_EXACT    (INT64_C(1) << 53) /* a double represents every integer up to this one */
#define LONG_STRING  128u               /* see write_rest */
#define SPARSE_SAFE  16                 /* a list with holes is written as an array up to this length */
#define SPARSE_RATIO 2                  /* a longer list is an array only if at least half of it is filled */
#define ESCAPE_LEN   6                  /* the length of \uXXXX */
#define MAX_LEVELS   (TERM_MAX_DEPTH - 4)      /* leaves room to nest the value in a message */
#define PADDING      (YYJSON_PADDING_SIZE + 8) /* the NULs after a text, for yyjson and find_string_stop */
#define SHORT_TEXT   4096u                     /* see needs_preparing */
#define MIB          (1u << 20)
/* A Lua table takes 64 to 112 bytes, and only 2 to 5 bytes of JSON. This many allow a list of [1,2]. */
#define TABLES_PER_MIB 180000u

/* --- reading: a copy of the text is prepared, parsed by yyjson, and converted --- */

struct reader {
    struct build *out;
    int max_depth;
    bool omits_nulls;    /* an object's null field becomes nil */
    bool is_saved;       /* see json_read_saved */
    uint64_t max_tables; /* lists and objects */
    const char *why;
    size_t at;
};

enum surrogate { NO_SURROGATE, HIGH_SURROGATE, LOW_SURROGATE };

static enum surrogate surrogate_at(const char *s)
{
    if (ascii_casecmp(s, "\\ud", 3) != 0 || strspn(s + 2, "0123456789abcdefABCDEF") < 4 || s[3] < '8')
        return NO_SURROGATE;
    return ascii_lower(s[3]) < 'c' ? HIGH_SURROGATE : LOW_SURROGATE;
}

/* Sets the high bit of the lowest byte of `word` that equals `c`. Higher bytes may be marked wrongly. */
static inline uint64_t mark_lowest(uint64_t word, uint8_t c)
{
    const uint64_t ones = 0x0101010101010101u;
    uint64_t difference = word ^ (ones * c);
    return (difference - ones) & ~difference & (ones << 7);
}

/* Returns the next quote, backslash or NUL, and may read seven bytes beyond it. Most strings are so short that
 * a call of strcspn would cost more than the search. */
static char *find_string_stop(char *at)
{
    for (uint64_t word;; at += sizeof word) {
        memcpy(&word, at, sizeof word);
        word = le64toh(word);
        uint64_t marks = mark_lowest(word, '"') | mark_lowest(word, '\\') | mark_lowest(word, 0);
        if (marks)
            return at + __builtin_ctzll(marks) / 8;
    }
}

/* Replaces each lone surrogate in a string with U+FFFD. yyjson refuses them, but JavaScript writes one for an
 * emoji that was cut in half. Returns the position after the string. */
static char *prepare_string(char *at)
{
    for (;; at += 2) {
        at = find_string_stop(at);
        if (*at != '\\' || !at[1])
            return *at ? at + 1 : at;

        enum surrogate first = surrogate_at(at);
        if (first == HIGH_SURROGATE && surrogate_at(at + ESCAPE_LEN) == LOW_SURROGATE)
            at += ESCAPE_LEN;
        else if (first != NO_SURROGATE)
            memcpy(at + 2, "fffd", 4);
    }
}

/* Returns false if `prepare` can be skipped, because the text is short, contains no escape, and has too few
 * opening brackets to exceed `max_depth`. For a long text, returns true without counting the brackets,
 * because a long text probably has many brackets. */
static bool needs_preparing(const struct reader *r, const char *text, size_t len)
{
    if (len > SHORT_TEXT || memchr(text, '\\', len))
        return true;

    uint16_t brackets = 0;
    for (size_t i = 0; i < len; i++)
        brackets += text[i] == '[' || text[i] == '{';
    return brackets > r->max_depth;
}

/* Prepares the strings, and checks the depth and the number of tables, which yyjson does not limit. Stops at
 * the first NUL, as yyjson does. */
static int prepare(struct reader *r, char *text)
{
    int depth = 0;
    uint64_t tables = 0;
    for (char *at = text; *at;) {
        char c = *at++;
        if (c == '"') {
            at = prepare_string(at);
        } else if (c == ']' || c == '}') {
            depth--;
        } else if ((c == '[' || c == '{') && (++depth > r->max_depth || ++tables > r->max_tables)) {
            bool is_too_deep = depth > r->max_depth;
            r->why = is_too_deep ? "nested more than 60 levels deep"
                                 : "the JSON has more than 180,000 lists and objects for each MiB";
            r->at = (size_t)(at - 1 - text);
            return is_too_deep ? ERR_TOODEEP : ERR_TOOLARGE;
        }
    }
    return OK;
}

/* Converts a number that yyjson has left as text: an integer beyond 64 bits, or one such as 1e999. */
static void convert_raw_number(const struct reader *r, const char *text, size_t len)
{
    yyjson_val number = {0};
    if (!r->is_saved && strspn(text, "-0123456789") == len) {
        build_string(r->out, text, len);
        return;
    }

    yyjson_read_number(text, &number, YYJSON_READ_ALLOW_INF_AND_NAN, NULL, NULL);
    build_number(r->out, yyjson_get_num(&number));
}

static void convert_integer(const struct reader *r, yyjson_val *integer)
{
    char text[DECIMAL_SIZE];
    bool is_negative = yyjson_is_sint(integer); /* also true for -0 */
    uint64_t magnitude = is_negative ? -yyjson_get_uint(integer) : yyjson_get_uint(integer);
    if (magnitude <= MAX_EXACT || r->is_saved) {
        build_number(r->out, is_negative ? -(double)magnitude : (double)magnitude);
        return;
    }

    /* A double might round a larger integer, so it becomes a string. */
    int len = snprintf(text, sizeof text, "%s%" PRIu64, is_negative ? "-" : "", magnitude);
    build_string(r->out, text, (size_t)len);
}

static void convert(const struct reader *r, yyjson_val *value);

static void convert_list(const struct reader *r, yyjson_val *list)
{
    uint32_t count = (uint32_t)yyjson_arr_size(list);
    const uint8_t marked[] = {TERM_MARKED_LIST, count >> 24, count >> 16, count >> 8, count};
    if (count > 0 && !r->is_saved)
        build_raw(r->out, marked, sizeof marked);
    else
        build_array(r->out, count);

    yyjson_arr_iter items = yyjson_arr_iter_with(list);
    for (yyjson_val *item; (item = yyjson_arr_iter_next(&items));)
        convert(r, item);
}

static void convert_object(const struct reader *r, yyjson_val *object)
{
    build_map(r->out, (uint32_t)yyjson_obj_size(object));
    yyjson_obj_iter keys = yyjson_obj_iter_with(object);
    for (yyjson_val *key; (key = yyjson_obj_iter_next(&keys));) {
        yyjson_val *value = yyjson_obj_iter_get_val(key);
        build_string(r->out, yyjson_get_str(key), yyjson_get_len(key));
        if (r->omits_nulls && yyjson_is_null(value))
            build_nil(r->out);
        else
            convert(r, value);
    }
}

static void convert(const struct reader *r, yyjson_val *value)
{
    if (yyjson_is_str(value))
        build_string(r->out, yyjson_get_str(value), yyjson_get_len(value));
    else if (yyjson_is_int(value))
        convert_integer(r, value);
    else if (yyjson_is_real(value))
        build_number(r->out, yyjson_get_real(value));
    else if (yyjson_is_raw(value))
        convert_raw_number(r, yyjson_get_raw(value), yyjson_get_len(value));
    else if (yyjson_is_obj(value))
        convert_object(r, value);
    else if (yyjson_is_arr(value))
        convert_list(r, value);
    else if (yyjson_is_bool(value))
        build_bool(r->out, yyjson_get_bool(value));
    else
        build_ext(r->out, EXT_NULL, NULL, 0);
}

static int parse_in_place(struct reader *r, char *text, size_t len)
{
    yyjson_read_err error;
    yyjson_read_flag flags = YYJSON_READ_INSITU | YYJSON_READ_BIGNUM_AS_RAW;
    yyjson_doc *document = yyjson_read_opts(text, len, flags, NULL, &error);
    if (!document && error.code == YYJSON_READ_ERROR_MEMORY_ALLOCATION)
        return ERR_NOMEM;
    if (!document) {
        r->why = error.msg;
        r->at = error.pos;
        return ERR_FORMAT;
    }

    convert(r, yyjson_doc_get_root(document));
    yyjson_doc_free(document);
    return build_done(r->out);
}

static int parse(struct reader *r, const char *text, size_t len)
{
    char *copy = mem_alloc(len + PADDING);
    if (!copy)
        return ERR_NOMEM;
    memcpy(copy, text, len);
    memset(copy + len, 0, PADDING);

    /* A parser may ignore a byte order mark (RFC 8259, section 8.1), but yyjson 0.10 has no flag for that. */
    if (memcmp(copy, UTF8_MARK, strlen(UTF8_MARK)) == 0)
        memset(copy, ' ', strlen(UTF8_MARK));

    int err = needs_preparing(r, copy, len) ? prepare(r, copy) : OK;
    err = err ? err : parse_in_place(r, copy, len);
    mem_free(copy);
    return err;
}

int json_read(struct build *out, const char *text, size_t len, enum json_nulls nulls, const char **why,
              size_t *at)
{
    struct reader r = {.out = out, .max_depth = MAX_LEVELS, .omits_nulls = nulls == JSON_OMIT_NULLS};
    r.max_tables = (uint64_t)(len > MIB ? len : MIB) * TABLES_PER_MIB / MIB;
    int err = parse(&r, text, len);
    *why = r.why;
    *at = r.at;
    return err;
}

int json_read_trusted(struct build *out, const char *text, size_t len, const char **why, size_t *at)
{
    struct reader r = {.out = out, .max_depth = MAX_LEVELS, .max_tables = UINT64_MAX};
    int err = parse(&r, text, len);
    *why = r.why;
    *at = r.at;
    return err;
}

int json_read_saved(struct build *out, const char *text, size_t len, int max_depth)
{
    struct reader r = {.out = out, .max_depth = max_depth, .is_saved = true, .max_tables = UINT64_MAX};
    return parse(&r, text, len);
}

/* --- writing --- */

static const struct json_clash refuse = {0};

static int write_escape(struct buf *out, char c)
{
    static const char names[] = {['\b'] = 'b', ['\t'] = 't', ['\n'] = 'n', ['\f'] = 'f', ['\r'] = 'r'};
    unsigned char code = (unsigned char)c;
    if (code >= 0x80) /* not part of a valid character */
        return buf_append(out, "\xef\xbf\xbd", 3);
    if (code >= 0x20)
        return buf_append(out, (const char[]){'\\', c}, 2);
    if (code < sizeof names && names[code])
        return buf_append(out, (const char[]){'\\', names[code]}, 2);
    return buf_printf(out, "\\u%04x", code);
}

static inline int put(struct buf *out, char c)
{
    if (out->len == out->cap)
        return buf_append_u8(out, (uint8_t)c);
    out->data[out->len++] = (uint8_t)c;
    return OK;
}

static inline bool is_plain_ascii(char c)
{
    return (signed char)c >= 0x20 && c != '"' && c != '\\';
}

/* Appends the longest prefix that is valid UTF-8 and needs no escapes, and returns its end. `out` must have room
 * for the whole string. */
static inline const char *copy_plain(struct buf *out, const char *s, const char *end)
{
    uint8_t *to = out->data + out->len;
    for (;;) {
        for (; end - s >= 8 && !json_plain_mark_others(s); s += 8, to += 8)
            memcpy(to, s, 8);
        while (s < end && is_plain_ascii(*s))
            *to++ = (uint8_t)*s++;

        size_t n = s < end && (uint8_t)*s >= 0x80 ? utf8_len((const uint8_t *)s, (size_t)(end - s)) : 0;
        if (n == 0)
            break;
        while (n--)
            *to++ = (uint8_t)*s++;
    }

    out->len = (size_t)(to - out->data);
    return s;
}

/* Like copy_plain, for a string that is known to be valid UTF-8. */
static inline const char *copy_valid(struct buf *out, const char *s, const char *end)
{
    typedef uint8_t block __attribute__((vector_size(16)));
    typedef uint64_t halves __attribute__((vector_size(16)));
    uint8_t *to = out->data + out->len;
    for (block c; (size_t)(end - s) >= sizeof c; s += sizeof c, to += sizeof c) {
        memcpy(&c, s, sizeof c);
        memcpy(to, &c, sizeof c);
        halves escapes = (halves)(((c & 0xe0) == 0) | (c == '"') | (c == '\\'));
        if (escapes[0] | escapes[1]) {
            int bits =
                escapes[0] ? __builtin_ctzll(le64toh(escapes[0])) : 64 + __builtin_ctzll(le64toh(escapes[1]));
            out->len = (size_t)(to - out->data + bits / 8);
            return s + bits / 8;
        }
    }
    while (s < end && ((uint8_t)*s >= 0x80 || is_plain_ascii(*s)))
        *to++ = (uint8_t)*s++;

    out->len = (size_t)(to - out->data);
    return s;
}

/* Writes the remaining bytes of a string, from `s` to `end`, with JSON escapes. Leaves room in `out` for the
 * closing quote. A long string is validated as UTF-8 in one pass, which is much faster than checking each
 * character. */
static __attribute__((noinline)) int write_rest(struct buf *out, const char *s, const char *end)
{
    size_t len = (size_t)(end - s);
    bool is_valid = len >= LONG_STRING && utf8_is_valid((const uint8_t *)s, len);
    for (;;) {
        s = is_valid ? copy_valid(out, s, end) : copy_plain(out, s, end);
        if (s == end)
            return OK;

        int err = write_escape(out, *s++);
        err = err ? err : buf_reserve(out, (size_t)(end - s) + 1);
        if (err)
            return err;
    }
}

int json_write_string(struct buf *out, const char *s, size_t len)
{
    const char *end = s + len;
    int err = buf_reserve(out, len + 2);
    if (err)
        return err;

    out->data[out->len++] = '"';
    s = len < LONG_STRING ? copy_plain(out, s, end) : s;
    err = s < end ? write_rest(out, s, end) : OK;
    if (!err)
        out->data[out->len++] = '"';
    return err;
}

static int write_int(struct buf *out, int64_t v)
{
    char text[24];
    char *at = text + sizeof text;
    uint64_t left = v < 0 ? -(uint64_t)v : (uint64_t)v;
    do
        *--at = (char)('0' + left % 10);
    while ((left /= 10) > 0);
    if (v < 0)
        *--at = '-';

    return buf_append(out, at, (size_t)(text + sizeof text - at));
}

static int write_float(struct buf *out, double v)
{
    char text[DECIMAL_SIZE];
    if (!isfinite(v))
        return buf_append(out, "null", 4);
    return buf_append(out, text, decimal_format_exponent(text, v));
}

static int write_next(struct buf *out, struct read *r, const struct json_clash *clash);

static inline int write_item(struct buf *out, struct read *r, const struct json_clash *clash)
{
    return json_plain_copy_short(out, r) ? OK : write_next(out, r, clash);
}

static int write_list(struct buf *out, struct read *r, uint32_t count, const struct json_clash *clash)
{
    int err = put(out, '[');
    for (uint32_t i = 0; i < count && !err; i++) {
        if (i > 0)
            err = put(out, ',');
        err = err ? err : write_item(out, r, clash);
    }
    return err ? err : put(out, ']');
}

static inline bool is_string(const struct value *v)
{
    return v->type == TERM_STRING || v->type == TERM_PID || v->type == TERM_REF;
}

/* JSON keys must be strings, so a key of any other type is quoted, and with `has_brackets` becomes "[1]". */
static int write_key(struct buf *out, struct read *r, bool has_brackets)
{
    struct value v;
    if (read_peek(r, &v) == OK && is_string(&v))
        return write_next(out, r, &refuse);

    int err = buf_append(out, "\"[", has_brackets ? 2 : 1);
    err = err ? err : write_next(out, r, &refuse);
    if (!err && has_brackets)
        err = put(out, ']');
    return err ? err : put(out, '"');
}

/* Returns ERR_EXIST if two keys of the map have the same text, and appends that text to `found`, unless it is
 * NULL. */
static int find_clash(struct read r, uint32_t count, struct buf *found)
{
    struct smap seen;
    struct buf key;
    int err = OK;
    smap_init(&seen);
    buf_init(&key);

    for (uint32_t i = 0; i < count && !err; i++) {
        key.len = 0;
        err = write_key(&key, &r, false);
        if (!err && smap_get(&seen, (const char *)key.data, key.len))
            err = ERR_EXIST;
        err = err ? err : smap_put(&seen, (const char *)key.data, key.len, &seen);
        err = err ? err : read_skip(&r, NULL, NULL);
    }
    if (err == ERR_EXIST && found && buf_append(found, key.data, key.len))
        err = ERR_NOMEM;

    smap_fini(&seen);
    buf_fini(&key);
    return err;
}

/* True if all keys of the map are integers. If the map can then be written as an array with nulls for its holes,
 * sets *length to the length of that array. It cannot if a key is not positive, or if there would be too many
 * holes. */
static bool has_integer_keys(struct read r, uint32_t count, uint32_t *length)
{
    int64_t least = 1, largest = 0, key;
    for (uint32_t i = 0; i < count; i++) {
        if (read_int(&r, &key) || read_skip(&r, NULL, NULL))
            return false;
        least = key < least ? key : least;
        largest = key > largest ? key : largest;
    }

    bool is_dense = largest <= SPARSE_SAFE || largest <= (int64_t)count * SPARSE_RATIO;
    if (least == 1 && is_dense && largest <= UINT32_MAX)
        *length = (uint32_t)largest;
    return true;
}

static int write_sparse(struct buf *out, struct read *r, uint32_t count, uint32_t length,
                        const struct json_clash *clash)
{
    struct read *elements = mem_zalloc(length, sizeof *elements);
    int64_t key;
    int err = elements ? put(out, '[') : ERR_NOMEM;

    /* The keys may come in any order, so all elements are located before any is written. */
    for (uint32_t i = 0; i < count && !err; i++) {
        err = read_int(r, &key);
        elements[key - 1] = *r;
        err = err ? err : read_skip(r, NULL, NULL);
    }

    for (uint32_t i = 0; i < length && !err; i++) {
        err = i > 0 ? put(out, ',') : OK;
        if (!err)
            err = elements[i].at ? write_next(out, &elements[i], clash) : buf_append(out, "null", 4);
    }

    mem_free(elements);
    return err ? err : put(out, ']');
}

/* The keys of the map that is being written. */
struct keys {
    struct read entries;
    uint32_t count;
    bool may_clash;    /* true until find_clash has checked this map */
    bool has_brackets; /* see write_key */
};

static int write_checked_key(struct buf *out, struct read *r, struct keys *keys,
                             const struct json_clash *clash)
{
    const uint8_t *key_at = r->at;
    struct value key;
    int err = read_next(r, &key);
    if (err || is_string(&key))
        return err ? err : json_write_string(out, key.as.str.bytes, key.as.str.len);

    /* Two keys clash if they have the same text in JSON, as 1 and "1" do. Two strings cannot clash, so
     * find_clash runs only when the first key that is not a string is reached. Most maps have no such key. */
    err = keys->may_clash ? find_clash(keys->entries, keys->count, clash->key) : OK;
    keys->may_clash = false;
    if (err == ERR_EXIST && clash->uses_brackets) {
        keys->has_brackets = true;
        err = OK;
    }

    r->at = key_at;
    return err ? err : write_key(out, r, keys->has_brackets);
}

static int write_map(struct buf *out, struct read *r, uint32_t count, const struct json_clash *clash)
{
    uint32_t length = 0;
    struct keys keys = {.entries = *r, .count = count, .may_clash = !has_integer_keys(*r, count, &length)};
    if (length > 0)
        return write_sparse(out, r, count, length, clash);

    int err = put(out, '{');
    for (uint32_t i = 0; i < count && !err; i++) {
        if (i > 0)
            err = put(out, ',');
        if (!err && !json_plain_copy_short(out, r))
            err = write_checked_key(out, r, &keys, clash);

        err = err ? err : put(out, ':');
        err = err ? err : write_item(out, r, clash);
    }
    return err ? err : put(out, '}');
}

static int write_next(struct buf *out, struct read *r, const struct json_clash *clash)
{
    struct value v;
    const uint8_t *at = r->at;
    int err = read_next(r, &v);
    if (err)
        return err;

    /* An empty Lua table is written as an object, unless it is marked as a list. */
    if (v.type == TERM_ARRAY && v.as.count == 0)
        return buf_append(out, read_is_empty_list(at, &v) ? "[]" : "{}", 2);

    switch (v.type) {
    case TERM_BOOL:
        return v.as.boolean ? buf_append(out, "true", 4) : buf_append(out, "false", 5);
    case TERM_INT:
        return write_int(out, v.as.integer);
    case TERM_UINT:
        return buf_printf(out, "%" PRIu64, v.as.uinteger);
    case TERM_FLOAT:
        return write_float(out, v.as.number);
    case TERM_STRING:
    case TERM_PID:
    case TERM_REF:
        return json_write_string(out, v.as.str.bytes, v.as.str.len);
    case TERM_ARRAY:
        return write_list(out, r, v.as.count, clash);
    case TERM_MAP:
        return write_map(out, r, v.as.count, clash);
    case TERM_INT64:
        return buf_printf(out, "\"%" PRId64 "\"", v.as.integer);
    case TERM_UINT64:
        return buf_printf(out, "\"%" PRIu64 "\"", v.as.uinteger);
    case TERM_NIL:
    case TERM_FUNCTION:
        break;
    }
    return buf_append(out, "null", 4);
}

int json_write_with(struct buf *out, const uint8_t *data, size_t len, const struct json_clash *clash)
{
    struct read r;
    size_t begin = out->len;
    read_init(&r, data, len);

    int err = write_next(out, &r, clash);
    if (err)
        out->len = begin;
    return err;
}

int json_write(struct buf *out, const uint8_t *data, size_t len)
{
    return json_write_with(out, data, len, &refuse);
}
