/* cluster.h - the cluster of one host: other nodes, cluster-wide names, messages and starts between nodes.
 * Owns:    the records of the nodes, the names, the placements, the starts in progress. The transport belongs
 *          to the host.
 * Threads: the system thread, which also receives the transport's events, unless a function says "any
 *          thread".
 *
 * Every host has a cluster. Without other nodes, names and placements are local. Order of calls: cluster_new;
 * the host opens and starts a transport with cluster_events() and cluster_incarnation(); cluster_start;
 * cluster_stop; the host closes and deletes the transport; then cluster_delete or another start. */
#ifndef CLUSTER_CLUSTER_H
#define CLUSTER_CLUSTER_H

#include <stdbool.h>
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

/* --- life; new and delete: before the system thread runs, and after it --- */

/* `system`: the system thread. The callbacks are copied. ERR_NOMEM. */
int cluster_new(struct cluster **out, struct rt *rt, struct thread *system,
                const struct cluster_callbacks *callbacks);
/* Precondition: it is stopped. */
void cluster_delete(struct cluster *c);

/* The events for the transport; their ctx is the cluster. */
const struct transport_events *cluster_events(void);
/* The incarnation for the transport: the wall clock, but always newer than this host's last one. */
uint64_t cluster_incarnation(const struct cluster *c);

/* Joins a cluster. The transport must have been started in the same turn of the system thread, so that it has
 * not delivered an event yet; it is used until `stopped` runs. `done` runs once, when there are sessions with
 * all responding seeds and with the nodes that those seeds know, or after first_exchange_ms at the latest.
 * After ERR_STARTED, ERR_NOMEM or an error of cluster_config_check, nothing has changed and `done` never
 * runs. */
int cluster_start(struct cluster *c, struct transport *transport, const struct cluster_config *config,
                  void (*done)(void *ctx), void *ctx);
/* Any thread. A draining node starts no supervisors and no children of supervisors; its running processes
 * continue. All nodes see it as draining. Pass `on` = false to stop draining. */
void cluster_set_draining(struct cluster *c, struct thread *t, bool on);
/* Prepares to leave the cluster: from now on this host starts no processes for other nodes. *pids receives
 * the local children of supervisors on other nodes; the caller frees it. Returns their number. */
uint32_t cluster_begin_leaving(struct cluster *c, struct pid **pids);
/* Leaves the cluster: when this returns, the processes of this host see every other node as lost. `stopped`
 * (may be NULL) runs when the transport is no longer needed, even if the cluster was not started. If `done`
 * has not run yet, it runs first. */
void cluster_stop(struct cluster *c, void (*stopped)(void *ctx), void *ctx);

/* Performs the pending membership actions. The cluster calls this after each event; tests call it after
 * changing the membership directly. */
void cluster_perform(struct cluster *c);

/* Any thread. */
enum cluster_status cluster_status(const struct cluster *c);
const char *cluster_status_name(enum cluster_status status);

/* --- nodes --- */

/* True from cluster_start until the first other node is up. Always false for a node that has no seeds or is
 * itself the first seed. */
bool cluster_awaits_seeds(const struct cluster *c);
/* Builds the list of node records: this node first, then the nodes that are up or suspect, sorted by id. */
void cluster_nodes(struct cluster *c, struct build *b);
/* Dials a node that is renewing its lease in the store, unless it has a session. Does nothing without a cluster, or for
 * an invalid id. ERR_NOMEM. */
int cluster_dial(struct cluster *c, const char *id, size_t len, uint64_t incarnation);
/* Builds the record of a node with any status, or nil if the node is unknown. */
void cluster_node(struct cluster *c, struct build *b, const char *id, size_t len);

/* The ports for supervisors. */
void cluster_fill_place(struct cluster *c, struct place_ports *ports);
/* Fills in the ports for other nodes, and their `remote`; the others stay unchanged. */
void cluster_fill_ports(struct cluster *c, struct ports *ports);
/* Appends the path of a process whose supervisor runs on another node. Appends nothing for any other
 * process. */
void cluster_placed_path(struct cluster *c, struct pid pid, struct buf *out);
/* placement_supersede_root on this node. */
int cluster_supersede(struct cluster *c, const char *path, size_t len, uint64_t root_epoch, struct buf *pids);
/* Any thread. Decides for the `spawn` port whether this process may start on this node, and records the
 * placement of a supervisor's child. ERR_NONODE: the node is draining. ERR_SUPERSEDED: a newer copy exists.
 * ERR_NOMEM. */
int cluster_admit_spawn(struct cluster *c, const struct spawn *s, struct pid pid);
/* Any thread. Implements the `spawn_remote` port (proc/rt.h); `cluster` is the struct cluster. If `node_id`
 * is this host's own id, the SPAWN only waits for older copies of its path to exit. The pid in *cancel
 * accepts a KILL or an ANSWERED, even after the reply: a process that started too late is stopped. */
int cluster_spawn_remote(void *cluster, struct thread *from, const char *node_id, size_t node_len,
                         struct msg **take, struct pid *cancel);

/* --- cluster-wide names --- */

/* Registers a name. The reply to the call (from, ref) is nil when every connected node knows the name, after
 * 1 s at most. On failure it is name_taken { name, owner } or noproc. */
void cluster_global_register(struct cluster *c, const char *name, size_t len, struct pid pid, struct pid from,
                             uint64_t ref);
/* Returns false if the name was not registered. */
bool cluster_global_unregister(struct cluster *c, const char *name, size_t len);
/* A map from name to pid. */
void cluster_global_names(struct cluster *c, struct build *b);

/* --- figures: any thread --- */

struct cluster_stats {
    uint64_t messages_in;
    uint64_t messages_out;
    uint64_t malformed;   /* malformed frames of other nodes; each ended its session */
    uint64_t bounced;     /* messages for a previous incarnation of this host, or for unregistered names */
    uint64_t superseded;  /* local copies that were stopped because a newer copy exists */
    uint64_t late_spawns; /* processes that were stopped because their start had been abandoned */
};
void cluster_stats(struct cluster *c, struct cluster_stats *out);

#endif
