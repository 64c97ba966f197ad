#include "serve/response.h"

#include <stdio.h>
#include <string.h>
#include <time.h>
#include "base/ascii.h"
#include "base/assert.h"
#include "base/decimal.h"
#include "base/err.h"
#include "serve/parsed.h"
#include "serve/http.h"
#include "serve/websocket.h"
#include "term/json.h"

#define NO_LENGTH UINT64_MAX

/* Facts from the behaviour's own headers that affect the rest of the response. */
struct given {
    uint64_t length; /* the Content-Length, or NO_LENGTH */
    bool has_type, is_events, is_encoded, closes, has_date, has_upgrade, has_websocket_version;
};

/* --- the behaviour's headers --- */

static bool is_one_line(const char *s, size_t len)
{
    return !memchr(s, '\r', len) && !memchr(s, '\n', len) && !memchr(s, '\0', len);
}

static bool name_equals(const struct value *name, const char *other)
{
    return name->as.str.len == strlen(other) &&
           ascii_casecmp(name->as.str.bytes, other, name->as.str.len) == 0;
}

static int write_header_number(struct buf *out, struct read *r)
{
    char text[DECIMAL_SIZE];
    const uint8_t *at = r->at;
    struct value v;
    if (read_next(r, &v) || (v.type != TERM_FLOAT && v.type != TERM_INT && v.type != TERM_UINT))
        return ERR_ARGUMENT;

    if (v.type == TERM_FLOAT)
        return buf_append(out, text, decimal_format(text, v.as.number));
    return json_write(out, at, (size_t)(r->at - at));
}

/* Writes one header line. The value must be a string or a number. */
static int write_header(struct buf *out, const struct value *name, struct read *r)
{
    const char *s;
    size_t len;
    int err = buf_append(out, name->as.str.bytes, name->as.str.len);
    err = err ? err : buf_append(out, ": ", 2);

    if (!err && read_string(r, &s, &len)) {
        err = write_header_number(out, r);
    } else if (!err) {
        err = is_one_line(s, len) ? buf_append(out, s, len) : ERR_ARGUMENT;
    }

    return err ? err : buf_append(out, "\r\n", 2);
}

static bool begins_with(struct read value, const char *text)
{
    const char *s;
    size_t len;
    return read_string(&value, &s, &len) == 0 && len >= strlen(text) &&
           ascii_casecmp(s, text, strlen(text)) == 0;
}

/* Accepts an integer or a string of digits. */
static int read_length(struct read value, uint64_t *out)
{
    const char *s;
    size_t len;
    int64_t number = 0;
    if (read_int(&value, &number) == 0) {
        *out = (uint64_t)number;
        return number < 0 ? ERR_ARGUMENT : 0;
    }

    /* Up to 18 digits cannot overflow an int64_t. */
    if (read_string(&value, &s, &len) || len == 0 || len > 18)
        return ERR_ARGUMENT;
    for (size_t i = 0; i < len; i++) {
        if (s[i] < '0' || s[i] > '9')
            return ERR_ARGUMENT;
        number = number * 10 + (s[i] - '0');
    }

    *out = (uint64_t)number;
    return 0;
}

/* The headers that frame the message are not copied: the server writes them itself. */
static int write_headers(struct buf *out, const struct reply *a, struct given *given)
{
    struct read r = a->headers;
    int err = 0;
    for (uint32_t i = 0; i < a->header_count && !err; i++) {
        struct value name;
        if (read_next(&r, &name) || name.type != TERM_STRING ||
            !http_is_token(name.as.str.bytes, name.as.str.len))
            return ERR_ARGUMENT;

        if (name_equals(&name, "content-type")) {
            given->has_type = true;
            given->is_events = begins_with(r, "text/event-stream");
        }
        given->is_encoded |= name_equals(&name, "content-encoding");
        given->has_upgrade |= name_equals(&name, "upgrade");
        given->has_websocket_version |= name_equals(&name, "sec-websocket-version");

        if (name_equals(&name, "content-length") || name_equals(&name, "transfer-encoding") ||
            name_equals(&name, "connection")) {
            given->closes |= name_equals(&name, "connection") && begins_with(r, "close");
            err = name_equals(&name, "content-length") ? read_length(r, &given->length) : 0;
            (void)read_skip(&r, NULL, NULL);
            continue;
        }

        uint32_t times = 1;
        (void)read_array(&r, &times); /* a list repeats the header, as Set-Cookie needs */
        bool is_date = name_equals(&name, "date");
        while (!err && times-- > 0) {
            /* A response has only one date (RFC 9110, 5.3), so any further one is dropped. */
            err = is_date && given->has_date ? read_skip(&r, NULL, NULL) : write_header(out, &name, &r);
            given->has_date |= is_date;
        }
    }
    return err;
}

/* --- the server's own lines --- */

/* Fills the digits into a fixed header line. With printf, formatting these lines would take longer than the
 * rest of the response. */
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

/* Returns the reason phrase from RFC 9110, section 15, or RFC 6585. For other statuses the phrase is empty,
 * which RFC 9112, section 4, allows. */
static const char *reason_phrase(int64_t status)
{
    static const struct {
        uint16_t status;
        const char *text;
    } phrases[] = {
        {200, "OK"},
        {201, "Created"},
        {202, "Accepted"},
        {204, "No Content"},
        {205, "Reset Content"},
        {206, "Partial Content"},
        {301, "Moved Permanently"},
        {302, "Found"},
        {303, "See Other"},
        {304, "Not Modified"},
        {307, "Temporary Redirect"},
        {308, "Permanent Redirect"},
        {400, "Bad Request"},
        {401, "Unauthorized"},
        {402, "Payment Required"},
        {403, "Forbidden"},
        {404, "Not Found"},
        {405, "Method Not Allowed"},
        {406, "Not Acceptable"},
        {408, "Request Timeout"},
        {409, "Conflict"},
        {410, "Gone"},
        {411, "Length Required"},
        {412, "Precondition Failed"},
        {413, "Content Too Large"},
        {414, "URI Too Long"},
        {415, "Unsupported Media Type"},
        {416, "Range Not Satisfiable"},
        {422, "Unprocessable Content"},
        {426, "Upgrade Required"},
        {428, "Precondition Required"},
        {429, "Too Many Requests"},
        {431, "Request Header Fields Too Large"},
        {500, "Internal Server Error"},
        {501, "Not Implemented"},
        {502, "Bad Gateway"},
        {503, "Service Unavailable"},
        {504, "Gateway Timeout"},
    };

    for (size_t i = 0; i < sizeof phrases / sizeof phrases[0]; i++)
        if (phrases[i].status == status)
            return phrases[i].text;
    return "";
}

static int write_status(struct buf *out, int64_t status)
{
    char line[] = "HTTP/1.1 000 ";
    put_digits(line + 9, 3, (size_t)status);
    return write_line(out, line, reason_phrase(status));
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

/* Finds the bytes of a body. A string stays in the reply, and any other value is written into `json`. */
static int body_text(const struct reply *a, struct buf *json, const char **s, size_t *len)
{
    if (reply_string(a, s, len))
        return 0;

    int err = reply_write_body(a, json);
    *s = (const char *)json->data;
    *len = json->len;
    return err;
}

/* --- streamed bodies --- */

static int write_chunk(const struct body *body, const char *s, size_t len, struct buf *out)
{
    int err = body->framing == BODY_CHUNKED ? buf_printf(out, "%zx\r\n", len) : 0;
    err = err ? err : buf_append(out, s, len);
    return err || body->framing != BODY_CHUNKED ? err : buf_append(out, "\r\n", 2);
}

int response_heartbeat(const struct body *body, struct buf *out)
{
    ASSERT(body->takes_comments);
    return body->is_mid_line ? 0 : write_chunk(body, ":\n", 2, out);
}

int response_push(struct body *body, const struct reply *chunk, struct buf *out, struct written *written)
{
    struct buf text;
    const char *s;
    size_t len;
    buf_init(&text);

    int err = body_text(chunk, &text, &s, &len);
    if (!err && body->framing == BODY_SIZED && len > body->left)
        err = ERR_TOOLARGE;
    if (!err && len > 0) { /* an empty chunk would end the body */
        err = write_chunk(body, s, len, out);
        body->is_mid_line = s[len - 1] != '\n';
    }
    if (!err && body->framing == BODY_SIZED) {
        body->left -= len;
        written->last |= body->left == 0;
    }

    buf_fini(&text);
    return err;
}

int response_end(struct body *body, bool complete, struct buf *out)
{
    bool terminates = body->framing == BODY_CHUNKED && complete;
    body->framing = BODY_NONE;
    return terminates ? buf_append(out, "0\r\n\r\n", 5) : 0;
}

/* --- responses --- */

static bool has_body(const struct reply *a)
{
    return a->status != 204 && a->status != 205 && a->status != 304;
}

/* A 426 must name the protocol that it requires (RFC 9110, section 15.5.22). Unless the behaviour has named
 * another, that is the one version of WebSocket (RFC 6455, section 4.4). */
static int write_required_upgrade(struct buf *out, const struct given *given)
{
    int err = write_line(out, "Connection: ", "Upgrade");
    if (err || given->has_upgrade)
        return err;

    err = write_line(out, "Upgrade: ", "websocket");
    return err || given->has_websocket_version ? err : write_line(out, "Sec-WebSocket-Version: ", "13");
}

/* Writes the status line and all headers except those that frame the message. */
static int write_head(const struct reply *a, uint64_t now_s, struct buf *out, struct given *given)
{
    const char *s;
    size_t len;
    int err = write_status(out, a->status);
    err = err ? err : write_headers(out, a, given);
    if (!err && !given->has_date)
        err = write_date(out, now_s);
    if (!err && a->status == 426)
        err = write_required_upgrade(out, given);

    if (err || given->has_type || !has_body(a) || (a->body_len == 0 && !a->stream))
        return err;
    bool is_text = a->body_len == 0 || reply_string(a, &s, &len);
    return write_line(out, "Content-Type: ", is_text ? "text/plain; charset=utf-8" : "application/json");
}

static int write_whole(const struct reply *a, const struct response_to *to, struct buf *out,
                       struct written *written)
{
    struct given given = {.length = NO_LENGTH};
    struct buf json;
    const char *text = NULL;
    size_t len = 0;
    bool omits_body = to->flags & PARSED_HEAD || a->kind == REPLY_FILE;
    buf_init(&json);

    int err = has_body(a) ? body_text(a, &json, &text, &len) : 0;
    err = err ? err : write_head(a, to->now_s, out, &given);
    written->last |= given.closes;

    /* A handler for HEAD may state the length that a GET response would have (RFC 9110, section 8.6). */
    if (!err && has_body(a))
        err = write_length(out, omits_body && len == 0 && given.length != NO_LENGTH ? given.length : len);
    if (!err && a->status == 205) /* without a length, a client would wait for a body */
        err = write_length(out, 0);
    if (!err && (written->last || to->flags & PARSED_OLD))
        err = write_line(out, "Connection: ", written->last ? "close" : "keep-alive");
    err = err ? err : buf_append(out, "\r\n", 2);

    if (!err && a->kind == REPLY_FILE && has_body(a) && !(to->flags & PARSED_HEAD))
        written->file_len = given.length;
    if (!err && !omits_body)
        err = json.data ? buf_append(out, text, len) : reply_write_last(text, len, out, written);
    buf_fini(&json);
    return err;
}

static int write_stream(const struct reply *a, const struct response_to *to, struct body *body,
                        struct buf *out, struct written *written)
{
    struct given given = {.length = NO_LENGTH};
    int err = write_head(a, to->now_s, out, &given);

    struct body opened = {.left = given.length, .is_events = given.is_events};
    if (given.length != NO_LENGTH)
        opened.framing = BODY_SIZED;
    else if (to->flags & PARSED_OLD)
        opened.framing = BODY_PLAIN;
    else
        opened.framing = BODY_CHUNKED;
    opened.takes_comments = given.is_events && !given.is_encoded && opened.framing != BODY_SIZED;

    if (!err && opened.framing == BODY_SIZED)
        err = write_length(out, given.length);
    if (!err && opened.framing == BODY_CHUNKED)
        err = write_line(out, "Transfer-Encoding: ", "chunked");
    err = err ? err : write_line(out, "Connection: close", "\r\n");

    written->last = to->flags & PARSED_HEAD;
    if (err || written->last)
        return err;

    err = response_push(&opened, a, out, written);
    if (!err)
        *body = opened;
    return err;
}

/* Writes the response that accepts a WebSocket upgrade. All later output consists of WebSocket frames. */
static int write_upgrade(const struct reply *a, struct websocket *upgrade, struct buf *out,
                         struct written *written)
{
    struct given given = {.length = NO_LENGTH};
    int err = buf_printf(out,
                         "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                         "Sec-WebSocket-Accept: %s\r\n",
                         upgrade->accept);
    err = err ? err : write_headers(out, a, &given);
    err = err ? err : buf_append(out, "\r\n", 2);

    upgrade->open = !err;
    written->last = false; /* PARSED_LAST only ends the HTTP requests */
    return err;
}

/* Writes a response whose body is the reason phrase. The cause of a failure is never sent to the client. */
static int write_plain(int status, const struct response_to *to, struct buf *out, struct written *written)
{
    uint8_t text[32];
    size_t len = (size_t)snprintf((char *)text + 1, sizeof text - 1, "%s\n", reason_phrase(status));
    ASSERT(len < sizeof text - 1);
    text[0] = (uint8_t)(0xa0 | len); /* the term header for a string of up to 31 bytes */

    written->status = status;
    written->last |= status >= 500; /* the handler has exited or is overloaded */
    return write_whole(&(struct reply){.status = status, .body = text, .body_len = len + 1}, to, out,
                       written);
}

static int status_of_failure(const struct msg *reply)
{
    int err = read_error_code(reply->data, reply->len, ERR_ERROR);
    if (err == ERR_UNHANDLED)
        return 404;
    if (err == ERR_TOOLARGE)
        return 413;
    if (err == ERR_OVERLOADED)
        return 503;
    return 500;
}

static int write_any(const struct msg *reply, const struct response_to *to, struct body *body,
                     struct buf *out, struct written *written)
{
    struct reply a;
    if (reply->flags & MSG_FAILED)
        return write_plain(status_of_failure(reply), to, out, written);

    reply_read(reply->data, reply->len, &a);
    if (a.kind == REPLY_DATA && a.body_len == 0)
        return write_plain(404, to, out, written);
    if (a.kind == REPLY_CLOSE || (a.status < 200 && a.status != 101) || a.status > 999)
        return ERR_ARGUMENT;

    if (a.resembles_response)
        written->warning = "a table with a `status` or `headers` field was sent as JSON with status 200; to "
                           "set the status or headers, use dozor.http.response";

    if (a.status == 101 && to->upgrade && to->upgrade->is_foreign) {
        written->warning = "refused a WebSocket from another site's page; if it is yours, call "
                           "dozor.http.allow_origin, or let your proxy forward Host";
        return write_plain(403, to, out, written);
    }

    written->status = (int)a.status;
    if (a.status == 101)
        return to->upgrade ? write_upgrade(&a, to->upgrade, out, written)
                           : write_plain(426, to, out, written);
    return a.stream && has_body(&a) ? write_stream(&a, to, body, out, written)
                                    : write_whole(&a, to, out, written);
}

int response_write(const struct msg *reply, const struct response_to *to, struct body *body, struct buf *out,
                   struct written *written)
{
    size_t begin = out->len;
    written->last = to->flags & PARSED_LAST;

    int err = write_any(reply, to, body, out, written);
    if (err) {
        /* Replace the partly written response. */
        out->len = begin;
        (void)write_plain(500, to, out, written);
    }
    return err;
}
