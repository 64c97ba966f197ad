/* response.h - writes replies as HTTP/1.1 responses, including streamed response bodies.
 * Owns:    nothing.
 * Threads: one at a time; performs no I/O.
 * Fails:   ERR_ARGUMENT for an invalid status or header; the client gets a 500 instead. ERR_NOMEM. */
#ifndef SERVE_RESPONSE_H
#define SERVE_RESPONSE_H

#include "proc/message.h"
#include "serve/answer.h"

enum body_framing {
    BODY_NONE, /* no response is being streamed */
    BODY_CHUNKED,
    BODY_PLAIN, /* for HTTP/1.0: closing the connection ends the body */
    BODY_SIZED, /* the response has a Content-Length */
};

/* The body of a streamed response. The connection closes when the body ends. */
struct body {
    uint64_t left; /* BODY_SIZED: bytes remaining */
    enum body_framing framing;
    bool is_events; /* server-sent events, which may end anywhere: the client reconnects */
};

struct websocket;

/* What a response depends on besides the reply. */
struct response_to {
    unsigned flags;            /* of the request: enum found_flag */
    struct websocket *upgrade; /* set if the request asked for an upgrade; status 101 opens the WebSocket */
    uint64_t now_s;            /* Unix time, for the Date header */
};

/* Appends the response for a REPLY. With `stream = true` it opens `body`. */
int response_write(const struct msg *reply, const struct response_to *to, struct body *body, struct buf *out,
                   struct written *written);
/* Appends a chunk to an open body. ERR_TOOLARGE: it exceeds the Content-Length. */
int response_push(struct body *body, const struct answer *chunk, struct buf *out, struct written *written);
/* Closes the body. Unless it is `complete`, the client can tell that it was cut short. */
int response_end(struct body *body, bool complete, struct buf *out);

#endif
