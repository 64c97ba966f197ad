/* exchange.h - what two nodes tell each other about themselves and about other nodes.
 * Threads: the system thread.
 * Fails:   receiving: ERR_FORMAT, ERR_NOMEM; the caller ends the session. Sending: only the first exchange can fail.
 *
 *     EXCHANGE  [last, figures, nodes, [name registration ...], [[path, epoch] ...]]
 *     VERDICT   [node id, incarnation, returns]
 *     FIGURES   [processes, uptime ms, returns, draining]: the heartbeat
 *     NODES     [[node id, incarnation] ...]
 *     PROBE     [node id, incarnation]: when was it last heard of?
 *     REACHED   [node id, incarnation, age ms]: the answer
 *
 * The first exchange has several parts of limited size. `last` is true in the last one. */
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

/* Learns the present and the former names of the node's host; `former` is written by nodes_build_former. The pids of
 * older processes have the former names. */
int exchange_learn_names(const struct exchange *x, struct node *n, const struct buf *former);

/* The first exchange. */
int exchange_send(const struct exchange *x, uint64_t peer);
int exchange_receive(const struct exchange *x, uint64_t peer, const uint8_t *data, size_t len);

/* Tells all nodes that this life of a node is down, which had come back `returns` times. */
void exchange_send_verdict(const struct exchange *x, const char *id, uint64_t incarnation, uint64_t returns);
int exchange_receive_verdict(const struct exchange *x, const uint8_t *data, size_t len);

/* Urgent messages: this host's figures, the list of nodes, a question about a suspect node. */
void exchange_heartbeat(const struct exchange *x, uint64_t peer);
void exchange_gossip(const struct exchange *x, uint64_t peer);
void exchange_probe(const struct exchange *x, uint64_t peer, const struct node *about);
int exchange_receive_urgent(const struct exchange *x, uint64_t peer, const uint8_t *data, size_t len);

#endif
