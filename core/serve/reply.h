/* reply.h - the values that a behaviour returns or casts to an HTTP connection. Each is either plain data or
 * a value created by dozor.http.
 * Owns:    nothing; a struct reply points into the encoded value.
 * Threads: any; pure.
 * Fails:   never.
 * lua/dozor/http.lua tags each table that it creates by storing the table's kind under the boolean key
 * `true`. JSON objects have only string keys, so a client cannot forge a tagged table. */
#ifndef SERVE_REPLY_H
#define SERVE_REPLY_H

#include "term/build.h"
#include "term/read.h"

enum reply_kind {
    REPLY_DATA,     /* any untagged value, which is used as the body */
    REPLY_RESPONSE, /* { status =, headers =, body =, stream = } */
    REPLY_FILE,     /* { status =, headers = }: the body is the connection's attached file */
    REPLY_TEXT,     /* { body = }: a WebSocket message of this type */
    REPLY_BINARY,
    REPLY_CLOSE, /* { status = the close code, body = the reason } */
};

struct reply {
    enum reply_kind kind;
    bool resembles_response; /* data that was probably meant as a response */
    bool stream;
    int64_t status;      /* 200 if absent, 0 if it is not an integer */
    struct read headers; /* positioned at the key-value pairs of the header map */
    uint32_t header_count;
    const uint8_t *body; /* an encoded value */
    size_t body_len;     /* 0: no body */
};

#define REPLY_TAIL_BYTES 65536u /* a shorter string costs less to copy than to queue */

/* The outcome of writing a reply. Zero it before the call, except for `accepts_tail`. */
struct written {
    bool accepts_tail; /* the caller can send a tail */
    const char *tail;  /* NULL, or bytes inside the reply that must be sent after the appended output */
    size_t tail_len;
    uint64_t file_len;   /* the bytes of the attached file that must be sent after the appended output */
    bool last;           /* the connection closes after this reply */
    int status;          /* the status, if the reply was an HTTP response */
    const char *warning; /* a static string that describes a likely mistake in the behaviour */
};

void reply_read(const uint8_t *value, size_t len, struct reply *out);
/* Begins a map that is tagged with `kind`. The caller must then add `fields` key-value pairs. */
void reply_build(struct build *b, enum reply_kind kind, uint32_t fields);
/* Gets the body as a string. Returns false if the body is not a string. */
bool reply_string(const struct reply *a, const char **s, size_t *len);
/* Appends the body to `out`. A string is appended unchanged, and any other value is encoded as JSON. */
int reply_write_body(const struct reply *a, struct buf *out);
/* Ends a reply's output with bytes that are inside the reply. They are appended to `out`, or become the tail if
 * they are many and the caller accepts one. */
int reply_write_last(const char *s, size_t len, struct buf *out, struct written *written);

#endif
