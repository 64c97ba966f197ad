/* placement.h - the copies of supervised processes on this node, and which of two copies is newer.
 * Owns:    a tree of paths; at each path the copies that live here, with their epochs.
 * Threads: any. `alive` and `lost` are called under the table's lock, `supersede` without it.
 *
 * A path is "root/child/child". An epoch is one number for each of its parts, 8 bytes big-endian each. Epochs are
 * compared number by number as far as both reach, so a copy can be compared with the placement of its supervisor. A
 * newer epoch of a path supersedes every older copy of that path and below it.
 *
 * A part (sup/units.h) has no copy of its own. The first number of each unit comes from its fencing token, so a
 * unit supersedes only older copies of itself.
 *
 * An *orphan*, whose supervisor was lost with its node, is about to end. It is older than any other copy, because the
 * next life of its supervisor may not know its epoch. */
#ifndef CLUSTER_PLACEMENT_H
#define CLUSTER_PLACEMENT_H

#include <pthread.h>
#include "base/buf.h"
#include "base/list.h"
#include "base/map.h"
#include "proc/pid.h"

#define PLACEMENT_PATH_MAX  4096u
#define PLACEMENT_DEPTH_MAX 64u
/* Dead copies are removed when the table has doubled, from this size on. */
#define PLACEMENT_SWEEP_MIN 1024u

/* Functions of the owner. */
struct placement_ports {
    void *ctx;
    /* Whether a process of this host is alive. */
    bool (*alive)(void *ctx, struct pid pid);
    /* True when there is no session with that host. */
    bool (*lost)(void *ctx, uint32_t node);
    /* The process has to end, because there is a newer copy. */
    void (*supersede)(void *ctx, struct pid pid);
};

struct placement {
    struct placement_ports ports;
    pthread_mutex_t lock; /* of all below */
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
/* Negative, 0 or positive; only the numbers that both have are compared. */
int epoch_compare(const char *a, size_t a_len, const char *b, size_t b_len);

/* ERR_SUPERSEDED: a newer copy of the path, or of one above it, lives here. */
int placement_may(struct placement *p, const struct place_key *key);
/* Ends every living copy of the path, and below it, that is older than the key; *older: how many there are. With
 * `lose_ties` a copy of this path with an equal epoch ends, too. The key is remembered. ERR_NOMEM: perhaps not all of
 * them end. */
int placement_supersede(struct placement *p, const struct place_key *key, bool lose_ties, uint32_t *older);
/* Ends every copy at or below the path whose first number is below `root_epoch`, and writes their pids to the
 * empty buffer `pids`. ERR_FORMAT for a malformed path, ERR_NOMEM. */
int placement_supersede_root(struct placement *p, const char *path, size_t len, uint64_t root_epoch,
                             struct buf *pids);
/* True while older copies still live. */
bool placement_waits(struct placement *p, const struct place_key *key);
/* A copy lives here from now on; its supervisor runs on node `by` (0: this one). Adding it again is no error.
 * ERR_NOMEM. */
int placement_add(struct placement *p, const struct place_key *key, struct pid pid, uint32_t by);
/* The same for a process that this node has started itself. A root with a name supersedes nothing until
 * placement_confirm, which is called when it has its name. ERR_FORMAT, ERR_SUPERSEDED, ERR_NOMEM. */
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
/* Another node has this placement: placement_next_root will be higher. ERR_NOMEM. */
int placement_heard(struct placement *p, const struct place_key *key);
/* The first number of a new epoch of a root: the least one above all known ones with the remainder `node` of
 * PLACEMENT_NODES. Each node has a remainder of its own, so that nodes which are not connected do not use the same
 * number. 0: there is no memory. */
#define PLACEMENT_NODES 65536u
uint64_t placement_next_root(struct placement *p, const char *path, size_t len, uint32_t node);
/* Calls `visit` for every living copy that is no orphan. `visit` may not use the table. */
void placement_each(struct placement *p, void (*visit)(void *ctx, const struct place_key *key), void *ctx);
/* All living copies whose supervisor, or one above it, runs on another node. Returns how many; the caller frees
 * *pids. */
uint32_t placement_of_others(struct placement *p, struct pid **pids);

#endif
