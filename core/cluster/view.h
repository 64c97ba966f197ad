/* view.h - the nodes as supervisors, selector functions and scripts see them. This host is listed first,
 * followed by the other nodes sorted by id.
 * Owns:    this host's attributes. Information about other nodes is read from their records on demand.
 * Threads: the system thread; any thread may call view_set_draining and view_is_draining. */
#ifndef CLUSTER_VIEW_H
#define CLUSTER_VIEW_H

#include <stdatomic.h>
#include "cluster/membership.h"
#include "proc/rt.h"
#include "supervisor/driver.h"

struct view {
    struct rt *rt;
    const struct membership *membership;
    uint64_t started_ms;  /* this host's uptime is measured from this time */
    uint64_t incarnation; /* this host's incarnation, or 0 if it is not in a cluster */
    uint8_t *attributes;
    size_t attributes_len;
    /* The number of processes that this host will have once the children recently placed here have started.
     * The number is ignored after `promised_until_ms`. */
    uint32_t promised;
    uint64_t promised_until_ms;
    /* The load (the sum of the children's weights) that this host will have once the children that were
     * recently placed here have arrived, and the children that are being moved away have left. The value is
     * ignored after `expected_until_ms`. */
    int64_t expected_load;
    uint64_t expected_until_ms;
    atomic_bool draining;
    bool leaving; /* this host is about to leave the cluster; other nodes see it as draining */
};

void view_init(struct view *v, struct rt *rt, const struct membership *m);
void view_fini(struct view *v);
/* Sets this host's own record. The attributes are copied. On ERR_NOMEM, the record is left without
 * attributes. */
int view_set_self(struct view *v, const uint8_t *attributes, size_t len, uint64_t incarnation);
/* A draining host accepts no new children. */
void view_set_draining(struct view *v, bool draining);
bool view_is_draining(const struct view *v);
/* Returns this host's statistics for its next heartbeat. */
struct node_stats view_own_stats(const struct view *v);

/* Lists this host, then the nodes that are up or suspect, then the lost nodes. Writes at most `cap` entries
 * and returns the total number. The id strings are valid only until the calling process returns control to
 * the scheduler. */
size_t view_candidates(const struct view *v, struct candidate *out, size_t cap);
/* Counts a process that was just placed on the node, and that the node's own process count does not include
 * yet. `node` is 0 for this host. */
void view_count_placed(struct view *v, uint32_t node);
/* Adds `change` to the estimate of a node's load. `change` is the weight of a child that will arrive, or the
 * negated weight of a child that will leave. `node` is 0 for this host. */
void view_count_weight(struct view *v, uint32_t node, int64_t change);

/* Builds this host's record in the format of cluster.nodes(). `transport` may be NULL. */
void view_build_self(const struct view *v, struct build *b, const struct transport *transport);
/* Builds the list of this host and all nodes that are up or suspect. */
void view_build(const struct view *v, struct build *b, const struct transport *transport);
/* Builds the record of this host, or of a node that is up or suspect. For any other id, writes nothing and
 * returns false. */
bool view_build_node(const struct view *v, struct build *b, const char *id);

#endif
