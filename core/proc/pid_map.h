/* pid_map.h - a hash map of records, keyed by a pid and a number.
 * Owns:    its buckets. Each record embeds a struct pid_node, and must be removed before it is freed.
 * Threads: one at a time.
 * Fails:   never. If more buckets cannot be allocated, lookups are slower.
 * A zeroed struct pid_map is an empty map. */
#ifndef PROC_PID_MAP_H
#define PROC_PID_MAP_H

#include "proc/pid.h"

struct pid_node {
    struct pid_node *next;
    struct pid pid;
    uint64_t number;
};

struct pid_map {
    struct pid_node *first;    /* the only list, while the map is small */
    struct pid_node **buckets; /* the lists, once the map has grown */
    uint32_t size;             /* number of buckets, a power of two; 0 while the map is small */
    uint32_t count;
};

void pid_map_fini(struct pid_map *m);
/* Adds a record. Several records may have the same key. */
void pid_map_add(struct pid_map *m, struct pid_node *n, struct pid pid, uint64_t number);
/* Returns the newest record with this key, or NULL. */
struct pid_node *pid_map_find(const struct pid_map *m, struct pid pid, uint64_t number);
void pid_map_remove(struct pid_map *m, struct pid_node *n);

#endif
