/* response.h - writes replies as HTTP/1.1 responses, including streamed response bodies.
 * Owns:    nothing.
 * Threads: one at a time; performs no I/O.
 * Fails:   ERR_ARGUMENT for an invalid status or header; the client gets a 500 instead. ERR_NOMEM. */
#ifndef SERVE_RESPONSE_H
#define SERVE_RESPONSE_H

#include "proc/message.h"
#include "serve/reply.h"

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
    bool is_events; /* server-sent events; the stream may end at any point, because the client reconnects */
    bool takes_comments; /* server-sent events that have no fixed length and are not compressed */
    bool is_mid_line;    /* the last byte written was not a line feed */
};

struct websocket;

/* The inputs, other than the reply itself, that are needed to write a response. */
struct response_to {
    unsigned flags;            /* the request's flags: enum parsed_flag */
    struct websocket *upgrade; /* set if the request asked for an upgrade; status 101 opens the WebSocket */
    uint64_t now_s;            /* Unix time, for the Date header */
};

/* Appends the response for a REPLY. If the reply has `stream = true`, also opens `body` for streaming. */
int response_write(const struct msg *reply, const struct response_to *to, struct body *body, struct buf *out,
                   struct written *written);
/* Appends a chunk to an open body. Returns ERR_TOOLARGE if the chunk would exceed the Content-Length. */
int response_push(struct body *body, const struct reply *chunk, struct buf *out, struct written *written);
/* Appends an empty comment line, which clients ignore (HTML standard, section 9.2.6). Appends nothing in the
 * middle of a line. Requires `takes_comments`. */
int response_heartbeat(const struct body *body, struct buf *out);
/* Closes the body. If `complete` is false, the body ends in a way that lets the client detect the
 * truncation. */
int response_end(struct body *body, bool complete, struct buf *out);

#endif
