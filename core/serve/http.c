#include "serve/http.h"

#include <llhttp.h>
#include <stdio.h>
#include <string.h>
#include "base/ascii.h"
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "base/trace.h"
#include "serve/origin.h"
#include "serve/reply.h"
#include "serve/websocket.h"
#include "term/json.h"
#include "term/read.h"

#define HEAD_BYTES 16384u /* limit for the request line and the headers together */
#define FIELDS     100u
#define KEY_TEXT   24u /* 16 bytes in base64 */

static_assert(LLHTTP_VERSION_MAJOR * 100 + LLHTTP_VERSION_MINOR >= 902,
              "llhttp 9.2 or later is required, because older versions accept invalid line endings");

static const char go_on[] = "HTTP/1.1 100 Continue\r\n\r\n";

/* A range of the request's bytes. Offsets are used because the buffer may move between reads. */
struct span {
    uint32_t at;
    uint32_t len;
};

struct field {
    struct span name, value;
};

struct http {
    llhttp_t parser;
    const uint8_t *data; /* the start of the request; valid only during the current read */
    size_t parsed;
    size_t head_len; /* 0 until the empty line after the headers */
    uint64_t content_length;
    struct span target, body;
    struct buf chunks; /* the body, if it came in chunks or is an upload */
    const char *wrong; /* the reason for refusing the request, or NULL */
    int status;        /* the HTTP status of that refusal */
    bool in_name, has_head, is_chunked, complete, keeps_alive, sent_continue, skips_json;
    bool is_large; /* the body exceeds max_message_bytes */
    bool awaits_handler;
    bool is_upload; /* the head has been passed on, and the body goes to `chunks` */
    uint32_t count;
    struct field fields[FIELDS];
};

/* Only the first refusal is recorded. */
static int refuse(struct http *h, int status, const char *why)
{
    if (!h->wrong) {
        h->status = status;
        h->wrong = why;
    }
    return -1;
}

/* --- the parser's callbacks --- */

static struct http *http_of(const llhttp_t *p)
{
    return p->data;
}

/* Appends a fragment to a span. The fragment must directly follow the span. */
static int extend(struct http *h, struct span *s, const char *at, size_t len)
{
    uint32_t from = (uint32_t)((const uint8_t *)at - h->data);
    if (s->len == 0)
        s->at = from;
    else if (s->at + s->len != from)
        return refuse(h, HTTP_STATUS_BAD_REQUEST, "a header must not span multiple lines");
    s->len += (uint32_t)len;
    return 0;
}

static int on_url(llhttp_t *p, const char *at, size_t len)
{
    return extend(http_of(p), &http_of(p)->target, at, len);
}

static int on_header_field(llhttp_t *p, const char *at, size_t len)
{
    struct http *h = http_of(p);
    if (h->has_head) /* trailers are dropped */
        return 0;

    if (!h->in_name) {
        if (h->count == FIELDS)
            return refuse(h, HTTP_STATUS_REQUEST_HEADER_FIELDS_TOO_LARGE,
                          "the request has more than 100 headers");
        memset(&h->fields[h->count++], 0, sizeof h->fields[0]);
    }
    h->in_name = true;
    return extend(h, &h->fields[h->count - 1].name, at, len);
}

static int on_header_field_complete(llhttp_t *p)
{
    http_of(p)->in_name = false;
    return 0;
}

static int on_header_value(llhttp_t *p, const char *at, size_t len)
{
    struct http *h = http_of(p);
    return h->has_head || h->count == 0 ? 0 : extend(h, &h->fields[h->count - 1].value, at, len);
}

static int on_headers_complete(llhttp_t *p)
{
    struct http *h = http_of(p);
    h->has_head = true;
    h->is_chunked = p->flags & F_CHUNKED;
    h->content_length = p->content_length;
    h->keeps_alive = llhttp_should_keep_alive(p);
    return 0;
}

static int on_body(llhttp_t *p, const char *at, size_t len)
{
    struct http *h = http_of(p);
    if (!h->is_chunked && !h->is_upload)
        return extend(h, &h->body, at, len);
    return buf_append(&h->chunks, at, len) ? refuse(h, HTTP_STATUS_SERVICE_UNAVAILABLE, "out of memory") : 0;
}

static int on_message_complete(llhttp_t *p)
{
    http_of(p)->complete = true;
    return HPE_PAUSED; /* each request gets a fresh parser */
}

static const llhttp_settings_t callbacks = {
    .on_url = on_url,
    .on_header_field = on_header_field,
    .on_header_field_complete = on_header_field_complete,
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
    return f->name.len == strlen(name) && ascii_casecmp(text_of(h, f->name), name, f->name.len) == 0;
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
    return f && f->value.len == strlen(value) &&
           ascii_casecmp(text_of(h, f->value), value, f->value.len) == 0;
}

bool http_is_token(const char *s, size_t len)
{
    for (size_t i = 0; i < len; i++)
        if (s[i] <= ' ' || s[i] == 127 || strchr("()<>@,;:\\\"/[]?={}", s[i]))
            return false;
    return len > 0;
}

static void trim_value(const struct http *h, struct field *f)
{
    const char *value = text_of(h, f->value);
    while (f->value.len > 0 && (value[f->value.len - 1] == ' ' || value[f->value.len - 1] == '\t'))
        f->value.len--;
}

/* RFC 9112, section 3.2: the value may not name a user, a path or a second host. */
static bool is_host(const struct http *h, const struct field *f)
{
    const char *s = text_of(h, f->value);
    for (uint32_t i = 0; i < f->value.len; i++)
        if (s[i] <= ' ' || s[i] == '/' || s[i] == '@' || s[i] == ',' || s[i] == '?' || s[i] == '#' ||
            s[i] == '\\')
            return false;
    return true;
}

/* Returns the reason for a 400 response, or NULL if the headers are valid. */
static const char *check_fields(struct http *h)
{
    unsigned hosts = 0, encodings = 0;
    for (uint32_t i = 0; i < h->count; i++) {
        struct field *f = &h->fields[i];
        if (f->name.len == 0 || memchr(text_of(h, f->name), ' ', f->name.len))
            return "a header name contains an invalid character";

        trim_value(h, f);
        if (is_named(h, f, "host") && (hosts++ || !is_host(h, f)))
            return "the Host header is repeated or invalid";
        encodings += is_named(h, f, "transfer-encoding");
    }

    if (h->parser.http_minor > 0 && hosts == 0)
        return "the Host header is missing";

    if (encodings == 0)
        return NULL;
    if (encodings > 1 || h->parser.http_minor == 0 || !h->is_chunked ||
        !has_value(h, "transfer-encoding", "chunked"))
        return "the only supported Transfer-Encoding is chunked, which requires HTTP/1.1";
    return find(h, "content-length") ? "a request cannot have both Content-Length and Transfer-Encoding"
                                     : NULL;
}

/* True if a bare CR or LF precedes the request line. llhttp enforces CRLF everywhere else, but skips any CR
 * and LF in that position. A proxy may interpret a bare CR or LF differently, which would allow request
 * smuggling (RFC 9112, sections 2.2 and 11.2). */
static bool begins_with_bare_line_end(const struct http *h)
{
    const uint8_t *at = h->data;
    while (at[0] == '\r' && at[1] == '\n')
        at += 2;
    return *at == '\r' || *at == '\n';
}

/* Validates the request once all headers have arrived. The version is checked here because llhttp also
 * accepts RTSP and other versions of HTTP. */
static void check_head(struct http *h, const struct serve_options *o)
{
    static const char version[] = " HTTP/1.";
    size_t at = h->target.at + h->target.len;
    bool is_http =
        at + sizeof version <= h->head_len && memcmp(h->data + at, version, sizeof version - 1) == 0;
    const char *wrong = is_http ? check_fields(h) : "only HTTP/1.1 and HTTP/1.0 are supported";

    if (begins_with_bare_line_end(h))
        refuse(h, HTTP_STATUS_BAD_REQUEST, "a line in the request does not end with CRLF");
    else if (wrong)
        refuse(h, HTTP_STATUS_BAD_REQUEST, wrong);
    else if (h->parser.method == HTTP_CONNECT) /* the bytes after a CONNECT are not HTTP */
        refuse(h, HTTP_STATUS_NOT_IMPLEMENTED, "the CONNECT method is not supported");
    else if (h->content_length > o->max_message_bytes)
        h->is_large = true;
}

/* --- the message --- */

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
        if (c == '%' && len - i > 2 && ascii_hex_byte(s + i + 1) >= 0) {
            c = (char)ascii_hex_byte(s + i + 1);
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

/* Skips the scheme and host of an absolute URL ("http://host/path"), which proxies and some clients send. */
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
    if (t->query_len > 0) {
        build_key(b, "raw_query");
        build_string(b, t->query, t->query_len);
    }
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
           ascii_casecmp(text_of(h, a->name), text_of(h, b->name), a->name.len) == 0;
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

    /* The values of a repeated header are joined into one list. */
    for (uint32_t n = i + 1; n < h->count && !err; n++) {
        const struct field *more = &h->fields[n];
        if (!same_name(h, more, f))
            continue;

        if (all.len == 0)
            err = buf_append(&all, text_of(h, f->value), f->value.len);
        if (!err)
            err = buf_append(&all, is_named(h, f, "cookie") ? "; " : ", ", 2);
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

/* application/json, or a type with the suffix +json (RFC 6839). Parameters are ignored. */
static bool is_json(const struct http *h)
{
    const struct field *f = find(h, "content-type");
    const char *type = f ? text_of(h, f->value) : "";
    size_t len = 0;
    while (f && len < f->value.len && type[len] != ';' && type[len] > ' ')
        len++;

    return (len == 16 && ascii_casecmp(type, "application/json", 16) == 0) ||
           (len > 5 && ascii_casecmp(type + len - 5, "+json", 5) == 0);
}

bool http_is_encoded(const char *codings, size_t len)
{
    for (const char *at = codings, *end = at + len; at < end; at++) {
        const char *word = at;
        while (at < end && *at != ',' && *at != ' ' && *at != '\t')
            at++;
        size_t word_len = (size_t)(at - word);
        if (word_len > 0 &&
            (word_len != strlen("identity") || ascii_casecmp(word, "identity", word_len) != 0))
            return true;
    }
    return false;
}

static bool has_encoded_body(const struct http *h)
{
    for (const struct field *f = h->fields; f < h->fields + h->count; f++)
        if (is_named(h, f, "content-encoding") && http_is_encoded(text_of(h, f->value), f->value.len))
            return true;
    return false;
}

static void build_refusal(struct build *b, int status, const char *why, struct parsed *out)
{
    char line[sizeof out->why + 1];
    snprintf(line, sizeof line, "%s\n", why);
    out->is_reply = true;
    reply_build(b, REPLY_RESPONSE, 2);
    build_kint(b, "status", status);
    build_kstring(b, "body", line);
}

static void build_message(struct build *b, const struct http *h, struct parsed *out)
{
    bool chunked = h->is_chunked;
    const char *body = chunked ? (const char *)h->chunks.data : text_of(h, h->body);
    size_t len = h->is_upload ? 0 : chunked ? h->chunks.len : h->body.len, at, begin = b->buf->len;
    const char *why;
    bool json = len > 0 && !h->skips_json && is_json(h);

    struct target target = split_target(text_of(h, h->target), h->target.len);
    build_map(b, 5u + json + target.is_escaped + (target.query_len > 0) + h->is_upload);
    if (h->is_upload)
        build_kbool(b, "has_unread_body", true);
    build_kstring(b, "method", llhttp_method_name(h->parser.method));
    build_target(b, &target);
    build_headers(b, h);
    build_key(b, "body");
    build_string(b, body, len);
    if (!json)
        return;

    build_key(b, "json");
    int err = json_read(b, body, len, JSON_OMIT_NULLS, &why, &at);
    if (!err)
        return;

    /* Discard the partly built request, and build an error response in its place. */
    b->buf->len = begin;
    b->err = 0;
    if (err == ERR_TOOLARGE && why) {
        build_refusal(b, HTTP_STATUS_PAYLOAD_TOO_LARGE, why, out);
        return;
    }
    /* The header alone is no reason to refuse, because some clients put their character set into it. */
    if (has_encoded_body(h)) {
        build_refusal(b, HTTP_STATUS_UNSUPPORTED_MEDIA_TYPE,
                      "the body is not JSON, and the server decodes no Content-Encoding", out);
        return;
    }
    snprintf(out->why, sizeof out->why, "invalid JSON in the request body at byte %zu: %s", at + 1,
             why ? why : "the value is too large");
    build_refusal(b, HTTP_STATUS_BAD_REQUEST, out->why, out);
}

/* --- reading --- */

size_t http_buffered(const struct http *h)
{
    return h ? h->chunks.len : 0;
}

void http_free(struct http *h)
{
    if (h)
        buf_fini(&h->chunks);
    mem_free(h);
}

static void init(struct http *h)
{
    memset(h, 0, offsetof(struct http, fields));
    llhttp_init(&h->parser, HTTP_REQUEST, &callbacks);
}

static void refuse_as_parser(struct http *h, llhttp_errno_t failure, size_t len)
{
    const uint8_t *space = memchr(h->data, ' ', len);
    if (failure == HPE_INVALID_METHOD &&
        http_is_token((const char *)h->data, space ? (size_t)(space - h->data) : len))
        refuse(h, HTTP_STATUS_NOT_IMPLEMENTED, "unknown request method");
    else if (failure == HPE_INVALID_URL)
        refuse(h, HTTP_STATUS_BAD_REQUEST,
               "the URL is malformed or contains a character that must be percent-encoded");
    else
        refuse(h, HTTP_STATUS_BAD_REQUEST, llhttp_get_error_reason(&h->parser));
}

/* Returns the length of a request's head, which must be complete. The search for the empty line that ends the
 * head begins in the request line, because other empty lines may precede the request line. */
static size_t measure_head(const struct http *h)
{
    const uint8_t *end = memmem(h->data + h->target.at, h->parsed - h->target.at, "\r\n\r\n", 4);
    return end ? (size_t)(end - h->data) + 4 : h->parsed;
}

/* Continues where the last read ended. */
static void parse(struct http *h, const struct serve_options *o, const uint8_t *data, size_t len)
{
    bool had_head = h->has_head;
    h->data = data;
    h->parser.data = h;

    llhttp_errno_t failure = llhttp_execute(&h->parser, (const char *)data + h->parsed, len - h->parsed);
    if (failure != HPE_OK && !h->complete) {
        refuse_as_parser(h, failure, len);
        return;
    }

    h->parsed = h->complete ? (size_t)((const uint8_t *)llhttp_get_error_pos(&h->parser) - data) : len;
    if (h->has_head && !had_head)
        h->head_len = measure_head(h);

    if (h->target.len > HEAD_BYTES)
        refuse(h, HTTP_STATUS_URI_TOO_LONG, "the request line is longer than 16 KiB");
    else if ((h->head_len ? h->head_len : h->parsed) > HEAD_BYTES)
        refuse(h, HTTP_STATUS_REQUEST_HEADER_FIELDS_TOO_LARGE, "the request headers exceed 16 KiB");
    else if (h->has_head && !had_head)
        check_head(h, o);

    /* The raw size is limited too, because chunk headers can be much larger than the chunks' data. */
    if (h->chunks.len > o->max_message_bytes || h->parsed > HEAD_BYTES + 2 * o->max_message_bytes)
        h->is_large = true;
}

/* True if the line's comma-separated list contains the word. */
static bool has_token(const struct http *h, const struct field *f, const char *word)
{
    const char *s = text_of(h, f->value), *end = s + f->value.len;
    while (s < end) {
        const char *comma = memchr(s, ',', (size_t)(end - s));
        const char *stop = comma ? comma : end;

        /* Spaces and tabs may surround an element (RFC 9110, 5.6.1). */
        while (s < stop && (*s == ' ' || *s == '\t'))
            s++;
        while (s < stop && (stop[-1] == ' ' || stop[-1] == '\t'))
            stop--;

        if ((size_t)(stop - s) == strlen(word) && ascii_casecmp(s, word, strlen(word)) == 0)
            return true;
        s = comma ? comma + 1 : end;
    }
    return false;
}

/* The lines of a repeated header form one list (RFC 9110, 5.3). */
static bool header_has_token(const struct http *h, const char *name, const char *word)
{
    for (const struct field *f = h->fields; f < h->fields + h->count; f++)
        if (is_named(h, f, name) && has_token(h, f, word))
            return true;
    return false;
}

static struct str value_of(const struct http *h, const char *name)
{
    const struct field *f = find(h, name);
    return f ? (struct str){text_of(h, f->value), f->value.len} : (struct str){0};
}

static struct websocket *find_upgrade(const struct http *h)
{
    const struct field *key = find(h, "sec-websocket-key");
    bool is_requested = h->parser.method == HTTP_GET && h->parser.http_minor > 0 &&
                        header_has_token(h, "upgrade", "websocket") &&
                        header_has_token(h, "connection", "upgrade") &&
                        has_value(h, "sec-websocket-version", "13");
    if (!is_requested || !key || key->value.len != KEY_TEXT)
        return NULL;

    struct origin_headers headers = {value_of(h, "origin"), value_of(h, "host"),
                                     value_of(h, "x-forwarded-host"), value_of(h, "forwarded")};
    struct websocket *upgrade = websocket_new(text_of(h, key->value), KEY_TEXT);
    if (upgrade)
        upgrade->is_foreign = origin_is_foreign(&headers);
    return upgrade;
}

/* Several `tracestate` headers form one list, but `traceparent` must occur once (W3C Trace Context, 3.3.1). */
static struct trace *find_parent(const struct http *h)
{
    const struct field *parent = find(h, "traceparent");
    if (!parent)
        return NULL;

    struct buf state;
    unsigned parents = 0;
    int err = 0;
    buf_init(&state);
    for (const struct field *f = h->fields; f < h->fields + h->count && !err; f++) {
        parents += is_named(h, f, "traceparent");
        if (is_named(h, f, "tracestate"))
            err = buf_printf(&state, "%.*s,", (int)f->value.len, text_of(h, f->value));
    }

    struct trace *trace = NULL;
    if (parents == 1 && !err)
        trace =
            trace_from_headers(text_of(h, parent->value), parent->value.len, (char *)state.data, state.len);
    buf_fini(&state);
    return trace;
}

static void finish(struct http *h, struct build *value, struct parsed *out, struct websocket **upgrade)
{
    out->used = h->parsed;
    out->flags = (h->keeps_alive ? 0u : PARSED_LAST) | (h->parser.method == HTTP_HEAD ? PARSED_HEAD : 0u) |
                 (h->parser.http_minor == 0 ? PARSED_OLD : 0u);
    out->method = llhttp_method_name(h->parser.method);
    out->parent = find_parent(h);

    build_message(value, h, out);
    *upgrade = out->is_reply || h->is_upload || !h->parser.upgrade ? NULL : find_upgrade(h);
    out->flags |= *upgrade ? PARSED_UPGRADE : 0u;
}

/* Saves the state of an incomplete request until the next read. Returns false if out of memory. */
static bool save_state(struct http **request, const struct http *h)
{
    if (!*request)
        *request = mem_alloc(sizeof **request);
    if (!*request)
        return false;

    if (*request != h)
        memcpy(*request, h, offsetof(struct http, fields) + h->count * sizeof h->fields[0]);
    return true;
}

/* An HTTP/1.0 client would take the interim response for the final one (RFC 9110, 10.1.1). */
static bool expects_continue(const struct http *h)
{
    return h->has_head && !h->sent_continue && h->parser.http_minor > 0 &&
           has_value(h, "expect", "100-continue");
}

/* Saves a request until its handler has started. Returns false if out of memory. */
static bool hold_back(struct http **request, struct http *h, struct parsed *out)
{
    h->awaits_handler = true;
    if (!save_state(request, h))
        return false;

    trace_unref(out->parent);
    *out = (struct parsed){0};
    return true;
}

bool http_awaits_handler(const struct http *h)
{
    return h->awaits_handler;
}

/* --- uploads --- */

/* Builds the message for an upload's head, and keeps the part of the body that has arrived. Returns false if
 * out of memory. */
static bool begin_upload(struct http **request, struct http *h, struct build *value, struct parsed *out,
                         struct websocket **upgrade)
{
    if (!h->is_chunked && buf_append(&h->chunks, text_of(h, h->body), h->body.len))
        return false;
    if (!save_state(request, h))
        return false;

    h = *request;
    h->is_upload = true;
    h->sent_continue = h->chunks.len > 0 || !expects_continue(h);
    finish(h, value, out, upgrade);
    return true;
}

enum http_upload http_upload_state(const struct http *h)
{
    if (!h->is_upload)
        return UPLOAD_NONE;
    return h->wrong ? UPLOAD_MALFORMED : h->complete ? UPLOAD_COMPLETE : UPLOAD_ARRIVING;
}

size_t http_upload_feed(struct http *h, const uint8_t *data, size_t len)
{
    ASSERT(http_upload_state(h) == UPLOAD_ARRIVING);
    h->data = data;
    h->parser.data = h;
    llhttp_errno_t failure = llhttp_execute(&h->parser, (const char *)data, len);

    if (failure != HPE_OK && !h->complete)
        refuse(h, HTTP_STATUS_BAD_REQUEST, "the request body is malformed");
    return h->complete ? (size_t)((const uint8_t *)llhttp_get_error_pos(&h->parser) - data) : len;
}

struct buf *http_upload_bytes(struct http *h)
{
    return &h->chunks;
}

const char *http_take_continue(struct http *h)
{
    bool is_due = !h->sent_continue;
    h->sent_continue = true;
    return is_due ? go_on : NULL;
}

/* --- requests --- */

bool http_read(struct http **request, const struct serve_options *o, unsigned handler, const uint8_t *data,
               size_t len, struct build *value, struct parsed *out, struct websocket **upgrade)
{
    /* The state stays on the stack unless the request needs more than one read. */
    struct http fresh, *h = *request ? *request : &fresh;
    if (h != &fresh && h->parsed == len && !h->awaits_handler)
        return false; /* no new bytes have arrived */

    if (h == &fresh)
        init(h);
    h->skips_json = handler & HTTP_DECODES_JSON;
    if (h->awaits_handler)
        h->data = data;
    else
        parse(h, o, data, len);
    h->awaits_handler = false;

    if (h->is_large && !h->wrong) {
        if (handler & HTTP_TAKES_UPLOADS && begin_upload(request, h, value, out, upgrade))
            return true;
        if (handler & HTTP_IS_STARTING && hold_back(request, h, out))
            return false;

        if (handler & (HTTP_TAKES_UPLOADS | HTTP_IS_STARTING))
            refuse(h, HTTP_STATUS_SERVICE_UNAVAILABLE, "out of memory");
        else
            refuse(h, HTTP_STATUS_PAYLOAD_TOO_LARGE, HTTP_BODY_TOO_LARGE);
    }

    if (!h->wrong && !h->complete) {
        bool waits = h->parsed == len && expects_continue(h);
        h->sent_continue |= waits;
        out->interim = waits ? go_on : NULL;
        out->interim_len = sizeof go_on - 1;
        if (save_state(request, h))
            return false;
        refuse(h, HTTP_STATUS_SERVICE_UNAVAILABLE, "out of memory");
    }

    if (h->wrong) {
        out->used = len;
        out->flags = PARSED_LAST;
        bool is_limit = h->status == HTTP_STATUS_PAYLOAD_TOO_LARGE || h->status == HTTP_STATUS_URI_TOO_LONG ||
                        h->status == HTTP_STATUS_REQUEST_HEADER_FIELDS_TOO_LARGE;
        out->limit = is_limit ? h->wrong : NULL;
        build_refusal(value, h->status, h->wrong, out);
    } else {
        finish(h, value, out, upgrade);
        /* Invalid JSON is a valid file for an upload route. */
        if (handler & HTTP_IS_STARTING && out->is_reply && hold_back(request, h, out))
            return false;
    }

    if (h == &fresh)
        buf_fini(&h->chunks);
    else
        http_free(h);
    *request = NULL;
    return true;
}
