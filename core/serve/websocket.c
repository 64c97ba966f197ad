#include "serve/websocket.h"

#include <openssl/evp.h>
#include <stdio.h>
#include <string.h>
#include "base/alloc.h"
#include "base/err.h"
#include "base/utf8.h"
#include "term/read.h"

#define CONTROL_BYTES 125u /* maximum payload of a control frame */
#define DIGEST_BYTES  20u

enum opcode { OP_MORE = 0, OP_TEXT = 1, OP_BINARY = 2, OP_CLOSE = 8, OP_PING = 9, OP_PONG = 10 };

struct websocket *websocket_new(const char *key, size_t len)
{
    static const char magic[] = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
    char text[64 + sizeof magic];
    unsigned char digest[EVP_MAX_MD_SIZE];
    struct websocket *w = len <= 64 ? mem_zalloc(1, sizeof *w) : NULL;
    if (!w)
        return NULL;

    /* Compute Sec-WebSocket-Accept (RFC 6455, section 4.2.2). */
    memcpy(text, key, len);
    memcpy(text + len, magic, sizeof magic - 1);
    if (EVP_Digest(text, len + sizeof magic - 1, digest, NULL, EVP_sha1(), NULL) != 1) {
        mem_free(w);
        return NULL;
    }
    EVP_EncodeBlock((unsigned char *)w->accept, digest, DIGEST_BYTES);
    return w;
}

void websocket_free(struct websocket *w)
{
    if (w)
        buf_fini(&w->message);
    mem_free(w);
}

/* --- text --- */

/* Replaces invalid UTF-8 with question marks, because such a text frame makes a browser disconnect. */
static void replace_invalid_utf8(uint8_t *s, size_t len, struct written *written)
{
    for (size_t at = 0; at < len;) {
        size_t n = utf8_len(s + at, len - at);
        if (n == 0) {
            s[at] = '?';
            written->warning = "a WebSocket text message was not valid UTF-8, so the invalid bytes were "
                               "replaced; use dozor.http.binary for binary data";
        }
        at += n;
    }
}

/* --- reading --- */

struct frame_head {
    bool is_last;
    unsigned opcode;
    size_t len; /* size of the header, including the mask */
    uint64_t body;
    const uint8_t *mask;
};

/* Ends the connection with the given close code. */
static bool refuse(struct websocket *w, size_t used, int err, unsigned code, struct parsed *out)
{
    w->code = (uint16_t)code;
    out->used = used;
    out->err = err;
    out->flags = PARSED_LAST;
    out->limit = err == ERR_TOOLARGE ? "the message exceeds max_message_bytes" : NULL;
    snprintf(out->why, sizeof out->why, "the WebSocket was closed with code %u", code);
    return true;
}

/* Returns false if more bytes are needed. */
static bool read_head(const uint8_t *data, size_t len, struct frame_head *h)
{
    if (len < 2)
        return false;

    /* The lengths 126 and 127 mean that the real length follows in 2 or 8 bytes. */
    unsigned wide = 0;
    if ((data[1] & 127) == 126)
        wide = 2;
    else if ((data[1] & 127) == 127)
        wide = 8;

    h->is_last = data[0] >> 7;
    h->opcode = data[0] & 15;
    h->len = 2 + wide + (data[1] >> 7 ? 4 : 0);
    if (len < h->len)
        return false;

    h->body = wide ? 0 : data[1] & 127;
    for (unsigned i = 0; i < wide; i++)
        h->body = h->body << 8 | data[2 + i];
    h->mask = data + 2 + wide;
    return true;
}

/* Validates the frame's header. */
static bool is_valid_head(const struct websocket *w, const uint8_t *data, const struct frame_head *h)
{
    bool masked = data[1] >> 7, extended = data[0] & 0x70;
    if (!masked || extended)
        return false;

    if (h->opcode >= OP_CLOSE)
        return h->opcode <= OP_PONG && h->is_last && h->body <= CONTROL_BYTES;
    return h->opcode <= OP_BINARY && (h->opcode == OP_MORE) == w->begun;
}

static void unmask(uint8_t *data, size_t len, const uint8_t mask[4])
{
    size_t i = 0;
    uint32_t key, word;
    memcpy(&key, mask, sizeof key);
    for (; i + sizeof word <= len; i += sizeof word) { /* the compiler vectorises this loop */
        memcpy(&word, data + i, sizeof word);
        word ^= key;
        memcpy(data + i, &word, sizeof word);
    }

    for (; i < len; i++)
        data[i] ^= mask[i % 4];
}

/* True for the codes that a close frame may carry: those of RFC 6455, section 7.4, and later additions. */
static bool is_close_code(unsigned code)
{
    return (code >= 1000 && code <= 1003) || (code >= 1007 && code <= 1014) || (code >= 3000 && code <= 4999);
}

/* The client's close code is echoed, because a browser reports the code that it receives. */
static bool on_close(struct websocket *w, const uint8_t *body, size_t len, struct parsed *out)
{
    if (len == 0)
        return refuse(w, out->used, ERR_CLOSED, CLOSE_NORMAL, out);

    unsigned code = len >= 2 ? (unsigned)body[0] << 8 | body[1] : 0;
    if (!is_close_code(code))
        return refuse(w, out->used, ERR_FORMAT, CLOSE_PROTOCOL, out);
    if (!utf8_is_valid(body + 2, len - 2))
        return refuse(w, out->used, ERR_FORMAT, CLOSE_NO_TEXT, out);
    return refuse(w, out->used, ERR_CLOSED, code, out);
}

static bool on_control(struct websocket *w, const struct frame_head *h, const uint8_t *masked,
                       struct parsed *out)
{
    uint8_t body[CONTROL_BYTES];
    memcpy(body, masked, h->body);
    unmask(body, h->body, h->mask);

    if (h->opcode == OP_CLOSE)
        return on_close(w, body, h->body, out);
    out->empty = true;
    if (h->opcode == OP_PONG)
        return true;

    /* A ping is answered with a pong that has the same payload. `why` serves as the buffer for that frame. */
    out->why[0] = (char)(0x80 | OP_PONG);
    out->why[1] = (char)h->body;
    memcpy(out->why + 2, body, h->body);
    out->interim = out->why;
    out->interim_len = 2 + h->body;
    return true;
}

/* Only a fragmented message is collected in `w->message`. A message of one frame is copied straight into
 * `value`, and unmasked there. */
static bool on_data(struct websocket *w, const struct frame_head *h, const uint8_t *body, struct build *value,
                    struct parsed *out)
{
    size_t from = w->message.len, len = from + h->body;
    bool is_collected = from > 0 || !h->is_last;
    if (is_collected && buf_append(&w->message, body, h->body))
        return refuse(w, out->used, ERR_NOMEM, CLOSE_FAILED, out);

    w->is_text = h->opcode == OP_MORE ? w->is_text : h->opcode == OP_TEXT;
    w->begun = !h->is_last;
    out->empty = w->begun;
    if (w->begun) {
        if (h->body > 0)
            unmask(w->message.data + from, h->body, h->mask);
        return true;
    }

    if (!w->is_text) {
        out->flags = PARSED_BINARY;
        reply_build(value, REPLY_BINARY, 1);
        build_key(value, "body");
    }
    build_string(value, (const char *)(is_collected ? w->message.data : body), len);
    buf_fini(&w->message);
    if (value->err) /* the caller reports this error */
        return true;

    uint8_t *text = value->buf->data + value->buf->len - len;
    unmask(text + from, h->body, h->mask);
    return !w->is_text || utf8_is_valid(text, len) || refuse(w, out->used, ERR_FORMAT, CLOSE_NO_TEXT, out);
}

bool websocket_read(struct websocket *w, const struct serve_options *o, const uint8_t *data, size_t len,
                    struct build *value, struct parsed *out)
{
    struct frame_head h;
    if (!read_head(data, len, &h))
        return false;

    if (!is_valid_head(w, data, &h))
        return refuse(w, len, ERR_FORMAT, CLOSE_PROTOCOL, out);
    if (h.opcode < OP_CLOSE && h.body > o->max_message_bytes - w->message.len)
        return refuse(w, len, ERR_TOOLARGE, CLOSE_TOO_LARGE, out);
    if (len - h.len < h.body)
        return false;

    out->used = h.len + h.body;
    return h.opcode >= OP_CLOSE ? on_control(w, &h, data + h.len, out)
                                : on_data(w, &h, data + h.len, value, out);
}

/* --- writing --- */

static int write_frame_head(struct buf *out, enum opcode opcode, size_t len)
{
    int err = buf_append_u8(out, (uint8_t)(0x80 | opcode));
    if (!err && len <= CONTROL_BYTES)
        err = buf_append_u8(out, (uint8_t)len);
    else if (!err && len <= UINT16_MAX)
        err = buf_append_u8(out, 126) ? ERR_NOMEM : buf_append_u16(out, (uint16_t)len);
    else if (!err)
        err = buf_append_u8(out, 127) ? ERR_NOMEM : buf_append_u64(out, len);
    return err;
}

static int write_frame(struct buf *out, enum opcode opcode, const uint8_t *data, size_t len)
{
    int err = write_frame_head(out, opcode, len);
    return err ? err : buf_append(out, data, len);
}

static int write_close(struct websocket *w, uint16_t code, const char *reason, size_t len, struct buf *out)
{
    uint8_t body[CONTROL_BYTES] = {(uint8_t)(code >> 8), (uint8_t)code};
    if (w->closed)
        return 0;
    if (!is_close_code(code) || len > sizeof body - 2)
        return ERR_ARGUMENT;

    memcpy(body + 2, reason, len);
    replace_invalid_utf8(body + 2, len, &(struct written){0});
    w->closed = true;
    return write_frame(out, OP_CLOSE, body, 2 + len);
}

int websocket_push(struct websocket *w, const struct reply *a, bool binary, struct buf *out,
                   struct written *written)
{
    const char *s = "";
    size_t len = 0;
    bool is_string = reply_string(a, &s, &len);

    if (a->kind == REPLY_CLOSE) {
        written->last = true;
        return write_close(w, (uint16_t)a->status, s, len, out);
    }
    if (w->closed || a->body_len == 0)
        return 0;

    binary = a->kind == REPLY_BINARY || (binary && is_string && a->kind != REPLY_TEXT);
    if (is_string && (binary || utf8_is_valid((const uint8_t *)s, len))) {
        int err = write_frame_head(out, binary ? OP_BINARY : OP_TEXT, len);
        return err ? err : reply_write_last(s, len, out, written);
    }

    struct buf text;
    buf_init(&text);
    int err = reply_write_body(a, &text);
    replace_invalid_utf8(text.data, text.len, written);
    err = err ? err : write_frame(out, OP_TEXT, text.data, text.len);
    buf_fini(&text);
    return err;
}

int websocket_ping(struct buf *out)
{
    return write_frame(out, OP_PING, NULL, 0);
}

int websocket_close(struct websocket *w, uint16_t code, struct buf *out)
{
    return write_close(w, w->code ? w->code : code, "", 0, out);
}
