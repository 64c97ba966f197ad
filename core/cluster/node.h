/* node.h - the record of one other node.
 * Owns:    the node's id, its attributes, and the messages that are waiting for its session to open.
 * Threads: the system thread; pure. */
#ifndef CLUSTER_NODE_H
#define CLUSTER_NODE_H

#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "cluster/detector.h"
#include "term/build.h"

enum node_status {
    NODE_UNMET,   /* being dialled; the node has never connected */
    NODE_JOINING, /* connected, but the initial state exchange has not finished */
    NODE_UP,
    NODE_SUSPECT,
    NODE_DOWN,    /* lost, and being redialled */
    NODE_LEFT,    /* left gracefully, with a GOODBYE */
    NODE_REFUSED, /* one of the two nodes refuses the connection */
};

/* The contents of a heartbeat. */
struct node_stats {
    uint64_t processes;
    /* The sum of the weights of the node's children (proc/table.h). Between two heartbeats, view_count_weight
     * adjusts the value. */
    int64_t load;
    uint64_t uptime_ms;
    uint64_t returns; /* number of times that this incarnation has rejoined after being declared lost */
    bool draining;
};

struct node {
    char *id;       /* name@host:port */
    uint8_t status; /* enum node_status */
    bool seed;
    /* True once the node has connected or failed to connect. cluster_start then stops waiting for the
     * node. */
    bool settled;
    bool has_failed;  /* in the current session, the node has announced that it is exiting with an error */
    bool unreachable; /* suspect, but other nodes still hear from it; calls to the node fail immediately */
    bool gone;        /* forgotten; the next tick frees the record, unless the node reappears */
    uint64_t peer;    /* the session number (net/transport.h), or 0 if there is no session */
    bool open;        /* the session is open; until then, incoming messages are held back (sessions.h) */
    struct buf held;  /* the messages held back, each stored as a u32 length followed by its bytes */
    uint64_t incarnation; /* incarnation of the current or last session; 0 if never connected */
    uint64_t host_id;
    uint16_t version;          /* the session's protocol version, which limits what may be sent */
    uint32_t index;            /* the number that identifies the node's host (proc/pid.h) */
    uint64_t lost_incarnation; /* the node's incarnation when it last went down */
    struct detector detector;
    uint64_t since_ms;       /* when the status last changed */
    uint64_t dial_ms;        /* when to dial the node again; 0 if no dial is scheduled */
    struct node_stats stats; /* the statistics from the latest heartbeat */
    uint64_t stats_ms;       /* when that heartbeat arrived */
    uint32_t placed_since;   /* processes started on the node since that heartbeat */
    uint8_t *attributes;     /* one map term, or NULL */
    size_t attributes_len;
    uint32_t flaps;    /* number of times that the same incarnation was lost within the flap window */
    uint64_t flap_ms;  /* when the flap window began */
    uint64_t quiet_ms; /* connections from the node are refused until this time */
};

/* Errors: ERR_NODEID, ERR_NOMEM. */
int node_new(struct node **out, const char *id, size_t len);
void node_delete(struct node *n);

/* Copies the attributes. Malformed attributes are ignored. Errors: ERR_NOMEM. */
int node_set_attributes(struct node *n, const uint8_t *data, size_t len);
/* True if the node is a current member of the cluster: its status is up or suspect. */
static inline bool node_is_met(const struct node *n)
{
    return n->status == NODE_UP || n->status == NODE_SUSPECT;
}
/* Returns "up", "suspect", "down", "refused" or "draining". */
const char *node_status_text(const struct node *n);
/* Builds the record that cluster.nodes() returns for this node. `wall_ms` is the current wall-clock time. */
void node_build(const struct node *n, struct build *b, uint64_t now_ms, uint64_t wall_ms);

/* The fields of a cluster.nodes() record, for another node or for this host. */
struct node_record {
    const char *id;
    const char *status;
    uint32_t processes;
    int64_t load;
    uint64_t uptime_ms;
    uint64_t last_heartbeat_at;
    uint64_t incarnation;
    uint64_t refused; /* number of connections refused; set only for this host */
    bool is_self;
    const uint8_t *attributes;
    size_t attributes_len;
};
void node_record_build(const struct node_record *r, struct build *b);

#endif
