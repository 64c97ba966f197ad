/* websocket.h - the server side of RFC 6455, without extensions: converts between frames and messages.
 * Owns:    a partially received message.
 * Threads: one at a time; performs no I/O.
 * Fails:   if the client violates the protocol, the server sends a close frame that identifies the
 *          violation. */
#ifndef SERVE_WEBSOCKET_H
#define SERVE_WEBSOCKET_H

#include "serve/reply.h"
#include "serve/parsed.h"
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
    bool open;          /* the upgrade was accepted; all further data consists of frames */
    bool is_foreign;    /* another site's page has asked, and the handler has not allowed that */
    bool closed;        /* a close frame has been written */
    bool is_text;       /* the partial message is a text message */
    bool begun;         /* a partial message exists */
    uint16_t code;      /* the close code for the client's violation; 0: none */
    struct buf message; /* fragments received so far */
    char accept[32];    /* the value of Sec-WebSocket-Accept */
};

/* Creates the state for a request with this Sec-WebSocket-Key. Returns NULL when out of memory. */
struct websocket *websocket_new(const char *key, size_t len);
void websocket_free(struct websocket *w); /* accepts NULL */

/* Like stream_read. A text message becomes a string, and a binary message becomes a REPLY_BINARY value. */
bool websocket_read(struct websocket *w, const struct serve_options *o, const uint8_t *data, size_t len,
                    struct build *value, struct parsed *out);
/* Appends a message or a close frame. A plain string is sent as a binary message if `binary` is true, and
 * otherwise as a text message. */
int websocket_push(struct websocket *w, const struct reply *a, bool binary, struct buf *out,
                   struct written *written);
/* Appends a ping frame. */
int websocket_ping(struct buf *out);
/* Appends a close frame, unless one has already been written. */
int websocket_close(struct websocket *w, uint16_t code, struct buf *out);

#endif
