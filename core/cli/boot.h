/* boot.h - the boot message, which `dozor up` sends through a pipe to each node that it starts. The message
 * contains the node's cluster settings and the supervisors that it starts.
 * Owns:    the bytes read.
 * Threads: the main thread.
 * Fails:   ERR_FORMAT, ERR_IO, ERR_NOMEM.
 * Form: one map { cluster = config map, nodes = list of ids, start = map, store = URL of a database }.
 * `start` is for lua/dozor/routing/start_order.lua: { path = the config's file, index = the node's position in
 * `nodes`, and the lists shared_supervisors, supervisors (empty except on the first node), own_supervisors }.
 * The URL may contain a password. It is passed in this message because a command line is visible to all
 * users. */
#ifndef CLI_BOOT_H
#define CLI_BOOT_H

#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "host/config.h"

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
    const char *store; /* NULL: the command line names the store */
    size_t store_len;
};

/* Reads the descriptor to end of file and closes it. `boot` stays valid until boot_fini. */
int boot_read(struct boot *boot, int fd);
/* Reads the message from a buffer that boot_write filled, and takes ownership of the buffer's memory. */
int boot_take(struct boot *boot, struct buf *bytes);
void boot_fini(struct boot *boot);
/* Encodes the boot message for one node; called by the launcher. All nodes are listed as `seeds`. */
int boot_write(struct buf *out, const struct up_settings *up, size_t node);
/* Makes the nodes and the supervisors known to a host that has not started. `boot` must outlive it. */
void boot_share(const struct boot *boot, struct vm_shared *shared);
/* For a node without a script: spawns a process that opens the store and starts the config's supervisors, as
 * a script's process does before it runs the script. */
int boot_without_script(struct dz_host *host);

#endif
