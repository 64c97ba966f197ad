/* placement.h - the copies of supervised processes on this node, and which of two copies is newer.
 * Owns:    a tree of paths; at each path the copies that run on this node, with their epochs.
 * Threads: any. `alive` and `lost` are called with the table's lock held; `supersede` is called without it.
 *
 * A path is "root/child/child". An epoch has one 8-byte big-endian number per path segment. Epochs are
 * compared number by number over their common length, so a copy can be compared with the placement of its
 * supervisor. A newer epoch of a path supersedes every older copy of that path and below it.
 *
 * A part (sup/units.h) has no copy of its own. The first number of each unit comes from its fencing token, so a
 * unit supersedes only older copies of itself.
 *
 * An *orphan* is a copy whose supervisor was lost with its node; it is about to exit. It counts as older than
 * any other copy, because the restarted supervisor may not know its epoch. */
#ifndef CLUSTER_PLACEMENT_H
#define CLUSTER_PLACEMENT_H

#include <pthread.h>
#include "base/buf.h"
#include "base/list.h"
#include "base/map.h"
#include "proc/pid.h"

#define PLACEMENT_PATH_MAX  4096u
#define PLACEMENT_DEPTH_MAX 64u
/* Dead copies are removed whenever the table has doubled in size, starting at this size. */
#define PLACEMENT_SWEEP_MIN 1024u

/* Callbacks provided by the owner. */
struct placement_ports {
    void *ctx;
    /* Whether a process of this host is alive. */
    bool (*alive)(void *ctx, struct pid pid);
    /* True when there is no session with that host. */
    bool (*lost)(void *ctx, uint32_t node);
    /* Stops the process, because a newer copy exists. */
    void (*supersede)(void *ctx, struct pid pid);
};

struct placement {
    struct placement_ports ports;
    pthread_mutex_t lock; /* protects all fields below */
    struct smap by_path;  /* struct place */
    struct map by_pid;    /* slot and gen -> struct copy */
    uint32_t copies;
    uint32_t sweep_at;
};

struct place_key {
    const char *path;
    size_t path_len;
    const char *epoch;
    size_t epoch_len;
};

void placement_init(struct placement *p, const struct placement_ports *ports);
void placement_fini(struct placement *p);

/* 0: path and epoch are well-formed. ERR_FORMAT. */
int placement_check_key(const struct place_key *key);
/* Returns a negative value, 0 or a positive value. Only the common length of the two epochs is compared. */
int epoch_compare(const char *a, size_t a_len, const char *b, size_t b_len);

/* ERR_SUPERSEDED: a newer copy of the path, or of one of its ancestors, runs on this node. */
int placement_may(struct placement *p, const struct place_key *key);
/* Stops every live copy at or below the path that is older than the key; *older receives their number. With
 * `lose_ties`, a copy of this path with an equal epoch is stopped too. The key is remembered. ERR_NOMEM: some
 * copies may not have been stopped. */
int placement_supersede(struct placement *p, const struct place_key *key, bool lose_ties, uint32_t *older);
/* Ends every copy at or below the path whose first number is below `root_epoch`, and writes their pids to the
 * empty buffer `pids`. ERR_FORMAT for a malformed path, ERR_NOMEM. */
int placement_supersede_root(struct placement *p, const char *path, size_t len, uint64_t root_epoch,
                             struct buf *pids);
/* True while older copies still live. */
bool placement_waits(struct placement *p, const struct place_key *key);
/* Records a copy that now runs on this node; its supervisor runs on node `by` (0: this node). Adding it again
 * is not an error. ERR_NOMEM. */
int placement_add(struct placement *p, const struct place_key *key, struct pid pid, uint32_t by);
/* Like placement_add, for a process that this node started itself. A named root supersedes nothing until
 * placement_confirm, which is called once the root has registered its name. ERR_FORMAT, ERR_SUPERSEDED,
 * ERR_NOMEM. */
int placement_note(struct placement *p, const struct place_key *key, struct pid pid);
void placement_confirm(struct placement *p, struct pid pid);
/* True for a root that was given its epoch by placement_add. Only a part does that, from a fencing token. */
bool placement_has_token(struct placement *p, struct pid pid);
/* The placement of a process; *key points into `text`. False: it has none. */
struct place_text {
    char path[PLACEMENT_PATH_MAX];
    char epoch[PLACEMENT_DEPTH_MAX * 8];
};
bool placement_of(struct placement *p, struct pid pid, struct place_key *key, struct place_text *text);
/* Records a placement on another node, so that placement_next_root returns a higher number. ERR_NOMEM. */
int placement_heard(struct placement *p, const struct place_key *key);
/* Returns the first number of a new epoch for a root: the smallest number above all known ones that equals
 * `node` modulo PLACEMENT_NODES. Each node has its own remainder, so disconnected nodes do not choose the
 * same number. Returns 0 if out of memory. */
#define PLACEMENT_NODES 65536u
uint64_t placement_next_root(struct placement *p, const char *path, size_t len, uint32_t node);
/* Calls `visit` for every live copy that is not an orphan. `visit` must not use the table. */
void placement_each(struct placement *p, void (*visit)(void *ctx, const struct place_key *key), void *ctx);
/* Lists all live copies whose supervisor, or any supervisor above it, runs on another node. Returns their
 * number; the caller frees *pids. */
uint32_t placement_of_others(struct placement *p, struct pid **pids);

#endif
