/* sessions.h - decides when a session with a node opens, and announces its end to the threads.
 * Owns:    the barriers: node losses that some thread of this host has not processed yet.
 * Threads: the system thread; a barrier's tasks run on the thread they wait for.
 *
 * A node may reconnect before every thread has broken its links and monitors to that node. The loss of the
 * old session must not affect anything in the new one. Therefore a session opens, and its messages are
 * processed, only after every thread has processed the loss. */
#ifndef CLUSTER_SESSIONS_H
#define CLUSTER_SESSIONS_H

#include "cluster/membership.h"
#include "proc/rt.h"

/* The session may end during any of these callbacks. */
struct sessions_ports {
    void *ctx;
    /* The current number of threads; their indexes are 0 .. n-1. */
    uint32_t (*thread_count)(void *ctx);
    void (*opened)(void *ctx, struct node *n);
    /* A message of an open session, in order; `block` as the transport hands it over. */
    void (*message)(void *ctx, struct node *n, const uint8_t *data, size_t len, struct buf *block);
};

struct sessions {
    struct rt *rt;
    struct thread *system;
    const struct membership *membership;
    struct sessions_ports ports;
    struct list barriers;
};

void sessions_init(struct sessions *s, struct rt *rt, struct thread *system, const struct membership *m,
                   const struct sessions_ports *ports);
void sessions_fini(struct sessions *s);

/* Opens the node's session now, or when every thread has processed the node's last loss. */
void sessions_open(struct sessions *s, struct node *n);
/* Handles a received message. ERR_NOMEM, ERR_TOOLARGE: the message cannot be held back until the session
 * opens. A peer without a session is not an error. */
int sessions_message(struct sessions *s, uint64_t peer, const uint8_t *data, size_t len, struct buf *block);

/* Notifies every thread that the node is lost. `given_up`: the remote node had lost this node first. */
void sessions_announce_loss(struct sessions *s, uint32_t node, bool given_up);
/* Stops waiting for a thread that has not processed a loss in time. */
void sessions_tick(struct sessions *s, uint64_t now_ms);
uint64_t sessions_next(const struct sessions *s);

#endif
