/* routes.h - the sessions that lead to other nodes, for every thread that sends.
 * Owns:    the routes in the records of hosts (proc/pid.h), the table of them by node id.
 * Threads: routes_open, routes_close, routes_attach, routes_tick, routes_next and routes_take_overrun the system
 *          thread; the others any.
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
    bool waits[ROUTES_GATHERED]; /* something for that peer is not written yet */
    uint64_t peers[ROUTES_GATHERED];
    struct buf scratch; /* for routes_borrow */
    char pad[64];
};
#define ROUTES_SCRATCH 65536u /* a larger buffer is freed after use */
/* After this time the system thread writes the messages that a thread in a long turn has sent. */
#define ROUTES_FLUSH_MS 1u

struct routes {
    struct nodes *nodes; /* each host's record has its route */
    /* Called when routes_next is sooner than before. */
    void (*wake)(void *ctx, struct thread *from);
    void *ctx;
    /* The time of the system thread's next flush; TIME_FOREVER: no message waits. */
    _Atomic uint64_t flush_ms;
    pthread_rwlock_t lock; /* of all below; shared while the transport is used */
    struct transport *transport;
    struct smap by_id; /* node id -> number of the host, of all open routes */
    _Atomic uint64_t sent;
    atomic_bool overrun;                     /* some route is marked as overrun */
    struct gathering gathering[THREADS_MAX]; /* one for each thread */
};

void routes_init(struct routes *r, struct nodes *nodes, void (*wake)(void *ctx, struct thread *from),
                 void *ctx);
void routes_fini(struct routes *r);
/* NULL: the transport is not used any more when this returns. */
void routes_attach(struct routes *r, struct transport *transport);
/* `host`: any number of the host. ERR_NOMEM. */
int routes_open(struct routes *r, uint32_t host, uint64_t peer);
/* Nothing is sent there any more. The route need not be open. */
void routes_close(struct routes *r, uint32_t host);

/* Other nodes reach that one, and this node does not: messages that need an answer are not sent there. Of an open
 * route. */
void routes_set_unreachable(struct routes *r, uint32_t host, bool unreachable);
bool routes_is_unreachable(const struct routes *r, uint32_t host);
/* Messages to addresses are not sent to a suspect node, where they might be lost. Of an open route. */
void routes_set_suspect(struct routes *r, uint32_t host, bool suspect);
/* The session with the host; 0: none. */
uint64_t routes_get(const struct routes *r, uint32_t host);
/* The connected host with that node id. ERR_NOCONNECTION. */
int routes_find(struct routes *r, const char *id, size_t len, uint32_t *host);
int routes_send(struct routes *r, uint64_t peer, uint64_t key, const void *data, size_t len, unsigned flags);
/* The same for a thread that may send more in this round. The message is written at once when no other process is ready
 * there; else together with the next ones, by routes_flush at the end of the round, or after ROUTES_FLUSH_MS. */
int routes_gather(struct routes *r, struct thread *from, uint64_t peer, uint64_t key,
                  const struct buf *message, unsigned flags);
/* An empty buffer for encoding one message: the thread's own, or `spare` for a thread without one. It has to be given
 * back before the next is borrowed. */
struct buf *routes_borrow(struct routes *r, struct thread *from, struct buf *spare);
void routes_give_back(struct buf *buf, const struct buf *spare);
/* Writes what the thread has sent. */
void routes_flush(struct routes *r, struct thread *t);
/* Flushes all routes if that is due; and the time when it is. */
void routes_tick(struct routes *r, uint64_t now_ms);
uint64_t routes_next(const struct routes *r);
/* False when a send of that size without SEND_RESERVED would fail with ERR_OVERLOADED now. */
bool routes_has_room(struct routes *r, uint64_t peer, size_t len);
/* A frame with SEND_RESERVED could not be sent. The two nodes do not know the same any more, so the session has to end.
 * routes_take_overrun returns each such session once, then 0. */
void routes_note_overrun(struct routes *r, uint64_t peer);
uint64_t routes_take_overrun(struct routes *r);
/* Sends on every open route but that of `except`. A route without room or memory is marked as overrun. */
void routes_broadcast(struct routes *r, uint64_t except, uint64_t key, const void *data, size_t len);
/* The sessions of all open routes; the caller frees the block, which may be NULL. ERR_NOMEM. */
int routes_list(struct routes *r, uint64_t **peers, uint32_t *count);

#endif
