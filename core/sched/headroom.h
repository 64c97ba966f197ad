/* headroom.h - measures how close the node's memory use is to the limit at which the kernel kills the node.
 * Owns:    up to four descriptors. They stay open, because an overloaded node may have none to spare.
 * Threads: any, between headroom_open and headroom_close.
 * Fails:   a file that cannot be read is treated as reporting no limit and no used memory.
 *
 * The node's limit is a memory limit plus the swap that the node may use. The memory limit is the machine's
 * memory or the lowest limit of the node's control groups, whichever is smaller. Only memory that the kernel
 * cannot reclaim counts as used, so cached files do not count. If a group's limit applies, the whole group's
 * memory counts, which includes other OS processes: the store's agents and the supervised programs.
 * If no group's limit applies, only the memory of this OS process counts. This module ignores the kernel's
 * estimate of the machine's available memory, because that estimate does not count some caches, such as the
 * ZFS cache, as available. */
#ifndef SCHED_HEADROOM_H
#define SCHED_HEADROOM_H

#include <stdatomic.h>
#include <stdint.h>
#include "sched/memory_thresholds.h"

struct headroom {
    bool is_open;
    int status_fd, limit_fd, stat_fd, swapped_fd; /* -1: none */
    uint64_t machine_bytes, swap_bytes;
    /* relaxed: each of the following is an estimate or a statistic, and publishes no other data. */
    _Atomic uint64_t limit, used, outdated_ns; /* the last reading, and the time at which it expires */
    /* The part of `used` that is in the kernel's socket buffers. Only cgroup v2 reports this number. */
    _Atomic uint64_t socket_bytes;
    _Atomic uint64_t refusals, refused_ns; /* see headroom_count_refusal */
};

struct headroom_reading {
    uint64_t limit, used; /* in bytes */
};

/* Opens the kernel's files that report the node's memory limit and memory use, and takes a first reading. `h`
 * must be zeroed beforehand. A struct headroom that is not open imposes no limit. */
void headroom_open(struct headroom *h);
/* Like headroom_open, for a machine with the given amounts of memory and swap. `list` and `root` are passed
 * to cgroups_visit. */
void headroom_open_sized(struct headroom *h, const char *list, const char *root, uint64_t machine_bytes,
                         uint64_t swap_bytes);
void headroom_close(struct headroom *h);

/* Returns a recent reading. If the node is near its limit, the reading is at most a millisecond old. `h` must
 * be open. */
struct headroom_reading headroom_read(struct headroom *h);
/* Discards the cached reading, so that the next headroom_read measures again. Call it after returning much
 * memory to the system. */
void headroom_forget(struct headroom *h);

/* Returns the node's limit minus its reserve (memory_thresholds.h). */
uint64_t headroom_scale(struct headroom_reading node);
/* True if more than about 85 % of the limit is in use. */
bool headroom_is_short(struct headroom_reading node);
/* Like headroom_is_short, but uses the last reading that any thread has made, however old that reading is. */
bool headroom_was_short(struct headroom *h);

/* True if the node is short of memory (headroom_is_short), and has no room for a server's connections to
 * double their memory use. `total` is the number of bytes that the connections use. `coming` is the number of
 * bytes that the clients can add to the kernel's socket buffers before the server next reads its sockets.
 * Those bytes count as used memory. While `total` + `coming` is less than 1/BUFFERS_PART of the limit, this
 * function and headroom_refuses return false without reading any file. */
bool headroom_is_tight(struct headroom *h, uint64_t total, uint64_t coming);
/* True if the node cannot spare `bytes` for one client of a server. `total` is the size of all the server's
 * buffers, including `bytes`. `coming` has the same meaning as in headroom_is_tight. If the result is true,
 * this function calls headroom_count_refusal. */
bool headroom_refuses(struct headroom *h, uint64_t bytes, uint64_t total, uint64_t coming);

/* Records a refusal, which means that a client, a message or durable work was refused, delayed or ended
 * because the node lacked memory. */
void headroom_count_refusal(struct headroom *h);
/* True for a while after a refusal, so that `dozor status` reports a shortage even between two bursts of
 * load. */
bool headroom_has_refused(struct headroom *h);

#endif
