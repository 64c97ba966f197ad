/* router.h - sends messages to processes on other nodes, and delivers incoming messages.
 * Threads: router_receive runs on the system thread; any thread may call the other functions.
 * Fails:   send errors are documented in struct ports (proc/rt.h). Receiving can fail with ERR_FORMAT, and
 *          the caller must then end the session. */
#ifndef CLUSTER_ROUTER_H
#define CLUSTER_ROUTER_H

#include "cluster/busy_mailboxes.h"
#include "cluster/globals.h"
#include "cluster/start_server.h"

struct router {
    struct rt *rt;
    struct thread *system;
    struct routes *routes;
    struct globals *globals;
    struct remote_starts *remote_starts;
    struct start_server *served;
    struct busy_mailboxes busy;
    _Atomic uint64_t received;
    /* Counts messages addressed to a previous incarnation of this host, or to unregistered names. */
    _Atomic uint64_t bounced;
};

int router_send(struct router *r, struct thread *from, struct msg **take);
int router_send_named(struct router *r, struct thread *from, const char *node_id, size_t node_len,
                      const char *name, size_t name_len, struct msg **take);
int router_send_many(struct router *r, struct thread *from, uint64_t group, struct msg *m,
                     const struct pid *pids, uint32_t *count);
int router_start(struct router *r, struct thread *from, const char *node_id, size_t node_len,
                 struct msg **take, struct pid *cancel);
/* Delivers a CLUSTER_MESSAGE frame. `data` starts after the frame byte. See transport_events.message for
 * `block`. */
int router_receive(struct router *r, const struct envelope_ends *ends, const uint8_t *data, size_t len,
                   struct buf *block);
/* Delivers a CLUSTER_BROADCAST frame to the members that it lists. The arguments are the same as for
 * router_receive. */
int router_receive_many(struct router *r, const struct envelope_ends *ends, const uint8_t *data, size_t len,
                        struct buf *block);

#endif
