/* config.h - the callbacks that a host passes to cluster_new, and the settings that it passes to
 * cluster_start. */
#ifndef CLUSTER_CONFIG_H
#define CLUSTER_CONFIG_H

#include <stddef.h>
#include <stdint.h>
#include "cluster/detector.h"
#include "proc/table.h"

#define CLUSTER_HEARTBEAT_MS      500u
#define CLUSTER_SUSPECT_MS        1500u
#define CLUSTER_DOWN_MS           3000u
#define CLUSTER_FIRST_EXCHANGE_MS 2000u
/* A peer that has been unreachable for this long is treated as lost, even if other nodes can still reach
 * it. */
#define CLUSTER_UNREACHABLE_MS 10000u
#define CLUSTER_SEEDS_MAX      256u

/* Callbacks provided by the host. They are called on the system thread unless noted otherwise. */
struct cluster_callbacks {
    void *ctx;
    /* Returns the current number of threads, n. Thread indexes are 0 .. n-1. */
    uint32_t (*thread_count)(void *ctx);
    /* Gets the SHA-256 of the named behaviour's file on this node. Returns false if there is no such file.
     * May be NULL. */
    bool (*behavior_hash)(void *ctx, const char *name, size_t len, uint8_t hash[32]);
    /* Returns false if this node does not have the named behaviour. If this callback is NULL, every behaviour
     * is assumed to exist. */
    bool (*has_behavior)(void *ctx, const char *name, size_t len);
    /* Creates a dedicated thread for one process of the named behaviour, and returns the thread's index or an
     * error. `own_thread` is then called with the pid of the process, or with PID_NONE if the new thread is
     * not needed after all. Any thread may call both. If `add_thread` is NULL, a start that needs a dedicated
     * thread fails with ERR_SIMULATION. */
    int (*add_thread)(void *ctx, const char *name, size_t len, enum rank rank);
    void (*own_thread)(void *ctx, uint32_t thread, struct pid pid);
    /* node_up is called when a node starts accepting processes, and node_down when a node is lost. `node` is
     * the node's number (proc/pid.h). Both callbacks run after all processes have been notified. Either
     * callback may be NULL, and neither may start or stop the cluster. */
    void (*node_up)(void *ctx, uint32_t node, const char *id, const char *reason);
    void (*node_down)(void *ctx, uint32_t node, const char *id, const char *reason);
};

/* Copied by cluster_start. Fields set to 0 use their default values. */
struct cluster_config {
    const char *node_id;
    uint64_t incarnation;     /* the value that was passed to the transport */
    const char *const *seeds; /* node ids; this node's own id is ignored */
    size_t seed_count;
    uint32_t heartbeat_ms;
    uint32_t suspect_ms;
    uint32_t down_ms;
    const uint8_t *attributes; /* a map term, or NULL */
    size_t attributes_len;
};

/* Validates a configuration. Returns ERR_NODEID if node_id or a seed is invalid. Returns ERR_CONFIG if the
 * intervals are inconsistent, or if the attributes are too large or are not a map. *why receives a static,
 * human-readable message; `why` may be NULL. Any thread. */
int cluster_config_check(const struct cluster_config *config, const char **why);
/* Returns the failure detector's intervals, with the defaults filled in. */
struct detector_settings cluster_settings_of(const struct cluster_config *config);

#endif
