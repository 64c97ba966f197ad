#include "cluster/routes.h"

#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"

void routes_init(struct routes *r, struct nodes *nodes, void (*wake)(void *ctx, struct thread *from),
                 void *ctx)
{
    memset(r, 0, sizeof *r);
    r->nodes = nodes;
    r->wake = wake;
    r->ctx = ctx;
    atomic_init(&r->flush_ms, TIME_FOREVER);

    pthread_rwlock_init(&r->lock, NULL);
    smap_init(&r->by_id);
    for (uint32_t i = 0; i < THREADS_MAX; i++)
        buf_init(&r->gathering[i].scratch);
}

void routes_fini(struct routes *r)
{
    for (uint32_t i = 0; i < THREADS_MAX; i++)
        buf_fini(&r->gathering[i].scratch);
    smap_fini(&r->by_id);
    pthread_rwlock_destroy(&r->lock);
    memset(r, 0, sizeof *r);
}

void routes_attach(struct routes *r, struct transport *transport)
{
    pthread_rwlock_wrlock(&r->lock);
    r->transport = transport;
    pthread_rwlock_unlock(&r->lock);
}

static struct node_entry *host_of(const struct routes *r, uint32_t number)
{
    return nodes_get(r->nodes, nodes_resolve(r->nodes, number));
}

int routes_open(struct routes *r, uint32_t number, uint64_t peer, uint16_t version)
{
    struct node_entry *host = host_of(r, number);
    const char *id = host->id;
    ASSERT(peer != 0 && host->number != NODE_UNKNOWN);

    pthread_rwlock_wrlock(&r->lock);
    int err = smap_put(&r->by_id, id, strlen(id), (void *)(uintptr_t)host->number);
    pthread_rwlock_unlock(&r->lock);

    atomic_store_explicit(&host->version, version, memory_order_relaxed);
    /* release, pairs with the acquire in routes_get: a sender sees the fully prepared session. */
    if (!err)
        atomic_store_explicit(&host->route, peer, memory_order_release);
    return err;
}

uint16_t routes_version(const struct routes *r, uint32_t host)
{
    /* relaxed: the caller has called routes_get, whose acquire makes the version visible. */
    return atomic_load_explicit(&host_of(r, host)->version, memory_order_relaxed);
}

void routes_set_unreachable(struct routes *r, uint32_t host, bool unreachable)
{
    /* relaxed: a concurrent sender may see either value. */
    atomic_store_explicit(&host_of(r, host)->unreachable, unreachable, memory_order_relaxed);
}

void routes_set_suspect(struct routes *r, uint32_t host, bool suspect)
{
    /* relaxed: a concurrent sender may see either value. */
    atomic_store_explicit(&host_of(r, host)->suspect, suspect, memory_order_relaxed);
}

bool routes_is_unreachable(const struct routes *r, uint32_t host)
{
    return atomic_load_explicit(&host_of(r, host)->unreachable, memory_order_relaxed);
}

void routes_close(struct routes *r, uint32_t number)
{
    struct node_entry *host = host_of(r, number);
    const char *id = host->id;
    if (!atomic_load_explicit(&host->route, memory_order_relaxed))
        return;

    atomic_store_explicit(&host->route, 0, memory_order_release);
    atomic_store_explicit(&host->unreachable, false, memory_order_relaxed);
    atomic_store_explicit(&host->suspect, false, memory_order_relaxed);
    atomic_store_explicit(&host->overrun, false, memory_order_relaxed);

    pthread_rwlock_wrlock(&r->lock);
    if ((uintptr_t)smap_get(&r->by_id, id, strlen(id)) == host->number)
        smap_remove(&r->by_id, id, strlen(id));
    pthread_rwlock_unlock(&r->lock);
}

uint64_t routes_get(const struct routes *r, uint32_t host)
{
    return atomic_load_explicit(&host_of(r, host)->route, memory_order_acquire);
}

int routes_find(struct routes *r, const char *id, size_t len, uint32_t *host)
{
    pthread_rwlock_rdlock(&r->lock);
    uintptr_t found = (uintptr_t)smap_get(&r->by_id, id, len);
    pthread_rwlock_unlock(&r->lock);

    *host = (uint32_t)found;
    return found ? 0 : ERR_NOCONNECTION;
}

static int send_parts(struct routes *r, uint64_t peer, uint64_t key, const struct net_parts *parts,
                      unsigned flags)
{
    int err = ERR_NOCONNECTION;
    if (peer == 0)
        return err;

    pthread_rwlock_rdlock(&r->lock);
    if (r->transport)
        err = r->transport->ops->send(r->transport, peer, key, parts, flags);
    pthread_rwlock_unlock(&r->lock);

    if (!err)
        atomic_fetch_add_explicit(&r->sent, 1, memory_order_relaxed);
    return err;
}

int routes_send(struct routes *r, uint64_t peer, uint64_t key, const void *data, size_t len, unsigned flags)
{
    return send_parts(r, peer, key, NET_WHOLE(data, len), flags);
}

bool routes_has_room(struct routes *r, uint64_t peer, size_t len)
{
    pthread_rwlock_rdlock(&r->lock);
    bool room = !r->transport || r->transport->ops->has_room(r->transport, peer, len);
    pthread_rwlock_unlock(&r->lock);
    return room;
}

/* Returns the peer's index in g->peers, adding the peer if necessary. Returns -1 if the array is full. */
static int gathered_index_of(struct gathering *g, uint64_t peer)
{
    for (uint32_t i = 0; i < g->count; i++)
        if (g->peers[i] == peer)
            return (int)i;

    if (g->count == ROUTES_GATHERED)
        return -1;
    g->peers[g->count] = peer;
    g->waits[g->count] = false;
    return (int)g->count++;
}

/* Schedules a flush on the system thread, in case the sending thread stays busy with a long turn. */
static void plan_flush(struct routes *r, struct thread *from)
{
    uint64_t none = TIME_FOREVER;
    if (from->index == THREAD_SYSTEM)
        return;

    /* acq_rel, pairs with the exchange in routes_tick: if a flush is already scheduled, that flush will also
     * write the message that was just queued. */
    if (atomic_compare_exchange_strong_explicit(&r->flush_ms, &none,
                                                from->now_ns / 1000000u + ROUTES_FLUSH_MS,
                                                memory_order_acq_rel, memory_order_acquire))
        r->wake(r->ctx, from);
}

/* The first message to a peer in a scheduling round is written immediately if no other process is ready to
 * run. Batching therefore adds no latency to sequential calls. A message is also written immediately if the
 * thread's list of peers to flush has no room for this peer. */
int routes_gather(struct routes *r, struct thread *from, uint64_t peer, uint64_t key,
                  const struct net_parts *parts, unsigned flags)
{
    struct gathering *g = from->index < THREADS_MAX ? &r->gathering[from->index] : NULL;
    uint32_t before = g ? g->count : 0;
    int place = g ? gathered_index_of(g, peer) : -1;
    bool first = place < 0 || (g->count > before && list_empty(&from->runq));
    if (g)
        from->unflushed = true;

    int err = send_parts(r, peer, key, parts, flags | (first ? 0 : SEND_LATER));
    if (err || first || g->waits[place])
        return err;

    g->waits[place] = true;
    plan_flush(r, from);
    return 0;
}

struct buf *routes_borrow(struct routes *r, struct thread *from, struct buf *spare)
{
    if (from->index < THREADS_MAX)
        return &r->gathering[from->index].scratch;
    buf_init(spare);
    return spare;
}

void routes_give_back(struct buf *buf, const struct buf *spare)
{
    if (buf != spare && buf->cap <= ROUTES_SCRATCH)
        buf_clear(buf);
    else
        buf_fini(buf);
}

static void flush_one(struct routes *r, uint64_t peer)
{
    pthread_rwlock_rdlock(&r->lock);
    if (r->transport)
        r->transport->ops->flush(r->transport, peer);
    pthread_rwlock_unlock(&r->lock);
}

void routes_flush(struct routes *r, struct thread *t)
{
    struct gathering *g = &r->gathering[t->index];
    for (uint32_t i = 0; i < g->count; i++)
        if (g->waits[i])
            flush_one(r, g->peers[i]);
    g->count = 0;
}

/* Advances the iterator to the next open route. The caller must hold the lock. */
static bool next_route(const struct routes *r, uint32_t *it, uint32_t *index, uint64_t *peer)
{
    const char *id;
    void *value;
    while (smap_next(&r->by_id, it, &id, &value)) {
        *index = (uint32_t)(uintptr_t)value;
        *peer = routes_get(r, *index);
        if (*peer)
            return true;
    }
    return false;
}

uint64_t routes_next(const struct routes *r)
{
    struct routes *writable = (struct routes *)(uintptr_t)r;
    if (atomic_load_explicit(&writable->overrun, memory_order_relaxed))
        return 0;
    return atomic_load_explicit(&writable->flush_ms, memory_order_relaxed);
}

void routes_tick(struct routes *r, uint64_t now_ms)
{
    uint32_t it = 0, index;
    uint64_t peer;
    if (now_ms < atomic_load_explicit(&r->flush_ms, memory_order_relaxed))
        return;

    atomic_exchange_explicit(&r->flush_ms, TIME_FOREVER, memory_order_acq_rel);
    pthread_rwlock_rdlock(&r->lock);
    while (r->transport && next_route(r, &it, &index, &peer))
        r->transport->ops->flush(r->transport, peer);
    pthread_rwlock_unlock(&r->lock);
}

static void mark_overrun(struct routes *r, uint32_t index)
{
    atomic_store_explicit(&host_of(r, index)->overrun, true, memory_order_relaxed);
    /* release, pairs with the acquire in routes_take_overrun, which then also sees the host's flag. */
    atomic_store_explicit(&r->overrun, true, memory_order_release);
}

void routes_broadcast(struct routes *r, uint64_t except, uint64_t key, const void *data, size_t len)
{
    uint32_t it = 0, index;
    uint64_t peer;

    pthread_rwlock_rdlock(&r->lock);
    while (r->transport && next_route(r, &it, &index, &peer)) {
        if (peer == except)
            continue;

        int err = r->transport->ops->send(r->transport, peer, key, NET_WHOLE(data, len), SEND_RESERVED);
        if (err && err != ERR_NOCONNECTION)
            mark_overrun(r, index);
    }
    pthread_rwlock_unlock(&r->lock);
}

void routes_note_overrun(struct routes *r, uint64_t peer)
{
    uint32_t it = 0, index;
    uint64_t found;

    pthread_rwlock_rdlock(&r->lock);
    while (next_route(r, &it, &index, &found))
        if (found == peer)
            mark_overrun(r, index);
    pthread_rwlock_unlock(&r->lock);
}

uint64_t routes_take_overrun(struct routes *r)
{
    uint32_t it = 0, index;
    uint64_t peer, found = 0;

    /* acquire: pairs with the release in mark_overrun. */
    if (!atomic_exchange_explicit(&r->overrun, false, memory_order_acquire))
        return 0;

    pthread_rwlock_rdlock(&r->lock);
    while (!found && next_route(r, &it, &index, &peer))
        if (atomic_exchange_explicit(&host_of(r, index)->overrun, false, memory_order_relaxed))
            found = peer;
    pthread_rwlock_unlock(&r->lock);

    if (found) /* another session may be marked too */
        atomic_store_explicit(&r->overrun, true, memory_order_relaxed);
    return found;
}

int routes_list(struct routes *r, uint64_t **peers, uint32_t *count)
{
    uint32_t it = 0, index;
    uint64_t peer;
    *count = 0;

    pthread_rwlock_rdlock(&r->lock);
    uint32_t most = r->by_id.count;
    *peers = most ? mem_alloc(most * sizeof **peers) : NULL;
    while (*peers && next_route(r, &it, &index, &peer))
        (*peers)[(*count)++] = peer;
    pthread_rwlock_unlock(&r->lock);

    return most && !*peers ? ERR_NOMEM : 0;
}
