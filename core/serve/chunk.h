/* chunk.h - a server's table of unsent output, in which equal byte strings are stored once.
 * Owns:    each chunk and its message, until its last reference is released.
 * Threads: any. The bytes of a chunk never change, so they are read without the lock.
 * Fails:   chunk_share and chunk_share_within return NULL when out of memory.
 *
 * A chunk is found by its content, because each connection's handler formats a broadcast itself, and nothing
 * else shows that two outputs have the same origin. The hash has a random seed, and the bytes are always
 * compared. A collision therefore only costs a separate copy. */
#ifndef SERVE_CHUNK_H
#define SERVE_CHUNK_H

#include <pthread.h>
#include <stdatomic.h>
#include "base/map.h"
#include "proc/message.h"

#define CHUNK_OVERHEAD 80u /* the memory of a chunk's header, its allocation and its entry in the table */

struct chunk {
    uint64_t key; /* the length and the hash */
    size_t refs;  /* guarded by the table's lock */
    size_t len;
    const uint8_t *bytes; /* inside `msg`, or else `copy` */
    struct msg *msg;
    uint8_t copy[];
};

struct chunk_table {
    pthread_mutex_t lock;
    struct map by_key; /* guarded by `lock` */
    uint64_t seed[2];
    /* The size of all chunks, each with CHUNK_OVERHEAD. relaxed: the sum publishes no other data. */
    _Atomic uint64_t memory;
};

void chunk_table_init(struct chunk_table *table);
/* All references must have been released. */
void chunk_table_fini(struct chunk_table *table);

/* Returns a new reference to a chunk with these bytes. Copies the bytes unless the table has them already. */
struct chunk *chunk_share(struct chunk_table *table, const uint8_t *bytes, size_t len);
/* Like chunk_share, for bytes that are inside the message. They are never copied: a new chunk takes the message.
 * If the table has the bytes already, or memory runs out, the caller keeps the message. */
struct chunk *chunk_share_within(struct chunk_table *table, struct msg **take, const uint8_t *bytes,
                                 size_t len);
void chunk_unref(struct chunk_table *table, struct chunk *chunk);

#endif
