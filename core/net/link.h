/* link.h - the state for one remote node: its session, its connection, and when to dial it next.
 * Owns:    the session.
 * Threads: any thread may call link_send, link_send_urgent, link_has_room and link_pump. All other functions
 *          run on the event loop's thread. There are two locks, which are never held while an event is
 *          delivered. They must be acquired in this order:
 *            wire  - protects the channel, its output buffer, and writes to the connection;
 *            queue - protects the session, the urgent frames and the peer number.
 *
 * A sender queues its message while holding the `queue` lock, and then tries to lock `wire`. The thread that
 * acquires `wire` writes everything in the queue, including messages that other threads add meanwhile. No
 * thread blocks on a socket: the event loop writes any bytes that the socket did not accept. */
#ifndef NET_LINK_H
#define NET_LINK_H

#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include "base/env.h"
#include "base/heap.h"
#include "net/channel.h"
#include "net/hello.h"
#include "net/session.h"

#define LINK_MAX_URGENT (1024u * 1024u) /* maximum bytes of urgent frames waiting to be written */
/* The number of bytes encrypted in one batch. An urgent frame is delayed by at most one batch. */
#define LINK_FILL 65536u
/* Messages that were deferred with SEND_LATER are written once they add up to this many bytes. With a larger
 * limit, all the calls or replies of a scheduler round would more often go out in a single write. The other
 * node could then begin to handle them only after this node had finished the round, so the two nodes would
 * take turns instead of working at the same time. */
#define LINK_DEFERRED     (LINK_FILL / 2)
#define LINK_TURN         (4u * LINK_FILL) /* maximum bytes per call; the event loop writes the rest */
#define LINK_ACK_DELAY_MS 20u /* how long an acknowledgement may wait to piggyback on a data frame */

/* Socket operations of a connection. They are called on any thread, with the wire lock held. */
struct link_port {
    /* Writes without blocking. Returns the number of bytes written (possibly 0) or a negative error code. */
    long (*try_write)(void *conn, const void *data, size_t len);
    /* Asks the event loop to service the connection. Called when output remains to be written, when a write
     * has failed, and when the GOODBYE has been written. */
    void (*attention)(void *conn);
};

struct hub;

/* A timer that runs on the event loop's thread, and is set and cancelled by the hub. */
struct deadline {
    struct heap_node node;
    void (*due)(struct deadline *deadline);
};

struct link {
    /* Only the event loop's thread may use the following fields. */
    struct hub *hub; /* set once by the hub, like `slot` */
    uint32_t slot;
    struct node_identity peer; /* the incarnation is 0 if the node has never connected */
    char host[256];
    uint16_t port;
    bool wanted;            /* keep dialling the node until there is a connection */
    bool lost;              /* the connection closed, and no redial has succeeded yet */
    bool silent;            /* the connection is silent, so the node is being redialled in parallel */
    bool dial_got_no_reply; /* the last dial was neither accepted nor refused */
    uint64_t dialled_ms;    /* when the last dial began */
    uint32_t round_trip_ms; /* measured during the last handshake */
    uint64_t accepted_dial; /* the number of the last dial accepted from the peer */
    uint64_t tentative;     /* the session offered in a HELLO_ACK that no READY has confirmed yet */
    uint32_t attempts;      /* dials since the last connection */
    uint32_t inconclusive;  /* consecutive dials that were accepted, then closed without any data */
    enum refusal reported;  /* the most recently reported failure; NONE after a success */
    uint64_t last_received_ns;
    unsigned violations; /* malformed frames since the last valid message */
    void *accepting;     /* the incoming connection that has been offered a session, or NULL */
    void *dialling;      /* the outgoing connection attempt, or NULL */
    struct deadline redial;
    struct deadline ack;

    pthread_mutex_t queue;
    uint64_t peer_no; /* 0 while messages cannot be sent */
    bool open;        /* `session` is initialised; remains true while `parting` is set */
    bool parting; /* the session is closing: the queued messages are being written, followed by a GOODBYE */
    bool goodbye_said;
    bool connected; /* a connection is attached */
    struct session session;
    struct buf urgent;

    pthread_mutex_t wire;
    const struct link_port *port_ops;
    void *conn;               /* NULL if not connected */
    struct channel *channel;  /* the channel of `conn` */
    bool busy;                /* the event loop is writing, so other threads only queue their messages */
    bool failed;              /* writing failed; the event loop will close the connection */
    struct buf plain;         /* frames about to be passed to channel_seal_buf */
    atomic_uint reader_waits; /* the event loop is waiting for the wire lock, so writers release it early */
};

int link_init(struct link *l, const char *node_id);
/* The link must have no connection attached. */
void link_fini(struct link *l);
/* Reuses the link for another node and discards all state of the previous node. Other threads may still hold
 * a pointer to the link. The link must have no session and no connection. On ERR_NODEID, the link is
 * unchanged. */
int link_rename(struct link *l, const char *node_id);

/* Begins a new session with a new peer number. No session may be open already. */
void link_open(struct link *l, uint64_t peer_no, uint64_t session, size_t limit, bool checked);
/* Resumes the session after the frame numbered `received`. */
void link_resume(struct link *l, uint64_t received);
/* Ends the session, if there is one. Queued messages are dropped, and further sends fail with
 * ERR_NOCONNECTION. */
void link_over(struct link *l);
/* Stops accepting new messages, then writes the queued messages and a GOODBYE. The I/O backend is notified
 * when they have been written. */
void link_goodbye(struct link *l);
bool link_goodbye_out(struct link *l);
/* Returns the peer number of the open session, or 0 if there is none. */
uint64_t link_peer_no(struct link *l);

/* Attaches a connection to carry the session. `busy` means that the event loop is still writing, and will
 * call link_idle when it has finished. */
void link_attach(struct link *l, void *conn, const struct link_port *port_ops, struct channel *channel,
                 bool busy);
/* When this returns, no other thread uses the connection or its channel any more. */
void link_detach(struct link *l);
/* Call when the event loop has finished writing, so that other threads may write again. */
void link_idle(struct link *l);
/* Moves the bytes that the socket did not accept to `into`, for the event loop to write. Returns false if
 * there are no such bytes, or if the event loop is already writing. */
bool link_take_output(struct link *l, struct buf *into);
bool link_failed(struct link *l);
/* Calls channel_feed while holding the wire lock. */
int link_feed(struct link *l, const uint8_t *data, size_t len);

/* Any thread may call these functions. Sending fails with ERR_NOCONNECTION if `peer_no` is not the open
 * session. */
int link_send(struct link *l, uint64_t peer_no, uint64_t key, const struct net_parts *parts, unsigned flags);
int link_send_urgent(struct link *l, uint64_t peer_no, const void *data, size_t len);
void link_pump(struct link *l);
bool link_has_room(struct link *l, uint64_t peer_no, size_t len);

/* Processes a DATA or ACK frame. For DATA, the result is that of session_receive. For ACK, the result is 0 or
 * ERR_FORMAT. A message reassembled from fragments is moved from the session into `big`, because the session
 * may end during delivery. `big` must be empty. */
int link_receive(struct link *l, const struct frame *frame, const uint8_t **data, size_t *len,
                 struct buf *big);
/* Sends an acknowledgement if one is due. Returns true if an acknowledgement is still pending; the caller may
 * delay it by up to LINK_ACK_DELAY_MS. */
bool link_ack(struct link *l);
void link_flush_acks(struct link *l);

/* The first dial after a lost connection is immediate. The n-th dial waits for a random 50 to 100 % of
 * min(base * 2^(n-2), max). A dial that is accepted and then closed without data is inconclusive. After a
 * process is killed, the kernel keeps accepting connections until the listening socket is closed. An
 * inconclusive dial is retried within milliseconds, up to LINK_QUICK_REDIALS times. */
#define LINK_QUICK_REDIALS 12u
/* If a dial gets no response, the network path is broken and may recover at any moment. While a session is
 * waiting for the path to recover, a new dial starts every LINK_PATH_MS. Each of these dials times out after
 * LINK_PATH_MS plus three round trips. */
#define LINK_PATH_MS 500u
bool link_should_dial(struct link *l);
uint32_t link_patience_ms(const struct link *l, uint32_t most_ms);
uint64_t link_next_delay_ms(struct link *l, uint32_t base_ms, uint32_t max_ms, const struct env *env);

/* Fills in the remote-node and session fields of an outgoing HELLO or HELLO_ACK. */
void link_describe(struct link *l, struct hello *hello);
/* True if the hello names the session that is open on this node, and both ends can resume that session. */
bool link_can_resume(struct link *l, const struct hello *hello);

#endif
