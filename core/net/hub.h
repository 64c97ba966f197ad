/* hub.h - all links and connections of a node, and their deadlines.
 * Owns:    the links, which are kept until hub_fini; every connection until port.close.
 * Threads: the loop's thread.
 *
 *     operations.h   the functions of transport.h, and the events of connections
 *     admission.h    which connections may begin a handshake
 *     handshake.h    dialling, and the handshake that agrees on a session
 *     hub.h          the tables; how a connection begins and ends
 *     link.h         one other node
 *
 * Each module uses only the modules listed below it. The port is the I/O backend: real sockets
 * (transport_uv.c) or the simulator's network. */
#ifndef NET_HUB_H
#define NET_HUB_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include "base/env.h"
#include "base/heap.h"
#include "base/list.h"
#include "base/log.h"
#include "base/map.h"
#include "net/config.h"
#include "net/link.h"

#define HUB_SLOT_BITS  16u   /* bits of a peer number that hold the link's slot; the rest count sessions */
#define HUB_PARTING_MS 1000u /* time allowed for writing the last bytes of a connection */

enum conn_phase {
    CONN_DIALLING,  /* no connection yet */
    CONN_HANDSHAKE, /* the dialler waits for a HELLO_ACK, the acceptor for a HELLO */
    CONN_OFFERED,   /* the acceptor waits for a READY */
    CONN_UP,
    CONN_PARTING, /* established; only the queue and a goodbye are written */
    CONN_LEAVING, /* the last bytes are written, then the peer closes */
    CONN_CLOSED,
};

/* One connection. It is part of a struct of the port, which calls conn_fini before freeing it. */
struct conn {
    struct list node; /* in hub.conns until closed */
    struct hub *hub;
    enum conn_phase phase;
    bool ours;         /* we dialled */
    bool reading;      /* a caller further up the stack is processing its input */
    bool writing;      /* a write is under way; set by the port */
    bool heard;        /* at least one byte has been received */
    bool hello_sent;   /* our HELLO is written */
    bool counted;      /* included in hub.handshakes */
    bool resumes;      /* the offered session is the open one */
    uint64_t since_ms; /* when it was accepted */
    atomic_bool attention;
    struct link *link;  /* accepted: NULL until the HELLO */
    uint64_t dial;      /* the number of the dial */
    uint64_t session;   /* the offered session */
    uint64_t challenge; /* accepted: the READY must repeat this */
    uint64_t asked_ms;  /* when our HELLO or HELLO_ACK was written */
    uint64_t number;    /* the peer's number, while established */
    struct channel channel;
    struct buf hello;         /* body of the peer's HELLO or HELLO_ACK */
    struct deadline deadline; /* the timeout of the handshake or of CONN_LEAVING */
    char address[300];
    char detail[NET_MAX_DETAIL]; /* explains why the handshake failed */
};

/* The socket functions that the hub uses. All but `link` run on the loop's thread. */
struct port {
    /* Connects to host:port; conn_connected or conn_dial_failed follows, never within the call. The hub calls
     * conn_init. NULL: out of memory. */
    struct conn *(*dial)(void *ctx, const char *host, uint16_t port);
    /* Unless a write is in progress, writes the bytes from conn_take_output and then calls conn_written. */
    void (*write)(struct conn *conn);
    /* Closes the connection for writing. */
    void (*finish)(struct conn *conn);
    /* Closes the connection. Its memory is freed later by the loop. */
    void (*close)(struct conn *conn);
    /* Reads all that has arrived; calls conn_bytes and conn_ended. */
    void (*drain)(struct conn *conn);
    /* Time since the remote machine last acknowledged bytes, even if its process is not responding.
     * UINT64_MAX: unknown. May be NULL. */
    uint64_t (*acknowledged_ms)(struct conn *conn);
    /* Schedules hub_tick in `ms`, replacing the previous schedule; UINT64_MAX: never. */
    void (*wake_in)(void *ctx, uint64_t ms);
    struct link_port link;
    void *ctx;
};

struct hub {
    struct transport base;
    struct transport_uv_config config; /* without its strings */
    const struct port *port;
    struct tls_context *tls;
    struct node_identity self; /* without an id before hub_start */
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
    struct smap told; /* reported failures of accepted connections, "address reason" */
    struct deadline stop_at;
    struct deadline certificates; /* when to check the certificates again */
    uint32_t handshakes;          /* number of accepted connections in their handshake */
};

/* The hub takes ownership of `tls`, even if this returns ERR_NOMEM. */
int hub_init(struct hub *hub, const struct transport_ops *ops, const struct transport_uv_config *config,
             struct tls_context *tls, const struct port *port);
/* Precondition: hub_close was called, and the port has freed every connection. */
void hub_fini(struct hub *hub);
int hub_start(struct hub *hub, const char *node_id, uint64_t incarnation);
/* Closes every connection. No further events are delivered. */
void hub_close(struct hub *hub);
/* Closes every connection in `ms` at the latest, then calls hub.stopped. */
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
/* Called by the port when the delay passed to wake_in has elapsed. */
void hub_tick(struct hub *hub);

/* Only the loop's thread fills slots, and they are never emptied. */
static inline struct link *hub_slot(const struct hub *hub, uint32_t i)
{
    return atomic_load_explicit(&hub->slots[i], memory_order_relaxed);
}
/* Finds or creates the link to a node. ERR_NODEID, ERR_NOMEM, ERR_OVERLOADED: too many nodes. */
int hub_link(struct hub *hub, const char *node_id, struct link **out);
/* Returns the peer number for a new session of the link. */
uint64_t hub_number(struct hub *hub, const struct link *link);

/* Puts a new connection into the hub's list. */
void conn_init(struct conn *conn, struct hub *hub, bool ours);
/* Called by the port before it frees the memory. */
void conn_fini(struct conn *conn);
static inline bool conn_is_up(const struct conn *conn)
{
    return conn->phase == CONN_UP || conn->phase == CONN_PARTING;
}
/* The length of the connection's address without the port number. */
size_t conn_host_len(const struct conn *conn);
/* Closes the connection at once, without an event. */
void conn_close(struct conn *conn);
/* Writes what is in the channel, then closes. */
void conn_leave(struct conn *conn);
/* Writes the queue and a goodbye, then closes. */
void conn_goodbye(struct conn *conn);
/* Called by the port. Moves the bytes to write next into `into`; false: there are none. */
bool conn_take_output(struct conn *conn, struct buf *into);
/* Called by the port when those bytes are written. */
void conn_written(struct conn *conn);

#endif
