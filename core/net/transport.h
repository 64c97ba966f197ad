/* transport.h - sessions with other nodes, as the cluster layer sees them.
 * Owns:    nothing. An implementation (transport_uv.h, or the simulator's) provides transport_ops and calls the
 *          owner's transport_events.
 * Threads: any thread may call `send`, `flush`, `has_room` and `send_urgent`. All other operations and all
 *          events run on the transport's own thread, which runs its loop. Event handlers may call any
 *          operation.
 * Fails:   as documented for each operation. A failure is either returned or reported as an event, never
 *          both.
 *
 * A *peer* is the number of one session with one incarnation of one node; 0 means none. A session outlives
 * its connections: the next connection resumes it under the same number, and no message is lost, duplicated
 * or reordered. Numbers are never reused, so a message for one incarnation of a node cannot reach another
 * incarnation.
 *
 * The lifecycle of a peer, as reported by events (c: connected, o: open but not connected):
 *
 *     peer_up(resumed=false) -> c -> peer_closed(EOF, ERROR, PROTOCOL) -> o -> peer_up(resumed=true) -> c ...
 *                                                                         o -> peer_closed(REFUSED) -> o (may
 *                                                                         repeat)
 *     c or o -> peer_closed(GOODBYE, RESET, REPLACED)   the session is over, its number is invalid
 *     c or o -> close_peer() by the owner               the session is over, no further event names it
 *
 * The transport never decides that a node is down. It reports what it sees, and the owner ends the session. */
#ifndef NET_TRANSPORT_H
#define NET_TRANSPORT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"

#define NET_MAX_NODE_ID     327    /* name 64 + '@' + host 255 + ':' + port 5, and room for brackets */
#define NET_MAX_ATTRIBUTES  4096u  /* bytes of a node's attributes in the hello */
#define NET_MAX_KNOWN_PEERS 32768u /* bytes of other data that the owner puts into the hello */
#define NET_MAX_DETAIL      512u   /* bytes of a refusal's explanation, including its zero byte */
#define NET_MAX_MESSAGE     (16u * 1024u * 1024u + 64u * 1024u) /* the largest term, and its header */
#define NET_HEADROOM        128u                  /* free bytes in front of an assembled message */
#define NET_SESSION_LIMIT   (32u * 1024u * 1024u) /* default bound of unacknowledged bytes of a session */

/* The node at the other end. All pointers are valid only during the call. */
struct peer_info {
    const char *id; /* "name@host:port", zero-terminated */
    uint64_t incarnation;
    uint64_t birth; /* a random id for this run of the host */
    bool secured;   /* the connection uses TLS */
    const uint8_t *attributes;
    size_t attributes_len;
    const uint8_t *known; /* further bytes that the node's owner put into the hello */
    size_t known_len;
};

enum peer_closed {
    PEER_EOF = 1,  /* the connection ended; the session waits, and the node is dialled again */
    PEER_ERROR,    /* like PEER_EOF, but caused by a socket or TLS error */
    PEER_PROTOCOL, /* like PEER_EOF, but caused by malformed frames */
    PEER_REFUSED,  /* no process listens at the node's address any more */
    PEER_GOODBYE, /* the node left: the session is over, and the node is not dialled until `dial` is called */
    /* One side cannot resume the session: it ends, and a new session with the same incarnation begins. */
    PEER_RESET,
    /* A newer incarnation of the node connected: the old session ends, and one with the new incarnation
     * begins. */
    PEER_REPLACED,
};

/* Why a dial or a handshake failed. The numbers are sent to the other node. */
enum refusal {
    REFUSAL_NONE = 0,
    REFUSAL_VERSION = 1,        /* the peer speaks another protocol version */
    REFUSAL_SELF = 2,           /* the node dialled itself */
    REFUSAL_WRONG_RECEIVER = 3, /* a different node listens at that address */
    REFUSAL_STALE = 4,          /* a newer (or equal, but different) incarnation of the sender is known */
    REFUSAL_SECRET = 5,       /* the cluster secrets differ, or only one side has a secret or certificates */
    REFUSAL_INSECURE = 6,     /* plain text off loopback without `insecure` */
    REFUSAL_BUSY = 7,         /* another connection with this node is kept, or is closing; not reported */
    REFUSAL_DENIED = 8,       /* by the owner's `admit` */
    REFUSAL_STOPPING = 9,     /* the node is stopping */
    REFUSAL_CERTIFICATE = 10, /* a certificate has expired, is from another CA, or is for other nodes */
    REFUSAL_TAKEN = 11,       /* another process, which is alive, has the sender's node id */
    REFUSAL_LAST_SENT = REFUSAL_TAKEN,
    /* Never sent: */
    REFUSAL_GARBAGE = 32,     /* the bytes are not a valid handshake */
    REFUSAL_TIMEOUT = 33,     /* the handshake took too long */
    REFUSAL_UNREACHABLE = 34, /* no connection, or no such host */
    REFUSAL_CLOSED = 35,      /* the connection ended within the handshake */
    REFUSAL_CONNECT = 36,     /* the connection was refused: no listener */
    REFUSAL_LIMIT = 37,       /* too many handshakes at once, or too many peers */
};

/* "version_mismatch", "self", ...; "unknown" for other numbers. Static storage. */
const char *refusal_name(enum refusal refusal);
/* True if the nodes cannot connect until the configuration of one of them is changed. */
bool refusal_is_lasting(enum refusal refusal);
/* "eof", "goodbye", ... Static storage. */
const char *peer_closed_name(enum peer_closed why);

/* The owner's functions. `admit` and `hello` may be NULL. */
struct transport_events {
    /* Appends the contents of the next hello: at most NET_MAX_ATTRIBUTES and NET_MAX_KNOWN_PEERS bytes. A
     * buffer that exceeds its limit is not sent at all. ERR_NOMEM ends the connection. */
    int (*hello)(void *ctx, struct buf *attributes, struct buf *known);
    /* Whether the node may connect: REFUSAL_NONE, DENIED, TAKEN or STALE. With STALE the peer gets `known_incarnation`,
     * and may come back with a higher one. Called on both sides of a connection, before peer_up. */
    enum refusal (*admit)(void *ctx, const struct peer_info *info, uint64_t *known_incarnation);
    void (*peer_up)(void *ctx, uint64_t peer, const struct peer_info *info, bool resumed);
    void (*peer_closed)(void *ctx, uint64_t peer, enum peer_closed why);
    /* Delivers one message exactly as it was sent, with the sender's `key`. A message that arrived in several
     * parts is stored in `block`, after NET_HEADROOM free bytes; otherwise `block` is NULL. The receiver may
     * take ownership of the block (buf_detach), because copying 16 MiB would stall this thread for
     * milliseconds. */
    void (*message)(void *ctx, uint64_t peer, uint64_t key, const uint8_t *data, size_t len,
                    struct buf *block);
    void (*urgent)(void *ctx, uint64_t peer, const uint8_t *data, size_t len);
    /* `node_id` is the id that was dialled, the id that the peer sent, or NULL. `known_incarnation` is 0
     * unless the peer refused this node as STALE. `detail` is the message from the system, OpenSSL or the
     * peer, and may be empty. A repeated failure at one address is reported only once, until the outcome at
     * that address changes. */
    void (*handshake_failed)(void *ctx, const char *node_id, const char *address, enum refusal why,
                             uint64_t known_incarnation, const char *detail);
};

struct transport;

#define SEND_RESERVED 1u /* may use the reserved quarter beyond the session's limit: for signals */
/* More messages follow soon: this message is written with them, or by `flush`, which the sender must call. */
#define SEND_LATER 2u

struct transport_ops {
    /* Dials the node now, and retries with backoff until there is a connection or `forget` or `close_peer` is
     * called. A node with an open session is redialled even without this call. A repeated call is not an
     * error; if the node is in backoff, it is dialled at once. ERR_NODEID, ERR_NOMEM, ERR_OVERLOADED (too
     * many nodes). */
    int (*dial)(struct transport *t, const char *node_id);
    /* Call when the peer has been silent for too long. Dials its node repeatedly, in parallel with the
     * current connection, until data arrives on either connection. This is faster than waiting: after a
     * network path recovers, TCP still delays its retransmission on the old connection. While the peer's
     * machine acknowledges the bytes sent, the node is merely slow, and is not dialled. */
    void (*redial)(struct transport *t, uint64_t peer);
    /* Stops dialling the node. An open session stays. */
    void (*forget)(struct transport *t, const char *node_id);
    /* Queues a copy of one message, even while there is no connection. Messages with the same key keep their
     * order; different keys are served round-robin. ERR_NOCONNECTION: the session has ended. ERR_OVERLOADED:
     * the queue is full; only SEND_RESERVED is accepted until half of it is free. ERR_TOOLARGE, ERR_NOMEM. */
    int (*send)(struct transport *t, uint64_t peer, uint64_t key, const void *data, size_t len,
                unsigned flags);
    /* Any thread. Writes what was sent with SEND_LATER. */
    void (*flush)(struct transport *t, uint64_t peer);
    /* Any thread. False if a send of that size without SEND_RESERVED would fail with ERR_OVERLOADED now. Lets
     * the caller avoid encoding a large message that would be refused. */
    bool (*has_room)(struct transport *t, uint64_t peer, size_t len);
    /* Sends a message of at most 64 KiB that overtakes the others, and is lost if the connection breaks.
     * ERR_NOCONNECTION: there is no connection now. ERR_OVERLOADED, ERR_TOOLARGE, ERR_NOMEM. */
    int (*send_urgent)(struct transport *t, uint64_t peer, const void *data, size_t len);
    /* When bytes last arrived from the peer, in ns of env time; 0 if the session has ended. */
    uint64_t (*last_heard)(struct transport *t, uint64_t peer);
    /* Ends the session and stops dialling its node; the peer number is invalid when this returns. With
     * `goodbye`, the queue is written first, for at most 1 s, and the other side sees GOODBYE; otherwise the
     * connection is closed at once. */
    void (*close_peer)(struct transport *t, uint64_t peer, bool goodbye);
    /* Reads the pending input of every connection and delivers its events, so that the owner decides on
     * up-to-date information. A connection whose event is currently being delivered is skipped. */
    void (*drain)(struct transport *t);
    /* Changes this node's incarnation after a STALE refusal. ERR_EXIST: a session is open. Handshakes in
     * progress are aborted, because they have sent the old incarnation. */
    int (*set_incarnation)(struct transport *t, uint64_t incarnation);
    /* Sends GOODBYE to every peer and refuses new connections; all peer numbers are invalid when this
     * returns. `stopped` (may be NULL) is called when the last connection has closed, after about 1 s at
     * most; the listener closes last. */
    void (*stop)(struct transport *t, void (*stopped)(void *ctx), void *ctx);
};

struct transport {
    const struct transport_ops *ops;
    /* Number of connections that were refused, or closed because of malformed bytes. The transport's own thread. */
    uint64_t turned_away;
};

#endif
