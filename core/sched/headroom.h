/* headroom.h - measures how near the node is to the memory at which the kernel would kill it.
 * Owns:    up to four descriptors. They stay open, because an overloaded node may have none to spare.
 * Threads: any, between headroom_open and headroom_close.
 * Fails:   a file that cannot be read counts as no limit and no use.
 *
 * The limit is the memory of the machine or of the tightest control group, plus the swap that the node may
 * use. Only memory that the kernel cannot reclaim counts as used, so cached files do not count. Under a
 * group's limit, the used memory includes the store's agents and the supervised programs. Otherwise only this
 * OS process counts, because the kernel's estimate of a machine's available memory omits caches such as that
 * of ZFS. */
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

/* `h` must be zeroed. While it is not open, it imposes no limit. */
void headroom_open(struct headroom *h);
/* Like headroom_open, for a machine with this memory and swap. `list` and `root` are passed to
 * cgroups_visit. */
void headroom_open_sized(struct headroom *h, const char *list, const char *root, uint64_t machine_bytes,
                         uint64_t swap_bytes);
void headroom_close(struct headroom *h);

/* Returns a recent reading, which near the limit is at most a millisecond old. `h` must be open. */
struct headroom_reading headroom_read(struct headroom *h);
/* Discards the cached reading, so that the next headroom_read measures again. Call it after returning much
 * memory to the system. */
void headroom_forget(struct headroom *h);

/* Returns the node's limit minus its reserve (memory_thresholds.h). */
uint64_t headroom_scale(struct headroom_reading node);
/* True above about 85 % of the limit. */
bool headroom_is_short(struct headroom_reading node);
/* Like headroom_is_short, for the last reading that any thread has made, however old it is. */
bool headroom_was_short(struct headroom *h);

/* True if the node is short of memory, and has no room for a server's connections to double the `total` bytes
 * that they use. `coming` is the number of bytes that the clients can add before the server next runs, and
 * counts as used. While `total` + `coming` is small, this function and headroom_refuses return false without
 * reading any file. */
bool headroom_is_tight(struct headroom *h, uint64_t total, uint64_t coming);
/* True if the node cannot spare `bytes` for one client of a server. `total` is the size of all the server's
 * buffers, including `bytes`. A true result is counted as a refusal. */
bool headroom_refuses(struct headroom *h, uint64_t bytes, uint64_t total, uint64_t coming);

/* Records that a client, a message or durable work was refused, delayed or ended for lack of the node's memory. */
void headroom_count_refusal(struct headroom *h);
/* True for a while after a refusal, so that `dozor status` does not miss a load that comes in waves. */
bool headroom_has_refused(struct headroom *h);

#endif
