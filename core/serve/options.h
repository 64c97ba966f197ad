/* options.h - the options of a listener, shared with its connections.
 * Owns:    the strings and terms in the options.
 * Threads: any; reference-counted. Immutable once the listener is running, except for `unsent`, `input`,
 *          `logged_s`, `chunks`, `read_from`, `receivers` and the contents of `tls`.
 * Fails:   ERR_FORMAT, ERR_NOMEM. */
#ifndef SERVE_OPTIONS_H
#define SERVE_OPTIONS_H

#include <stdatomic.h>
#include "proc/spawn.h"
#include "sched/headroom.h"
#include "serve/chunk.h"
#include "serve/tls_server.h"

/* How a connection's byte stream is divided into messages. */
enum framing {
    FRAMING_LINES,  /* a line is a message */
    FRAMING_JSON,   /* a line of JSON is a message */
    FRAMING_LENGTH, /* each message has a 4-byte big-endian length prefix */
    FRAMING_RAW,    /* bytes that arrive together form a message */
    FRAMING_HTTP,   /* an HTTP request is a message */
    FRAMING_COUNT,
};

#define PEER_TEXT 72u /* "[" + address + "]:" + port */

#define SERVE_LOG_EVERY_S 10u /* a limit is logged at most this often for a server */

/* Categories (topics) of the log messages that connections write. Logging is rate-limited per topic and
 * server. */
enum serve_topic {
    TOPIC_IDLE,
    TOPIC_MESSAGE_TIMEOUT,
    TOPIC_WRITE_TIMEOUT,
    TOPIC_MESSAGE_SIZE,
    TOPIC_INPUT_TOTAL,
    TOPIC_UNSENT,
    TOPIC_UNSENT_TOTAL,
    TOPIC_MEMORY,
    TOPIC_TLS,
    TOPIC_HANDSHAKES,
    TOPIC_RESPONSE, /* this and the following topics are mistakes in the behaviour, and are logged once */
    TOPIC_TEXT,
    TOPIC_STRAY_CAST,
    TOPIC_COUNT,
};

struct serve_options {
    _Atomic uint32_t refs;                  /* one for the listener, and one for each connection */
    _Atomic uint64_t unsent;                /* memory of all send queues, excluding `chunks` */
    _Atomic uint64_t input;                 /* bytes of incomplete and unanswered messages */
    _Atomic uint32_t read_from;             /* connections for which `was_read_from` is true */
    _Atomic uint32_t receivers;             /* connections for which `is_receiving` is true */
    _Atomic uint32_t logged_s[TOPIC_COUNT]; /* time of the last log line (monotonic); 0: never */
    char address[PEER_TEXT];                /* the listening address */
    struct metric *requests;                /* NULL: requests are not timed */
    struct series *unrouted;                /* the series of `requests` for requests without a route */
    struct str host;
    uint16_t port;
    enum framing framing;
    struct str behavior;
    const uint8_t *args; /* an array term: the behaviour's own arguments */
    size_t args_len;
    uint32_t thread; /* the worker whose Lua state has the behaviour; 0: any worker */
    /* The listener serves the host's metrics or dashboard. It keeps serving during a shutdown, and answers
     * one HTTP request on each connection. */
    bool internal;
    bool trusts_trace_context; /* a client's sampling flag and tracestate count */
    uint32_t max_connections;
    uint32_t max_pending; /* per-connection limit on messages that are awaiting a reply */
    uint64_t max_message_bytes;
    uint64_t max_input_total_bytes; /* limit on `input`, for all connections combined */
    uint64_t max_unsent_bytes;
    uint64_t max_unsent_total_bytes; /* limit for all connections combined */
    uint64_t idle_timeout_ms;        /* time allowed without a message */
    uint64_t message_timeout_ms;     /* time allowed from the first byte of a message to its last */
    uint64_t write_timeout_ms;       /* time allowed for a client to read some pending output */
    struct chunk_table chunks;       /* the output that the send queues share */
    struct tls_files tls_files;      /* `cert` is NULL without TLS */
    struct str tls_sni;              /* further paths, `cert` and `key` by turns, each ended by a zero byte */
    struct tls_server *tls;          /* NULL without TLS; owned by struct listeners */
    uint8_t bytes[];
};

/* Parses the map that is the first element of `args` (an array term). lua/dozor/listener.lua has already
 * validated the map and filled in the defaults. */
int serve_options_new(struct serve_options **out, const uint8_t *args, size_t len);
struct serve_options *serve_options_ref(struct serve_options *o);
void serve_options_unref(struct serve_options *o); /* accepts NULL */

/* True while the server must not accept connections, because new connections could exhaust the node's
 * memory. */
bool serve_must_not_accept(const struct serve_options *o, struct headroom *node);
/* True while the server's connections or their buffers could exhaust the node's memory. Each connection must
 * then avoid reading ahead of the request that it is handling. */
bool serve_must_save_memory(const struct serve_options *o, struct headroom *node);
/* True if the node cannot spare `bytes` for the input or output of one connection. A true result is recorded
 * with headroom_count_refusal. */
bool serve_lacks_memory(const struct serve_options *o, struct headroom *node, uint64_t bytes);

#endif
