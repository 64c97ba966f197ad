/* ports.h - what all supervisors of a host share: the ways to the parts of the host that they do not see, selectors, and
 * the nodes.
 * Threads: any. */
#ifndef SUP_PORTS_H
#define SUP_PORTS_H

#include <stdatomic.h>
#include "proc/rt.h"
#include "proc/spawn.h"
#include "sup/machine.h"
#include "sup/selector.h"
#include "supervisor/selectors.h"
#include "term/build.h"

struct place_ports {
    void *ctx;
    /* Fills up to `cap` nodes, this one first, then peers by id; returns how many there are. */
    size_t (*candidates)(void *ctx, struct candidate *out, size_t cap);
    /* Writes the record of a node, as a selector function gets it. False, with nothing written, if it is unknown. */
    bool (*node_record)(void *ctx, struct build *b, const char *id);
    /* Counts one process more on that node. */
    void (*count_placed)(void *ctx, uint32_t node);
    /* The worker of this node for a child that has not run before: children are spread. */
    uint32_t (*spread)(void *ctx);
    /* The first number of a root supervisor's epoch; 0: out of memory. */
    uint64_t (*root_epoch)(void *ctx, const char *path, size_t len);
    /* Notes that a supervisor with this path and epoch lives here. ERR_SUPERSEDED when a newer one is
     * known. */
    int (*placed)(void *ctx, const char *path, size_t path_len, const char *epoch, size_t epoch_len,
                  struct pid pid);
    /* True: older copies live here, so that a local start has to go through rt->ports.spawn_remote with this
     * node's own id. */
    bool (*place_waits)(void *ctx, const char *path, size_t path_len, const char *epoch, size_t epoch_len);
    /* A root supervisor has given up and is gone: driver_gave_up may be true now. May be NULL. */
    void (*root_gave_up)(void *root_ctx, struct thread *t);
    void *root_ctx;
    /* The SHA-256 of the behaviour file of this name on this node; false when it is not a file. May be
     * NULL. */
    bool (*behavior_hash)(void *ctx, const char *name, size_t len, uint8_t hash[32]);
};

struct driver {
    struct rt *rt;
    struct place_ports ports;
    struct selectors selectors;
    struct sup_nodes nodes;
    struct candidate *candidates; /* the answer of nodes.get; the system thread's */
    size_t candidate_cap;
    _Atomic uint64_t next_id; /* of supervisors without a name */
    _Atomic bool gave_up;     /* the last root supervisor to end gave up; false: it was stopped */
};

#endif
