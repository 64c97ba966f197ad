#include "term/term.h"

#include <inttypes.h>
#include <math.h>
#include <stdckdint.h>
#include <stdio.h>
#include <string.h>

#include "base/ascii.h"
#include "base/decimal.h"
#include "base/err.h"
#include "base/utf8.h"
#include "term/read.h"
#include "term/secret.h"

#define MAX_NAME     64
#define MAX_HOST     255
#define MAX_SEARCHED 4096u /* bytes of a string that are searched for credentials; the rest is not shown */

/* --- validation --- */

static bool is_table(const struct value *v)
{
    return v->type == TERM_ARRAY || v->type == TERM_MAP;
}

static bool may_be_key(const struct value *v)
{
    return v->type != TERM_NIL && !(v->type == TERM_FLOAT && isnan(v->as.number));
}

static bool is_allowed(const struct value *v, unsigned flags)
{
    switch (v->type) {
    case TERM_PID:
        return term_is_pid(v->as.str.bytes, v->as.str.len);
    case TERM_REF:
        return term_is_ref(v->as.str.bytes, v->as.str.len);
    case TERM_FUNCTION:
        return (flags & TERM_ALLOW_FUNCTIONS) != 0;
    default:
        return true;
    }
}

/* A table whose elements are being checked. */
struct open_table {
    uint64_t to_come; /* values left; a map counts keys too, so a key is next if this is even */
    bool is_map;
};

/* Returns the encoded size of an integer or a short string, which are always valid, even as keys. Returns 0
 * for any other value. */
static inline size_t plain_size(uint8_t tag)
{
    if (tag <= 0x7f || tag >= 0xe0)
        return 1;
    if (tag >= 0xa0 && tag <= 0xbf)
        return 1 + (tag & 0x1fu);
    if (tag >= 0xcc && tag <= 0xd3)
        return 1 + ((size_t)1 << (tag & 3u));
    return 0;
}

/* Fast path for runs of integers and short strings. Without it, checking 16 MiB of them takes 100 ms. */
static void skip_plain(struct read *r, struct open_table *in)
{
    const uint8_t *at = r->at;
    uint64_t to_come = in->to_come;
    for (; to_come > 0 && at < r->end; to_come--) {
        size_t size = plain_size(*at);
        if (size == 0 || size > (size_t)(r->end - at))
            break;
        at += size;
    }

    r->at = at;
    in->to_come = to_come;
}

static int check_value(struct read *r, unsigned flags)
{
    struct open_table open[TERM_MAX_DEPTH];
    size_t depth = 0;
    do {
        struct value v;
        int err = read_next(r, &v);
        if (err)
            return err;

        struct open_table *top = depth > 0 ? &open[depth - 1] : NULL;
        if (!is_allowed(&v, flags) || (top && top->is_map && top->to_come % 2 == 0 && !may_be_key(&v)))
            return ERR_FORMAT;
        if (top)
            top->to_come--;

        if (is_table(&v)) {
            if (depth == TERM_MAX_DEPTH)
                return ERR_TOODEEP;
            bool is_map = v.type == TERM_MAP;
            open[depth++] = (struct open_table){(uint64_t)v.as.count * (is_map ? 2 : 1), is_map};
        }

        /* Close every table that has no elements left. */
        for (; depth > 0; depth--) {
            skip_plain(r, &open[depth - 1]);
            if (open[depth - 1].to_come > 0)
                break;
        }
    } while (depth > 0);
    return 0;
}

int term_check(const uint8_t *data, size_t len, unsigned flags)
{
    if (len > TERM_MAX_BYTES)
        return ERR_TOOLARGE;

    struct read r;
    read_init(&r, data, len);
    int err = check_value(&r, flags);
    if (err)
        return err;
    return read_at_end(&r) ? 0 : ERR_FORMAT;
}

/* --- the syntax of pids and refs ---
 *
 * Each skip_ function returns the end of the text that it matched, or NULL if there is no match or `p` is
 * NULL. */

static const char *skip_char(const char *p, const char *end, char c)
{
    return p && p < end && *p == c ? p + 1 : NULL;
}

static const char *skip_name(const char *p, const char *end)
{
    if (!p || p == end || (!ascii_is_letter(*p) && !ascii_is_digit(*p)))
        return NULL;

    const char *from = p++;
    while (p < end && (ascii_is_letter(*p) || ascii_is_digit(*p) || *p == '_' || *p == '-'))
        p++;
    return p - from <= MAX_NAME ? p : NULL;
}

static const char *skip_decimal(const char *p, const char *end, uint64_t max)
{
    if (!p || p == end || !ascii_is_digit(*p))
        return NULL;
    if (*p == '0')
        return p + 1;

    uint64_t v = 0;
    for (; p < end && ascii_is_digit(*p); p++) {
        uint64_t digit = (uint64_t)(*p - '0');
        if (ckd_mul(&v, v, 10u) || ckd_add(&v, v, digit))
            return NULL;
    }
    return v <= max ? p : NULL;
}

/* The host may contain colons (IPv6), so it ends at the last colon before the '/'. */
static const char *skip_host_and_port(const char *p, const char *end)
{
    if (!p)
        return NULL;

    const char *host = p;
    const char *colon = NULL;
    for (; p < end && *p != '/'; p++) {
        unsigned char c = (unsigned char)*p;
        if (c < 0x20 || c == 0x7f || c == '>' || c == '@')
            return NULL;
        if (c == ':')
            colon = p;
    }

    if (!colon || colon == host || colon - host > MAX_HOST)
        return NULL;
    return skip_decimal(colon + 1, end, UINT16_MAX) == p ? p : NULL;
}

/* name@host:port/INC.SLOT.GEN */
static const char *skip_address(const char *p, const char *end)
{
    p = skip_char(skip_name(p, end), end, '@');
    p = skip_char(skip_host_and_port(p, end), end, '/');
    p = skip_char(skip_decimal(p, end, UINT64_MAX), end, '.');
    p = skip_char(skip_decimal(p, end, UINT32_MAX), end, '.');
    return skip_decimal(p, end, UINT32_MAX);
}

bool term_is_pid(const char *s, size_t len)
{
    if (len < 2 || len > TERM_MAX_ID || s[0] != '<' || s[len - 1] != '>')
        return false;

    const char *end = s + len - 1;
    return skip_address(s + 1, end) == end;
}

bool term_is_ref(const char *s, size_t len)
{
    if (len < 6 || len > TERM_MAX_ID || memcmp(s, "<ref ", 5) != 0 || s[len - 1] != '>')
        return false;

    const char *end = s + len - 1;
    const char *p = skip_char(skip_address(s + 5, end), end, '.');
    return skip_decimal(p, end, UINT64_MAX) == end;
}

/* --- formatting --- */

enum redaction {
    REDACT_NOTHING,
    REDACT_CREDENTIALS, /* the values of keys that name a credential, and the credentials inside strings */
    REDACT_PARAMETERS,  /* in a field named `query`: also the values of keys such as `key` */
    REDACT_HEADERS,     /* in a field named `headers`: all values, except those of harmless headers */
    REDACT_VARIABLES,   /* in a field named `env`: all values */
};

struct out {
    char *text;
    size_t room; /* capacity, excluding the terminating NUL */
    size_t len;
    bool cut; /* the output was truncated, so nothing more is written */
    enum redaction redaction;
};

static void put_bytes(struct out *o, const char *s, size_t len)
{
    if (o->cut || len == 0)
        return;

    if (len > o->room - o->len) {
        len = o->room - o->len;
        o->cut = true;
    }
    memcpy(o->text + o->len, s, len);
    o->len += len;
}

/* The output is a C string, so each zero byte is replaced by UTF8_NUL_SYMBOL. */
static void put(struct out *o, const char *s, size_t len)
{
    const char *zero;
    while (!o->cut && len > 0 && (zero = memchr(s, 0, len))) {
        size_t before = (size_t)(zero - s);
        put_bytes(o, s, before);
        put_bytes(o, UTF8_NUL_SYMBOL, sizeof UTF8_NUL_SYMBOL - 1);
        s += before + 1;
        len -= before + 1;
    }
    put_bytes(o, s, len);
}

static void put_text(struct out *o, const char *s)
{
    put(o, s, strlen(s));
}

static bool is_continuation(char c)
{
    return ((unsigned char)c & 0xc0) == 0x80;
}

/* Terminates the string. Truncated output ends with "...", which never splits a UTF-8 character. */
static size_t finish(struct out *o)
{
    if (o->cut) {
        size_t dots = o->room < 3 ? o->room : 3;
        size_t at = o->room - dots;
        for (size_t back = 0; back < 3 && at > 0 && is_continuation(o->text[at]); back++)
            at--;
        memcpy(o->text + at, "...", dots);
        o->len = at + dots;
    }

    o->text[o->len] = '\0';
    return o->len;
}

static bool is_plain(char c)
{
    unsigned char u = (unsigned char)c;
    return u >= 0x20 && u != 0x7f && u != '"' && u != '\\';
}

static void put_escape(struct out *o, char c)
{
    char text[8];
    if (c == '\n')
        put(o, "\\n", 2);
    else if (c == '\t')
        put(o, "\\t", 2);
    else if (c == '\r')
        put(o, "\\r", 2);
    else if (c == '"' || c == '\\')
        put(o, (char[]){'\\', c}, 2);
    else
        put(o, text, (size_t)snprintf(text, sizeof text, "\\%03u", (unsigned)(unsigned char)c));
}

static void put_escaped(struct out *o, const char *s, size_t len)
{
    const char *end = s + len;
    while (s < end && !o->cut) {
        const char *from = s;
        while (s < end && is_plain(*s))
            s++;
        put(o, from, (size_t)(s - from));
        if (s < end)
            put_escape(o, *s++);
    }
}

static void put_redacted(struct out *o, const char *s, size_t len)
{
    size_t left = len < MAX_SEARCHED ? len : MAX_SEARCHED, from, to;
    for (; secret_find(s, left, "", &from, &to); s += to, left -= to) {
        put_escaped(o, s, from);
        put_text(o, SECRET_MARK);
    }

    put_escaped(o, s, left);
    if (len > MAX_SEARCHED)
        put_text(o, "...");
}

static void put_quoted(struct out *o, const char *s, size_t len)
{
    put(o, "\"", 1);
    if (o->redaction == REDACT_NOTHING)
        put_escaped(o, s, len);
    else
        put_redacted(o, s, len);
    put(o, "\"", 1);
}

static void put_number(struct out *o, double v)
{
    char text[DECIMAL_SIZE];
    put(o, text, decimal_format(text, v));
}

static void put_scalar(struct out *o, const struct value *v)
{
    char text[32];
    int len = 0;
    switch (v->type) {
    case TERM_NIL:
        put_text(o, v->as.boolean ? "null" : "nil");
        break;
    case TERM_BOOL:
        put_text(o, v->as.boolean ? "true" : "false");
        break;
    case TERM_INT:
        len = snprintf(text, sizeof text, "%" PRId64, v->as.integer);
        break;
    case TERM_UINT:
        len = snprintf(text, sizeof text, "%" PRIu64, v->as.uinteger);
        break;
    case TERM_INT64:
        len = snprintf(text, sizeof text, "%" PRId64 "LL", v->as.integer);
        break;
    case TERM_UINT64:
        len = snprintf(text, sizeof text, "%" PRIu64 "ULL", v->as.uinteger);
        break;
    case TERM_FLOAT:
        put_number(o, v->as.number);
        break;
    case TERM_STRING:
        put_quoted(o, v->as.str.bytes, v->as.str.len);
        break;
    case TERM_PID:
    case TERM_REF:
        put(o, v->as.str.bytes, v->as.str.len);
        break;
    case TERM_FUNCTION:
        put_text(o, v->as.str.bytes[12] == 'f' ? "function" : "table");
        break;
    case TERM_ARRAY:
    case TERM_MAP:
        break;
    }

    put(o, text, (size_t)len);
}

static const char *const keywords[] = {"and",      "break",  "do",   "else", "elseif", "end",  "false", "for",
                                       "function", "goto",   "if",   "in",   "local",  "nil",  "not",   "or",
                                       "repeat",   "return", "then", "true", "until",  "while"};

/* True if Lua allows this key without brackets. */
static bool is_identifier(const struct value *v)
{
    if (v->type != TERM_STRING || v->as.str.len == 0 || ascii_is_digit(v->as.str.bytes[0]))
        return false;

    const char *s = v->as.str.bytes;
    size_t len = v->as.str.len;
    for (size_t i = 0; i < len; i++)
        if (!ascii_is_letter(s[i]) && !ascii_is_digit(s[i]) && s[i] != '_')
            return false;

    for (size_t i = 0; i < sizeof keywords / sizeof keywords[0]; i++)
        if (ascii_equals(s, len, keywords[i]))
            return false;
    return true;
}

static int print_value(struct out *o, struct read *r, unsigned depth);

static int print_key(struct out *o, struct read *r, unsigned depth)
{
    struct value key;
    int err = read_peek(r, &key);
    if (err)
        return err;

    if (is_identifier(&key)) {
        put(o, key.as.str.bytes, key.as.str.len);
        err = read_next(r, &key);
    } else {
        put(o, "[", 1);
        err = print_value(o, r, depth);
        put(o, "]", 1);
    }

    put(o, " = ", 3);
    return err;
}

static bool mentions(const char *s, size_t len, const char *word)
{
    for (size_t i = 0, n = strlen(word); i + n <= len; i++)
        if (ascii_casecmp(s + i, word, n) == 0)
            return true;
    return false;
}

/* True if the body of an HTTP message is JSON or a form. In any other body, names do not reveal the
 * credentials. */
static bool has_named_values(struct read headers, const char *body, size_t len)
{
    size_t size = (size_t)(headers.end - headers.at), n;
    const char *type;
    if (read_find_string(headers.at, size, "content-encoding", &type, &n) ||
        !read_find_string(headers.at, size, "content-type", &type, &n))
        return false;

    if (mentions(type, n, "multipart/"))
        return false;
    if (mentions(type, n, "json"))
        return memchr(body, '{', len) || memchr(body, '[', len);
    return mentions(type, n, "x-www-form-urlencoded") && memchr(body, '=', len);
}

/* Prints the field `body` of `map`, which is an HTTP message if it also has `headers`. */
static int print_body(struct out *o, struct read *r, struct read map, unsigned depth)
{
    struct read headers, after = *r;
    const char *body;
    size_t len;
    char size[32];
    if (read_string(&after, &body, &len) || len == 0 ||
        !read_find(map.at, (size_t)(map.end - map.at), "headers", &headers) ||
        has_named_values(headers, body, len))
        return print_value(o, r, depth);

    put(o, size, (size_t)snprintf(size, sizeof size, "<%zu bytes>", len));
    *r = after;
    return 0;
}

static bool is_secret(enum redaction redaction, const char *key, size_t len)
{
    if (redaction == REDACT_VARIABLES)
        return true;
    if (redaction == REDACT_HEADERS)
        return secret_is_header(key, len);
    return redaction == REDACT_PARAMETERS ? secret_is_parameter(key, len) : secret_is_field(key, len);
}

/* True for the field `raw_query` of an HTTP request. That field is redacted as a whole, because the raw text
 * does not show reliably where a credential ends. The field `query` shows the same parameters, already
 * parsed. */
static bool is_raw_query(const char *key, size_t len, struct read map)
{
    struct read query;
    return ascii_equals(key, len, "raw_query") &&
           read_find(map.at, (size_t)(map.end - map.at), "query", &query);
}

static int print_pair(struct out *o, struct read *r, struct read map, unsigned depth)
{
    struct read at_key = *r;
    enum redaction outer = o->redaction;
    const char *key;
    size_t len;

    int err = print_key(o, r, depth);
    if (err || o->cut)
        return err;

    if (outer == REDACT_NOTHING || read_string(&at_key, &key, &len))
        return print_value(o, r, depth);
    if (is_secret(outer, key, len) || is_raw_query(key, len, map)) {
        put_text(o, SECRET_MARK);
        return read_skip(r, NULL, NULL);
    }
    if (ascii_equals(key, len, "body"))
        return print_body(o, r, map, depth);

    if (ascii_equals(key, len, "headers"))
        o->redaction = REDACT_HEADERS;
    if (ascii_equals(key, len, "query"))
        o->redaction = REDACT_PARAMETERS;
    if (ascii_equals(key, len, "env"))
        o->redaction = REDACT_VARIABLES;
    err = print_value(o, r, depth);
    o->redaction = outer;
    return err;
}

/* `whole` is the table's position, and `r` is at its first item. */
static int print_table(struct out *o, struct read *r, struct read whole, const struct value *head,
                       unsigned depth)
{
    if (depth == TERM_MAX_DEPTH)
        return ERR_TOODEEP;

    put(o, "{", 1);
    for (uint32_t i = 0; i < head->as.count && !o->cut; i++) {
        if (i > 0)
            put(o, ", ", 2);
        int err = head->type == TERM_MAP ? print_pair(o, r, whole, depth + 1) : print_value(o, r, depth + 1);
        if (err)
            return err;
    }
    put(o, "}", 1);
    return 0;
}

/* Once the output is truncated, the reader's position is undefined. Recursion is bounded by
 * TERM_MAX_DEPTH. */
static int print_value(struct out *o, struct read *r, unsigned depth)
{
    struct value v;
    struct read whole = *r;
    if (o->cut)
        return 0;

    int err = read_next(r, &v);
    if (err)
        return err;

    if (is_table(&v))
        return print_table(o, r, whole, &v, depth);
    put_scalar(o, &v);
    return 0;
}

static size_t print(const uint8_t *data, size_t len, char *out, size_t cap, enum redaction redaction)
{
    if (cap == 0)
        return 0;

    struct out o = {.text = out, .room = cap - 1, .redaction = redaction};
    struct read r;
    read_init(&r, data, len);
    if (print_value(&o, &r, 0))
        put_text(&o, "<malformed>");
    return finish(&o);
}

size_t term_print(const uint8_t *data, size_t len, char *out, size_t cap)
{
    return print(data, len, out, cap, REDACT_NOTHING);
}

size_t term_print_redacted(const uint8_t *data, size_t len, char *out, size_t cap)
{
    return print(data, len, out, cap, REDACT_CREDENTIALS);
}

static size_t copy_text(const char *s, size_t len, char *out, size_t cap)
{
    struct out o = {.text = out, .room = cap - 1};
    put(&o, s, len);
    return finish(&o);
}

size_t term_reason_text(const uint8_t *data, size_t len, char *out, size_t cap)
{
    const char *s;
    size_t slen;
    struct read r;
    if (cap == 0)
        return 0;

    read_init(&r, data, len);
    if (read_string(&r, &s, &slen) == 0)
        return copy_text(s, slen, out, cap);

    if (!read_find_string(data, len, "code", &s, &slen)) {
        bool has_message =
            read_find(data, len, "code", &r) && read_find_string(data, len, "message", &s, &slen);
        return has_message ? copy_text(s, slen, out, cap) : term_print_redacted(data, len, out, cap);
    }

    if (ascii_equals(s, slen, "error")) {
        const char *message;
        size_t message_len;
        if (read_find_string(data, len, "message", &message, &message_len))
            return copy_text(message, message_len, out, cap);
    }
    return copy_text(s, slen, out, cap);
}

static bool contains(const struct out *o, const char *s, size_t len)
{
    for (size_t i = 0; i + len <= o->len; i++)
        if (memcmp(o->text + i, s, len) == 0)
            return true;
    return false;
}

static void put_part(struct out *o, const char *s, size_t len)
{
    if (o->len > 0)
        put(o, ": ", 2);
    put(o, s, len);
}

/* Appends a string unless the output already contains it. Error messages often repeat their cause. */
static void put_if_new(struct out *o, const char *s, size_t len)
{
    if (!contains(o, s, len))
        put_part(o, s, len);
}

/* The fields of an error that contain its cause. */
static const char *const cause_fields[] = {"reason", "cause"};

static void put_error(struct out *o, const uint8_t *data, size_t len, unsigned depth)
{
    const char *code, *s;
    size_t code_len, n;
    struct read r;

    read_init(&r, data, len);
    if (read_string(&r, &s, &n) == 0) {
        put_if_new(o, s, n);
        return;
    }

    if (!read_find_string(data, len, "code", &code, &code_len)) {
        char text[256];
        if (read_find_string(data, len, "message", &s, &n)) {
            put_if_new(o, s, n);
            return;
        }
        put_if_new(o, text, term_print_redacted(data, len, text, sizeof text));
        return;
    }

    bool plain = ascii_equals(code, code_len, "error");
    bool has_message = read_find_string(data, len, "message", &s, &n);
    const char *where;
    size_t where_len;

    if (depth == 0 && read_find_string(data, len, "where", &where, &where_len))
        put_part(o, where, where_len);
    if (!has_message || (depth == 0 && !plain))
        put_part(o, code, code_len);
    if (has_message)
        put_if_new(o, s, n);

    for (size_t i = 0; i < 2 && depth < TERM_MAX_DEPTH; i++)
        if (read_find(data, len, cause_fields[i], &r))
            put_error(o, r.at, (size_t)(r.end - r.at), depth + 1);
}

size_t term_error_text(const uint8_t *data, size_t len, char *out, size_t cap)
{
    if (cap == 0)
        return 0;
    struct out o = {.text = out, .room = cap - 1};
    put_error(&o, data, len, 0);
    return finish(&o);
}

static void put_traceback(struct out *o, const uint8_t *data, size_t len, unsigned depth)
{
    static const char heading[] = "stack traceback:";
    const size_t heading_len = sizeof heading - 1;
    struct read r;
    const char *s;
    size_t n;

    /* The causes come first, so the innermost frames are at the top. */
    for (size_t i = 0; i < 2 && depth < TERM_MAX_DEPTH; i++)
        if (read_find(data, len, cause_fields[i], &r))
            put_traceback(o, r.at, (size_t)(r.end - r.at), depth + 1);

    if (!read_find_string(data, len, "traceback", &s, &n))
        return;
    bool headed = n >= heading_len && memcmp(s, heading, heading_len) == 0;
    if (headed && n == heading_len) /* the traceback has no frames of user code */
        return;

    bool goes_on = o->len > 0 && headed;
    put(o, goes_on ? s + heading_len : s, goes_on ? n - heading_len : n);
}

size_t term_traceback(const uint8_t *data, size_t len, char *out, size_t cap)
{
    if (cap == 0)
        return 0;
    struct out o = {.text = out, .room = cap - 1};
    put_traceback(&o, data, len, 0);
    return finish(&o);
}

bool term_is_by_shutdown(const uint8_t *data, size_t len)
{
    return read_field_is(data, len, "reason", "shutdown") || read_field_is(data, len, "code", "shutdown");
}
