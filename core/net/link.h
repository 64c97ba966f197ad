/* link.h - one other node: the session with it, the connection that carries the session, and when to dial next.
 * Owns:    the session.
 * Threads: link_send, link_send_urgent, link_has_room and link_pump any; everything else the loop's thread.
 *          Two locks, locked in this order and never held while an event is delivered:
 *            wire  - the channel, its `out`, and writing to the connection;
 *            queue - the session, the urgent frames, the peer's number.
 *
 * A sender queues its message under `queue` and then tries to lock `wire`. The thread that gets it writes all that is
 * queued, also what others queue meanwhile. So nobody waits for a socket, and the loop writes what a socket refuses. */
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

/* The socket of a connection. The wire lock is held, on any thread. */
struct link_port {
    /* Writes without waiting: how many bytes were written, perhaps 0, or a negative code. */
    long (*try_write)(void *conn, const void *data, size_t len);
    /* The loop has to look at the connection: bytes or frames are left to write, writing failed, or the goodbye is
     * written. */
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
    struct node_identity peer; /* incarnation 0: never met */
    char host[256];
    uint16_t port;
    bool wanted;            /* to be dialled until there is a connection */
    bool lost;              /* the connection closed, and no redial has succeeded yet */
    bool silent;            /* the connection is silent, and the node is dialled beside it */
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
    uint64_t peer_no; /* 0: nobody can send */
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
    atomic_uint reader_waits; /* the loop wants the wire lock: a writer stops early */
};

int link_init(struct link *l, const char *node_id);
/* Precondition: detached. */
void link_fini(struct link *l);
/* Uses the link for another node and forgets all about the former one. Other threads may hold the pointer meanwhile.
 * Precondition: no session, no connection. ERR_NODEID: nothing changed. */
int link_rename(struct link *l, const char *node_id);

/* Begins a new session under a new number. Precondition: none is open. */
void link_open(struct link *l, uint64_t peer_no, uint64_t session, size_t limit, bool checked);
/* Goes on with the session behind the frame `received`. */
void link_resume(struct link *l, uint64_t received);
/* Ends the session, if there is one: senders get ERR_NOCONNECTION, what was queued is dropped. */
void link_over(struct link *l);
/* Ends the session for senders, then writes the queue and a GOODBYE. The port is called when they are written. */
void link_goodbye(struct link *l);
bool link_goodbye_out(struct link *l);
/* The number of the open session; 0: none. */
uint64_t link_peer_no(struct link *l);

/* The connection carries the session from now on. `busy`: the loop is still writing, and calls link_idle afterwards. */
void link_attach(struct link *l, void *conn, const struct link_port *port_ops, struct channel *channel,
                 bool busy);
/* When this returns, no other thread uses the connection or its channel any more. */
void link_detach(struct link *l);
/* The loop has finished writing: other threads may write again. */
void link_idle(struct link *l);
/* Moves the bytes that the socket refused to the loop, which writes them. False: there are none, or the loop is writing
 * already. */
bool link_take_output(struct link *l, struct buf *into);
bool link_failed(struct link *l);
/* channel_feed under the lock. */
int link_feed(struct link *l, const uint8_t *data, size_t len);

/* Any thread. ERR_NOCONNECTION when `peer_no` is not the open session. */
int link_send(struct link *l, uint64_t peer_no, uint64_t key, const void *data, size_t len, unsigned flags);
int link_send_urgent(struct link *l, uint64_t peer_no, const void *data, size_t len);
void link_pump(struct link *l);
bool link_has_room(struct link *l, uint64_t peer_no, size_t len);

/* DATA: as session_receive. ACK: 0 or ERR_FORMAT. A message of several parts is moved to `big`, which is empty before:
 * the session may end while its event is delivered. */
int link_receive(struct link *l, const struct frame *frame, const uint8_t **data, size_t *len,
                 struct buf *big);
/* Sends an acknowledgement if it is due. True when there is one that may wait for LINK_ACK_DELAY_MS. */
bool link_ack(struct link *l);
void link_flush_acks(struct link *l);

/* The first dial after a connection is immediate. The n-th waits base * 2^(n-2), at most max, and of that a random part
 * between a half and the whole. A dial that is accepted and closed without a byte proves nothing, because the kernel
 * does that for a killed process until its listener is gone: the next one follows within milliseconds,
 * LINK_QUICK_REDIALS times. */
#define LINK_QUICK_REDIALS 12u
/* Where nobody answers, the path is broken and may heal at any moment. While a session waits for that, a dial begins
 * every LINK_PATH_MS, and fails after that time and three round trips. */
#define LINK_PATH_MS 500u
bool link_wants_dial(struct link *l);
uint32_t link_patience_ms(const struct link *l, uint32_t most_ms);
uint64_t link_next_delay_ms(struct link *l, uint32_t base_ms, uint32_t max_ms, const struct env *env);

/* Fills in what our HELLO or HELLO_ACK says about this node. */
void link_describe(struct link *l, struct hello *hello);
/* True when the hello names the session that is open here, and both ends can go on with it. */
bool link_can_resume(struct link *l, const struct hello *hello);

#endif
