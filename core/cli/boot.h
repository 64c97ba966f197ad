/* boot.h - what a node started by `dozor up` is told through a pipe: its place in the cluster, and what the
 * first node starts.
 * Owns:    the bytes read.
 * Threads: the main thread.
 * Fails:   ERR_FORMAT, ERR_IO, ERR_NOMEM.
 * Form: one map { cluster = config map, nodes = list of ids, supervisors = list of specs,
 *                 ensure = list of specs and names }. */
#ifndef CLI_BOOT_H
#define CLI_BOOT_H

#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "host/config.h"

struct dz_host;

struct boot {
    struct buf bytes;
    const uint8_t *cluster;
    size_t cluster_len;
    const uint8_t *nodes;
    size_t nodes_len;
    const uint8_t *supervisors;
    size_t supervisors_len;
    const uint8_t *ensure;
    size_t ensure_len;
};

/* Reads all of the descriptor and closes it. The boot stays valid until boot_fini. */
int boot_read(struct boot *boot, int fd);
/* Reads the message from a buffer that boot_write filled, and takes its memory. */
int boot_take(struct boot *boot, struct buf *bytes);
void boot_fini(struct boot *boot);
/* The launcher's side. `seeds`: all nodes. */
int boot_write(struct buf *out, const struct up_settings *up, size_t node);
/* Starts a process that starts the supervisors one after another, once all nodes are up. One that does not start ends the host with
 * exit code 1. */
int boot_begin(const struct boot *boot, struct dz_host *host);
/* For a node without a script: opens its store, and ensures the supervisors of the config. */
int boot_open_store(struct dz_host *host);

#endif
