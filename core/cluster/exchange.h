/* exchange.h - the messages in which nodes exchange information about themselves and about other nodes.
 * Threads: the system thread.
 * Fails:   receiving can fail with ERR_FORMAT or ERR_NOMEM, and the caller must then end the session. Of the
 *          sending functions, only exchange_send can fail.
 *
 *     EXCHANGE  [last, statistics, nodes, [name registration ...], [[path, epoch] ...]]
 *     VERDICT   [node id, incarnation, returns]
 *     STATS     [processes, uptime ms, returns, draining, load]: the heartbeat; a load of 0 is left out
 *     NODES     [[node id, incarnation] ...]
 *     PROBE     [node id, incarnation]: asks when that node was last heard from
 *     REACHED   [node id, incarnation, age ms]: the reply to a PROBE
 *
 * At the start of a session, each node sends its state in a series of EXCHANGE messages of limited size. This
 * is called the *first exchange*. `last` is true in the final message. */
#ifndef CLUSTER_EXCHANGE_H
#define CLUSTER_EXCHANGE_H

#include "cluster/globals.h"
#include "cluster/view.h"

struct exchange {
    struct rt *rt;
    struct routes *routes;
    struct membership *membership;
    struct globals *globals;
    struct placement *placement;
    const struct view *view;
};

/* Records the node ids that the node's host has now and had earlier, and sets n->index. `former` is the list
 * of earlier ids, which the peer wrote with nodes_build_former. The earlier ids are needed because they still
 * appear in the pids of older processes. */
int exchange_learn_names(const struct exchange *x, struct node *n, const struct buf *former);

/* These functions send and receive the initial state exchange of a session. */
int exchange_send(const struct exchange *x, uint64_t peer);
int exchange_receive(const struct exchange *x, uint64_t peer, const uint8_t *data, size_t len);

/* Notifies all nodes that this incarnation of a node is down. `returns` is the number of times that the node
 * had rejoined after being lost. */
void exchange_send_verdict(const struct exchange *x, const char *id, uint64_t incarnation, uint64_t returns);
int exchange_receive_verdict(const struct exchange *x, const uint8_t *data, size_t len);

/* These functions send and receive the urgent messages: this host's statistics, the list of nodes, and a
 * probe about a suspect node. */
void exchange_heartbeat(const struct exchange *x, uint64_t peer);
void exchange_gossip(const struct exchange *x, uint64_t peer);
void exchange_probe(const struct exchange *x, uint64_t peer, const struct node *about);
int exchange_receive_urgent(const struct exchange *x, uint64_t peer, const uint8_t *data, size_t len);

#endif
