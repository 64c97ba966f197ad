#include "proc/table.h"

#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"

#define LONGEST_CHAIN 16 /* the maximum number of waits that table_follow_waits follows */

static uint64_t load_of(uint64_t messages, uint64_t bytes)
{
    return messages * LOAD_MESSAGE + bytes;
}

static uint64_t generation_tag(uint32_t gen)
{
    return gen / 2 % 16 * LOAD_OWNER;
}

int table_init(struct table *t)
{
    memset(t, 0, sizeof *t);
    pthread_mutex_init(&t->lock, NULL);
    atomic_init(&t->capacity, NO_CAPACITY);
    return 0;
}

void table_fini(struct table *t)
{
    for (uint32_t c = 0; c < t->chunk_count; c++)
        mem_free(atomic_load_explicit(&t->chunks[c], memory_order_relaxed));
    pthread_mutex_destroy(&t->lock);
}

static void append_free(struct table *t, struct slot *s)
{
    s->next_free = 0;
    if (t->last_free)
        table_slot(t, t->last_free)->next_free = s->index;
    else
        t->first_free = s->index;
    t->last_free = s->index;
}

/* Adds a chunk and puts its slots, except slot 0, into the free queue. The caller holds the lock. */
static int grow(struct table *t)
{
    if (t->chunk_count == TABLE_MAX / TABLE_CHUNK)
        return ERR_TOOLARGE;

    struct slot *chunk = mem_zalloc(TABLE_CHUNK, sizeof *chunk);
    if (!chunk)
        return ERR_NOMEM;
    uint32_t base = t->chunk_count * TABLE_CHUNK;
    for (uint32_t i = 0; i < TABLE_CHUNK; i++)
        chunk[i].index = base + i;

    /* release: pairs with the acquire in table_slot (table.h). */
    atomic_store_explicit(&t->chunks[t->chunk_count++], chunk, memory_order_release);
    for (uint32_t i = base == 0 ? 1 : 0; i < TABLE_CHUNK; i++)
        append_free(t, &chunk[i]);
    return 0;
}

int table_reserve(struct table *t, uint32_t thread, enum rank rank, uint32_t node, struct slot **slot,
                  struct pid *pid)
{
    pthread_mutex_lock(&t->lock);
    int err = t->first_free ? 0 : grow(t);
    if (err) {
        pthread_mutex_unlock(&t->lock);
        return err;
    }

    struct slot *s = table_slot(t, t->first_free);
    t->first_free = s->next_free;
    if (!t->first_free)
        t->last_free = 0;
    pthread_mutex_unlock(&t->lock);

    uint32_t gen = atomic_load_explicit(&s->gen, memory_order_relaxed);
    ASSERT(gen % 2 == 0);

    s->proc = NULL;
    atomic_store_explicit(&s->node, node, memory_order_relaxed);
    atomic_store_explicit(&s->load, generation_tag(gen + 1), memory_order_relaxed);
    atomic_store_explicit(&s->load_local, 0, memory_order_relaxed);
    atomic_store_explicit(&s->dropped, 0, memory_order_relaxed);
    atomic_store_explicit(&s->taken, 0, memory_order_relaxed);
    atomic_store_explicit(&s->pace, (struct pace){}, memory_order_relaxed);
    atomic_store_explicit(&s->verdict, 0, memory_order_relaxed);
    atomic_store_explicit(&s->waiting_nodes, 0, memory_order_relaxed);
    table_set_awaited(s, 0);
    atomic_store_explicit(&s->named, 0, memory_order_relaxed);
    atomic_store_explicit(&s->rank, rank, memory_order_relaxed);
    atomic_store_explicit(&s->killed, 0, memory_order_relaxed);
    atomic_store_explicit(&s->ending, 0, memory_order_relaxed);
    atomic_store_explicit(&s->stopped, 0, memory_order_relaxed);
    table_set_asked(s, false);
    table_set_has_cleanup(s, false);
    s->was_called_by_name = false;
    atomic_store_explicit(&s->parent, 0, memory_order_relaxed);
    table_set_limits(s, 0, 0);

    /* release: pairs with the acquire in proc_send_to_slot. A sender that looked up the slot's previous
     * process may still read `thread`, and must then see that `proc` was reset. */
    atomic_store_explicit(&s->thread, thread, memory_order_release);
    /* release: a thread that finds the generation (table_find) sees `thread`, too. */
    atomic_store_explicit(&s->gen, gen + 1, memory_order_release);
    if (rank == RANK_USER)
        atomic_fetch_add_explicit(&t->count, 1, memory_order_relaxed);

    *slot = s;
    *pid = (struct pid){node, s->index, gen + 1};
    return 0;
}

void table_release(struct table *t, struct slot *s)
{
    uint32_t gen = atomic_load_explicit(&s->gen, memory_order_relaxed);
    ASSERT(gen % 2 == 1);

    s->proc = NULL;
    atomic_store_explicit(&s->gen, gen + 1, memory_order_release);
    if (table_rank(s) == RANK_USER)
        atomic_fetch_sub_explicit(&t->count, 1, memory_order_relaxed);

    pthread_mutex_lock(&t->lock);
    if (s->weight)
        atomic_fetch_sub_explicit(&t->weights, s->weight, memory_order_relaxed);
    s->weight = 0;
    append_free(t, s);
    pthread_mutex_unlock(&t->lock);
}

bool table_weight_fits(const struct table *t, int64_t change)
{
    return change <= 0 || table_weights(t) + change <= table_capacity(t);
}

/* The caller holds the lock. */
static bool add_weight(struct table *t, int64_t change, bool must_fit)
{
    if (must_fit && !table_weight_fits(t, change))
        return false;
    atomic_fetch_add_explicit(&t->weights, change, memory_order_relaxed);
    return true;
}

bool table_add_weight(struct table *t, int64_t change, bool must_fit)
{
    pthread_mutex_lock(&t->lock);
    bool fits = add_weight(t, change, must_fit);
    pthread_mutex_unlock(&t->lock);
    return fits;
}

bool table_set_weight(struct table *t, struct pid pid, uint32_t weight, bool must_fit)
{
    /* Another thread may be calling table_release for the slot of `pid`. If table_find still finds the slot,
     * table_release has not taken the lock yet. table_release will therefore see the weight that is set here,
     * and subtract that weight from the node's load. */
    pthread_mutex_lock(&t->lock);
    struct slot *s = table_find(t, pid);
    bool fits = !s || add_weight(t, (int64_t)weight - s->weight, must_fit);
    if (s && fits)
        s->weight = weight;
    pthread_mutex_unlock(&t->lock);
    return fits;
}

void table_pass_weight(struct table *t, struct pid relay, struct pid successor)
{
    struct slot *from = table_slot(t, relay.slot), *to = table_slot(t, successor.slot);
    pthread_mutex_lock(&t->lock);
    to->weight = from->weight;
    from->weight = 0;
    pthread_mutex_unlock(&t->lock);
}

bool table_set_parent_of(struct table *t, struct pid pid, uint64_t parent)
{
    pthread_mutex_lock(&t->lock); /* prevents the slot from being reused meanwhile */
    struct slot *s = table_find(t, pid);
    bool done = !s || table_set_parent(s, parent);
    /* release: pairs with the acquire in update_branches (supervisor/process.c). */
    atomic_fetch_add_explicit(&t->adoptions, 1, memory_order_release);
    pthread_mutex_unlock(&t->lock);
    return done;
}

static struct pid find_branch(const struct table *t, struct pid pid, uint64_t above)
{
    const struct slot *s;
    while ((s = table_find(t, pid)) != NULL) {
        uint64_t parent = atomic_load_explicit(&s->parent, memory_order_relaxed);
        if (parent == above)
            return pid;
        pid = (struct pid){pid.node, (uint32_t)(parent >> 32), (uint32_t)parent};
    }
    return PID_NONE;
}

bool table_is_in_stopped_tree(const struct table *t, struct pid pid)
{
    const struct slot *s;
    while ((s = table_find(t, pid)) != NULL && !table_is_stopped(s)) {
        uint64_t parent = atomic_load_explicit(&s->parent, memory_order_relaxed);
        pid = (struct pid){pid.node, (uint32_t)(parent >> 32), (uint32_t)parent};
    }
    return s != NULL;
}

struct pid table_branch(const struct table *t, struct pid pid, struct pid above)
{
    return find_branch(t, pid, table_key(above));
}

bool table_is_below(const struct table *t, struct pid pid, uint64_t parent)
{
    return !pid_is_none(find_branch(t, pid, parent));
}

void table_set_limits(struct slot *s, uint32_t messages, uint64_t bytes)
{
    /* Senders add to the load before they check the limits, so the load can briefly exceed the limits. These
     * maxima leave enough headroom that the packed counters cannot overflow. */
    uint64_t max_messages = (1u << 24) - 4096, max_bytes = LOAD_BYTES / 8 * 7;
    uint64_t m = messages ? messages : MAILBOX_MAX_MESSAGES;
    uint64_t b = bytes ? bytes : MAILBOX_MAX_BYTES;
    atomic_store_explicit(&s->limit,
                          load_of(m < max_messages ? m : max_messages, b < max_bytes ? b : max_bytes),
                          memory_order_relaxed);
}

/* Cancels a reservation, unless the slot has been reused since. A new process starts with a fresh load, which
 * does not include the reservation. */
static void cancel_reservation(struct slot *s, uint64_t owner, uint64_t reservation)
{
    uint64_t load = atomic_load_explicit(&s->load, memory_order_relaxed);
    while (load / LOAD_OWNER == owner / LOAD_OWNER &&
           !atomic_compare_exchange_weak_explicit(&s->load, &load, load - reservation, memory_order_relaxed,
                                                  memory_order_relaxed)) {
    }
}

bool table_reserve_room(struct slot *s, uint32_t gen, uint32_t bytes)
{
    uint64_t reservation = load_of(1, bytes);
    uint64_t load = atomic_fetch_add_explicit(&s->load, reservation, memory_order_relaxed) + reservation;
    bool ended = load / LOAD_OWNER != generation_tag(gen) / LOAD_OWNER;
    if (!ended && table_fits(s, load + atomic_load_explicit(&s->load_local, memory_order_relaxed)))
        return true;

    cancel_reservation(s, load, reservation);
    /* If the process has exited, its mailbox is not full. The message bounces on delivery. */
    return ended;
}

void table_give_back(struct slot *s, uint32_t bytes)
{
    atomic_fetch_sub_explicit(&s->load, load_of(1, bytes), memory_order_relaxed);
    table_count_progress(s);
}

uint64_t table_overdrawn_limit(uint64_t limit, uint32_t links)
{
    uint64_t messages = limit / LOAD_MESSAGE + (uint64_t)links * (MAILBOX_MAX_MESSAGES / 2);
    uint64_t bytes = (limit & LOAD_BYTES) + (uint64_t)links * (MAILBOX_MAX_BYTES / 8);

    /* The message count and the byte count are packed into one word. These bounds keep each count from
     * overflowing its part of the word. */
    uint64_t most_messages = LOAD_OWNER / LOAD_MESSAGE / 2, most_bytes = LOAD_BYTES / 2;
    return (messages < most_messages ? messages : most_messages) * LOAD_MESSAGE +
           (bytes < most_bytes ? bytes : most_bytes);
}

bool table_overdraw_room(struct slot *s, uint32_t gen, uint32_t bytes, uint32_t links)
{
    uint64_t limit = table_overdrawn_limit(atomic_load_explicit(&s->limit, memory_order_relaxed), links);
    if (table_messages(s) >= limit / LOAD_MESSAGE || table_bytes(s) + bytes > (limit & LOAD_BYTES))
        return false;

    uint64_t reservation = load_of(1, bytes);
    uint64_t load = atomic_fetch_add_explicit(&s->load, reservation, memory_order_relaxed);
    if (load / LOAD_OWNER != generation_tag(gen) / LOAD_OWNER)
        cancel_reservation(s, load, reservation); /* the process has exited, so the message bounces */
    return true;
}

const struct slot *table_follow_waits(const struct table *t, const struct slot *s, uint32_t wanted)
{
    for (int i = 0; i < LONGEST_CHAIN; i++) {
        const struct slot *next = table_slot(t, table_awaited(s) % TABLE_MAX);
        if (!next || next->index == wanted)
            return s;
        s = next;
    }
    return NULL;
}

bool table_next(const struct table *t, uint32_t *index, struct pid *pid)
{
    struct slot *s;
    while (++*index, (s = table_slot(t, *index)) != NULL) {
        uint32_t gen = atomic_load_explicit(&s->gen, memory_order_acquire);
        if (gen % 2 == 0 || table_rank(s) != RANK_USER)
            continue;

        *pid = (struct pid){table_node(s), *index, gen};
        return true;
    }
    return false;
}
