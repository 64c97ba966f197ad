#include "serve/http.h"

#include <http_parser.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <time.h>
#include "base/alloc.h"
#include "base/err.h"
#include "serve/websocket.h"
#include "term/json.h"
#include "term/read.h"

#define HEAD_BYTES 16384u /* of the request line and the headers */
#define FIELDS     100u
#define KEY_TEXT   24u /* 16 bytes in base64 */

/* Bytes of the request, by their place in it: it may move between two reads. */
struct span {
    uint32_t at;
    uint32_t len;
};

struct field {
    struct span name, value;
};

struct http {
    http_parser parser;
    const uint8_t *data; /* where the request lies during this read */
    size_t parsed;
    struct span target, body;
    struct buf chunks; /* the body, if it came in chunks */
    const char *wrong; /* an error that the parser did not see */
    int err;
    bool in_value, has_head, complete, keeps_alive, told_to_go_on;
    uint32_t count;
    struct field fields[FIELDS];
};

/* --- the parser's callbacks --- */

static struct http *http_of(const http_parser *p)
{
    return p->data;
}

static int refuse(struct http *h, int err, const char *why)
{
    h->err = err;
    h->wrong = why;
    return -1;
}

/* Extends a span by the piece that follows it. Folded header values leave a gap, and are refused. */
static int extend(struct http *h, struct span *s, const char *at, size_t len)
{
    uint32_t from = (uint32_t)((const uint8_t *)at - h->data);
    if (s->len == 0)
        s->at = from;
    else if (s->at + s->len != from)
        return refuse(h, ERR_FORMAT, "a header goes on in a second line");
    s->len += (uint32_t)len;
    return 0;
}

static int on_url(http_parser *p, const char *at, size_t len)
{
    return extend(http_of(p), &http_of(p)->target, at, len);
}

static int on_header_field(http_parser *p, const char *at, size_t len)
{
    struct http *h = http_of(p);
    if (h->has_head) /* trailers are not told */
        return 0;
    if (h->count == 0 || h->in_value) {
        if (h->count == FIELDS)
            return refuse(h, ERR_FORMAT, "there are more than 100 headers");
        memset(&h->fields[h->count++], 0, sizeof h->fields[0]);
    }
    h->in_value = false;
    return extend(h, &h->fields[h->count - 1].name, at, len);
}

static int on_header_value(http_parser *p, const char *at, size_t len)
{
    struct http *h = http_of(p);
    if (h->has_head)
        return 0;
    h->in_value = true;
    return extend(h, &h->fields[h->count - 1].value, at, len);
}

static int on_headers_complete(http_parser *p)
{
    http_of(p)->has_head = true;
    return 0;
}

static int on_body(http_parser *p, const char *at, size_t len)
{
    struct http *h = http_of(p);
    if (!(p->flags & F_CHUNKED))
        return extend(h, &h->body, at, len);
    return buf_append(&h->chunks, at, len) ? refuse(h, ERR_NOMEM, "out of memory") : 0;
}

static int on_message_complete(http_parser *p)
{
    struct http *h = http_of(p);
    h->complete = true;
    h->keeps_alive = http_should_keep_alive(p);
    http_parser_pause(p, 1); /* the next request is read when this one has been */
    return 0;
}

static const http_parser_settings callbacks = {
    .on_url = on_url,
    .on_header_field = on_header_field,
    .on_header_value = on_header_value,
    .on_headers_complete = on_headers_complete,
    .on_body = on_body,
    .on_message_complete = on_message_complete,
};

/* --- headers --- */

static const char *text_of(const struct http *h, struct span s)
{
    return (const char *)h->data + s.at;
}

static bool is_named(const struct http *h, const struct field *f, const char *name)
{
    return f->name.len == strlen(name) && strncasecmp(text_of(h, f->name), name, f->name.len) == 0;
}

static const struct field *find(const struct http *h, const char *name)
{
    for (uint32_t i = 0; i < h->count; i++)
        if (is_named(h, &h->fields[i], name))
            return &h->fields[i];
    return NULL;
}

static bool has_value(const struct http *h, const char *name, const char *value)
{
    const struct field *f = find(h, name);
    return f && f->value.len == strlen(value) && strncasecmp(text_of(h, f->value), value, f->value.len) == 0;
}

/* The parser lets names with spaces pass: two servers might not agree on what "Content-Length : 5" says. */
static const char *check_fields(struct http *h)
{
    for (uint32_t i = 0; i < h->count; i++) {
        struct field *f = &h->fields[i];
        const char *name = text_of(h, f->name), *value = text_of(h, f->value);
        for (uint32_t n = 0; n < f->name.len; n++)
            if (name[n] <= ' ')
                return "a header's name has a space in it";
        while (f->value.len > 0 && (value[f->value.len - 1] == ' ' || value[f->value.len - 1] == '\t'))
            f->value.len--;
    }
    return NULL;
}

/* Once all headers are there. */
static const char *check_head(struct http *h, const struct serve_options *o)
{
    const http_parser *p = &h->parser;
    const char *wrong = check_fields(h);
    if (wrong)
        return wrong;
    if (p->http_major != 1)
        return "HTTP/1.1 is spoken here";
    if (p->http_minor > 0 && !find(h, "host"))
        return "the header Host is missing";
    if (find(h, "transfer-encoding") && (p->http_minor == 0 || !has_value(h, "transfer-encoding", "chunked")))
        return "of the transfer encodings only chunked is known";
    if (!(p->flags & F_CHUNKED) && p->content_length != ULLONG_MAX &&
        p->content_length > o->max_message_bytes) {
        h->err = ERR_TOOLARGE;
        return "the body is longer than max_message_bytes";
    }
    return NULL;
}

/* --- the message --- */

static int hex(char c)
{
    return c >= '0' && c <= '9' ? c - '0' : (c | 32) >= 'a' && (c | 32) <= 'f' ? (c | 32) - 'a' + 10 : -1;
}

/* Builds a part of the target with its escapes (%20) resolved. Malformed escapes stay as they are. */
static void build_decoded(struct build *b, const char *s, size_t len, bool plus_is_space)
{
    struct buf text;
    buf_init(&text);
    if (!memchr(s, '%', len) && !(plus_is_space && memchr(s, '+', len))) {
        build_string(b, s, len);
        return;
    }
    int err = buf_reserve(&text, len);
    for (size_t i = 0; i < len && !err; i++) {
        char c = s[i];
        if (c == '%' && len - i > 2 && hex(s[i + 1]) >= 0 && hex(s[i + 2]) >= 0) {
            c = (char)(hex(s[i + 1]) << 4 | hex(s[i + 2]));
            i += 2;
        } else if (c == '+' && plus_is_space) {
            c = ' ';
        }
        (void)buf_append_u8(&text, (uint8_t)c);
    }
    if (err)
        b->err = err;
    build_string(b, (const char *)text.data, text.len);
    buf_fini(&text);
}

static void build_query(struct build *b, const char *s, size_t len)
{
    const char *end = s + len;
    uint32_t count = 0;
    for (const char *p = s; p < end; p++)
        count += *p != '&' && (p == s || p[-1] == '&');
    build_map(b, count);
    while (s < end) {
        const char *stop = memchr(s, '&', (size_t)(end - s));
        stop = stop ? stop : end;
        const char *equals = memchr(s, '=', (size_t)(stop - s));
        const char *name_end = equals ? equals : stop, *value = equals ? equals + 1 : stop;
        if (stop > s) {
            build_decoded(b, s, (size_t)(name_end - s), true);
            build_decoded(b, value, (size_t)(stop - value), true);
        }
        s = stop + 1;
    }
}

/* Proxies and some clients write the whole address: "http://host/path". Its path begins behind the host. */
static void skip_host(const char **s, size_t *len)
{
    const char *host = **s == '/' ? NULL : memmem(*s, *len, "://", 3);
    if (!host)
        return;
    size_t skipped = (size_t)(host - *s) + 3;
    while (skipped < *len && (*s)[skipped] != '/' && (*s)[skipped] != '?')
        skipped++;
    *s += skipped;
    *len -= skipped;
}

struct target {
    const char *path, *query;
    size_t path_len, query_len;
    bool is_escaped; /* the path has a percent sign */
};

static struct target split_target(const char *s, size_t len)
{
    skip_host(&s, &len);
    const char *mark = memchr(s, '?', len);
    size_t path_len = mark ? (size_t)(mark - s) : len;
    return (struct target){
        .path = path_len ? s : "/",
        .path_len = path_len ? path_len : 1,
        .query = mark ? mark + 1 : s,
        .query_len = mark ? len - path_len - 1 : 0,
        .is_escaped = memchr(s, '%', path_len) != NULL,
    };
}

static void build_target(struct build *b, const struct target *t)
{
    build_key(b, "path");
    if (t->is_escaped) {
        build_decoded(b, t->path, t->path_len, false);
        build_key(b, "raw_path");
    }
    build_string(b, t->path, t->path_len);
    build_key(b, "query");
    build_query(b, t->query, t->query_len);
}

static void build_name(struct build *b, const char *s, size_t len)
{
    build_string(b, s, len);
    for (size_t i = 0; !b->err && i < len; i++) {
        uint8_t *c = &b->buf->data[b->buf->len - len + i];
        *c = *c >= 'A' && *c <= 'Z' ? *c | 32 : *c;
    }
}

static bool same_name(const struct http *h, const struct field *a, const struct field *b)
{
    return a->name.len == b->name.len &&
           strncasecmp(text_of(h, a->name), text_of(h, b->name), a->name.len) == 0;
}

/* True if an earlier header has the same name. */
static bool is_repeated(const struct http *h, uint32_t i)
{
    for (uint32_t n = 0; n < i; n++)
        if (same_name(h, &h->fields[n], &h->fields[i]))
            return true;
    return false;
}

static void build_value(struct build *b, const struct http *h, uint32_t i)
{
    const struct field *f = &h->fields[i];
    struct buf all;
    buf_init(&all);
    int err = 0;
    for (uint32_t n = i + 1; n < h->count && !err; n++) {
        const struct field *more = &h->fields[n];
        if (!same_name(h, more, f))
            continue;
        if (all.len == 0)
            err = buf_append(&all, text_of(h, f->value), f->value.len);
        err = err ? err : buf_append(&all, is_named(h, f, "cookie") ? "; " : ", ", 2);
        err = err ? err : buf_append(&all, text_of(h, more->value), more->value.len);
    }
    if (err)
        b->err = err;
    if (all.len)
        build_string(b, (const char *)all.data, all.len);
    else
        build_string(b, text_of(h, f->value), f->value.len);
    buf_fini(&all);
}

static void build_headers(struct build *b, const struct http *h)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < h->count; i++)
        count += !is_repeated(h, i);
    build_key(b, "headers");
    build_map(b, count);
    for (uint32_t i = 0; i < h->count; i++) {
        if (is_repeated(h, i))
            continue;
        build_name(b, text_of(h, h->fields[i].name), h->fields[i].name.len);
        build_value(b, h, i);
    }
}

static bool is_json(const struct http *h)
{
    const struct field *f = find(h, "content-type");
    static const char json[] = "application/json";
    return f && f->value.len >= sizeof json - 1 &&
           strncasecmp(text_of(h, f->value), json, sizeof json - 1) == 0;
}

static void build_message(struct build *b, const struct http *h, struct found *out)
{
    bool chunked = h->parser.flags & F_CHUNKED;
    const char *body = chunked ? (const char *)h->chunks.data : text_of(h, h->body);
    size_t len = chunked ? h->chunks.len : h->body.len, at, begin = b->buf->len;
    const char *why;
    bool json = len > 0 && is_json(h);
    struct target target = split_target(text_of(h, h->target), h->target.len);
    build_map(b, 5u + json + target.is_escaped);
    build_kstring(b, "method", http_method_str(h->parser.method));
    build_target(b, &target);
    build_headers(b, h);
    build_key(b, "body");
    build_string(b, body, len);
    if (!json)
        return;
    build_key(b, "json");
    out->err = json_read(b, body, len, &why, &at);
    if (!out->err)
        return;
    b->buf->len = begin;
    b->err = 0;
    snprintf(out->why, sizeof out->why, "the body is not JSON: %s expected at byte %zu", why ? why : "less",
             at + 1);
}

/* --- reading --- */

void http_free(struct http *h)
{
    if (h)
        buf_fini(&h->chunks);
    mem_free(h);
}

static void init(struct http *h)
{
    memset(h, 0, offsetof(struct http, fields));
    http_parser_init(&h->parser, HTTP_REQUEST);
}

/* Goes on where the last read ended. Returns the text of an error, or NULL. */
static const char *parse(struct http *h, const struct serve_options *o, const uint8_t *data, size_t len)
{
    bool had_head = h->has_head;
    h->data = data;
    h->parser.data = h;
    h->parsed += http_parser_execute(&h->parser, &callbacks, (const char *)data + h->parsed, len - h->parsed);
    enum http_errno failure = HTTP_PARSER_ERRNO(&h->parser);
    if (h->wrong)
        return h->wrong;
    if (failure != HPE_OK && failure != HPE_PAUSED)
        return http_errno_description(failure);
    const char *wrong = h->has_head && !had_head ? check_head(h, o) : NULL;
    if (wrong)
        return wrong;
    if (!h->has_head)
        return h->parsed > HEAD_BYTES ? "the headers are longer than 16 KiB" : NULL;
    /* Chunks may be of one byte each, and carry more than their data. */
    if (h->chunks.len > o->max_message_bytes || h->parsed > HEAD_BYTES + 2 * o->max_message_bytes) {
        h->err = ERR_TOOLARGE;
        return "the body is longer than max_message_bytes";
    }
    return NULL;
}

/* True if the header's comma-separated list contains the word. */
static bool lists(const struct http *h, const char *name, const char *word)
{
    const struct field *f = find(h, name);
    const char *s = f ? text_of(h, f->value) : NULL, *end = f ? s + f->value.len : NULL;
    while (s < end) {
        const char *stop = memchr(s, ',', (size_t)(end - s));
        stop = stop ? stop : end;
        while (s < stop && *s == ' ')
            s++;
        if ((size_t)(stop - s) == strlen(word) && strncasecmp(s, word, strlen(word)) == 0)
            return true;
        s = stop + 1;
    }
    return false;
}

static struct websocket *find_upgrade(const struct http *h)
{
    const struct field *key = find(h, "sec-websocket-key");
    bool asked = h->parser.method == HTTP_GET && h->parser.http_minor > 0 &&
                 lists(h, "upgrade", "websocket") && lists(h, "connection", "upgrade") &&
                 has_value(h, "sec-websocket-version", "13");
    return asked && key && key->value.len == KEY_TEXT ? websocket_new(text_of(h, key->value), KEY_TEXT)
                                                      : NULL;
}

static void finish(struct http *h, struct build *value, struct found *out, struct websocket **upgrade)
{
    out->used = h->parsed;
    out->flags = (h->keeps_alive ? 0u : FOUND_LAST) | (h->parser.method == HTTP_HEAD ? FOUND_HEAD : 0u) |
                 (h->parser.http_minor == 0 ? FOUND_OLD : 0u);
    build_message(value, h, out);
    *upgrade = out->err ? NULL : find_upgrade(h);
    out->flags |= *upgrade ? FOUND_UPGRADE : 0u;
}

/* Keeps the state of an incomplete request until the next read. */
static bool keep(struct http **request, const struct http *h)
{
    if (!*request)
        *request = mem_alloc(sizeof **request);
    if (!*request)
        return false;
    if (*request != h)
        memcpy(*request, h, offsetof(struct http, fields) + h->count * sizeof h->fields[0]);
    return true;
}

bool http_read(struct http **request, const struct serve_options *o, const uint8_t *data, size_t len,
               struct build *value, struct found *out, struct websocket **upgrade)
{
    static const char go_on[] = "HTTP/1.1 100 Continue\r\n\r\n";
    struct http fresh, *h = *request ? *request : &fresh;
    if (h != &fresh && h->parsed == len)
        return false; /* nothing new; the parser would take it for the end */
    if (h == &fresh)
        init(h);
    const char *wrong = parse(h, o, data, len);
    if (!wrong && !h->complete) {
        bool waits =
            h->has_head && h->parsed == len && !h->told_to_go_on && has_value(h, "expect", "100-continue");
        h->told_to_go_on |= waits;
        out->interim = waits ? go_on : NULL;
        out->interim_len = sizeof go_on - 1;
        if (keep(request, h))
            return false;
        wrong = "out of memory";
    }
    if (wrong) {
        out->used = len;
        out->err = h->err ? h->err : ERR_FORMAT;
        out->flags = FOUND_LAST;
        snprintf(out->why, sizeof out->why, "%s", wrong);
    } else {
        finish(h, value, out, upgrade);
    }
    if (h == &fresh)
        buf_fini(&h->chunks);
    else
        http_free(h);
    *request = NULL;
    return true;
}

/* --- writing --- */

struct response {
    int64_t status;
    struct read headers; /* the map's pairs follow */
    uint32_t header_count;
    const uint8_t *body; /* a value */
    size_t body_len;
};

static bool is_word(const struct value *v, const char *word)
{
    return v->type == TERM_STRING && v->as.str.len == strlen(word) &&
           memcmp(v->as.str.bytes, word, v->as.str.len) == 0;
}

/* True for a table that has only the keys of a response. Any other value is a body. */
static bool read_response(const uint8_t *data, size_t len, struct response *out)
{
    struct read r;
    struct value key, value;
    uint32_t count;
    read_init(&r, data, len);
    if (read_map(&r, &count) || count == 0)
        return false;
    while (count-- > 0) {
        if (read_next(&r, &key) || read_peek(&r, &value))
            return false;
        if (is_word(&key, "status")) {
            if (read_int(&r, &out->status) ||
                (out->status != HTTP_STATUS_SWITCHING_PROTOCOLS && out->status < 200) || out->status > 999)
                return false;
        } else if (is_word(&key, "headers")) {
            out->headers = r;
            if (value.type == TERM_MAP)
                (void)read_map(&out->headers, &out->header_count);
            else if (value.type != TERM_ARRAY || value.as.count > 0)
                return false;
            (void)read_skip(&r, NULL, NULL);
        } else if (is_word(&key, "body")) {
            (void)read_skip(&r, &out->body, &out->body_len);
        } else {
            return false;
        }
    }
    return true;
}

static bool is_token(const char *s, size_t len)
{
    for (size_t i = 0; i < len; i++)
        if (s[i] <= ' ' || s[i] == 127 || strchr("()<>@,;:\\\"/[]?={}", s[i]))
            return false;
    return len > 0;
}

static bool is_one_line(const char *s, size_t len)
{
    return !memchr(s, '\r', len) && !memchr(s, '\n', len) && !memchr(s, '\0', len);
}

static bool is(const struct value *name, const char *other)
{
    return name->as.str.len == strlen(other) && strncasecmp(name->as.str.bytes, other, name->as.str.len) == 0;
}

/* One line. Numbers are written as text. */
static int write_header(struct buf *out, const struct value *name, struct read *r)
{
    const char *s;
    size_t len;
    int err = buf_append(out, name->as.str.bytes, name->as.str.len);
    err = err ? err : buf_append(out, ": ", 2);
    if (!err && read_string(r, &s, &len)) {
        struct read before = *r;
        double number;
        err =
            read_number(r, &number) ? ERR_ARGUMENT : json_write(out, before.at, (size_t)(r->at - before.at));
    } else if (!err) {
        err = is_one_line(s, len) ? buf_append(out, s, len) : ERR_ARGUMENT;
    }
    return err ? err : buf_append(out, "\r\n", 2);
}

/* The server sets the body's length and keep-alive itself. Of such headers of the user's only `close` has
 * an effect. */
static int write_headers(struct buf *out, struct response *response, bool *has_type, bool *last)
{
    struct read *r = &response->headers;
    int err = 0;
    for (uint32_t i = 0; i < response->header_count && !err; i++) {
        struct value name, value;
        const char *s;
        size_t len;
        err = read_next(r, &name);
        if (err || name.type != TERM_STRING || !is_token(name.as.str.bytes, name.as.str.len))
            return err ? err : ERR_ARGUMENT;
        *has_type |= is(&name, "content-type");
        if (is(&name, "content-length") || is(&name, "transfer-encoding") || is(&name, "connection")) {
            bool closes = is(&name, "connection") && !read_string(r, &s, &len) && len == 5 &&
                          !strncasecmp(s, "close", 5);
            *last |= closes;
            err = closes ? 0 : read_skip(r, NULL, NULL);
            continue;
        }
        err = read_peek(r, &value);
        uint32_t times = 1;
        if (!err && value.type == TERM_ARRAY)
            (void)read_array(r, &times); /* Set-Cookie may stand there several times */
        while (!err && times-- > 0)
            err = write_header(out, &name, r);
    }
    return err;
}

static int write_body(struct buf *out, const struct response *response, const char **type)
{
    struct read r;
    const char *s;
    size_t len;
    *type = NULL;
    if (response->body_len == 0 || (response->body_len == 1 && response->body[0] == 0xc0))
        return 0;
    read_init(&r, response->body, response->body_len);
    if (read_string(&r, &s, &len) == 0) {
        *type = "text/plain; charset=utf-8";
        return buf_append(out, s, len);
    }
    *type = "application/json";
    return json_write(out, response->body, response->body_len);
}

/* Each response has a few lines that are known but for some digits; printf would take longer than all the rest of it. */
static void put_digits(char *at, int count, size_t v)
{
    for (; count-- > 0; v /= 10)
        at[count] = (char)('0' + v % 10);
}

static int write_line(struct buf *out, const char *begin, const char *end)
{
    int err = buf_append(out, begin, strlen(begin));
    err = err ? err : buf_append(out, end, strlen(end));
    return err ? err : buf_append(out, "\r\n", 2);
}

static int write_status(struct buf *out, int64_t status)
{
    char line[] = "HTTP/1.1 000 ";
    put_digits(line + 9, 3, (size_t)status);
    return write_line(out, line, http_status_str((enum http_status)status));
}

static int write_length(struct buf *out, size_t len)
{
    char text[21] = "";
    int count = 1;
    for (size_t left = len; left >= 10; left /= 10)
        count++;
    put_digits(text, count, len);
    return write_line(out, "Content-Length: ", text);
}

static int write_date(struct buf *out, uint64_t now_s)
{
    char line[] = "Date: Thu, 01 Jan 1970 00:00:00 GMT";
    static const char days[] = "SunMonTueWedThuFriSat", months[] = "JanFebMarAprMayJunJulAugSepOctNovDec";
    struct tm t;
    time_t now = (time_t)now_s;
    if (!gmtime_r(&now, &t))
        return 0;
    memcpy(line + 6, days + 3 * t.tm_wday, 3);
    put_digits(line + 11, 2, (size_t)t.tm_mday);
    memcpy(line + 14, months + 3 * t.tm_mon, 3);
    put_digits(line + 18, 4, (size_t)t.tm_year + 1900);
    put_digits(line + 23, 2, (size_t)t.tm_hour);
    put_digits(line + 26, 2, (size_t)t.tm_min);
    put_digits(line + 29, 2, (size_t)t.tm_sec);
    return write_line(out, line, "");
}

static int write_response(struct response *response, unsigned flags, uint64_t now_s, struct buf *out,
                          bool *last)
{
    struct buf body;
    const char *type = NULL;
    bool has_type = false, has_body = response->status != 204 && response->status != 304;
    buf_init(&body);
    int err = has_body ? write_body(&body, response, &type) : 0;
    err = err ? err : write_status(out, response->status);
    err = err ? err : write_date(out, now_s);
    err = err ? err : write_headers(out, response, &has_type, last);
    if (!err && has_body && type && !has_type)
        err = write_line(out, "Content-Type: ", type);
    if (!err && has_body)
        err = write_length(out, body.len);
    if (!err && (*last || flags & FOUND_OLD))
        err = write_line(out, "Connection: ", *last ? "close" : "keep-alive");
    err = err ? err : buf_append(out, "\r\n", 2);
    if (!err && !(flags & FOUND_HEAD))
        err = buf_append(out, body.data, body.len);
    buf_fini(&body);
    return err;
}

/* Writes the response that accepts a WebSocket. Frames follow from then on. */
static int write_upgrade(struct response *response, struct websocket *upgrade, struct buf *out, bool *last)
{
    bool has_type = false;
    int err = buf_printf(out,
                         "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                         "Sec-WebSocket-Accept: %s\r\n",
                         upgrade->accept);
    err = err ? err : write_headers(out, response, &has_type, last);
    err = err ? err : buf_append(out, "\r\n", 2);
    upgrade->open = !err;
    return err;
}

/* The HTTP status for an error. The reason of a crash goes to the log only. */
static int64_t status_of(int err)
{
    switch (err) {
    case ERR_UNHANDLED:
        return HTTP_STATUS_NOT_FOUND;
    case ERR_FORMAT:
    case ERR_TOODEEP:
        return HTTP_STATUS_BAD_REQUEST;
    case ERR_TOOLARGE:
        return HTTP_STATUS_PAYLOAD_TOO_LARGE;
    case ERR_OVERLOADED:
        return HTTP_STATUS_SERVICE_UNAVAILABLE;
    default:
        return HTTP_STATUS_INTERNAL_SERVER_ERROR;
    }
}

static int write_failure(const struct msg *answer, unsigned flags, uint64_t now_s, struct buf *out,
                         bool *last)
{
    char code[32] = "";
    const char *s;
    size_t len;
    struct buf text;
    struct build b;
    if (read_find_string(answer->data, answer->len, "code", &s, &len) && len < sizeof code)
        memcpy(code, s, len);
    struct response response = {.status = status_of(err_from_name(code))};
    *last |=
        response.status >= HTTP_STATUS_INTERNAL_SERVER_ERROR; /* the process is gone, or does not keep up */
    bool ours =
        response.status == HTTP_STATUS_BAD_REQUEST || response.status == HTTP_STATUS_PAYLOAD_TOO_LARGE;
    if (!ours || !read_find_string(answer->data, answer->len, "message", &s, &len)) {
        s = http_status_str((enum http_status)response.status);
        len = strlen(s);
    }
    buf_init(&text);
    build_init(&b, &text);
    build_string(&b, s, len);
    response.body = text.data;
    response.body_len = text.len;
    int err = build_done(&b);
    err = err ? err : write_response(&response, flags, now_s, out, last);
    buf_fini(&text);
    return err;
}

static int write_any(const struct msg *answer, unsigned flags, struct websocket *upgrade, uint64_t now_s,
                     struct buf *out, bool *last)
{
    struct response response = {.status = HTTP_STATUS_OK};
    static const uint8_t not_found[] = "\xa9Not Found", no_upgrade[] = "\xb0Upgrade Required";
    *last = flags & FOUND_LAST;
    if (answer->flags & MSG_FAILED)
        return write_failure(answer, flags, now_s, out, last);
    if (answer->len == 0 || (answer->len == 1 && answer->data[0] == 0xc0))
        response = (struct response){
            .status = HTTP_STATUS_NOT_FOUND, .body = not_found, .body_len = sizeof not_found - 1};
    else if (!read_response(answer->data, answer->len, &response))
        response = (struct response){.status = HTTP_STATUS_OK, .body = answer->data, .body_len = answer->len};
    if (response.status == HTTP_STATUS_SWITCHING_PROTOCOLS && upgrade)
        return write_upgrade(&response, upgrade, out, last);
    if (response.status == HTTP_STATUS_SWITCHING_PROTOCOLS)
        response = (struct response){
            .status = HTTP_STATUS_UPGRADE_REQUIRED, .body = no_upgrade, .body_len = sizeof no_upgrade - 1};
    return write_response(&response, flags, now_s, out, last);
}

/* A malformed response is the server's fault: the client gets a 500, and the caller the reason. */
int http_write(const struct msg *answer, unsigned flags, struct websocket *upgrade, uint64_t now_s,
               struct buf *out, bool *last)
{
    static const uint8_t failed[] = "\xb5Internal Server Error";
    struct response response = {
        .status = HTTP_STATUS_INTERNAL_SERVER_ERROR, .body = failed, .body_len = sizeof failed - 1};
    size_t begin = out->len;
    int err = write_any(answer, flags, upgrade, now_s, out, last);
    if (err) {
        out->len = begin;
        *last = true;
        (void)write_response(&response, flags, now_s, out, last);
    }
    return err;
}
