/* transport.h - sessions with other nodes, as the cluster layer sees them.
 * Owns:    nothing. An implementation (transport_uv.h, or the simulator's) provides transport_ops and calls the
 *          owner's transport_events.
 * Threads: `send`, `flush`, `has_room` and `send_urgent` any. Every other operation, and every event, the transport's
 *          own thread, which runs its loop. Events may call any operation.
 * Fails:   each operation says how. A failure is either a result or an event, never both.
 *
 * A *peer* is the number of one session with one life of one node; 0 is none. A session outlives its connections: the
 * next connection resumes it under the same number, and nothing is lost, doubled or reordered. Numbers are never used
 * again, so a message meant for one life of a node cannot reach another one.
 *
 * The life of a peer as events show it (c: connected, o: open but not connected):
 *
 *     peer_up(resumed=false) -> c -> peer_closed(EOF, ERROR, PROTOCOL) -> o -> peer_up(resumed=true) -> c ...
 *                                                                         o -> peer_closed(REFUSED) -> o (may
 *                                                                         repeat)
 *     c or o -> peer_closed(GOODBYE, RESET, REPLACED)   the session is over, its number is dead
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
#define NET_MAX_KNOWN_PEERS 32768u /* bytes of what else the owner puts into the hello */
#define NET_MAX_DETAIL      512u   /* bytes of the text that explains a refusal, with its zero byte */
#define NET_MAX_MESSAGE     (16u * 1024u * 1024u + 64u * 1024u) /* the largest term, and its header */
#define NET_HEADROOM        128u                  /* free bytes in front of an assembled message */
#define NET_SESSION_LIMIT   (32u * 1024u * 1024u) /* default bound of unacknowledged bytes of a session */

/* The node at the other end. All pointers are good for the time of the call. */
struct peer_info {
    const char *id; /* "name@host:port", zero-terminated */
    uint64_t incarnation;
    uint64_t birth; /* the random id of the host's life */
    bool secured;   /* the connection uses TLS */
    const uint8_t *attributes;
    size_t attributes_len;
    const uint8_t *known; /* further bytes that the node's owner put into the hello */
    size_t known_len;
};

enum peer_closed {
    PEER_EOF = 1,  /* the connection ended; the session waits, and the node is dialled again */
    PEER_ERROR,    /* the same, by an error of the socket or of the encryption */
    PEER_PROTOCOL, /* the same, because of malformed frames */
    PEER_REFUSED,  /* nobody listens at the node's address any more */
    PEER_GOODBYE, /* the node left: the session is over, and the node is not dialled until `dial` is called */
    PEER_RESET, /* one side cannot resume the session: it is over, and a new one with the same life follows */
    PEER_REPLACED, /* a newer incarnation of the node connected: the session is over, and its session follows */
};

/* Why a dial or a handshake failed. The numbers are sent to the other node. */
enum refusal {
    REFUSAL_NONE = 0,
    REFUSAL_VERSION = 1,        /* the peer speaks another protocol version */
    REFUSAL_SELF = 2,           /* the other end is ourselves */
    REFUSAL_WRONG_RECEIVER = 3, /* another node lives at that address */
    REFUSAL_STALE = 4,          /* a newer (or equal, but different) incarnation of the sender is known */
    REFUSAL_SECRET = 5,   /* the cluster secrets differ, or only one side has a secret or certificates */
    REFUSAL_INSECURE = 6, /* plain text off loopback without `insecure` */
    REFUSAL_BUSY = 7,     /* another connection with this node stays, or is saying goodbye; not reported */
    REFUSAL_DENIED = 8,   /* by the owner's `admit` */
    REFUSAL_STOPPING = 9, /* the node is stopping */
    REFUSAL_CERTIFICATE = 10, /* a certificate has expired, is of another authority, or is for other nodes */
    REFUSAL_TAKEN = 11,       /* another process, which is alive, has the sender's node id */
    REFUSAL_LAST_SENT = REFUSAL_TAKEN,
    /* Never sent: */
    REFUSAL_GARBAGE = 32,     /* bytes that are no handshake */
    REFUSAL_TIMEOUT = 33,     /* the handshake took too long */
    REFUSAL_UNREACHABLE = 34, /* no connection, or no such host */
    REFUSAL_CLOSED = 35,      /* the connection ended within the handshake */
    REFUSAL_CONNECT = 36,     /* the connection was refused: no listener */
    REFUSAL_LIMIT = 37,       /* too many handshakes at once, or too many peers */
};

/* "version_mismatch", "self", ...; "unknown" for other numbers. Static storage. */
const char *refusal_name(enum refusal refusal);
/* True when the nodes can only connect after somebody has changed the configuration of one of them. */
bool refusal_is_lasting(enum refusal refusal);
/* "eof", "goodbye", ... Static storage. */
const char *peer_closed_name(enum peer_closed why);

/* The owner's functions. `admit` and `hello` may be NULL. */
struct transport_events {
    /* Appends what the next hello contains: at most NET_MAX_ATTRIBUTES and NET_MAX_KNOWN_PEERS bytes; of more, nothing
     * is sent. ERR_NOMEM ends the connection. */
    int (*hello)(void *ctx, struct buf *attributes, struct buf *known);
    /* Whether the node may connect: REFUSAL_NONE, DENIED, TAKEN or STALE. With STALE the peer gets `known_incarnation`,
     * and may come back with a higher one. Called on both sides of a connection, before peer_up. */
    enum refusal (*admit)(void *ctx, const struct peer_info *info, uint64_t *known_incarnation);
    void (*peer_up)(void *ctx, uint64_t peer, const struct peer_info *info, bool resumed);
    void (*peer_closed)(void *ctx, uint64_t peer, enum peer_closed why);
    /* One message, exactly as it was sent; `key` is the sender's. A message that came in several parts is in `block`
     * (else NULL), behind NET_HEADROOM free bytes. The receiver may take the block over (buf_detach), because a copy of
     * 16 MiB would hold up this thread for milliseconds. */
    void (*message)(void *ctx, uint64_t peer, uint64_t key, const uint8_t *data, size_t len,
                    struct buf *block);
    void (*urgent)(void *ctx, uint64_t peer, const uint8_t *data, size_t len);
    /* `node_id` is the dialled one, or the one the peer gives, or NULL. `known_incarnation` is 0 unless the peer
     * refused this node as STALE. `detail` is the text of the system, of OpenSSL or of the peer, perhaps empty. The
     * same failure at the same address is reported once, until something else happens there. */
    void (*handshake_failed)(void *ctx, const char *node_id, const char *address, enum refusal why,
                             uint64_t known_incarnation, const char *detail);
};

struct transport;

#define SEND_RESERVED 1u /* may use the reserved quarter beyond the session's limit: for signals */
#define SEND_LATER                                                                                           \
    2u /* more follows soon: it is written with that, or by `flush`, which the sender must call */

struct transport_ops {
    /* Dials the node now and, with backoff, again until there is a connection, or `forget` or `close_peer` is called.
     * The node of an open session is dialled anyway. Calling it again is no error, and dials at once a node that waits
     * for its next attempt. ERR_NODEID, ERR_NOMEM, ERR_OVERLOADED (too many nodes). */
    int (*dial)(struct transport *t, const char *node_id);
    /* The peer has been silent for too long. Its node is dialled beside the present connection, again and again until
     * something is heard on one of them: on a path that has healed, TCP would still wait before it sends again on the
     * old connection. While the peer's machine acknowledges what is sent, only the node is slow, and nothing is
     * dialled. */
    void (*redial)(struct transport *t, uint64_t peer);
    /* Stops dialling the node. An open session stays. */
    void (*forget)(struct transport *t, const char *node_id);
    /* Queues a copy of one message, also while there is no connection. Messages of one key keep their order; different
     * keys take turns. ERR_NOCONNECTION: the session is over. ERR_OVERLOADED: the queue is full, and stays so until
     * half of it is free, but for SEND_RESERVED. ERR_TOOLARGE, ERR_NOMEM. */
    int (*send)(struct transport *t, uint64_t peer, uint64_t key, const void *data, size_t len,
                unsigned flags);
    /* Any thread. Writes what was sent with SEND_LATER. */
    void (*flush)(struct transport *t, uint64_t peer);
    /* Any thread. False when a send of that size without SEND_RESERVED would fail with ERR_OVERLOADED now. Saves the
     * encoding of a large message. */
    bool (*has_room)(struct transport *t, uint64_t peer, size_t len);
    /* Sends a message of at most 64 KiB that overtakes the others, and is lost if the connection breaks.
     * ERR_NOCONNECTION: there is no connection now. ERR_OVERLOADED, ERR_TOOLARGE, ERR_NOMEM. */
    int (*send_urgent)(struct transport *t, uint64_t peer, const void *data, size_t len);
    /* When bytes of the peer last came, in ns of env time; 0 when the session is over. */
    uint64_t (*last_heard)(struct transport *t, uint64_t peer);
    /* Ends the session and stops dialling its node; the peer's number is dead when this returns. With `goodbye` the
     * queue is written first, for at most 1 s, and the other side sees GOODBYE; else the connection is cut. */
    void (*close_peer)(struct transport *t, uint64_t peer, bool goodbye);
    /* Reads what has arrived on every connection and delivers its events, so that the owner judges by all there is. A
     * connection whose event is being delivered right now is left out. */
    void (*drain)(struct transport *t);
    /* Changes this node's incarnation after a STALE refusal. ERR_EXIST: a session is open. Handshakes under way are
     * given up, because they have sent the old one. */
    int (*set_incarnation)(struct transport *t, uint64_t incarnation);
    /* Says goodbye to every peer and refuses new connections; all peers' numbers are dead when this returns. `stopped`
     * (may be NULL) is called when the last connection is gone, after about 1 s at most; the listener closes last. */
    void (*stop)(struct transport *t, void (*stopped)(void *ctx), void *ctx);
};

struct transport {
    const struct transport_ops *ops;
    /* Number of connections that were refused, or closed because of malformed bytes. The transport's own thread. */
    uint64_t turned_away;
};

#endif
