/* options.h - what a listener was started with; its connections share it.
 * Owns:    the strings and terms in it.
 * Threads: constant once the listener runs, but for `unsent` and `logged_s`; counted references, any thread.
 * Fails:   ERR_FORMAT, ERR_NOMEM. */
#ifndef SERVE_OPTIONS_H
#define SERVE_OPTIONS_H

#include <stdatomic.h>
#include "proc/spawn.h"

/* How messages lie in a connection's bytes. */
enum framing {
    FRAMING_LINES,  /* a line is a message */
    FRAMING_JSON,   /* a line of JSON is a message */
    FRAMING_LENGTH, /* four bytes, big-endian, say how many follow */
    FRAMING_RAW,    /* whatever arrives together */
    FRAMING_HTTP,   /* requests */
    FRAMING_COUNT,
};

#define PEER_TEXT 72u /* "[" + address + "]:" + port */

/* What connections log. Each topic is logged at most once in a while for a server. */
enum serve_topic {
    TOPIC_IDLE,
    TOPIC_MESSAGE_TIMEOUT,
    TOPIC_WRITE_TIMEOUT,
    TOPIC_MESSAGE_SIZE,
    TOPIC_UNSENT,
    TOPIC_UNSENT_TOTAL,
    TOPIC_RESPONSE, /* the rest are mistakes of the behaviour, which are logged once */
    TOPIC_TEXT,
    TOPIC_STRAY_CAST,
    TOPIC_COUNT,
};

struct serve_options {
    _Atomic uint32_t refs;
    _Atomic uint64_t unsent; /* bytes that wait in memory for clients */
    _Atomic uint32_t logged_s[TOPIC_COUNT]; /* when, by the monotonic clock; 0: never */
    char address[PEER_TEXT]; /* where it listens */
    struct metric *requests; /* NULL: requests are not timed */
    struct series *unrouted; /* of `requests`: those that no route has named */
    struct str host;
    uint16_t port;
    enum framing framing;
    struct str behavior;
    const uint8_t *args; /* an array term: the behaviour's own arguments */
    size_t args_len;
    uint32_t thread; /* where the behaviour's Lua state is; 0: any worker has it */
    bool internal;   /* serves the host's metrics or dashboard, and keeps doing so during a shutdown */
    uint32_t max_connections;
    uint32_t max_pending; /* messages of one connection that wait for their answers */
    uint64_t max_message_bytes;
    uint64_t max_unsent_bytes;
    uint64_t max_unsent_total_bytes; /* of all connections together */
    uint64_t idle_timeout_ms;        /* without a message */
    uint64_t message_timeout_ms;     /* from the first byte of a message to its last */
    uint64_t write_timeout_ms;       /* time for a client to read some of its output */
    uint8_t bytes[];
};

/* Reads the map that `args` (an array term) begins with; lua/dozor/listener.lua has checked it and
 * filled in the defaults. */
int serve_options_new(struct serve_options **out, const uint8_t *args, size_t len);
struct serve_options *serve_options_ref(struct serve_options *o);
void serve_options_unref(struct serve_options *o); /* NULL is fine */

#endif
