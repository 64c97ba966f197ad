/* ended_roots.h - the root supervisors of this node that have exited and have not been restarted. Used by
 * `dozor status`, `dozor why` and `dozor start`.
 * Owns:    for each supervisor path, the record of the last exit and the spec at that time.
 * Threads: one at a time.
 * Fails:   a record is dropped if memory runs out.
 * When a limit is exceeded the oldest records are dropped. Those of normal exits go first, and within each
 * kind those of unnamed supervisors. The temporary child supervisors that have given up are remembered too, and
 * go between the two kinds, so that thousands of them cannot evict a root that has failed. */
#ifndef HOST_ENDED_ROOTS_H
#define HOST_ENDED_ROOTS_H

#include "base/list.h"
#include "base/map.h"
#include "term/build.h"

#define ENDED_ROOTS_MAX   1000u
#define ENDED_ROOTS_BYTES (8u << 20)
#define ENDED_ROOTS_RANKS 5u

struct ended_roots {
    struct smap ends;                       /* by path */
    struct list by_rank[ENDED_ROOTS_RANKS]; /* oldest first; rank 0 is dropped first */
    size_t bytes;
};

void ended_roots_init(struct ended_roots *t);
void ended_roots_fini(struct ended_roots *t);
/* Records the value of a REQ_ROOT_ENDED notice. One with `is_running` only removes the record of its path. */
void ended_roots_put(struct ended_roots *t, const uint8_t *data, size_t len);
/* Removes the record for `path`. Called when a supervisor with that path has started. */
void ended_roots_remove(struct ended_roots *t, const char *path, size_t len);
/* Removes the record of the same supervisor, if it is older than `record`, which is another node's. */
void ended_roots_remove_earlier(struct ended_roots *t, const uint8_t *record, size_t len);
/* Writes the list of all records, without the specs. */
void ended_roots_build(const struct ended_roots *t, struct build *b);
/* Writes the spec that the root supervisor had when it exited, or nil if there is none. */
void ended_roots_build_spec(const struct ended_roots *t, struct build *b, const char *path, size_t len);

#endif
