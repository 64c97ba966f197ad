/* config.h - what a host gives its cluster: callbacks once, and settings for each start. */
#ifndef CLUSTER_CONFIG_H
#define CLUSTER_CONFIG_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "cluster/detector.h"
#include "proc/pid.h"

#define CLUSTER_HEARTBEAT_MS      500u
#define CLUSTER_SUSPECT_MS        1500u
#define CLUSTER_DOWN_MS           3000u
#define CLUSTER_FIRST_EXCHANGE_MS 2000u
/* A node that other nodes can reach, but this node cannot, counts as lost after this time. */
#define CLUSTER_UNREACHABLE_MS 10000u
#define CLUSTER_SEEDS_MAX      256u

/* Functions of the host, called on the system thread unless they say otherwise. */
struct cluster_callbacks {
    void *ctx;
    /* The current number of threads; their indexes are 0 .. n-1. */
    uint32_t (*thread_count)(void *ctx);
    /* The SHA-256 of this node's behaviour file of that name; false: there is no such file. May be NULL. */
    bool (*behavior_hash)(void *ctx, const char *name, size_t len, uint8_t hash[32]);
    /* False if this node has no behaviour of that name. If NULL, every behaviour is assumed to exist. */
    bool (*has_behavior)(void *ctx, const char *name, size_t len);
    /* Creates a dedicated thread for one process of that behaviour, and returns its index or an error.
     * `own_thread` is then called with the pid of the process, or with PID_NONE if the thread is not needed.
     * Any thread. If NULL, such a start fails with ERR_SIMULATION. */
    int (*add_thread)(void *ctx, const char *name, size_t len, bool hidden);
    void (*own_thread)(void *ctx, uint32_t thread, struct pid pid);
    /* Called when a node starts to accept processes, or is lost; `node` is its number (proc/pid.h). All
     * processes have already been notified. Either may be NULL. They must not start or stop the cluster. */
    void (*node_up)(void *ctx, uint32_t node, const char *id, const char *reason);
    void (*node_down)(void *ctx, uint32_t node, const char *id, const char *reason);
};

/* Copied by cluster_start. A field that is 0 takes its default. */
struct cluster_config {
    const char *node_id;
    uint64_t incarnation;     /* as given to the transport */
    const char *const *seeds; /* node ids; this node's own is ignored */
    size_t seed_count;
    uint32_t heartbeat_ms;
    uint32_t suspect_ms;
    uint32_t down_ms;
    uint32_t first_exchange_ms;
    const uint8_t *attributes; /* a map term, or NULL */
    size_t attributes_len;
    bool strict_versions;
};

/* ERR_NODEID: node_id or a seed is invalid. ERR_CONFIG: the intervals are inconsistent, or the attributes are
 * not a map or are too large. *why receives a static, human-readable message; `why` may be NULL. Any
 * thread. */
int cluster_config_check(const struct cluster_config *config, const char **why);
/* The failure detector's intervals, with the defaults filled in. */
struct detector_settings cluster_settings_of(const struct cluster_config *config);

#endif
