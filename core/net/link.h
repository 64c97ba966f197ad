/* link.h - the state for one remote node: its session, its connection, and when to dial it next.
 * Owns:    the session.
 * Threads: link_send, link_send_urgent, link_has_room and link_pump any; everything else the loop's thread.
 *          Two locks, locked in this order and never held while an event is delivered:
 *            wire  - the channel, its `out`, and writing to the connection;
 *            queue - the session, the urgent frames, the peer's number.
 *
 * A sender queues its message under `queue` and then tries to lock `wire`. The thread that acquires `wire`
 * writes everything in the queue, including messages that other threads add meanwhile. No thread blocks on a
 * socket: the loop writes any bytes that the socket did not accept. */
#ifndef NET_LINK_H
#define NET_LINK_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "base/env.h"
#include "base/heap.h"
#include "net/channel.h"
#include "net/hello.h"
#include "net/session.h"

#define LINK_MAX_URGENT   (1024u * 1024u) /* bytes of urgent frames that wait for the socket */
#define LINK_FILL         65536u /* bytes sealed at a time; an urgent frame waits for no more than that */
#define LINK_TURN         (4u * LINK_FILL) /* bytes that one call writes; the loop writes the rest */
#define LINK_ACK_DELAY_MS 20u /* how long an acknowledgement waits for a frame that can carry it */

/* Socket operations of a connection. They are called on any thread, with the wire lock held. */
struct link_port {
    /* Writes without blocking. Returns the number of bytes written (possibly 0) or a negative error code. */
    long (*try_write)(void *conn, const void *data, size_t len);
    /* Asks the loop to service the connection: bytes or frames remain to be written, writing failed, or the
     * GOODBYE has been written. */
    void (*attention)(void *conn);
};

struct hub;

/* A timer on the loop's thread. The hub sets and cancels it. */
struct deadline {
    struct heap_node node;
    void (*due)(struct deadline *deadline);
};

struct link {
    /* The loop's thread only. */
    struct hub *hub; /* set once by the hub, like `slot` */
    uint32_t slot;
    struct node_identity peer; /* incarnation 0: never connected */
    char host[256];
    uint16_t port;
    bool wanted;            /* to be dialled until there is a connection */
    bool lost;              /* the connection closed, and no redial has succeeded yet */
    bool silent;            /* the connection is silent, so the node is dialled in parallel */
    bool unanswered;        /* the last dial was neither accepted nor refused */
    uint64_t dialled_ms;    /* when the last dial began */
    uint32_t round_trip_ms; /* as the last handshake measured it */
    uint64_t accepted_dial; /* the number of the peer's last dial that was accepted */
    uint64_t tentative;     /* the session offered in a HELLO_ACK that no READY has confirmed yet */
    uint32_t attempts;      /* dials since the last connection */
    uint32_t inconclusive;  /* dials in a row that were accepted and closed without a byte */
    enum refusal told;      /* the failure that was reported last; NONE after a success */
    uint64_t last_heard_ns;
    unsigned violations; /* malformed frames since the last good message */
    void *accepting;     /* the peer's connection that was offered a session; NULL: none */
    void *dialling;      /* our own connection attempt; NULL: none */
    struct deadline redial;
    struct deadline ack;

    pthread_mutex_t queue;
    uint64_t peer_no; /* 0: sending is not possible */
    bool open;        /* `session` is initialised, also while parting */
    bool parting;     /* the queue and then a GOODBYE are written */
    bool goodbye_said;
    bool connected; /* a connection is attached */
    struct session session;
    struct buf urgent;

    pthread_mutex_t wire;
    const struct link_port *port_ops;
    void *conn;               /* NULL: not connected */
    struct channel *channel;  /* of conn */
    bool busy;                /* the loop is writing; other threads only queue */
    bool failed;              /* writing failed; the loop will close the connection */
    struct buf plain;         /* frames about to be sealed */
    atomic_uint reader_waits; /* the loop is waiting for the wire lock, so a writer stops early */
};

int link_init(struct link *l, const char *node_id);
/* Precondition: detached. */
void link_fini(struct link *l);
/* Reuses the link for another node and discards all state of the previous node. Other threads may hold the
 * pointer meanwhile. Precondition: no session and no connection. After ERR_NODEID the link is unchanged. */
int link_rename(struct link *l, const char *node_id);

/* Begins a new session under a new number. Precondition: none is open. */
void link_open(struct link *l, uint64_t peer_no, uint64_t session, size_t limit, bool checked);
/* Resumes the session after the frame numbered `received`. */
void link_resume(struct link *l, uint64_t received);
/* Ends the session, if there is one: senders get ERR_NOCONNECTION, what was queued is dropped. */
void link_over(struct link *l);
/* Ends the session for senders, then writes the queue and a GOODBYE. The port is called when they are written. */
void link_goodbye(struct link *l);
bool link_goodbye_out(struct link *l);
/* The number of the open session; 0: none. */
uint64_t link_peer_no(struct link *l);

/* Attaches a connection to carry the session. `busy`: the loop is still writing, and calls link_idle when it
 * has finished. */
void link_attach(struct link *l, void *conn, const struct link_port *port_ops, struct channel *channel,
                 bool busy);
/* When this returns, no other thread uses the connection or its channel any more. */
void link_detach(struct link *l);
/* The loop has finished writing: other threads may write again. */
void link_idle(struct link *l);
/* Moves the bytes that the socket did not accept to `into`, for the loop to write. False: there are none, or
 * the loop is already writing. */
bool link_take_output(struct link *l, struct buf *into);
bool link_failed(struct link *l);
/* channel_feed under the lock. */
int link_feed(struct link *l, const uint8_t *data, size_t len);

/* Any thread. ERR_NOCONNECTION when `peer_no` is not the open session. */
int link_send(struct link *l, uint64_t peer_no, uint64_t key, const void *data, size_t len, unsigned flags);
int link_send_urgent(struct link *l, uint64_t peer_no, const void *data, size_t len);
void link_pump(struct link *l);
bool link_has_room(struct link *l, uint64_t peer_no, size_t len);

/* For a DATA frame, returns the same as session_receive; for an ACK, 0 or ERR_FORMAT. A multi-part message is
 * moved to `big`, which must be empty, because the session may end while the message event is being
 * delivered. */
int link_receive(struct link *l, const struct frame *frame, const uint8_t **data, size_t *len,
                 struct buf *big);
/* Sends an acknowledgement if one is due. Returns true if an acknowledgement is pending that may be delayed
 * by LINK_ACK_DELAY_MS. */
bool link_ack(struct link *l);
void link_flush_acks(struct link *l);

/* The first dial after a lost connection is immediate. The n-th dial waits for a random 50 to 100 % of
 * min(base * 2^(n-2), max). A dial that is accepted and then closed without data is inconclusive, because the
 * kernel does that for a killed process until its listener is gone. Such a dial is retried within
 * milliseconds, up to LINK_QUICK_REDIALS times. */
#define LINK_QUICK_REDIALS 12u
/* If a dial gets no response, the network path is broken and may recover at any moment. While a session waits
 * for that recovery, a dial starts every LINK_PATH_MS and times out after LINK_PATH_MS plus three round
 * trips. */
#define LINK_PATH_MS 500u
bool link_wants_dial(struct link *l);
uint32_t link_patience_ms(const struct link *l, uint32_t most_ms);
uint64_t link_next_delay_ms(struct link *l, uint32_t base_ms, uint32_t max_ms, const struct env *env);

/* Fills in what our HELLO or HELLO_ACK says about this node. */
void link_describe(struct link *l, struct hello *hello);
/* True if the hello names the session that is open on this node, and both ends can resume it. */
bool link_can_resume(struct link *l, const struct hello *hello);

#endif
