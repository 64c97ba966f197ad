/* ports.h - the state that all supervisors of a host share: callbacks into other components of the host, the
 * registered selectors, and the list of nodes.
 * Threads: any. */
#ifndef SUP_PORTS_H
#define SUP_PORTS_H

#include <stdatomic.h>
#include "proc/rt.h"
#include "proc/spawn.h"
#include "supervisor/machine/machine.h"
#include "supervisor/machine/selector.h"
#include "supervisor/selectors.h"
#include "term/build.h"

struct place_ports {
    void *ctx;
    /* Writes up to `cap` nodes, starting with the local node and followed by the other nodes sorted by id.
     * Returns the total number. */
    size_t (*candidates)(void *ctx, struct candidate *out, size_t cap);
    /* Writes the node record that a selector function receives. If the node is unknown, writes nothing and
     * returns false. */
    bool (*node_record)(void *ctx, struct build *b, const char *id);
    /* Increments the count of processes placed on the node. */
    void (*count_placed)(void *ctx, uint32_t node);
    /* Adds `change` to the load that selectors see for the node. The adjustment lasts until the node reports
     * its load again. */
    void (*count_weight)(void *ctx, uint32_t node, int64_t change);
    /* Returns the first component of a root supervisor's epoch, or 0 when out of memory. */
    uint64_t (*root_epoch)(void *ctx, const char *path, size_t len);
    /* Records that a supervisor with this path and epoch runs on this node. Returns ERR_SUPERSEDED if a newer
     * copy is known. */
    int (*placed)(void *ctx, const char *path, size_t path_len, const char *epoch, size_t epoch_len,
                  struct pid pid);
    /* True if older copies of the child are still running on this node. In that case, even a local start must
     * go through rt->ports.spawn_remote with this node's own id. spawn_remote waits for the older copies to
     * exit. */
    bool (*place_waits)(void *ctx, const char *path, size_t path_len, const char *epoch, size_t epoch_len);
    /* Called when a root supervisor has given up and exited, so driver_gave_up may now be true. May be
     * NULL. */
    void (*root_gave_up)(void *root_ctx, struct thread *t);
    void *root_ctx;
    /* Gets the SHA-256 of the named behaviour's file on this node. Returns false if the behaviour was not
     * loaded from a file. May be NULL. */
    bool (*behavior_hash)(void *ctx, const char *name, size_t len, uint8_t hash[32]);
    /* Sends a call to the handover service (lua/dozor/boot/handover_service.lua) on `node`, which is about to
     * leave the cluster. If `node` is SUP_NO_NODE, the call goes to the service on this node. Returns the
     * same errors as rt->ports.wire. May be NULL. */
    int (*prepare)(void *root_ctx, struct thread *t, uint32_t node, struct msg **take);
    /* Returns the process that holds this node's lease, or PID_NONE. May be NULL. */
    struct pid (*coordinator)(struct rt *rt);
};

struct driver {
    struct rt *rt;
    struct metrics *metrics; /* counts restarts; NULL unless the host sets it after driver_init */
    struct place_ports ports;
    struct selectors selectors;
    struct sup_nodes nodes;
    struct candidate *candidates; /* the result of nodes.get; system thread only */
    size_t candidate_cap;
    _Atomic uint64_t next_id; /* the counter for the ids of unnamed supervisors */
    _Atomic bool gave_up;     /* true if the last root supervisor to exit gave up, false if it was stopped */
    bool child_failed;        /* see driver_child_failed */
    uint64_t last_serial;     /* see struct root_order; system thread only */
    /* The root_order.serial of the first root that was started from the config, or 0. Guarded by
     * system_processes_lock. */
    uint64_t config_serial;
    struct buf protectors; /* the pids that were passed to driver_protect */
};

#endif
