/* snapshot.h - the texts of a node's files, for each release (lua/dozor/runtime/release/snapshot.lua).
 * Owns:    the snapshots, each until its last reference is dropped. An unchanged text is stored only once.
 * Threads: any; guarded by one lock.
 * Fails:   ERR_NOMEM; the snapshot is then unchanged. */
#ifndef VM_STATE_SNAPSHOT_H
#define VM_STATE_SNAPSHOT_H

#include <pthread.h>
#include <stddef.h>
#include <stdint.h>
#include "base/map.h"
#include "proc/message.h"

#define SNAPSHOT_PATH_ROOM 4096

struct snapshot {
    uint32_t id;
    uint32_t refs;
    struct smap texts; /* absolute path -> struct blob; an entry never changes */
    struct snapshot *next;
};

struct snapshots {
    pthread_mutex_t lock;
    struct snapshot first;    /* has the id 0, and begins the list even after its texts are freed */
    struct snapshot *current; /* counts as a reference */
    uint32_t last_id;
    char directory[SNAPSHOT_PATH_ROOM]; /* the working directory at the start, for relative paths */
};

/* The current snapshot is empty at first. */
int snapshots_init(struct snapshots *all);
/* Also frees the snapshots that still have references, such as those of a lost worker. */
void snapshots_fini(struct snapshots *all);

/* Creates an empty snapshot. The caller owns a reference. */
int snapshot_new(struct snapshots *all, struct snapshot **out);
/* Returns a new reference to the snapshot with this id, or to the current one if that has been freed. */
struct snapshot *snapshot_ref(struct snapshots *all, uint32_t id);
void snapshot_unref(struct snapshots *all, struct snapshot *s);
void snapshot_make_current(struct snapshots *all, struct snapshot *s);

/* Adds the text of a file, unless the snapshot has one. */
int snapshot_add(struct snapshots *all, struct snapshot *s, const char *path, const char *text, size_t len);
/* Returns a new reference to the text of a file, or NULL. If `s` is NULL, reads the current snapshot. */
struct blob *snapshot_get(struct snapshots *all, const struct snapshot *s, const char *path);

#endif
