/* answer.h - what a behaviour returns or casts to an HTTP connection: data, or a value made by dozor.http.
 * Owns:    nothing; it points into the value.
 * Threads: any; pure.
 * Fails:   never.
 * lua/dozor/http.lua marks its values with the key `true`, whose value names the kind. A JSON object has only
 * strings as keys, so a client cannot forge one. */
#ifndef SERVE_ANSWER_H
#define SERVE_ANSWER_H

#include "term/build.h"
#include "term/read.h"

enum answer_kind {
    ANSWER_DATA,     /* any value without the mark; it is the body */
    ANSWER_RESPONSE, /* { status =, headers =, body =, stream = } */
    ANSWER_TEXT,     /* { body = }: a WebSocket message of this type */
    ANSWER_BINARY,
    ANSWER_CLOSE, /* { status = the close code, body = the reason } */
};

struct answer {
    enum answer_kind kind;
    bool resembles_response; /* data that was probably meant as a response */
    bool stream;
    int64_t status;      /* 200 if absent, 0 if it is not an integer */
    struct read headers; /* positioned at the key-value pairs of the header map */
    uint32_t header_count;
    const uint8_t *body; /* an encoded value */
    size_t body_len;     /* 0: no body */
};

/* The outcome of writing a reply. Zero it before the call. */
struct written {
    bool last;           /* the connection closes after this reply */
    int status;          /* the status, if the reply was an HTTP response */
    const char *warning; /* a likely mistake of the behaviour; a static string */
};

void answer_read(const uint8_t *value, size_t len, struct answer *out);
/* Begins a marked map. The caller adds `fields` pairs. */
void answer_build(struct build *b, enum answer_kind kind, uint32_t fields);
/* False if the body is not a string. */
bool answer_string(const struct answer *a, const char **s, size_t *len);
/* Appends the body: a string as it is, any other value as JSON. */
int answer_write_body(const struct answer *a, struct buf *out);

#endif
