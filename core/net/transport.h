/* transport.h - sessions with other nodes, the interface that the cluster layer uses.
 * Owns:    nothing. An implementation (transport_uv.h, or the simulator's) provides transport_ops and calls
 *          the owner's transport_events.
 * Threads: any thread may call `send`, `flush`, `has_room` and `send_urgent`. All other operations and all
 *          events run on the transport's event loop thread. Event handlers may call any operation.
 * Fails:   as documented for each operation. A failure is either returned or reported as an event, never
 *          both.
 *
 * A *peer* is a number that identifies a session with a particular incarnation of a node. 0 means no peer. A
 * session outlives its connections. The next connection resumes the session under the same number. No message
 * is lost, duplicated or reordered. Peer numbers are never reused, so a message for one incarnation of a node
 * cannot reach another incarnation.
 *
 * The lifecycle of a peer, as reported by events (c: connected, o: open but not connected):
 *
 *     peer_up(resumed=false) -> c -> peer_closed(EOF, ERROR, PROTOCOL) -> o -> peer_up(resumed=true) -> c ...
 *     o -> peer_closed(REFUSED) -> o                    may repeat
 *     c or o -> peer_closed(GOODBYE, RESET, REPLACED)   the session has ended; its number is invalid
 *     c or o -> close_peer() by the owner               the session has ended; no more events refer to it
 *
 * The transport never decides that a node is down. The transport only reports connection events; its owner
 * (the cluster layer) decides when to end a session. */
#ifndef NET_TRANSPORT_H
#define NET_TRANSPORT_H

#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"

#define NET_MAX_NODE_ID     327    /* name 64 + '@' + host 255 + ':' + port 5, and room for brackets */
#define NET_MAX_ATTRIBUTES  4096u  /* maximum size of a node's attributes in the hello */
#define NET_MAX_KNOWN_PEERS 32768u /* maximum size of the owner's extra data in the hello */
#define NET_MAX_DETAIL      512u   /* maximum size of a refusal's explanation, including the zero byte */
#define NET_MAX_MESSAGE     (16u * 1024u * 1024u + 64u * 1024u) /* the largest term plus its header */
#define NET_HEADROOM        128u                  /* free bytes in front of an assembled message */
#define NET_SESSION_LIMIT   (32u * 1024u * 1024u) /* default limit on a session's unacknowledged bytes */

/* The node at the other end. All pointers are valid only during the call. */
struct peer_info {
    const char *id; /* "name@host:port", zero-terminated */
    uint64_t incarnation;
    uint64_t host_id; /* a random id for this run of the host */
    uint16_t version; /* the agreed protocol version, which is constant during a session */
    const uint8_t *attributes;
    size_t attributes_len;
    const uint8_t *known; /* extra data that the remote cluster layer put into the hello */
    size_t known_len;
};

enum peer_closed {
    PEER_EOF = 1,  /* the connection ended; the session stays open, and the node is redialled */
    PEER_ERROR,    /* like PEER_EOF, but caused by a socket or TLS error */
    PEER_PROTOCOL, /* like PEER_EOF, but caused by malformed frames */
    PEER_REFUSED,  /* no process is listening at the node's address any more */
    /* The node left and the session has ended; the node is not redialled until `dial` is called. */
    PEER_GOODBYE,
    /* One side cannot resume the session. The old session ends, and a new session with the same incarnation
     * begins. */
    PEER_RESET,
    /* A newer incarnation of the node has connected. The old session ends, and a session with the new
     * incarnation begins. */
    PEER_REPLACED,
};

/* Why a dial or a handshake failed. The numeric values are part of the wire protocol. */
enum refusal {
    REFUSAL_NONE = 0,
    REFUSAL_VERSION = 1,        /* the nodes have no protocol version in common */
    REFUSAL_SELF = 2,           /* the node dialled itself */
    REFUSAL_WRONG_RECEIVER = 3, /* a different node is listening at that address */
    REFUSAL_STALE = 4,  /* the sender's incarnation is outdated, or was already used by another OS process */
    REFUSAL_SECRET = 5, /* the cluster secrets differ, or only one side has a secret or certificates */
    REFUSAL_INSECURE = 6,     /* unencrypted, beyond loopback or between users, without `insecure` */
    REFUSAL_BUSY = 7,         /* another connection to the node is in use or closing; no event is raised */
    REFUSAL_DENIED = 8,       /* refused by the owner's `admit` callback */
    REFUSAL_STOPPING = 9,     /* the node is stopping */
    REFUSAL_CERTIFICATE = 10, /* a certificate has expired, is from another CA, or is for other nodes */
    REFUSAL_TAKEN = 11,       /* another running OS process has the sender's node id */
    REFUSAL_IDENTITY = 12,    /* the reply to a probe; the refusal's data is the acceptor's node id */
    REFUSAL_LAST_SENT = REFUSAL_IDENTITY,
    /* The following values are never sent to the other node. */
    REFUSAL_GARBAGE = 32,     /* the bytes are not a valid handshake */
    REFUSAL_TIMEOUT = 33,     /* the handshake took too long */
    REFUSAL_UNREACHABLE = 34, /* the host is unreachable or does not exist */
    REFUSAL_CLOSED = 35,      /* the connection ended during the handshake */
    REFUSAL_CONNECT = 36,     /* the connection was refused because nothing is listening */
    REFUSAL_LIMIT = 37,       /* too many handshakes at once, or too many peers */
};

/* Returns the name of a refusal as a static string, such as "version_mismatch", or "unknown" for an invalid
 * value. */
const char *refusal_name(enum refusal refusal);
/* True if the nodes cannot connect until the configuration of one of them is changed. */
bool refusal_is_lasting(enum refusal refusal);
/* Returns the name of a close reason as a static string, such as "eof" or "goodbye". */
const char *peer_closed_name(enum peer_closed why);

/* The event handlers, provided by the transport's owner. `admit` and `hello` may be NULL, and so may
 * `probed` if the owner never calls `probe`. */
struct transport_events {
    /* Supplies the contents of the next hello. `attributes` is limited to NET_MAX_ATTRIBUTES bytes, and
     * `known` to NET_MAX_KNOWN_PEERS bytes. A buffer that exceeds its limit is not sent at all. Returning
     * ERR_NOMEM closes the connection. */
    int (*hello)(void *ctx, struct buf *attributes, struct buf *known);
    /* Decides whether the node may connect, and returns REFUSAL_NONE, DENIED, TAKEN or STALE. For STALE,
     * *known_incarnation is sent to the peer, which may then reconnect with a higher incarnation. Called on
     * both sides of a connection, before peer_up. */
    enum refusal (*admit)(void *ctx, const struct peer_info *info, uint64_t *known_incarnation);
    void (*peer_up)(void *ctx, uint64_t peer, const struct peer_info *info, bool resumed);
    void (*peer_closed)(void *ctx, uint64_t peer, enum peer_closed why);
    /* Delivers one message exactly as it was sent, with the sender's `key`. A message that arrived in several
     * fragments is stored in `block`, after NET_HEADROOM free bytes; otherwise `block` is NULL. The receiver
     * may take ownership of the block (buf_detach), because copying 16 MiB would stall this thread for
     * milliseconds. */
    void (*message)(void *ctx, uint64_t peer, uint64_t key, const uint8_t *data, size_t len,
                    struct buf *block);
    void (*urgent)(void *ctx, uint64_t peer, const uint8_t *data, size_t len);
    /* `node_id` is the id that was dialled, the id that the peer sent, or NULL. `known_incarnation` is 0
     * unless the peer refused this node as STALE or TAKEN. `detail` is the message from the system, OpenSSL
     * or the peer, and may be empty. Consecutive identical failures at one address are reported only once. */
    void (*handshake_failed)(void *ctx, const char *node_id, const char *address, enum refusal why,
                             uint64_t known_incarnation, const char *detail);
    /* Reports the result of `probe`. With REFUSAL_IDENTITY, `text` is the id of the node at the address.
     * Otherwise `text` is like `detail` above. An address that keeps failing is reported once, and once more
     * if the cause later becomes a lasting one. This node's own address is not reported. */
    void (*probed)(void *ctx, const char *address, enum refusal why, const char *text);
};

struct tls_certificate;
struct transport;

#define SEND_RESERVED 1u /* for signals: the message may exceed the session's queue limit by 25% */
/* Defers the write because more messages will follow. The message is written with later messages or by
 * `flush`. The sender must call `flush` eventually. */
#define SEND_LATER 2u
/* For a message that an exited process returns. Its mailbox has held that memory already, and nobody can wait for
 * room, so the message may exceed the queue limit many times. It takes no room from SEND_RESERVED. */
#define SEND_RETURNED 4u

#define NET_RECEIVERS 64u
#define NET_ALL_LANES 0xffffu

/* Each message is sent with a key, which selects the message's send queue, or *lane*. Messages with the same
 * key therefore always keep their order. In addition, this struct keeps a message from overtaking certain
 * earlier messages that have other keys. The message waits for an earlier message if three conditions hold:
 * the two messages differ in `is_by_receiver`, their `receivers` have a bit in common, and the earlier
 * message is in one of the lanes in `follows`. If the struct is zeroed, only the message's key determines the
 * order. */
struct net_order {
    uint64_t receivers; /* a bit for each receiver, chosen by a hash */
    /* The next two fields share one word, so that a function can return this struct in registers without
     * first storing the fields in memory. */
    uint64_t follows : 16;       /* a bit for each lane; see frame_lane */
    uint64_t is_by_receiver : 1; /* the message's key is derived from its receiver, and not from its sender */
};

/* The bytes of one message: `head`, followed by `body`, which may be empty. A sender therefore need not copy a
 * large payload to put a header before it. */
struct net_parts {
    const void *head;
    size_t head_len;
    const void *body;
    size_t body_len;
    /* If this is set, `body` is lent instead of copied. After a send that succeeds, and only then, some thread
     * calls release(owner) once `body` is no longer needed, possibly before the send returns. */
    void (*release)(void *owner);
    void *owner;
    struct net_order order;
};

/* A message in one part. The pointer is valid until the end of the enclosing block. */
#define NET_WHOLE(data, len) (&(struct net_parts){.head = (data), .head_len = (len)})

struct transport_ops {
    /* Dials the node now, and retries with backoff until there is a connection or `forget` or `close_peer` is
     * called. A node with an open session is redialled even without this call. Calling this again is not an
     * error; it skips any backoff delay and dials immediately. Errors: ERR_NODEID, ERR_NOMEM, ERR_OVERLOADED
     * (too many nodes). */
    int (*dial)(struct transport *t, const char *node_id);
    /* Asks once which node listens at "host:port", and reports the answer as `probed`. Both ends authenticate
     * as for `dial`, but no session begins. Does nothing while an earlier probe of the address is in
     * progress. Errors: those of `dial`; ERR_OVERLOADED also if too many probes are in progress. */
    int (*probe)(struct transport *t, const char *address);
    /* Call when the peer has been silent for too long. Dials the peer's node repeatedly, in parallel with the
     * current connection, until data arrives on either connection. Redialling is faster than waiting. After
     * the network recovers, TCP's retransmission backoff keeps the old connection idle for a while. As long
     * as the peer's machine is acknowledging data, the node is merely slow and is not redialled. */
    void (*redial)(struct transport *t, uint64_t peer);
    /* Stops dialling the node. An open session is not affected. */
    void (*forget)(struct transport *t, const char *node_id);
    /* Queues one message, even while there is no connection. Messages with the same key keep their order;
     * different keys are served round-robin, except where parts->order makes a message wait. Returns
     * ERR_NOCONNECTION if the session has ended, or ERR_OVERLOADED if the queue is full. After
     * ERR_OVERLOADED, only SEND_RESERVED messages are accepted until half of the queue is free. Other errors:
     * ERR_TOOLARGE, ERR_NOMEM. */
    int (*send)(struct transport *t, uint64_t peer, uint64_t key, const struct net_parts *parts,
                unsigned flags);
    /* Any thread. Writes the messages that were deferred with SEND_LATER. */
    void (*flush)(struct transport *t, uint64_t peer);
    /* Any thread. Returns false if sending `len` bytes without SEND_RESERVED would currently fail with
     * ERR_OVERLOADED. This lets the caller avoid encoding a large message that would be refused. */
    bool (*has_room)(struct transport *t, uint64_t peer, size_t len);
    /* Sends a message of at most 64 KiB ahead of the queued messages. The message is lost if the connection
     * breaks. Errors: ERR_NOCONNECTION (not currently connected), ERR_OVERLOADED, ERR_TOOLARGE, ERR_NOMEM. */
    int (*send_urgent)(struct transport *t, uint64_t peer, const void *data, size_t len);
    /* Returns the time (env_now_ns) at which data last arrived from the peer, or 0 if the session has
     * ended. */
    uint64_t (*last_received)(struct transport *t, uint64_t peer);
    /* Ends the session and stops dialling its node; the peer number is invalid when this returns. If
     * `goodbye` is true, the queued messages are written first (for at most 1 s), followed by a GOODBYE.
     * Otherwise the connection is closed at once. */
    void (*close_peer)(struct transport *t, uint64_t peer, bool goodbye);
    /* Reads the pending input of every connection and delivers the resulting events, so that the owner can
     * act on up-to-date information. A connection whose event is currently being delivered is skipped. */
    void (*drain)(struct transport *t);
    /* Changes this node's incarnation after a STALE refusal. Returns ERR_EXIST if a session is open.
     * Handshakes in progress are aborted, because they have sent the old incarnation. */
    int (*set_incarnation)(struct transport *t, uint64_t incarnation);
    /* Like tls_context_chain. Returns 0 if the links use no certificates. */
    uint32_t (*certificates)(struct transport *t, const struct tls_certificate **chain);
    /* Sends GOODBYE to every peer and refuses new connections; all peer numbers are invalid when this
     * returns. `stopped` (may be NULL) is called when the last connection has closed, which takes at most
     * about 1 s. The listening socket is closed last. */
    void (*stop)(struct transport *t, void (*stopped)(void *ctx), void *ctx);
};

struct transport {
    const struct transport_ops *ops;
    /* Number of connections that were refused, or closed because of malformed bytes. Access it only from the
     * transport's own thread. */
    uint64_t turned_away;
};

#endif
