/* ended_roots.h - the root supervisors of this node that have ended and not started again, for `dozor status`,
 * `why` and `start`.
 * Owns:    for each path, the record and spec of its last end.
 * Threads: one at a time.
 * Fails:   a record that finds no memory is lost.
 * Beyond the limits the oldest records are dropped, those of roots without a name first. */
#ifndef HOST_ENDED_ROOTS_H
#define HOST_ENDED_ROOTS_H

#include "base/list.h"
#include "base/map.h"
#include "term/build.h"

#define ENDED_ROOTS_MAX   1000u
#define ENDED_ROOTS_BYTES (8u << 20)

struct ended_roots {
    struct smap ends;           /* by path */
    struct list named, unnamed; /* oldest first */
    size_t bytes;
};

void ended_roots_init(struct ended_roots *t);
void ended_roots_fini(struct ended_roots *t);
/* Takes the value of a REQ_ROOT_ENDED notice. */
void ended_roots_put(struct ended_roots *t, const uint8_t *data, size_t len);
/* A supervisor with this path has started. */
void ended_roots_remove(struct ended_roots *t, const char *path, size_t len);
/* Writes the list of all records, without the specs. */
void ended_roots_build(const struct ended_roots *t, struct build *b);
/* Writes the spec that the root ended with; nil if there is none. */
void ended_roots_build_spec(const struct ended_roots *t, struct build *b, const char *path, size_t len);

#endif
