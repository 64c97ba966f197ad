/* node.h - the record of one other node.
 * Owns:    its id, its attributes, messages that wait for its session to open.
 * Threads: the system thread; pure. */
#ifndef CLUSTER_NODE_H
#define CLUSTER_NODE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "cluster/detector.h"
#include "term/build.h"

enum node_status {
    NODE_UNMET,   /* dialled; there was no session yet */
    NODE_JOINING, /* there is a session, but its first exchange is not finished */
    NODE_UP,
    NODE_SUSPECT,
    NODE_DOWN,    /* lost; it is dialled */
    NODE_LEFT,    /* left gracefully, with a GOODBYE */
    NODE_REFUSED, /* one of the two nodes refuses the connection */
};

/* The contents of a heartbeat. */
struct node_figures {
    uint64_t processes;
    uint64_t uptime_ms;
    uint64_t returns; /* how often this incarnation rejoined after other nodes had lost it */
    bool draining;
};

struct node {
    char *id;       /* name@host:port */
    uint8_t status; /* enum node_status */
    bool seed;
    /* A session or a failure has occurred, so cluster_start no longer waits for this node. */
    bool settled;
    bool unreachable;     /* suspect, but other nodes still hear from it: calls to it fail at once */
    bool gone;            /* freed in the next tick, unless the node is reported again */
    uint64_t peer;        /* the number of its session (net/transport.h); 0: none */
    bool open;            /* the session is open; until then its messages are held back (sessions.h) */
    struct buf held;      /* u32 length and bytes of each held message */
    uint64_t incarnation; /* of the session, or of the last one; 0: there was none */
    uint64_t birth;
    uint32_t index;            /* the number of its host (proc/pid.h) */
    uint64_t lost_incarnation; /* of the last session that was up and ended */
    struct detector detector;
    uint64_t since_ms;           /* when the status last changed */
    uint64_t dial_ms;            /* when to dial it again; 0: not planned */
    struct node_figures figures; /* the statistics from the latest heartbeat */
    uint64_t figures_ms;         /* when that heartbeat arrived */
    uint32_t placed_since;       /* processes started on the node since that heartbeat */
    uint8_t *attributes;         /* one map term, or NULL */
    size_t attributes_len;
    uint32_t flaps;    /* how often one incarnation was lost within the flap window */
    uint64_t flap_ms;  /* when the flap window began */
    uint64_t quiet_ms; /* connections from the node are refused until this time */
};

/* ERR_NODEID, ERR_NOMEM. */
int node_new(struct node **out, const char *id, size_t len);
void node_delete(struct node *n);

/* Copies the attributes; malformed ones are ignored. ERR_NOMEM. */
int node_set_attributes(struct node *n, const uint8_t *data, size_t len);
static inline bool node_is_met(const struct node *n)
{
    return n->status == NODE_UP || n->status == NODE_SUSPECT;
}
/* "up", "suspect", "down", "refused", "draining". */
const char *node_status_text(const struct node *n);
/* The record that cluster.nodes() returns. `wall_ms`: now on the wall clock. */
void node_build(const struct node *n, struct build *b, uint64_t now_ms, uint64_t wall_ms);

/* The fields of a cluster.nodes() record, for another node or for this host. */
struct node_record {
    const char *id;
    const char *status;
    uint32_t processes;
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
