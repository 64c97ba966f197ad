/* found.h - a message parsed from a connection's input, and the flags that determine how the reply to that
 * message is sent.
 * Owns:    nothing. */
#ifndef SERVE_FOUND_H
#define SERVE_FOUND_H

#include <stdbool.h>
#include <stddef.h>

/* Flags that are carried along with the message's sequence number. */
enum found_flag {
    FOUND_LAST = 1,    /* the connection closes after the reply */
    FOUND_HEAD = 2,    /* HTTP: the response is sent without its body */
    FOUND_OLD = 4,     /* HTTP/1.0 */
    FOUND_UPGRADE = 8, /* HTTP: the request asks for a WebSocket upgrade */
    FOUND_BINARY = 16, /* WebSocket: a binary message */
    FOUND_FLAGS = 31,  /* mask of all flags */
};

struct found {
    size_t used;       /* input bytes consumed */
    unsigned flags;    /* enum found_flag */
    bool empty;        /* the input produced no message for the handler */
    bool is_reply;     /* the value is the reply, not a message for the handler */
    int err;           /* if set, the message is not handled and this error is the reply */
    char why[160];     /* the error message for `err` */
    const char *limit; /* the limit that the message exceeded, for the log; or NULL */
    /* Bytes to send immediately, even if no message was found; or NULL. This pointer may point into `why`. */
    const char *interim;
    size_t interim_len;
};

#endif
