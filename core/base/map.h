/* map.h - hash tables with integer keys (map) and string keys (smap).
 * Owns:    the slots; smap also owns a copy of each key. Values are pointers that the caller owns.
 * Threads: one at a time.
 * Fails:   an insertion returns ERR_NOMEM and leaves the table unchanged. A missing key is not an error (the
 *          result is NULL). The _must variant aborts with a message; use it only for small internal tables.
 * Iteration is in insertion order, so that a simulated run is the same on every machine. The current entry
 * may be removed during iteration. */
#ifndef BASE_MAP_H
#define BASE_MAP_H

#include <stddef.h>
#include <stdint.h>

/* The fields that map and smap have in common. The type of `entries` differs between the two. */
struct table_of {
    void *entries; /* in insertion order; removed entries are marked */
    uint32_t *index;
    uint32_t used; /* number of entries filled, including removed ones */
    uint32_t count;
    uint32_t cap; /* capacity of `entries` */
    uint32_t mask;
};
#define TABLE_OF(entry)                                                                                      \
    union {                                                                                                  \
        struct table_of table;                                                                               \
        struct {                                                                                             \
            entry *entries;                                                                                  \
            uint32_t *index;                                                                                 \
            uint32_t used;                                                                                   \
            uint32_t count;                                                                                  \
            uint32_t cap;                                                                                    \
            uint32_t mask;                                                                                   \
        };                                                                                                   \
    }

struct map {
    TABLE_OF(struct map_entry);
};

struct map_entry {
    uint64_t key;
    void *value; /* NULL: removed */
};

void map_init(struct map *m);
void map_fini(struct map *m);
/* Like map_fini, but first passes each value to `free_value`. */
void map_fini_with(struct map *m, void (*free_value)(void *value));
void *map_get(const struct map *m, uint64_t key);
/* Inserts or replaces an entry. `value` must not be NULL. */
int map_put(struct map *m, uint64_t key, void *value);
void map_put_must(struct map *m, uint64_t key, void *value);
/* Returns the removed value, or NULL if the key is missing. Never fails. */
void *map_remove(struct map *m, uint64_t key);
/* Gets the next entry. Set *it to 0 before the first call. Returns false when no entries remain. */
bool map_next(const struct map *m, uint32_t *it, uint64_t *key, void **value);

struct smap {
    TABLE_OF(struct smap_entry);
    uint64_t seed[2]; /* set by the first insertion */
};

struct smap_entry {
    char *key; /* zero-terminated copy; NULL once removed */
    uint32_t len;
    uint32_t hash;
    void *value; /* NULL: removed */
};

/* The hash of smap, for other tables whose keys may come from clients. The seed differs between runs. */
void smap_choose_seed(uint64_t seed[2]);
uint32_t smap_hash_key(const uint64_t seed[2], const char *key, size_t len);

void smap_init(struct smap *m);
void smap_fini(struct smap *m);
void smap_fini_with(struct smap *m, void (*free_value)(void *value));
void *smap_get(const struct smap *m, const char *key, size_t len);
int smap_put(struct smap *m, const char *key, size_t len, void *value);
void *smap_remove(struct smap *m, const char *key, size_t len);
/* *key stays valid until that entry is removed. */
bool smap_next(const struct smap *m, uint32_t *it, const char **key, void **value);

#endif
