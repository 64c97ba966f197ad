/* hub.h - all links and connections of a node, and their deadlines.
 * Owns:    the links (until hub_fini) and the connections (until port.close).
 * Threads: the event loop's thread.
 *
 *     operations.h   the operations of transport.h, and connection event handling
 *     admission.h    which connections may begin a handshake
 *     handshake.h    dialling, and the handshake that agrees on a session
 *     hub.h          the link and connection tables; opening and closing connections
 *     link.h         the state for one remote node
 *
 * Each module uses only the modules listed below it. The port is the I/O backend: real sockets
 * (transport_uv.c) or the simulator's network. */
#ifndef NET_HUB_H
#define NET_HUB_H

#include <stdatomic.h>
#include <stdint.h>
#include "base/env.h"
#include "base/heap.h"
#include "base/list.h"
#include "base/log.h"
#include "base/map.h"
#include "net/config.h"
#include "net/link.h"

#define HUB_SLOT_BITS  16u   /* a peer number is a link slot in these bits, plus a session counter */
#define HUB_PARTING_MS 1000u /* time allowed for writing the last bytes of a connection */

enum conn_phase {
    CONN_DIALLING,  /* no connection yet */
    CONN_HANDSHAKE, /* the dialler is waiting for a HELLO_ACK, or the acceptor for a HELLO */
    CONN_OFFERED,   /* the acceptor is waiting for a READY */
    CONN_UP,
    CONN_PARTING, /* still established, but only the queued messages and a GOODBYE remain to be written */
    CONN_LEAVING, /* writing the last bytes, then waiting for the peer to close the connection */
    CONN_CLOSED,
};

/* One connection. The I/O backend embeds this struct in its own, and calls conn_fini before freeing the
 * memory. */
struct conn {
    struct list node; /* in hub.conns until closed */
    struct hub *hub;
    enum conn_phase phase;
    bool ours;         /* this node dialled the connection */
    bool is_probe;     /* this node only asks which node is at the address (hello.h) */
    bool reading;      /* a caller further up the stack is processing this connection's input */
    bool writing;      /* a write is in progress; set by the I/O backend */
    bool has_received; /* at least one byte has been received */
    bool hello_sent;   /* our HELLO has been written */
    bool counted;      /* included in hub.handshakes */
    bool resumes;      /* the offered session is the one that is already open */
    uint64_t since_ms; /* when the connection was accepted */
    atomic_bool attention;
    struct link *link;      /* for an accepted connection, NULL until the HELLO arrives */
    uint64_t dial;          /* the number of the dial */
    uint64_t session;       /* the offered session */
    uint64_t challenge;     /* for an accepted connection, the value that the READY must echo */
    uint64_t hello_sent_ms; /* when our HELLO or HELLO_ACK was written */
    uint64_t number;        /* the peer number, while the connection is established */
    struct channel channel;
    struct buf hello;         /* body of the peer's HELLO or HELLO_ACK */
    struct deadline deadline; /* the timeout of the handshake or of CONN_LEAVING */
    char address[300];
    char detail[NET_MAX_DETAIL]; /* explains why the handshake failed */
};

/* The I/O backend: the socket functions that the hub uses. Except for those in `link`, they run on the event
 * loop's thread. */
struct port {
    /* Starts connecting to host:port, and returns NULL if out of memory. The backend calls conn_connected or
     * conn_dial_failed later, never from within this call. The hub calls conn_init on the new connection. */
    struct conn *(*dial)(void *ctx, const char *host, uint16_t port);
    /* Unless a write is in progress, writes the bytes from conn_take_output and then calls conn_written. */
    void (*write)(struct conn *conn);
    /* Closes the connection for writing. */
    void (*finish)(struct conn *conn);
    /* Closes the connection. Its memory is freed later by the loop. */
    void (*close)(struct conn *conn);
    /* Reads all pending input, calling conn_bytes and conn_ended as needed. */
    void (*drain)(struct conn *conn);
    /* Returns the time since the remote machine last acknowledged data at the TCP level, or UINT64_MAX if
     * unknown. The machine acknowledges data even if its process is not responding. May be NULL. */
    uint64_t (*acknowledged_ms)(struct conn *conn);
    /* Called before the first bytes of a connection are processed. Returns REFUSAL_NONE if the peer's user
     * may connect; otherwise it also sets conn->detail. May be NULL. */
    enum refusal (*check_user)(struct conn *conn);
    /* Schedules hub_tick in `ms`, replacing the previous schedule. UINT64_MAX cancels the timer. */
    void (*wake_in)(void *ctx, uint64_t ms);
    struct link_port link;
    void *ctx;
};

struct hub {
    struct transport base;
    struct transport_uv_config config; /* a copy; its string fields are not valid */
    const struct port *port;
    struct tls_context *tls;
    struct node_identity self; /* the id is empty until hub_start */
    bool stopping;
    bool closed;
    void (*stopped)(void *ctx);
    void *stopped_ctx;
    struct list conns;
    struct heap deadlines;
    struct smap by_id;
    _Atomic(struct link *) *slots; /* max_peers entries; a link never leaves its slot */
    uint32_t slots_used;
    uint64_t next_serial;
    uint64_t next_dial;
    /* Failures of incoming connections that were already reported, keyed by "address reason". */
    struct smap reported;
    struct deadline stop_at;
    struct deadline certificates; /* when to check the certificates again */
    uint32_t handshakes;          /* number of accepted connections that are still handshaking */
};

/* The hub takes ownership of `tls`, even if this returns ERR_NOMEM. */
int hub_init(struct hub *hub, const struct transport_ops *ops, const struct transport_uv_config *config,
             struct tls_context *tls, const struct port *port);
/* Precondition: hub_close has been called, and the I/O backend has freed every connection. */
void hub_fini(struct hub *hub);
int hub_start(struct hub *hub, const char *node_id, uint64_t incarnation);
/* Closes every connection. No further events are delivered. */
void hub_close(struct hub *hub);
/* Closes every connection within `ms`, then calls hub.stopped. */
void hub_stop_in(struct hub *hub, uint64_t ms);
/* Call when the last connection has closed. If the hub is stopping, this completes the stop. */
void hub_quiet(struct hub *hub);

static inline uint64_t hub_now(const struct hub *hub)
{
    return env_now_ms(hub->config.env);
}
/* Sets a deadline, or reschedules it if it is already set. */
void hub_set_deadline(struct hub *hub, struct deadline *deadline, uint64_t in_ms,
                      void (*due)(struct deadline *));
void hub_cancel(struct hub *hub, struct deadline *deadline);
/* Called by the I/O backend when the delay passed to wake_in has elapsed. */
void hub_tick(struct hub *hub);

/* Returns the link in slot `i`. Only the event loop's thread fills slots, and a slot is never emptied. */
static inline struct link *hub_slot(const struct hub *hub, uint32_t i)
{
    return atomic_load_explicit(&hub->slots[i], memory_order_relaxed);
}
/* Finds or creates the link to a node. Errors: ERR_NODEID, ERR_NOMEM, ERR_OVERLOADED (too many nodes). */
int hub_link(struct hub *hub, const char *node_id, struct link **out);
/* Returns the peer number for a new session of the link. */
uint64_t hub_number(struct hub *hub, const struct link *link);

/* Puts a new connection into the hub's list. */
void conn_init(struct conn *conn, struct hub *hub, bool ours);
/* Called by the I/O backend before it frees the connection. */
void conn_fini(struct conn *conn);
static inline bool conn_is_up(const struct conn *conn)
{
    return conn->phase == CONN_UP || conn->phase == CONN_PARTING;
}
/* Returns the length of the connection's address without the port number. */
size_t conn_host_len(const struct conn *conn);
/* Closes the connection at once, without an event. */
void conn_close(struct conn *conn);
/* Writes the channel's buffered output, then closes the connection. */
void conn_leave(struct conn *conn);
/* Writes the queued messages and a GOODBYE, then closes the connection. */
void conn_goodbye(struct conn *conn);
/* Called by the I/O backend. Moves the pending output to `into`, and returns false if there is none. */
bool conn_take_output(struct conn *conn, struct buf *into);
/* Called by the I/O backend when the bytes from conn_take_output have been written. */
void conn_written(struct conn *conn);

#endif
