/* cluster.h - the cluster layer of a host. It tracks other nodes and cluster-wide names, and carries messages
 * and start requests between nodes.
 * Owns:    the node records, the cluster-wide names, the placements and the starts in progress. The transport
 *          belongs to the host.
 * Threads: functions run on the system thread unless they are marked "any thread". The system thread also
 *          receives the transport's events.
 *
 * Every host has a struct cluster, even a standalone host, whose names and placements are purely local. The
 * host first calls cluster_new. To join a cluster, the host opens and starts a transport with
 * cluster_events() and cluster_incarnation(), then calls cluster_start. To leave, the host calls
 * cluster_stop, then closes and deletes the transport. After that, the host may join again or call
 * cluster_delete. */
#ifndef CLUSTER_CLUSTER_H
#define CLUSTER_CLUSTER_H

#include <stddef.h>
#include <stdint.h>
#include "cluster/config.h"
#include "net/transport.h"
#include "proc/rt.h"
#include "proc/spawn.h"
#include "supervisor/driver.h"
#include "term/build.h"

struct cluster;

enum cluster_status {
    CLUSTER_STOPPED,
    CLUSTER_STARTING,
    CLUSTER_RUNNING,
    CLUSTER_STOPPING,
};

/* --- lifecycle; call cluster_new before the system thread starts, and cluster_delete after it exits --- */

/* `system` is the system thread. The callbacks are copied. Errors: ERR_NOMEM. */
int cluster_new(struct cluster **out, struct rt *rt, struct thread *system,
                const struct cluster_callbacks *callbacks);
/* The cluster must be stopped. */
void cluster_delete(struct cluster *c);

/* Returns the event handlers to pass to the transport. Their ctx argument must be the cluster. */
const struct transport_events *cluster_events(void);
/* Returns the incarnation number to pass to the transport. The number is the wall-clock time, raised if
 * necessary to exceed this host's previous incarnation. */
uint64_t cluster_incarnation(const struct cluster *c);

/* Joins a cluster. Call this immediately after starting the transport, before the transport can deliver an
 * event. The cluster uses the transport until the `stopped` callback of cluster_stop runs. `done` is called
 * once, when this node has connected to all responding seeds and to all nodes known to those seeds. If
 * connecting takes longer than CLUSTER_FIRST_EXCHANGE_MS, `done` is called at that deadline instead. Errors:
 * ERR_STARTED, ERR_NOMEM and the errors of cluster_config_check. On error, nothing is changed and `done` is
 * never called. */
int cluster_start(struct cluster *c, struct transport *transport, const struct cluster_config *config,
                  void (*done)(void *ctx), void *ctx);
/* Starts or stops draining this node. A draining node refuses to start supervisors and supervised children.
 * The exceptions are shared supervisors, their units, and children that have no selector and so follow a
 * supervisor on this node. Existing processes keep running. The draining status is visible to all nodes. Any
 * thread. */
void cluster_set_draining(struct cluster *c, struct thread *t, bool on);
/* Announces that this host will leave the cluster. The supervisors on the other nodes then stop the children
 * that they run on this host. From now on, this host starts no supervisors or children for other nodes. A
 * second call does nothing. */
void cluster_begin_leaving(struct cluster *c);
/* *pids receives an array of the local processes whose supervisors run on other nodes. Returns the length of
 * the array, which the caller must free. */
uint32_t cluster_remote_children(struct cluster *c, struct pid **pids);
/* Notifies the other nodes that this host is exiting with an error, so that they treat it as lost, and not as
 * having left gracefully. */
void cluster_announce_failure(struct cluster *c);
/* Leaves the cluster. When this function returns, local processes see every other node as lost. `stopped`
 * (may be NULL) runs when the transport is no longer needed, even if the cluster was not started. If the
 * `done` callback of cluster_start has not run yet, it runs before `stopped`. */
void cluster_stop(struct cluster *c, void (*stopped)(void *ctx), void *ctx);

/* Performs the pending membership actions. The cluster calls this after each event; tests call it after
 * changing the membership directly. */
void cluster_perform(struct cluster *c);

/* Any thread. */
enum cluster_status cluster_status(const struct cluster *c);
const char *cluster_status_name(enum cluster_status status);

/* --- nodes --- */

/* True from cluster_start until another node is up. Always false for a node that has no seeds or is itself
 * the first seed. */
bool cluster_awaits_seeds(const struct cluster *c);
/* True if the cluster was started with a seed other than this node's own id. */
bool cluster_has_seeds(const struct cluster *c);
/* Builds the list of node records: this node first, then the nodes that are up or suspect, sorted by id. */
void cluster_nodes(struct cluster *c, struct build *b);
/* Dials a node whose lease renewals in the store show that it is running. Does nothing if the node is already
 * connected, the id is invalid, or the cluster has not been started. Errors: ERR_NOMEM. */
int cluster_dial(struct cluster *c, const char *id, size_t len, uint64_t incarnation);
/* Begins to connect to whichever node listens at "host:port". A failure to reach one is only logged. Errors:
 * ERR_CONFIG (the cluster has not been started), and those of the transport's `probe`. */
int cluster_connect(struct cluster *c, const char *address);
/* Builds the record of a node, whatever its status. Writes nil if the node is unknown. */
void cluster_node(struct cluster *c, struct build *b, const char *id, size_t len);

/* Fills in the callbacks that supervisors use to place children. */
void cluster_fill_place(struct cluster *c, struct place_ports *ports);
/* Fills in the callbacks for reaching other nodes, and their context pointer `remote`. The other fields of
 * `ports` are left unchanged. */
void cluster_fill_ports(struct cluster *c, struct ports *ports);
/* Appends the path of a process whose supervisor runs on another node. Appends nothing for any other
 * process. */
void cluster_placed_path(struct cluster *c, struct pid pid, struct buf *out);
/* Calls placement_supersede_root on this node's placement table. */
int cluster_supersede(struct cluster *c, const char *path, size_t len, uint64_t root_epoch, struct buf *pids);
/* Decides whether a process may start on this node. For a supervised child, also records its path and epoch
 * in the placement table. Called by the `spawn` callback, on any thread. Returns ERR_NONODE if the node is
 * draining, ERR_SUPERSEDED if a newer copy exists, or ERR_NOMEM. */
int cluster_admit_spawn(struct cluster *c, const struct spawn *s, struct pid pid);
/* Implements the `spawn_remote` callback (proc/rt.h); `cluster` is the struct cluster. If `node_id` is this
 * host's own id, the process starts locally. The start waits until older copies with the same path have
 * exited. To cancel the start, send KILL or CALL_ENDED to the pid returned in *cancel. Cancelling works even
 * after the reply has been sent; the new process is then stopped. Any thread. */
int cluster_spawn_remote(void *cluster, struct thread *from, const char *node_id, size_t node_len,
                         struct msg **take, struct pid *cancel);

/* --- cluster-wide names --- */

/* Registers a cluster-wide name, and replies to the call identified by `from` and `ref`. On success the reply
 * is nil. It is sent once every connected node knows the name, or after 1 s at the latest. On failure the
 * reply is the error name_taken { name, owner } or noproc. */
void cluster_global_register(struct cluster *c, const char *name, size_t len, struct pid pid, struct pid from,
                             uint64_t ref, bool is_required);
/* Returns false if the name was not registered. */
bool cluster_global_unregister(struct cluster *c, const char *name, size_t len);
/* Builds a map from each cluster-wide name to its pid. */
void cluster_global_names(struct cluster *c, struct build *b);

/* --- statistics: any thread --- */

struct cluster_stats {
    uint64_t messages_in;
    uint64_t messages_out;
    uint64_t malformed;   /* malformed frames received from other nodes; each one ends the session */
    uint64_t bounced;     /* messages for a previous incarnation of this host, or for unregistered names */
    uint64_t superseded;  /* local copies that were stopped because a newer copy exists */
    uint64_t late_spawns; /* processes that were stopped because their start request had been abandoned */
};
void cluster_stats(struct cluster *c, struct cluster_stats *out);

#endif
