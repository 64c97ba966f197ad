/* cluster.h - handles joining and leaving a cluster. Creates the transport and the membership state from the
 * host's cluster settings.
 * Owns:    the transport while it exists, and the requests that are waiting for the join or the leave to
 *          finish.
 * Threads: host_cluster_leave and host_cluster_is_on on any thread; the rest on the system thread.
 * Fails:   a failed start replies with an error table (invalid_config, invalid_node_id, address_in_use,
 *          already_started) and leaves no state behind. */
#ifndef HOST_CLUSTER_H
#define HOST_CLUSTER_H

#include "base/list.h"
#include "host/config.h"
#include "host/network.h"
#include "host/requests.h"

/* host_cluster_leave stops the children that remote supervisors have not stopped in time, and kills them after
 * CLUSTER_DRAIN_MS. It then waits up to CLUSTER_KILL_MS for them to exit. */
#define CLUSTER_DRAIN_MS 5000u
#define CLUSTER_KILL_MS  1000u

struct cluster;
struct sched;

enum host_cluster_state { CLUSTER_OFF, CLUSTER_JOINING, CLUSTER_ON, CLUSTER_LEAVING };

struct host_cluster {
    struct rt *rt;
    struct log_fd *log_to;
    struct sched *sched;
    struct cluster *cluster;
    struct requests *requests;
    const struct network *network;
    void *network_ctx;
    enum host_cluster_state state;
    uint64_t drain_ms; /* CLUSTER_DRAIN_MS, or the time left for the host's shutdown if that is less */
    void *transport;   /* created by `network` */
    char node_id[NODE_ID_MAX];
    struct msg *start_request;        /* the CLUSTER_START request, until its reply is sent */
    struct cluster_settings settings; /* from `start_request`; stored until the listener is open */
    int failure;                      /* error to reply with once the transport is closed, or 0 */
    char why[512];
    struct list leaving; /* requests waiting for the node to leave the cluster */
};

/* The caller must first set the pointers that precede `state`. */
void host_cluster_init(struct host_cluster *c);
void host_cluster_fini(struct host_cluster *c);
/* Handles a REQUEST CLUSTER_START, which carries the config map. Takes ownership of the message. */
void host_cluster_start(struct host_cluster *c, struct thread *t, struct msg *msg);
/* Announces that this node will leave, and waits until the remote supervisors have stopped their children
 * here, for at most `limit_ms`. `done` runs later on the system thread, even if the host is not in a cluster.
 * host_cluster_leave must follow. */
void host_cluster_await_children(struct host_cluster *c, struct thread *t, uint64_t limit_ms,
                                 void (*done)(struct thread *t, void *arg), void *arg);
/* Stops the remaining children of remote supervisors, notifies the peers and closes the transport. `done` runs
 * on the system thread, even if the host was not in a cluster. */
void host_cluster_leave(struct host_cluster *c, struct thread *t, void (*done)(void *ctx, struct thread *t),
                        void *ctx);
bool host_cluster_is_on(const struct host_cluster *c);

#endif
