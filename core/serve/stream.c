#include "serve/stream.h"

#include <stdio.h>
#include <string.h>
#include "base/assert.h"
#include "base/err.h"
#include "serve/http.h"
#include "serve/websocket.h"
#include "term/json.h"
#include "term/read.h"

#define LENGTH_BYTES 4u

/* --- reading --- */

static bool refuse(struct parsed *out, size_t used, int err, unsigned flags, const char *why)
{
    out->used = used;
    out->err = err;
    out->flags = flags;
    snprintf(out->why, sizeof out->why, "%s", why);
    return true;
}

static bool refuse_length(struct parsed *out, size_t len)
{
    out->limit = "the message exceeds max_message_bytes";
    return refuse(out, len, ERR_TOOLARGE, PARSED_LAST, out->limit);
}

static bool is_blank(const uint8_t *data, size_t len)
{
    for (size_t i = 0; i < len; i++)
        if (data[i] != ' ' && data[i] != '\t')
            return false;
    return true;
}

static bool read_json(const uint8_t *line, size_t len, struct build *value, struct parsed *out)
{
    const char *why;
    size_t at, begin = value->buf->len;
    int err = json_read(value, (const char *)line, len, JSON_KEEP_NULLS, &why, &at);
    if (!err)
        return true;

    value->buf->len = begin;
    value->err = 0;
    if (err == ERR_TOOLARGE && why) {
        out->limit = why;
        return refuse(out, out->used, err, PARSED_LAST, why);
    }

    out->err = err;
    snprintf(out->why, sizeof out->why, "invalid JSON at column %zu: %s", at + 1,
             why ? why : "the value is too large");
    return true;
}

static bool read_line(struct stream *f, const struct serve_options *o, const uint8_t *data, size_t len,
                      struct build *value, struct parsed *out)
{
    const uint8_t *end = memchr(data + f->scanned, '\n', len - f->scanned);
    size_t line = end ? (size_t)(end - data) : len;
    f->scanned = end ? 0 : len;
    if (line > o->max_message_bytes)
        return refuse_length(out, len);
    if (!end)
        return false;

    out->used = line + 1;
    if (line > 0 && data[line - 1] == '\r')
        line--;

    /* Blank lines are common when a person types the input. */
    out->empty = o->framing == FRAMING_JSON && is_blank(data, line);
    if (out->empty)
        return true;

    if (o->framing == FRAMING_JSON)
        return read_json(data, line, value, out);
    build_string(value, (const char *)data, line);
    return true;
}

static bool read_length(const struct serve_options *o, const uint8_t *data, size_t len, struct build *value,
                        struct parsed *out)
{
    if (len < LENGTH_BYTES)
        return false;

    size_t body = (size_t)data[0] << 24 | (size_t)data[1] << 16 | (size_t)data[2] << 8 | data[3];
    if (body > o->max_message_bytes)
        return refuse_length(out, len);
    if (len - LENGTH_BYTES < body)
        return false;

    build_string(value, (const char *)data + LENGTH_BYTES, body);
    out->used = LENGTH_BYTES + body;
    return true;
}

bool stream_read(struct stream *f, const struct serve_options *o, const uint8_t *data, size_t len,
                 struct build *value, struct parsed *out)
{
    out->flags = 0;
    out->err = 0;
    out->empty = false;
    out->is_reply = false;
    out->limit = NULL;
    out->interim = NULL;
    out->method = NULL;
    out->parent = NULL;

    switch (o->framing) {
    case FRAMING_LINES:
    case FRAMING_JSON:
        return read_line(f, o, data, len, value, out);
    case FRAMING_LENGTH:
        return read_length(o, data, len, value, out);
    case FRAMING_HTTP:
        if (f->websocket) /* nothing is read until the upgrade is accepted or refused */
            return f->websocket->open && websocket_read(f->websocket, o, data, len, value, out);
        return http_read(&f->http, o, f->handler, data, len, value, out, &f->websocket);
    default:
        build_string(value, (const char *)data, len);
        out->used = len;
        return true;
    }
}

/* --- writing --- */

static bool is_nil(const uint8_t *value, size_t len)
{
    return len == 0 || (len == 1 && value[0] == 0xc0);
}

/* Writes a string unchanged, and any other value as JSON. */
static int write_text(struct buf *out, const uint8_t *value, size_t len)
{
    struct read r;
    const char *s;
    size_t n;
    read_init(&r, value, len);
    return read_string(&r, &s, &n) ? json_write(out, value, len) : buf_append(out, s, n);
}

static int write_value(const struct serve_options *o, const uint8_t *value, size_t len, struct buf *out)
{
    size_t head = out->len;
    if (is_nil(value, len))
        return 0;

    if (o->framing == FRAMING_LENGTH) {
        /* The length is filled in after the body has been written. */
        int err = buf_append_u32(out, 0);
        err = err ? err : write_text(out, value, len);
        size_t body = out->len - head - LENGTH_BYTES;
        if (err) /* the client must not get a length without its body */
            out->len = head;
        if (!err && body > UINT32_MAX)
            return ERR_TOOLARGE;
        for (size_t i = 0; !err && i < LENGTH_BYTES; i++)
            out->data[head + i] = (uint8_t)(body >> 8 * (LENGTH_BYTES - 1 - i));
        return err;
    }

    int err = o->framing == FRAMING_JSON ? json_write(out, value, len) : write_text(out, value, len);
    return err || o->framing == FRAMING_RAW ? err : buf_append_u8(out, '\n');
}

static bool has_code(const struct msg *reply, int err)
{
    const char *code;
    size_t len;
    return read_find_string(reply->data, reply->len, "code", &code, &len) && len == strlen(err_name(err)) &&
           memcmp(code, err_name(err), len) == 0;
}

/* An unhandled message gets no reply, and invalid JSON gets an error reply. Any other failure closes the
 * connection, because the handler has exited or is overloaded. */
static int write_failure(const struct serve_options *o, const struct msg *reply, struct buf *out, bool *last)
{
    if (has_code(reply, ERR_UNHANDLED))
        return 0;

    const char *why;
    size_t len;
    bool is_reported = o->framing == FRAMING_JSON && !has_code(reply, ERR_CALLFAILED) &&
                       read_find_string(reply->data, reply->len, "message", &why, &len);
    *last = *last || !(has_code(reply, ERR_FORMAT) || has_code(reply, ERR_TOODEEP));
    if (!is_reported)
        return 0;

    struct build b = BUILD_EMPTY;
    build_map(&b, 1);
    build_key(&b, "error");
    build_string(&b, why, len);
    int err = build_done(&b);
    err = err ? err : write_value(o, b.buf->data, b.buf->len, out);
    build_fini(&b);
    return err;
}

static bool is_websocket_open(const struct stream *s)
{
    return s->websocket && s->websocket->open;
}

bool stream_has_fragments(const struct stream *s)
{
    return s->websocket && s->websocket->begun;
}

bool stream_waits(const struct stream *s)
{
    return s->websocket && !s->websocket->open;
}

bool stream_can_announce_close(const struct stream *s, const struct serve_options *o)
{
    return o->framing == FRAMING_HTTP && !s->websocket;
}

bool stream_can_push(const struct stream *s, const struct serve_options *o)
{
    return o->framing != FRAMING_HTTP || is_websocket_open(s) || s->body.framing != BODY_NONE;
}

int stream_push(struct stream *s, const struct serve_options *o, const uint8_t *value, size_t len,
                struct buf *out, struct written *written)
{
    struct reply a;
    ASSERT(stream_can_push(s, o));
    if (o->framing != FRAMING_HTTP)
        return write_value(o, value, len, out);

    reply_read(value, len, &a);
    if (is_websocket_open(s))
        return websocket_push(s->websocket, &a, false, out, written);
    if (a.kind != REPLY_CLOSE)
        return response_push(&s->body, &a, out, written);

    written->last = true;
    return response_end(&s->body, true, out);
}

static int write_response(struct stream *s, const struct serve_options *o, const struct msg *reply,
                          unsigned flags, uint64_t now_s, struct buf *out, struct written *written)
{
    /* The host's own listeners keep a connection only if it becomes a WebSocket. */
    if (o->internal)
        flags |= PARSED_LAST;

    struct response_to to = {flags, flags & PARSED_UPGRADE ? s->websocket : NULL, now_s};
    int err = response_write(reply, &to, &s->body, out, written);
    if (to.upgrade && !to.upgrade->open) { /* the upgrade was refused, so HTTP continues */
        websocket_free(to.upgrade);
        s->websocket = NULL;
    }
    return err;
}

static int write_message(struct stream *s, const struct msg *reply, unsigned flags, struct buf *out,
                         struct written *written)
{
    struct reply a;
    if (reply->flags & MSG_FAILED) {
        written->last |= !has_code(reply, ERR_UNHANDLED);
        return 0;
    }

    reply_read(reply->data, reply->len, &a);
    return websocket_push(s->websocket, &a, flags & PARSED_BINARY, out, written);
}

int stream_write(struct stream *s, const struct serve_options *o, const struct msg *reply, unsigned flags,
                 uint64_t now_s, struct buf *out, struct written *written)
{
    if (s->body.framing != BODY_NONE) /* requests pipelined after a streamed response get no reply */
        return 0;

    written->last = flags & PARSED_LAST;
    if (is_websocket_open(s))
        return write_message(s, reply, flags, out, written);
    if (o->framing == FRAMING_HTTP)
        return write_response(s, o, reply, flags, now_s, out, written);
    return reply->flags & MSG_FAILED ? write_failure(o, reply, out, &written->last)
                                     : write_value(o, reply->data, reply->len, out);
}

bool stream_ping(struct stream *s, struct buf *out)
{
    return is_websocket_open(s) && websocket_ping(out) == 0;
}

int stream_end(struct stream *s, enum stream_ending why, struct buf *out)
{
    static const uint16_t codes[] = {
        [ENDING_AWAY] = CLOSE_GOING_AWAY, [ENDING_NORMAL] = CLOSE_NORMAL, [ENDING_FAILED] = CLOSE_FAILED};
    if (is_websocket_open(s))
        return websocket_close(s->websocket, codes[why], out);
    return response_end(&s->body, why == ENDING_NORMAL || (why == ENDING_AWAY && s->body.is_events), out);
}

size_t stream_buffered(const struct stream *s)
{
    return s->websocket ? s->websocket->message.len : http_buffered(s->http);
}

void stream_drop_input(struct stream *s)
{
    if (s->http && http_upload_state(s->http) != UPLOAD_NONE) /* its request has been accepted */
        return;

    http_free(s->http);
    s->http = NULL;
    if (s->websocket)
        buf_fini(&s->websocket->message);
}

void stream_fini(struct stream *s)
{
    http_free(s->http);
    websocket_free(s->websocket);
    *s = (struct stream){0};
}
