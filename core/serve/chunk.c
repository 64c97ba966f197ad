#include "serve/chunk.h"

#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"

/* Replies are seldom alike, so the hash of their beginning is enough to tell most of them apart. */
#define HASHED_WITHIN_BYTES 4096u

void chunk_table_init(struct chunk_table *table)
{
    pthread_mutex_init(&table->lock, NULL);
    map_init(&table->by_key);
    smap_choose_seed(table->seed);
    atomic_init(&table->memory, 0);
}

void chunk_table_fini(struct chunk_table *table)
{
    ASSERT(atomic_load_explicit(&table->memory, memory_order_relaxed) == 0);
    map_fini(&table->by_key);
    pthread_mutex_destroy(&table->lock);
}

/* Returns a chunk that is not listed in `by_key` yet. It copies the bytes, unless they are inside `within`, which
 * it then owns. */
static struct chunk *new_chunk(struct chunk_table *table, uint64_t key, const uint8_t *bytes, size_t len,
                               struct msg *within)
{
    struct chunk *chunk = mem_alloc(sizeof *chunk + (within ? 0 : len));
    if (!chunk)
        return NULL;

    *chunk = (struct chunk){.key = key, .refs = 1, .len = len, .bytes = bytes, .msg = within};
    if (!within)
        chunk->bytes = memcpy(chunk->copy, bytes, len);
    atomic_fetch_add_explicit(&table->memory, len + CHUNK_OVERHEAD, memory_order_relaxed);
    return chunk;
}

/* Returns a new reference to the chunk that is listed under the key. If there is none, returns NULL, and
 * lists `candidate` unless that is NULL. */
static struct chunk *find_or_insert(struct chunk_table *table, uint64_t key, struct chunk *candidate)
{
    pthread_mutex_lock(&table->lock);
    struct chunk *listed = map_get(&table->by_key, key);
    if (listed)
        listed->refs++;
    else if (candidate)
        (void)map_put(&table->by_key, key, candidate); /* an unlisted chunk is valid, but is not shared */
    pthread_mutex_unlock(&table->lock);
    return listed;
}

/* Looks for the chunk by the hash of its first `hashed` bytes. The bytes are hashed, copied and compared outside
 * the lock, so a large chunk delays no other worker. */
static struct chunk *share(struct chunk_table *table, const uint8_t *bytes, size_t len, size_t hashed,
                           struct msg *within)
{
    uint64_t key = (uint64_t)len << 32 | smap_hash_key(table->seed, (const char *)bytes, hashed);
    struct chunk *listed = find_or_insert(table, key, NULL);

    if (!listed) {
        struct chunk *own = new_chunk(table, key, bytes, len, within);
        listed = find_or_insert(table, key, own);
        if (!listed)
            return own;
        if (own) { /* another worker has listed a chunk meanwhile, so the caller keeps its message */
            own->msg = NULL;
            chunk_unref(table, own);
        }
    }

    if (listed->len == len && memcmp(listed->bytes, bytes, len) == 0)
        return listed;

    chunk_unref(table, listed); /* a collision */
    return hashed < len ? share(table, bytes, len, len, within) : new_chunk(table, key, bytes, len, within);
}

struct chunk *chunk_share(struct chunk_table *table, const uint8_t *bytes, size_t len)
{
    return share(table, bytes, len, len, NULL);
}

struct chunk *chunk_share_within(struct chunk_table *table, struct msg **take, const uint8_t *bytes,
                                 size_t len)
{
    size_t hashed = len < HASHED_WITHIN_BYTES ? len : HASHED_WITHIN_BYTES;
    struct chunk *chunk = share(table, bytes, len, hashed, *take);
    if (chunk && chunk->msg == *take)
        *take = NULL;
    return chunk;
}

void chunk_unref(struct chunk_table *table, struct chunk *chunk)
{
    pthread_mutex_lock(&table->lock);
    ASSERT(chunk->refs > 0);
    bool is_last = --chunk->refs == 0;
    if (is_last && map_get(&table->by_key, chunk->key) == chunk)
        (void)map_remove(&table->by_key, chunk->key);
    pthread_mutex_unlock(&table->lock);
    if (!is_last)
        return;

    atomic_fetch_sub_explicit(&table->memory, chunk->len + CHUNK_OVERHEAD, memory_order_relaxed);
    msg_free(chunk->msg);
    mem_free(chunk);
}
