/* found.h - one message that was found in a connection's bytes, and what its answer has to be like.
 * Owns:    nothing. */
#ifndef SERVE_FOUND_H
#define SERVE_FOUND_H

#include <stdbool.h>
#include <stddef.h>

/* Travels with the message's number. */
enum found_flag {
    FOUND_LAST = 1,    /* the connection ends behind the answer */
    FOUND_HEAD = 2,    /* HTTP: without its body */
    FOUND_OLD = 4,     /* HTTP/1.0 */
    FOUND_UPGRADE = 8, /* HTTP: may become a WebSocket */
    FOUND_BINARY = 16, /* WebSocket: a binary message */
    FOUND_FLAGS = 31,  /* all of them */
};

struct found {
    size_t used;         /* bytes of it */
    unsigned flags;      /* enum found_flag */
    bool empty;          /* no message for the handler */
    bool is_answer;      /* the value is the answer, not a message for the handler */
    int err;             /* it is answered with this error instead of being handled, */
    char why[160];       /* and this text */
    const char *limit; /* the limit that it has exceeded, for the log; or NULL */
    const char *interim; /* to be sent at once, or NULL; also where there is no message. May lie in `why` */
    size_t interim_len;
};

#endif
