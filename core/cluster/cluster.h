/* cluster.h - the cluster of one host: other nodes, cluster-wide names, messages and starts between nodes.
 * Owns:    the records of the nodes, the names, the placements, the starts under way. The transport belongs to the
 *          host.
 * Threads: the system thread, where also the events of the transport come, unless a function says "any thread".
 *
 * Every host has one. Without other nodes, names and placements are local. Order of calls: cluster_new; the host opens
 * and starts a transport with cluster_events() and cluster_incarnation(); cluster_start; cluster_stop; the host closes
 * and deletes the transport; then cluster_delete or another start. */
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

/* Joins a cluster. The transport was started in the same turn of the system thread, so that no event has come yet; it
 * is used until `stopped`. `done` runs once, when there are sessions with all seeds that answer and with the nodes that
 * those know, after first_exchange_ms at the latest. ERR_STARTED, ERR_NOMEM, and the errors of cluster_config_check:
 * nothing has changed, and `done` never runs. */
int cluster_start(struct cluster *c, struct transport *transport, const struct cluster_config *config,
                  void (*done)(void *ctx), void *ctx);
/* Any thread. A draining node starts no supervisors and no children of supervisors; what runs there stays. All nodes
 * see it as draining. `on` false: it is not draining any more. */
void cluster_set_draining(struct cluster *c, struct thread *t, bool on);
/* The host will leave soon: from now on it starts nothing for other nodes. *pids: the children of their supervisors
 * that live here; the caller frees it. Returns how many. */
uint32_t cluster_begin_leaving(struct cluster *c, struct pid **pids);
/* Leaves the cluster: when this returns, every node is lost for the processes of this host. `stopped` (may be NULL)
 * runs when the transport is not needed any more, also if nothing was started. If `done` has not run yet, it runs
 * before. */
void cluster_stop(struct cluster *c, void (*stopped)(void *ctx), void *ctx);

/* Performs the actions of the membership. The cluster does that after each event; tests that change the membership call
 * it. */
void cluster_perform(struct cluster *c);

/* Any thread. */
enum cluster_status cluster_status(const struct cluster *c);
const char *cluster_status_name(enum cluster_status status);

/* --- nodes --- */

/* True until the first node is met. A node without seeds, or that is the first of them, waits for none. */
bool cluster_awaits_seeds(const struct cluster *c);
/* The list of records: this node, then by id those that are up or suspect. */
void cluster_nodes(struct cluster *c, struct build *b);
/* Dials a node that is renewing its lease in the store, unless it has a session. Does nothing without a cluster, or for
 * an invalid id. ERR_NOMEM. */
int cluster_dial(struct cluster *c, const char *id, size_t len, uint64_t incarnation);
/* The record of a node with any status; nil: it is unknown. */
void cluster_node(struct cluster *c, struct build *b, const char *id, size_t len);

/* The ports for supervisors. */
void cluster_fill_place(struct cluster *c, struct place_ports *ports);
/* Fills in the ports for other nodes, and their `remote`; the others stay unchanged. */
void cluster_fill_ports(struct cluster *c, struct ports *ports);
/* Appends the path of a process whose supervisor runs on another node; nothing for any other. */
void cluster_placed_path(struct cluster *c, struct pid pid, struct buf *out);
/* placement_supersede_root on this node. */
int cluster_supersede(struct cluster *c, const char *path, size_t len, uint64_t root_epoch, struct buf *pids);
/* Any thread. Whether this process may begin here, for the port `spawn`. A child of a supervisor gets its placement.
 * ERR_NONODE: the node is draining. ERR_SUPERSEDED: there is a newer copy. ERR_NOMEM. */
int cluster_admit_spawn(struct cluster *c, const struct spawn *s, struct pid pid);
/* Any thread. The port `spawn_remote` (proc/rt.h); `cluster` is the struct cluster. On this host's own node id the
 * SPAWN only waits for older copies of its path. *cancel takes a KILL or an ANSWERED, also after the answer: a process
 * that has started too late is stopped. */
int cluster_spawn_remote(void *cluster, struct thread *from, const char *node_id, size_t node_len,
                         struct msg **take, struct pid *cancel);

/* --- cluster-wide names --- */

/* Registers a name. The call (from, ref) is answered with nil when every connected node knows the name, after 1 s at
 * most; or with name_taken { name, owner }, or noproc. */
void cluster_global_register(struct cluster *c, const char *name, size_t len, struct pid pid, struct pid from,
                             uint64_t ref);
/* False: the name was free. */
bool cluster_global_unregister(struct cluster *c, const char *name, size_t len);
/* A map from name to pid. */
void cluster_global_names(struct cluster *c, struct build *b);

/* --- figures: any thread --- */

struct cluster_stats {
    uint64_t messages_in;
    uint64_t messages_out;
    uint64_t malformed;   /* malformed frames of other nodes; each ended its session */
    uint64_t bounced;     /* messages for a former life of this host, or to names that nobody has */
    uint64_t superseded;  /* copies that ended here because of a newer one */
    uint64_t late_spawns; /* processes that were stopped because their start had been given up */
};
void cluster_stats(struct cluster *c, struct cluster_stats *out);

#endif
