/* stream.h - messages in a connection's bytes: finds the next one and makes its value, writes the answers.
 * Owns:    what is known of a message that has not come as a whole.
 * Threads: one at a time; no input or output happens here.
 * Fails:   what a client has sent wrong is answered like a message, with an error. */
#ifndef SERVE_STREAM_H
#define SERVE_STREAM_H

#include "proc/message.h"
#include "serve/found.h"
#include "serve/options.h"
#include "serve/response.h"
#include "term/build.h"

/* Why the server ends a connection. */
enum stream_ending {
    ENDING_AWAY,   /* the server stops, or the client has closed its side */
    ENDING_NORMAL, /* the behaviour has finished */
    ENDING_FAILED, /* it has crashed, or does not keep up */
};

struct stream {
    size_t scanned;              /* so many bytes of the message under way hold no end */
    struct http *http;           /* the request under way, or NULL */
    struct websocket *websocket; /* after a request for an upgrade; else NULL */
    struct body body; /* of a streamed response */
};

/* The next message in these bytes, which begin with it: its value is added to `value`. False: more bytes are needed, and
 * come behind the same ones next time. */
bool stream_read(struct stream *f, const struct serve_options *o, const uint8_t *data, size_t len,
                 struct build *value, struct found *out);
/* Appends a REPLY in the stream's framing. `now_s`: since 1970. */
int stream_write(struct stream *s, const struct serve_options *o, const struct msg *answer, unsigned flags,
                 uint64_t now_s, struct buf *out, struct written *written);
/* False for HTTP without an open WebSocket or a streamed response. */
bool stream_can_push(const struct stream *s, const struct serve_options *o);
/* Appends a value that no message has asked for. Only if stream_can_push. */
int stream_push(struct stream *s, const struct serve_options *o, const uint8_t *value, size_t len,
                struct buf *out, struct written *written);

/* Must the answer under way be written before anything more can be read? */
bool stream_waits(const struct stream *s);
/* True for HTTP between responses: the next one can tell the client that the connection closes. */
bool stream_can_announce_close(const struct stream *s, const struct serve_options *o);
/* Adds a question whether the client is still there, which it answers by itself. False: it would not understand. */
bool stream_ping(struct stream *s, struct buf *out);
/* Appends the framing's goodbye, if it has one. */
int stream_end(struct stream *s, enum stream_ending why, struct buf *out);
/* Forgets the message under way. */
void stream_fini(struct stream *f);

#endif
