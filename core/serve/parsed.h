/* parsed.h - a message parsed from a connection's input, and the flags that determine how the reply to that
 * message is sent.
 * Owns:    nothing. */
#ifndef SERVE_PARSED_H
#define SERVE_PARSED_H

#include <stddef.h>

/* Flags that are carried along with the message's sequence number. */
enum parsed_flag {
    PARSED_LAST = 1,    /* the connection closes after the reply */
    PARSED_HEAD = 2,    /* HTTP: the response is sent without its body */
    PARSED_OLD = 4,     /* HTTP/1.0 */
    PARSED_UPGRADE = 8, /* HTTP: the request asks for a WebSocket upgrade */
    PARSED_BINARY = 16, /* WebSocket: a binary message */
    PARSED_FLAGS = 31,  /* mask of all flags */
};

struct parsed {
    size_t used;       /* input bytes consumed */
    unsigned flags;    /* enum parsed_flag */
    bool empty;        /* the input produced no message for the handler */
    bool is_reply;     /* the value is the reply, not a message for the handler */
    int err;           /* if set, the message is not handled and this error is the reply */
    char why[160];     /* the error message for `err` */
    const char *limit; /* the limit that the message exceeded, for the log; or NULL */
    /* Bytes to send immediately, even if no message was found; or NULL. This pointer may point into `why`. */
    const char *interim;
    size_t interim_len;
    const char *method;   /* HTTP: a static string; NULL for other messages */
    struct trace *parent; /* HTTP: the context in the request's headers, or NULL; the caller releases it */
};

#endif
