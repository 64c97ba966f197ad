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
    NODE_LEFT,    /* said goodbye */
    NODE_REFUSED, /* one of the two nodes refuses the connection */
};

/* The contents of a heartbeat. */
struct node_figures {
    uint64_t processes;
    uint64_t uptime_ms;
    uint64_t returns; /* how often it came back in this life after others had lost it */
    bool draining;
};

struct node {
    char *id;       /* name@host:port */
    uint8_t status; /* enum node_status */
    bool seed;
    bool settled;         /* there was a session or a failure: cluster_start does not wait for it any more */
    bool unreachable;     /* suspect, but others still hear it: calls there fail at once */
    bool gone;            /* freed in the next tick, unless somebody tells of it again */
    uint64_t peer;        /* the number of its session (net/transport.h); 0: none */
    bool open;            /* the session; until then its messages are held (sessions.h) */
    struct buf held;      /* u32 length and bytes of each held message */
    uint64_t incarnation; /* of the session, or of the last one; 0: there was none */
    uint64_t birth;
    uint32_t index;            /* the number of its host (proc/pid.h) */
    uint64_t lost_incarnation; /* of the last session that was up and ended */
    struct detector detector;
    uint64_t since_ms;           /* since when it has its status */
    uint64_t dial_ms;            /* when to dial it again; 0: not planned */
    struct node_figures figures; /* the last ones, */
    uint64_t figures_ms;         /* which came then */
    uint32_t placed_since;       /* processes started there since then */
    uint8_t *attributes;         /* one map term, or NULL */
    size_t attributes_len;
    uint32_t flaps;    /* losses of one life within the flap window */
    uint64_t flap_ms;  /* when the flap window began */
    uint64_t quiet_ms; /* it is refused until then */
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

/* Such a record, also of this host itself. */
struct node_record {
    const char *id;
    const char *status;
    uint32_t processes;
    uint64_t uptime_ms;
    uint64_t last_heartbeat_at;
    uint64_t incarnation;
    uint64_t refused; /* connections refused; only of this host itself */
    bool is_self;
    const uint8_t *attributes;
    size_t attributes_len;
};
void node_record_build(const struct node_record *r, struct build *b);

#endif
