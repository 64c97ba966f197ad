/* router.h - sends messages to processes of other nodes, and delivers incoming messages.
 * Threads: router_receive runs on the system thread; any thread may call the other functions.
 * Fails:   sending: as documented for struct ports (proc/rt.h). Receiving: ERR_FORMAT; the caller ends the
 *          session. */
#ifndef CLUSTER_ROUTER_H
#define CLUSTER_ROUTER_H

#include "cluster/globals.h"
#include "cluster/start_server.h"

struct router {
    struct rt *rt;
    struct thread *system;
    struct routes *routes;
    struct globals *globals;
    struct remote_starts *asked;
    struct start_server *served;
    _Atomic uint64_t received;
    /* Messages for a previous incarnation of this host, or for unregistered names. */
    _Atomic uint64_t bounced;
};

int router_send(struct router *r, struct thread *from, struct msg **take);
int router_send_named(struct router *r, struct thread *from, const char *node_id, size_t node_len,
                      const char *name, size_t name_len, struct msg **take);
int router_start(struct router *r, struct thread *from, const char *node_id, size_t node_len,
                 struct msg **take, struct pid *cancel);
/* A CLUSTER_MESSAGE frame without its first byte; `block` as in transport_events. */
int router_receive(struct router *r, const struct envelope_ends *ends, const uint8_t *data, size_t len,
                   struct buf *block);

#endif
