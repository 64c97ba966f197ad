/* routes.h - maps other nodes to their sessions, for every thread that sends.
 * Owns:    the routes in the records of hosts (proc/pid.h), and the table of routes by node id.
 * Threads: routes_open, routes_close, routes_attach, routes_tick, routes_next and routes_take_overrun run on
 *          the system thread; any thread may call the other functions.
 * Fails:   sending: ERR_NOCONNECTION, and the errors of transport_ops.send. */
#ifndef CLUSTER_ROUTES_H
#define CLUSTER_ROUTES_H

#include <pthread.h>
#include <stdatomic.h>
#include "base/buf.h"
#include "base/map.h"
#include "net/transport.h"
#include "proc/pid.h"
#include "proc/rt.h"

/* Destinations that one thread has sent to since its last flush. */
#define ROUTES_GATHERED 8u
struct gathering {
    uint32_t count;
    bool waits[ROUTES_GATHERED]; /* data for that peer has not been written yet */
    uint64_t peers[ROUTES_GATHERED];
    struct buf scratch; /* for routes_borrow */
    char pad[64];
};
#define ROUTES_SCRATCH 65536u /* a larger buffer is freed after use */
/* If a thread is in a long turn, the system thread writes the messages it has sent after this delay. */
#define ROUTES_FLUSH_MS 1u

struct routes {
    struct nodes *nodes; /* each host's record has its route */
    /* Called when the time returned by routes_next moves earlier. */
    void (*wake)(void *ctx, struct thread *from);
    void *ctx;
    /* The time of the system thread's next flush; TIME_FOREVER: no message waits. */
    _Atomic uint64_t flush_ms;
    pthread_rwlock_t lock; /* protects all fields below; read-locked while the transport is in use */
    struct transport *transport;
    struct smap by_id; /* node id -> number of the host, of all open routes */
    _Atomic uint64_t sent;
    atomic_bool overrun;                     /* some route is marked as overrun */
    struct gathering gathering[THREADS_MAX]; /* one for each thread */
};

void routes_init(struct routes *r, struct nodes *nodes, void (*wake)(void *ctx, struct thread *from),
                 void *ctx);
void routes_fini(struct routes *r);
/* If `transport` is NULL, the previous transport is no longer in use when this returns. */
void routes_attach(struct routes *r, struct transport *transport);
/* `host`: any number of the host. ERR_NOMEM. */
int routes_open(struct routes *r, uint32_t host, uint64_t peer);
/* Stops all sending to the host. The route need not be open. */
void routes_close(struct routes *r, uint32_t host);

/* Marks a host that other nodes can reach but this node cannot. Messages that need a reply are not sent to
 * such a host. The route must be open. */
void routes_set_unreachable(struct routes *r, uint32_t host, bool unreachable);
bool routes_is_unreachable(const struct routes *r, uint32_t host);
/* Marks a host as suspect. Messages to addresses are not sent to a suspect node, where they might be lost.
 * The route must be open. */
void routes_set_suspect(struct routes *r, uint32_t host, bool suspect);
/* The session with the host; 0: none. */
uint64_t routes_get(const struct routes *r, uint32_t host);
/* The connected host with that node id. ERR_NOCONNECTION. */
int routes_find(struct routes *r, const char *id, size_t len, uint32_t *host);
int routes_send(struct routes *r, uint64_t peer, uint64_t key, const void *data, size_t len, unsigned flags);
/* Like routes_send, for a thread that may send more in this round. If no other process is ready on that
 * thread, the message is written at once. Otherwise it is batched with the following messages, and written by
 * routes_flush at the end of the round or after ROUTES_FLUSH_MS. */
int routes_gather(struct routes *r, struct thread *from, uint64_t peer, uint64_t key,
                  const struct buf *message, unsigned flags);
/* Returns an empty buffer for encoding one message: the thread's own buffer, or `spare` if the thread has
 * none. It must be given back before the next routes_borrow. */
struct buf *routes_borrow(struct routes *r, struct thread *from, struct buf *spare);
void routes_give_back(struct buf *buf, const struct buf *spare);
/* Writes what the thread has sent. */
void routes_flush(struct routes *r, struct thread *t);
/* routes_tick flushes all routes if a flush is due; routes_next returns the time of the next flush. */
void routes_tick(struct routes *r, uint64_t now_ms);
uint64_t routes_next(const struct routes *r);
/* False when a send of that size without SEND_RESERVED would fail with ERR_OVERLOADED now. */
bool routes_has_room(struct routes *r, uint64_t peer, size_t len);
/* Call when a frame with SEND_RESERVED could not be sent. The state of the two nodes now differs, so the
 * session must end. routes_take_overrun returns each such session once, then 0. */
void routes_note_overrun(struct routes *r, uint64_t peer);
uint64_t routes_take_overrun(struct routes *r);
/* Sends on every open route but that of `except`. A route without room or memory is marked as overrun. */
void routes_broadcast(struct routes *r, uint64_t except, uint64_t key, const void *data, size_t len);
/* The sessions of all open routes; the caller frees the block, which may be NULL. ERR_NOMEM. */
int routes_list(struct routes *r, uint64_t **peers, uint32_t *count);

#endif
