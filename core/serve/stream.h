/* stream.h - message framing for a connection: decodes the next message from the input and writes replies.
 * Owns:    the parser state of a partially received message.
 * Threads: one at a time; performs no I/O.
 * Fails:   invalid input from a client gets an error reply, which is sent in the same way as a normal
 *          reply. */
#ifndef SERVE_STREAM_H
#define SERVE_STREAM_H

#include "proc/message.h"
#include "serve/parsed.h"
#include "serve/options.h"
#include "serve/response.h"
#include "term/build.h"

/* Why the server ends a connection. */
enum stream_ending {
    ENDING_AWAY,   /* the server is stopping, or the client has closed its side */
    ENDING_NORMAL, /* the behaviour has finished */
    ENDING_FAILED, /* the behaviour has crashed or cannot keep up */
};

struct stream {
    size_t scanned;              /* bytes of the partial message already searched for its end */
    struct http *http;           /* the request being parsed, or NULL */
    struct websocket *websocket; /* NULL until the client requests an upgrade */
    struct body body;            /* the body of a streamed response */
    uint8_t handler;             /* a set of enum http_handler */
};

/* Parses the message at the start of `data` and adds the parsed value to `value`. Returns false if more bytes
 * are needed; the next call must pass the same bytes followed by the new ones. */
bool stream_read(struct stream *f, const struct serve_options *o, const uint8_t *data, size_t len,
                 struct build *value, struct parsed *out);
/* Appends a REPLY in the stream's framing. `now_s` is Unix time. */
int stream_write(struct stream *s, const struct serve_options *o, const struct msg *reply, unsigned flags,
                 uint64_t now_s, struct buf *out, struct written *written);
/* Returns true if values can be pushed to the client. An HTTP connection allows this only while a WebSocket
 * or a streamed response is open. */
bool stream_can_push(const struct stream *s, const struct serve_options *o);
/* Appends a value that is not a reply to any message. Requires stream_can_push. */
int stream_push(struct stream *s, const struct serve_options *o, const uint8_t *value, size_t len,
                struct buf *out, struct written *written);

/* True if some fragments of a WebSocket message have arrived, but not the last one. */
bool stream_has_fragments(const struct stream *s);
/* True if the pending reply must be written before more input can be read. */
bool stream_waits(const struct stream *s);
/* Returns true if the next response can announce that the connection will close. This is the case for an HTTP
 * connection that is between responses. */
bool stream_can_announce_close(const struct stream *s, const struct serve_options *o);
/* Appends a ping, which the client answers automatically. Returns false if the protocol has no ping or if
 * memory runs out. */
bool stream_ping(struct stream *s, struct buf *out);
/* Appends the framing's closing sequence, if it has one. */
int stream_end(struct stream *s, enum stream_ending why, struct buf *out);
/* Returns the number of bytes that the stream has copied from a partially received message. */
size_t stream_buffered(const struct stream *s);
/* Discards the partially received message, unless it is an upload. Afterwards the stream can only be written
 * to. */
void stream_drop_input(struct stream *s);
void stream_fini(struct stream *f);

#endif
