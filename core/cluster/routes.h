/* routes.h - maps each remote node to its session, so that any thread can send to that node.
 * Owns:    the route stored in each host record (proc/pid.h), and the table of routes by node id.
 * Threads: routes_open, routes_close, routes_attach, routes_tick, routes_next and routes_take_overrun run on
 *          the system thread; any thread may call the other functions.
 * Fails:   sending returns ERR_NOCONNECTION or an error from transport_ops.send. */
#ifndef CLUSTER_ROUTES_H
#define CLUSTER_ROUTES_H

#include <pthread.h>
#include <stdatomic.h>
#include "base/buf.h"
#include "base/map.h"
#include "net/transport.h"
#include "proc/pid.h"
#include "proc/rt.h"

/* A *gathering* lists the peers to which one thread has sent messages since its last flush. It has room for
 * ROUTES_GATHERED peers. */
#define ROUTES_GATHERED 8u
struct gathering {
    uint32_t count;
    bool waits[ROUTES_GATHERED]; /* data for that peer has not been written yet */
    uint64_t peers[ROUTES_GATHERED];
    struct buf scratch; /* for routes_borrow */
    char pad[64];
};
#define ROUTES_SCRATCH 65536u /* a scratch buffer that grew beyond this size is freed after use */
/* If one process keeps a thread busy for a long time, the system thread flushes the busy thread's outgoing
 * messages after this delay. */
#define ROUTES_FLUSH_MS 1u

struct routes {
    struct nodes *nodes; /* the host records, which contain the routes */
    /* Called when the time returned by routes_next moves earlier. */
    void (*wake)(void *ctx, struct thread *from);
    void *ctx;
    /* The time of the system thread's next flush, or TIME_FOREVER if no messages are waiting. */
    _Atomic uint64_t flush_ms;
    pthread_rwlock_t lock; /* protects all fields below; read-locked while the transport is in use */
    struct transport *transport;
    struct smap by_id; /* maps node id to host number for every open route */
    _Atomic uint64_t sent;
    /* True if at least one session must be ended because a required frame could not be sent on it (see
     * routes_note_overrun). */
    atomic_bool overrun;
    struct gathering gathering[THREADS_MAX]; /* one for each thread */
};

void routes_init(struct routes *r, struct nodes *nodes, void (*wake)(void *ctx, struct thread *from),
                 void *ctx);
void routes_fini(struct routes *r);
/* If `transport` is NULL, the previous transport is no longer in use when this returns. */
void routes_attach(struct routes *r, struct transport *transport);
/* Opens the route to a host. A host has one number for each of its past and present names, and `host` may be
 * any of these numbers. `version` is the session's protocol version. Errors: ERR_NOMEM. */
int routes_open(struct routes *r, uint32_t host, uint64_t peer, uint16_t version);
/* Stops all sending to the host. The route need not be open. */
void routes_close(struct routes *r, uint32_t host);

/* Marks a host as unreachable: other nodes can reach it, but this node cannot. Messages that need a reply are
 * not sent to such a host. The route must be open. */
void routes_set_unreachable(struct routes *r, uint32_t host, bool unreachable);
bool routes_is_unreachable(const struct routes *r, uint32_t host);
/* Marks a host as suspect. A message sent to an address (rather than a pid) is not routed to a suspect node,
 * because the message might be lost. The route must be open. */
void routes_set_suspect(struct routes *r, uint32_t host, bool suspect);
/* Returns the number of the session with the host, or 0 if there is no session. */
uint64_t routes_get(const struct routes *r, uint32_t host);
/* Returns the protocol version of the session that routes_get has just returned. */
uint16_t routes_version(const struct routes *r, uint32_t host);
/* Finds the connected host with the given node id. Returns ERR_NOCONNECTION if there is none. */
int routes_find(struct routes *r, const char *id, size_t len, uint32_t *host);
int routes_send(struct routes *r, uint64_t peer, uint64_t key, const void *data, size_t len, unsigned flags);
/* Like routes_send, but batches messages. A message is written immediately if two conditions hold: it is the
 * first to this peer since the thread's last flush, and no other process is ready to run on the thread. All
 * other messages are written by routes_flush at the end of the thread's scheduling round, or after
 * ROUTES_FLUSH_MS. */
int routes_gather(struct routes *r, struct thread *from, uint64_t peer, uint64_t key,
                  const struct net_parts *parts, unsigned flags);
/* Returns an empty buffer for one message's header: the thread's own buffer, or `spare` if the thread has
 * none. Return the buffer with routes_give_back before the next routes_borrow. */
struct buf *routes_borrow(struct routes *r, struct thread *from, struct buf *spare);
void routes_give_back(struct buf *buf, const struct buf *spare);
/* Writes the messages that the thread has batched. */
void routes_flush(struct routes *r, struct thread *t);
/* routes_tick flushes all routes if a flush is due; routes_next returns the time of the next flush. */
void routes_tick(struct routes *r, uint64_t now_ms);
uint64_t routes_next(const struct routes *r);
/* Returns false if sending `len` bytes without SEND_RESERVED would currently fail with ERR_OVERLOADED. */
bool routes_has_room(struct routes *r, uint64_t peer, size_t len);
/* Call when a frame with SEND_RESERVED could not be sent. The two nodes are now out of sync, so the session
 * must end. routes_take_overrun returns each such session once, and returns 0 when none remain. */
void routes_note_overrun(struct routes *r, uint64_t peer);
uint64_t routes_take_overrun(struct routes *r);
/* Sends to every connected peer other than `except`. If a peer's queue is full or memory runs out, that
 * session is marked to be ended (see routes_note_overrun). */
void routes_broadcast(struct routes *r, uint64_t except, uint64_t key, const void *data, size_t len);
/* Lists the sessions of all open routes. The caller must free *peers, which may be NULL. Errors:
 * ERR_NOMEM. */
int routes_list(struct routes *r, uint64_t **peers, uint32_t *count);

#endif
