#include "term/json.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "base/alloc.h"
#include "base/ascii.h"
#include "base/decimal.h"
#include "base/err.h"
#include "base/utf8.h"
#include "term/read.h"

#define NUMBER_TEXT  64  /* longer numbers are copied to the heap */
#define EXACT_DIGITS 15u /* an integer with this many digits is always below 2^53 */
#define SPARSE_SAFE  16  /* a list with holes is written as an array up to this length */
#define SPARSE_RATIO 2   /* a longer list is an array only if at least half of it is filled */
#define REPLACEMENT  0xfffdu
#define SHORT_TEXT   31u                  /* maximum length of a string with a one-byte header */
#define MAX_LEVELS   (TERM_MAX_DEPTH - 4) /* leaves room to nest the value in a message */

/* --- reading --- */

struct reader {
    const char *begin;
    const char *at;
    const char *end;
    struct build *out;
    struct buf text; /* scratch space for decoding a string that has escapes */
    const char *why;
    int err;
    int depth;
    int max_depth;
    bool omits_nulls; /* an object's null field becomes nil */
    bool marks_lists; /* see TERM_MARKED_LIST */
};

static void parse_value(struct reader *r);

static void fail(struct reader *r, int err, const char *why)
{
    if (r->err)
        return;
    r->err = err;
    r->why = why;
}

static char peek(const struct reader *r)
{
    return r->at < r->end ? *r->at : '\0';
}

static void skip_space(struct reader *r)
{
    while (!r->err && r->at < r->end && (*r->at == ' ' || *r->at == '\n' || *r->at == '\r' || *r->at == '\t'))
        r->at++;
}

static bool skip_word(struct reader *r, const char *word)
{
    size_t len = strlen(word);
    bool here = (size_t)(r->end - r->at) >= len && memcmp(r->at, word, len) == 0;
    r->at += here ? len : 0;
    return here;
}

static inline bool skip_char(struct reader *r, char c)
{
    bool here = r->at < r->end && *r->at == c;
    r->at += here;
    return here;
}

static bool skip_digits(struct reader *r)
{
    const char *from = r->at;
    while (ascii_is_digit(peek(r)))
        r->at++;
    if (r->at == from)
        fail(r, ERR_FORMAT, "expected a digit");
    return r->at > from;
}

/* Fast path for a short number without an exponent. The digits and the power of ten are both exact doubles,
 * so their quotient equals the result of strtod. */
static bool parse_decimal(const char *from, size_t len, double *out)
{
    static const double tens[] = {1,   1e1, 1e2,  1e3,  1e4,  1e5,  1e6,  1e7,
                                  1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15};
    bool negative = *from == '-';
    uint64_t digits = 0;
    size_t decimals = 0;
    if (len > EXACT_DIGITS)
        return false;
    for (size_t i = negative; i < len; i++) {
        if (from[i] == '.')
            decimals = len - i - 1;
        else if (ascii_is_digit(from[i]))
            digits = digits * 10 + (uint64_t)(from[i] - '0');
        else
            return false;
    }
    *out = (double)digits / tens[decimals];
    if (negative)
        *out = -*out;
    return true;
}

static void parse_double(struct reader *r, const char *from, size_t len)
{
    char small[NUMBER_TEXT + 1];
    double fast;
    if (parse_decimal(from, len, &fast)) {
        build_number(r->out, fast);
        return;
    }
    char *text = len <= NUMBER_TEXT ? small : mem_alloc(len + 1);
    if (!text) {
        fail(r, ERR_NOMEM, "out of memory");
        return;
    }
    memcpy(text, from, len);
    text[len] = '\0';
    build_number(r->out, decimal_parse(text));
    if (text != small)
        mem_free(text);
}

static void parse_number(struct reader *r)
{
    const char *from = r->at;
    bool negative = skip_char(r, '-');
    const char *digits = r->at;
    if (!skip_digits(r))
        return;
    size_t count = (size_t)(r->at - digits);
    if (*digits == '0' && count > 1) {
        r->at = digits + 1;
        fail(r, ERR_FORMAT, "a number must not have a leading zero");
        return;
    }
    bool whole = true;
    if (skip_char(r, '.')) {
        whole = false;
        skip_digits(r);
    }
    if (peek(r) == 'e' || peek(r) == 'E') {
        whole = false;
        r->at++;
        if (!skip_char(r, '+'))
            (void)skip_char(r, '-');
        skip_digits(r);
    }
    size_t len = (size_t)(r->at - from);
    if (r->err)
        return;
    if (whole && count <= EXACT_DIGITS && !(negative && *digits == '0')) {
        int64_t v = 0;
        for (const char *p = digits; p < digits + count; p++)
            v = v * 10 + (*p - '0');
        build_int(r->out, negative ? -v : v);
    } else {
        parse_double(r, from, len);
    }
}

static unsigned read_hex(struct reader *r)
{
    unsigned v = 0;
    for (int i = 0; i < 4; i++, r->at++) {
        char c = (char)(peek(r) | 32);
        if (!ascii_is_digit(peek(r)) && (c < 'a' || c > 'f')) {
            fail(r, ERR_FORMAT, "expected a hexadecimal digit");
            return 0;
        }
        v = v << 4 | (unsigned)(ascii_is_digit(peek(r)) ? c - '0' : c - 'a' + 10);
    }
    return v;
}

static void put_utf8(struct buf *out, unsigned c)
{
    char text[4];
    int more = c < 0x80 ? 0 : c < 0x800 ? 1 : c < 0x10000 ? 2 : 3;
    static const unsigned heads[] = {0, 0xc0, 0xe0, 0xf0};
    text[0] = (char)(heads[more] | c >> 6 * more);
    for (int i = 1; i <= more; i++)
        text[i] = (char)(0x80 | (c >> 6 * (more - i) & 0x3f));
    (void)buf_append(out, text, (size_t)more + 1); /* read_escaped has reserved the room */
}

/* Reads the digits of a \u escape. An unpaired surrogate is replaced with U+FFFD. */
static void read_character(struct reader *r)
{
    unsigned c = read_hex(r);
    if (c >= 0xd800 && c <= 0xdbff && r->end - r->at >= 6 && r->at[0] == '\\' && r->at[1] == 'u') {
        const char *second = r->at;
        r->at += 2;
        unsigned low = read_hex(r);
        if (low >= 0xdc00 && low <= 0xdfff)
            c = 0x10000 + ((c - 0xd800) << 10) + (low - 0xdc00);
        else
            r->at = second;
    }
    put_utf8(&r->text, c >= 0xd800 && c <= 0xdfff ? REPLACEMENT : c);
}

static void read_escape(struct reader *r)
{
    static const char from[] = "\"\\/bfnrt", to[] = "\"\\/\b\f\n\r\t";
    char c = peek(r);
    const char *known = c ? strchr(from, c) : NULL;
    if (c != 'u' && !known) {
        fail(r, ERR_FORMAT, "invalid escape sequence");
        return;
    }
    r->at++;
    if (known)
        (void)buf_append(&r->text, &to[known - from], 1);
    else
        read_character(r);
}

/* True for a byte that appears unescaped in a JSON string. */
static inline bool is_plain(char c)
{
    return (unsigned char)c >= 0x20 && c != '"' && c != '\\';
}

static const char *plain_end(const struct reader *r)
{
    const char *p = r->at;
    while (p < r->end && is_plain(*p))
        p++;
    return p;
}

/* Reads a string with escapes, after its opening quote. Decoded text is never longer than its source. */
static void read_escaped(struct reader *r, const char *from)
{
    buf_clear(&r->text);
    if (buf_reserve(&r->text, (size_t)(r->end - from))) {
        fail(r, ERR_NOMEM, "out of memory");
        return;
    }
    r->at = from;
    while (!r->err && peek(r) != '"') {
        const char *plain = r->at;
        r->at = plain_end(r);
        (void)buf_append(&r->text, plain, (size_t)(r->at - plain));
        if (skip_char(r, '\\'))
            read_escape(r);
        else if (peek(r) != '"')
            fail(r, ERR_FORMAT, "unterminated string or unescaped control character");
    }
    r->at += !r->err;
    build_string(r->out, (const char *)r->text.data, r->text.len);
}

/* Fast path for a short string without escapes, which is copied while it is scanned. Returns false for any
 * other string. */
static bool parse_short_text(struct reader *r, const char *from)
{
    struct buf *b = r->out->buf;
    size_t left = (size_t)(r->end - from), len = 0;
    if (r->out->err || (b->cap - b->len <= SHORT_TEXT && buf_reserve(b, SHORT_TEXT + 1)))
        return false;
    uint8_t *head = b->data + b->len;
    for (; len < left && len < SHORT_TEXT && is_plain(from[len]); len++)
        head[1 + len] = (uint8_t)from[len];
    if (len == left || from[len] != '"')
        return false;
    *head = (uint8_t)(0xa0 | len);
    b->len += 1 + len;
    r->at = from + len + 1;
    return true;
}

static void parse_text(struct reader *r)
{
    const char *from = ++r->at;
    if (parse_short_text(r, from))
        return;
    r->at = plain_end(r);
    if (peek(r) == '"')
        build_string(r->out, from, (size_t)(r->at++ - from));
    else
        read_escaped(r, from);
}

/* Writes the header of a list or map once its count is known. One byte was reserved at offset `head`; if the
 * header needs more, the elements are moved up. */
static void close_head(struct reader *r, size_t head, bool map, uint32_t count)
{
    struct buf *b = r->out->buf;
    uint8_t small = map ? 0x80 : 0x90, wide = map ? 0xde : 0xdc;
    bool is_marked = !map && r->marks_lists;
    if (r->err || r->out->err)
        return;
    if (count <= 15 && !is_marked) {
        b->data[head] = (uint8_t)(small | count);
        return;
    }
    size_t more = count <= UINT16_MAX && !is_marked ? 2 : 4;
    r->out->err = buf_reserve(b, more);
    if (r->out->err)
        return;
    memmove(b->data + head + 1 + more, b->data + head + 1, b->len - head - 1);
    b->data[head] = more == 2 ? wide : wide + 1;
    for (size_t i = 0; i < more; i++)
        b->data[head + 1 + i] = (uint8_t)(count >> 8 * (more - 1 - i));
    b->len += more;
}

/* Called after an element. Returns true if a comma follows, and false at the end of the list or object. */
static bool goes_on(struct reader *r, char end)
{
    skip_space(r);
    if (r->err || r->out->err)
        return false;
    if (skip_char(r, ','))
        return true;
    if (peek(r) == end)
        r->at++;
    else
        fail(r, ERR_FORMAT, end == ']' ? "expected ',' or ']'" : "expected ',' or '}'");
    return false;
}

static void parse_key(struct reader *r)
{
    skip_space(r);
    if (peek(r) != '"') {
        fail(r, ERR_FORMAT, "expected a quoted key");
        return;
    }
    parse_text(r);
    skip_space(r);
    if (!r->err && !skip_char(r, ':'))
        fail(r, ERR_FORMAT, "expected ':'");
}

static void parse_field(struct reader *r)
{
    parse_key(r);
    skip_space(r);
    if (r->err)
        return;
    if (r->omits_nulls && skip_word(r, "null"))
        build_nil(r->out);
    else
        parse_value(r);
}

static void parse_elements(struct reader *r, bool map)
{
    size_t head = r->out->buf->len;
    char end = map ? '}' : ']';
    uint32_t count = 0;
    r->at++;
    skip_space(r);
    if (peek(r) == end) {
        r->at++;
        if (map)
            build_map(r->out, 0);
        else
            build_raw(r->out, (const uint8_t *)TERM_EMPTY_LIST, sizeof TERM_EMPTY_LIST - 1);
        return;
    }
    build_nil(r->out);
    do {
        if (map)
            parse_field(r);
        else
            parse_value(r);
        count++;
    } while (goes_on(r, end));
    close_head(r, head, map, count);
}

static void parse_value(struct reader *r)
{
    skip_space(r);
    char c = peek(r);
    if (c == '{' || c == '[') {
        if (++r->depth > r->max_depth)
            fail(r, ERR_TOODEEP, "nested more than 60 levels deep");
        else
            parse_elements(r, c == '{');
        r->depth--;
    } else if (c == '"') {
        parse_text(r);
    } else if (c == '-' || ascii_is_digit(c)) {
        parse_number(r);
    } else if (skip_word(r, "true")) {
        build_bool(r->out, true);
    } else if (skip_word(r, "false")) {
        build_bool(r->out, false);
    } else if (skip_word(r, "null")) {
        build_ext(r->out, EXT_NULL, NULL, 0);
    } else {
        fail(r, ERR_FORMAT, "expected a value");
    }
}

/* The caller has set the reader's options. */
static int parse(struct reader *r, struct build *out, const char *text, size_t len)
{
    r->begin = text;
    r->at = text;
    r->end = text + len;
    r->out = out;
    buf_init(&r->text);
    parse_value(r);
    skip_space(r);
    if (!r->err && r->at != r->end)
        fail(r, ERR_FORMAT, "unexpected text after the value");
    buf_fini(&r->text);
    return r->err ? r->err : build_done(out);
}

int json_read(struct build *out, const char *text, size_t len, enum json_nulls nulls, const char **why,
              size_t *at)
{
    struct reader r = {.max_depth = MAX_LEVELS, .omits_nulls = nulls == JSON_OMIT_NULLS, .marks_lists = true};
    int err = parse(&r, out, text, len);
    *why = r.why;
    *at = (size_t)(r.at - r.begin);
    return err;
}

int json_read_nested(struct build *out, const char *text, size_t len, int max_depth)
{
    struct reader r = {.max_depth = max_depth};
    return parse(&r, out, text, len);
}

/* --- writing --- */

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

/* Returns the length of the longest prefix that is valid UTF-8 and needs no escapes. */
static size_t plain_utf8_len(const char *s, size_t len)
{
    size_t at = 0;
    while (at < len && is_plain(s[at])) {
        size_t n = utf8_len((const uint8_t *)s + at, len - at);
        if (n == 0)
            break;
        at += n;
    }
    return at;
}

int json_write_string(struct buf *out, const char *s, size_t len)
{
    const char *end = s + len;
    int err = buf_reserve(out, len + 2);
    if (err)
        return err;
    out->data[out->len++] = '"';
    while (s < end && is_plain_ascii(*s))
        out->data[out->len++] = (uint8_t)*s++;
    while (s < end && !err) {
        const char *from = s;
        s += plain_utf8_len(s, (size_t)(end - s));
        err = buf_append(out, from, (size_t)(s - from));
        if (!err && s < end)
            err = write_escape(out, *s++);
    }
    return err ? err : put(out, '"');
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

int json_write_number(struct buf *out, double v)
{
    char text[DECIMAL_SIZE];
    if (!isfinite(v))
        return buf_append(out, "null", 4);
    return buf_append(out, text, decimal_format(text, v));
}

static int write_next(struct buf *out, struct read *r);

static int write_list(struct buf *out, struct read *r, uint32_t count)
{
    int err = put(out, '[');
    for (uint32_t i = 0; i < count && !err; i++) {
        if (i > 0)
            err = put(out, ',');
        err = err ? err : write_next(out, r);
    }
    return err ? err : put(out, ']');
}

/* JSON keys must be strings, so a key of any other type is quoted. */
static int write_key(struct buf *out, struct read *r)
{
    struct read before = *r;
    struct value v;
    int err = read_next(r, &v);
    if (err)
        return err;
    if (v.type == TERM_STRING || v.type == TERM_PID || v.type == TERM_REF)
        return json_write_string(out, v.as.str.bytes, v.as.str.len);
    *r = before;
    err = put(out, '"');
    err = err ? err : write_next(out, r);
    return err ? err : put(out, '"');
}

/* If the map can be written as an array with nulls for its holes, returns the length of that array. Returns 0
 * if a key is not a positive integer, or if there would be too many holes. */
static uint32_t sparse_length(struct read r, uint32_t count)
{
    int64_t largest = 0, key;
    for (uint32_t i = 0; i < count; i++) {
        if (read_int(&r, &key) || key < 1 || key > UINT32_MAX || read_skip(&r, NULL, NULL))
            return 0;
        largest = key > largest ? key : largest;
    }
    return largest <= SPARSE_SAFE || largest <= (int64_t)count * SPARSE_RATIO ? (uint32_t)largest : 0;
}

static int write_sparse(struct buf *out, struct read *r, uint32_t count, uint32_t length)
{
    struct read *elements = mem_zalloc(length, sizeof *elements);
    int64_t key;
    int err = elements ? put(out, '[') : ERR_NOMEM;
    for (uint32_t i = 0; i < count && !err; i++) {
        err = read_int(r, &key);
        elements[key - 1] = *r;
        err = err ? err : read_skip(r, NULL, NULL);
    }
    for (uint32_t i = 0; i < length && !err; i++) {
        err = i > 0 ? put(out, ',') : OK;
        if (!err)
            err = elements[i].at ? write_next(out, &elements[i]) : buf_append(out, "null", 4);
    }
    mem_free(elements);
    return err ? err : put(out, ']');
}

static int write_map(struct buf *out, struct read *r, uint32_t count)
{
    uint32_t length = sparse_length(*r, count);
    if (length > 0)
        return write_sparse(out, r, count, length);
    int err = put(out, '{');
    for (uint32_t i = 0; i < count && !err; i++) {
        if (i > 0)
            err = put(out, ',');
        err = err ? err : write_key(out, r);
        err = err ? err : put(out, ':');
        err = err ? err : write_next(out, r);
    }
    return err ? err : put(out, '}');
}

static int write_next(struct buf *out, struct read *r)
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
        return json_write_number(out, v.as.number);
    case TERM_STRING:
    case TERM_PID:
    case TERM_REF:
        return json_write_string(out, v.as.str.bytes, v.as.str.len);
    case TERM_ARRAY:
        return write_list(out, r, v.as.count);
    case TERM_MAP:
        return write_map(out, r, v.as.count);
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

int json_write(struct buf *out, const uint8_t *data, size_t len)
{
    struct read r;
    read_init(&r, data, len);
    return write_next(out, &r);
}
