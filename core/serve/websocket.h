/* websocket.h - RFC 6455, the server's side: frames as messages and back, without extensions.
 * Owns:    a message that has not come as a whole.
 * Threads: one at a time; no input or output happens here.
 * Fails:   what a client does wrong is answered with a close frame that says what it was. */
#ifndef SERVE_WEBSOCKET_H
#define SERVE_WEBSOCKET_H

#include "serve/answer.h"
#include "serve/found.h"
#include "serve/options.h"
#include "term/build.h"

/* RFC 6455, section 7.4.1. */
enum close_code {
    CLOSE_NORMAL = 1000,
    CLOSE_GOING_AWAY = 1001,
    CLOSE_PROTOCOL = 1002,
    CLOSE_NO_TEXT = 1007,
    CLOSE_TOO_LARGE = 1009,
    CLOSE_FAILED = 1011,
};

struct websocket {
    bool open;          /* the upgrade was accepted: frames are spoken from then on */
    bool closed;        /* a close frame is written */
    bool is_text;       /* the message under way */
    bool begun;         /* there is one */
    uint16_t code;      /* why the client is sent away; 0: it is not */
    struct buf message; /* fragments received so far */
    char accept[32];    /* the answer to the client's key */
};

/* For a request with this Sec-WebSocket-Key. NULL when out of memory. */
struct websocket *websocket_new(const char *key, size_t len);
void websocket_free(struct websocket *w); /* NULL is fine */

/* As stream_read. A text message is a string, a binary one an ANSWER_BINARY. */
bool websocket_read(struct websocket *w, const struct serve_options *o, const uint8_t *data, size_t len,
                    struct build *value, struct found *out);
/* Appends a message or a close frame. A plain string becomes a binary message if `binary`, else a text message. */
int websocket_push(struct websocket *w, const struct answer *a, bool binary, struct buf *out, struct written *written);
/* Adds a question whether the client is still there. */
int websocket_ping(struct buf *out);
/* Adds the close frame, unless there was one. */
int websocket_close(struct websocket *w, uint16_t code, struct buf *out);

#endif
