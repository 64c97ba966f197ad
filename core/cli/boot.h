/* boot.h - the boot message: what one node of a cluster config needs to join its cluster and to start its
 * supervisors, under `dozor up` and in a simulation.
 * Owns:    the message's bytes.
 * Threads: the main thread.
 * Fails:   ERR_FORMAT, ERR_NOMEM.
 * Form: one map { cluster = config map, nodes = list of ids, start = map }.
 * `start` is for lua/dozor/routing/start_order.lua: { path = the config's file as the user has named it,
 * absolute_path, index = the node's position in `nodes`, and the lists shared_supervisors, supervisors (empty
 * except on the first node), own_supervisors }. Outside a simulation it also has `origin`, a string that
 * encodes what a reload needs to evaluate the config again (node_config.h). If the node has a boot_outsider,
 * `outsider` contains its fields, for lua/dozor/cluster/outsiders.lua. `seeds` lists the named seeds. */
#ifndef CLI_BOOT_H
#define CLI_BOOT_H

#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "host/config.h"
#include "proc/pid.h"

struct dz_host;
struct vm_shared;

struct boot {
    struct buf bytes;
    const uint8_t *cluster;
    size_t cluster_len;
    const uint8_t *nodes;
    size_t nodes_len;
    const uint8_t *start;
    size_t start_len;
};

/* A node that this one looks for, and that cannot use its local store. */
struct boot_outsider {
    char cause[NODE_ID_MAX + 64]; /* why this node looks for it; empty if there is no such node */
    bool is_listed;               /* the config lists it on another machine */
};

/* Reads the message from a buffer that boot_write filled, and takes ownership of the buffer's memory. */
int boot_take(struct boot *boot, struct buf *bytes);
void boot_fini(struct boot *boot);
/* Encodes the boot message for one node. Unless the config has `seeds`, all nodes are seeds. `origin` and
 * `outsider` may be NULL. */
int boot_write(struct buf *out, const struct up_settings *up, size_t node, const struct buf *origin,
               const struct boot_outsider *outsider);
/* Makes the nodes and the supervisors known to a host that has not started. `boot` must outlive it. */
void boot_share(const struct boot *boot, struct vm_shared *shared);
/* For a node without a script: spawns a process that opens the store and starts the config's supervisors, as
 * a script's process does before it runs the script. */
int boot_without_script(struct dz_host *host);

#endif
