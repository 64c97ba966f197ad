#include "cluster/busy_mailboxes.h"

#include "base/alloc.h"
#include "base/err.h"
#include "cluster/frames.h"

#define CHECK_MS 10u
/* An urgent frame may be lost, so an announcement expires unless it is renewed. */
#define RENEW_MS 100u
#define VALID_MS 500u

/* The last field of a CLUSTER_BUSY frame is normally 0. If the mailbox is nearly full, the field contains the
 * flag BUSY_HAS_SLOT, a slot index, and possibly the flag BUSY_IS_BLOCKED. The index identifies the mailbox's
 * owner. If the owner is waiting for another process on its node, the index instead identifies the last
 * process in the chain of waits (see busy_mailboxes_find), or is 0 if that process is unknown. A node that
 * runs version 1.2 sends just 1 for a nearly full mailbox. */
#define BUSY_HAS_SLOT   0x1000000u
#define BUSY_IS_BLOCKED 0x2000000u

static_assert(TABLE_MAX <= BUSY_HAS_SLOT);

struct made {
    struct list all;
    uint32_t node;
    uint64_t id;
    struct pid to;
    uint32_t name_id;
    struct busy sent; /* the state in the latest frame, which was sent at sent_ms */
    uint64_t sent_ms;
};

struct received {
    struct busy busy;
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

/* Counts the current announcements about the mailbox of `receiver`, and stores the count in the receiver's
 * slot.waiting_nodes. */
static void count_waiting_nodes(struct busy_mailboxes *b, struct pid receiver)
{
    struct slot *slot = table_find(&b->rt->table, receiver);
    if (!slot)
        return;

    uint32_t count = 0;
    for (struct list *at = b->made.next; at != &b->made; at = at->next)
        count += table_key(list_entry(at, struct made, all)->sent.receiver) == table_key(receiver);
    atomic_store_explicit(&slot->waiting_nodes, count, memory_order_relaxed); /* relaxed: only a hint */
}

/* A length of 0 withdraws the announcement. */
static void send_frame(struct busy_mailboxes *b, const struct made *a)
{
    uint64_t peer = routes_get(b->routes, a->node);
    if (!peer)
        return;

    const struct slot *slot = table_find(&b->rt->table, a->sent.receiver);
    const struct slot *last = slot ? table_follow_waits(&b->rt->table, slot, 0) : NULL;
    uint32_t receiver = BUSY_HAS_SLOT | (last ? last->index : 0) | (a->sent.is_blocked ? BUSY_IS_BLOCKED : 0);

    struct frame_out f;
    frame_begin(&f, CLUSTER_BUSY);
    build_array(&f.build, 4);
    build_uint(&f.build, a->id >> 32);
    build_uint(&f.build, (uint32_t)a->id);
    build_uint(&f.build, a->sent.length);
    build_uint(&f.build, a->sent.is_nearly_full ? receiver : 0);
    frame_send_urgent(&f, b->routes, peer);
}

/* Examines the mailbox or vacancy that the announcement `a` is about. Sends a new frame if the queue's
 * `length` or `is_blocked` has changed, or if the last frame is at least RENEW_MS old. */
static void renew(struct busy_mailboxes *b, struct made *a, uint64_t now_ms)
{
    struct busy before = a->sent;
    a->sent = busy_examine(b->rt, a->to, a->name_id);
    if (table_key(a->sent.receiver) != table_key(before.receiver)) {
        count_waiting_nodes(b, before.receiver);
        count_waiting_nodes(b, a->sent.receiver);
    }

    if (a->sent.length != before.length || a->sent.is_blocked != before.is_blocked ||
        now_ms - a->sent_ms >= RENEW_MS) {
        a->sent_ms = now_ms;
        send_frame(b, a);
    }
}

/* True if the mailbox's state has changed so that more senders must pause. Such a change is announced at
 * once, instead of at the next periodic check. `sent` is the state that was last announced, and `now` is the
 * current state. */
static bool has_become_urgent(struct busy sent, struct busy now)
{
    return (now.is_nearly_full && !sent.is_nearly_full) || (sent.is_blocked && !now.is_blocked);
}

void busy_mailboxes_announce(struct busy_mailboxes *b, uint32_t node, uint64_t id, struct pid to,
                             uint32_t name_id, struct busy busy)
{
    struct made *a = NULL;
    for (struct list *at = b->made.next; !a && at != &b->made; at = at->next) {
        struct made *other = list_entry(at, struct made, all);
        a = other->node == node && other->id == id ? other : NULL;
    }
    if (a && pid_eq(a->to, to) && !has_become_urgent(a->sent, busy))
        return;

    if (!a && (a = mem_alloc(sizeof *a)) != NULL) {
        *a = (struct made){.node = node, .id = id};
        list_push_back(&b->made, &a->all);
    }
    if (!a)
        return;

    a->to = to;
    a->name_id = name_id;
    renew(b, a, env_now_ms(b->rt->env));
    b->routes->wake(b->routes->ctx, b->system);
}

static void renew_made(struct busy_mailboxes *b, uint64_t now_ms)
{
    for (struct list *at = b->made.next, *next; at != &b->made; at = next) {
        struct made *a = list_entry(at, struct made, all);
        next = at->next;

        renew(b, a, now_ms);
        if (a->sent.length == 0) {
            list_remove(at);
            mem_free(a);
        }
    }
}

/* --- the mailboxes of other nodes --- */

/* A length of 0 removes the entry. */
static void set_received(struct busy_mailboxes *b, uint64_t key, struct busy busy)
{
    struct received *entry = busy.length ? mem_alloc(sizeof *entry) : NULL;
    if (entry)
        *entry = (struct received){busy, env_now_ms(b->rt->env) + VALID_MS};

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
    uint64_t high, low, length, slot;
    read_init(&r, body, len);
    if (term_check(body, len, 0) || frame_read_array(&r, 4) || read_uint(&r, &high) || read_uint(&r, &low) ||
        read_uint(&r, &length) || read_uint(&r, &slot) || (high | low | length | slot) > UINT32_MAX)
        return ERR_FORMAT;

    uint64_t key = busy_mailboxes_key(&b->rt->nodes, node, high << 32 | low);
    struct busy busy = {
        .length = (uint32_t)length, .is_nearly_full = slot != 0, .is_blocked = slot & BUSY_IS_BLOCKED};
    if (slot & BUSY_HAS_SLOT)
        busy.receiver = (struct pid){.node = node, .slot = (uint32_t)slot % BUSY_HAS_SLOT};
    set_received(b, key, busy);
    return 0;
}

struct busy busy_mailboxes_find(struct busy_mailboxes *b, uint64_t key)
{
    pthread_rwlock_rdlock(&b->lock);
    const struct received *entry = map_get(&b->received, key);
    struct busy busy = entry ? entry->busy : (struct busy){};
    pthread_rwlock_unlock(&b->lock);
    return busy;
}

static void expire_received(struct busy_mailboxes *b, uint64_t now_ms)
{
    uint64_t key;
    void *value;
    for (uint32_t it = 0; map_next(&b->received, &it, &key, &value);) {
        const struct received *entry = value;
        if (now_ms >= entry->until_ms)
            set_received(b, key, (struct busy){});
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
