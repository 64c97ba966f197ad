#include "cluster/busy_mailboxes.h"

#include "base/alloc.h"
#include "base/err.h"
#include "cluster/frames.h"

#define CHECK_MS 10u
/* An urgent frame may be lost, so an announcement expires unless it is renewed. */
#define RENEW_MS 100u
#define VALID_MS 500u

struct made {
    struct list all;
    struct pid receiver;
    uint32_t node;
    uint64_t id;
    uint32_t length; /* in the latest frame, which was sent at sent_ms */
    uint64_t sent_ms;
    uint32_t taken; /* the receiver's count when it last made progress, at progress_ms */
    uint64_t progress_ms;
};

struct received {
    uint32_t length;
    bool is_nearly_full;
    uint64_t until_ms;
};

void busy_mailboxes_init(struct busy_mailboxes *b, struct thread *system, struct routes *routes)
{
    *b = (struct busy_mailboxes){.rt = system->rt, .system = system, .routes = routes};
    list_init(&b->made);
    pthread_rwlock_init(&b->lock, NULL);
    map_init(&b->received);
}

void busy_mailboxes_fini(struct busy_mailboxes *b)
{
    for (struct list *at; (at = list_pop_front(&b->made)) != NULL;)
        mem_free(list_entry(at, struct made, all));
    map_fini_with(&b->received, mem_free);
    pthread_rwlock_destroy(&b->lock);
}

/* --- this node's mailboxes --- */

/* A length of 0 withdraws the announcement. */
static void send_length(struct busy_mailboxes *b, struct made *a, uint32_t length, uint64_t now_ms)
{
    a->length = length;
    a->sent_ms = now_ms;
    uint64_t peer = routes_get(b->routes, a->node);
    if (!peer)
        return;

    const struct slot *slot = table_find(&b->rt->table, a->receiver);
    struct frame_out f;
    frame_begin(&f, CLUSTER_BUSY);
    build_array(&f.build, 4);
    build_uint(&f.build, a->id >> 32);
    build_uint(&f.build, (uint32_t)a->id);
    build_uint(&f.build, length);
    build_uint(&f.build, slot && table_is_nearly_full(slot));
    frame_send_urgent(&f, b->routes, peer);
}

uint32_t busy_mailboxes_announce(struct busy_mailboxes *b, uint32_t node, struct pid receiver, uint64_t id)
{
    uint32_t others = 0;
    bool is_announced = false;
    for (struct list *at = b->made.next; at != &b->made; at = at->next) {
        const struct made *a = list_entry(at, struct made, all);
        is_announced = is_announced || (a->node == node && a->id == id);
        others += a->node != node && a->receiver.slot == receiver.slot;
    }

    const struct slot *slot = table_find(&b->rt->table, receiver);
    struct made *a = slot && !is_announced ? mem_alloc(sizeof *a) : NULL;
    if (!a)
        return others;

    uint64_t now_ms = env_now_ms(b->rt->env);
    *a = (struct made){
        .receiver = receiver, .node = node, .id = id, .taken = table_taken(slot), .progress_ms = now_ms};
    list_push_back(&b->made, &a->all);
    send_length(b, a, table_messages(slot), now_ms);
    b->routes->wake(b->routes->ctx, b->system);
    return others;
}

/* Also detects a stuck receiver, which the senders on another node cannot see. A receiver that crawls stays
 * announced until it has either caught up or become stuck. */
static bool is_still_busy(struct slot *slot, struct made *a, uint64_t now_ms)
{
    bool crawls = table_crawls(slot, a->taken, now_ms - a->progress_ms);
    if (table_taken(slot) != a->taken && !crawls) {
        a->taken = table_taken(slot);
        a->progress_ms = now_ms;
    } else if (now_ms - a->progress_ms >= MAILBOX_STUCK_MS) {
        table_set_stuck(slot);
        return false;
    }
    return crawls || table_is_busy(slot);
}

static void renew_made(struct busy_mailboxes *b, uint64_t now_ms)
{
    for (struct list *at = b->made.next, *next; at != &b->made; at = next) {
        struct made *a = list_entry(at, struct made, all);
        next = at->next;

        struct slot *slot = table_find(&b->rt->table, a->receiver);
        uint32_t length = slot && is_still_busy(slot, a, now_ms) ? table_messages(slot) : 0;
        if (length != a->length || now_ms - a->sent_ms >= RENEW_MS)
            send_length(b, a, length, now_ms);

        if (length == 0) {
            list_remove(at);
            mem_free(a);
        }
    }
}

/* --- the mailboxes of other nodes --- */

/* A length of 0 removes the entry. */
static void set_received(struct busy_mailboxes *b, uint64_t key, uint32_t length, bool is_nearly_full)
{
    struct received *entry = length ? mem_alloc(sizeof *entry) : NULL;
    if (entry)
        *entry = (struct received){length, is_nearly_full, env_now_ms(b->rt->env) + VALID_MS};

    pthread_rwlock_wrlock(&b->lock);
    mem_free(map_remove(&b->received, key));
    if (entry && map_put(&b->received, key, entry) != 0)
        mem_free(entry);
    pthread_rwlock_unlock(&b->lock);

    /* relaxed: a sender that reads an old count only pauses one message later. */
    atomic_store_explicit(&b->rt->busy_remote_count, b->received.count, memory_order_relaxed);
}

int busy_mailboxes_receive(struct busy_mailboxes *b, uint32_t node, const uint8_t *body, size_t len)
{
    struct read r;
    uint64_t high, low, length, is_nearly_full;
    read_init(&r, body, len);
    if (term_check(body, len, 0) || frame_read_array(&r, 4) || read_uint(&r, &high) || read_uint(&r, &low) ||
        read_uint(&r, &length) || read_uint(&r, &is_nearly_full) || (high | low | length) > UINT32_MAX)
        return ERR_FORMAT;

    uint64_t key = busy_mailboxes_key(&b->rt->nodes, node, high << 32 | low);
    set_received(b, key, (uint32_t)length, is_nearly_full != 0);
    return 0;
}

uint32_t busy_mailboxes_length(struct busy_mailboxes *b, uint64_t key, bool *is_nearly_full)
{
    pthread_rwlock_rdlock(&b->lock);
    const struct received *entry = map_get(&b->received, key);
    uint32_t length = entry ? entry->length : 0;
    if (is_nearly_full)
        *is_nearly_full = entry && entry->is_nearly_full;
    pthread_rwlock_unlock(&b->lock);
    return length;
}

static void expire_received(struct busy_mailboxes *b, uint64_t now_ms)
{
    uint64_t key;
    void *value;
    for (uint32_t it = 0; map_next(&b->received, &it, &key, &value);) {
        const struct received *entry = value;
        if (now_ms >= entry->until_ms)
            set_received(b, key, 0, false);
    }
}

/* --- time --- */

void busy_mailboxes_tick(struct busy_mailboxes *b, uint64_t now_ms)
{
    if (now_ms < busy_mailboxes_next(b))
        return;

    b->check_ms = now_ms + CHECK_MS;
    renew_made(b, now_ms);
    expire_received(b, now_ms);
}

uint64_t busy_mailboxes_next(const struct busy_mailboxes *b)
{
    return list_empty(&b->made) && b->received.count == 0 ? TIME_FOREVER : b->check_ms;
}
