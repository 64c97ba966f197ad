/* cluster.h - takes a host into a cluster and out of it: its settings become a transport and a membership.
 * Owns:    the transport while there is one, and the requests of those who wait for the start or the end.
 * Threads: leave and is_on any; the rest the system thread.
 * Fails:   a start that cannot be is answered with an error table (invalid_config, invalid_node_id, address_in_use,
 *          already_started) and leaves nothing behind. */
#ifndef HOST_CLUSTER_H
#define HOST_CLUSTER_H

#include <stdbool.h>
#include "base/list.h"
#include "host/config.h"
#include "host/network.h"
#include "host/requests.h"

/* Processes here that belong to supervisors of other nodes have their own shutdown time. Whatever that is, they are killed
 * after this long, and waited for a little more. */
#define CLUSTER_DRAIN_MS 5000u
#define CLUSTER_KILL_MS  1000u

struct cluster;
struct sched;

enum host_cluster_state { CLUSTER_OFF, CLUSTER_JOINING, CLUSTER_ON, CLUSTER_LEAVING };

struct host_cluster {
    struct rt *rt;
    struct sched *sched;
    struct cluster *cluster;
    struct requests *requests;
    const struct network *network;
    void *network_ctx;
    enum host_cluster_state state;
    uint64_t drain_ms; /* CLUSTER_DRAIN_MS, or less when the shutdown of the host has less time left */
    void *transport;   /* made by `network` */
    char node_id[NODE_ID_MAX];
    struct msg *asked;                /* CLUSTER_START, until it is answered */
    struct cluster_settings settings; /* of it, until the listener is open */
    int failure;                      /* error to answer with once the transport is closed, or 0 */
    char why[512];
    struct list leaving; /* requests that wait until the node has left */
};

/* The pointers before `state` are set. */
void host_cluster_init(struct host_cluster *c);
void host_cluster_fini(struct host_cluster *c);
/* A REQUEST CLUSTER_START with the config map. Takes the message. */
void host_cluster_start(struct host_cluster *c, struct thread *t, struct msg *msg);
/* Ends the children of remote supervisors, says goodbye and closes everything. `done` runs on the system
 * thread, also when there was no cluster to leave. */
void host_cluster_leave(struct host_cluster *c, struct thread *t, void (*done)(void *ctx, struct thread *t),
                        void *ctx);
bool host_cluster_is_on(const struct host_cluster *c);

#endif
