#include "vm/hooks/budget.h"

#include "base/alloc.h"
#include "base/sizes.h"
#include "sched/round.h"
#include "sched/sched.h"

#define POLL_MS 5u /* see budget_await_room */

/* --- the thresholds --- */

size_t budget_below_limit(const struct memory *h, size_t part)
{
    return larger(minus(h->soft, h->scale / part), h->small);
}

void budget_plan_survey(struct memory *h, size_t surveyed)
{
    size_t growth = larger(budget_busy_bytes(h), surveyed / SURVEY_GROWTH_PART);
    h->surveyed = surveyed;
    h->survey_bytes = larger(surveyed + growth, budget_below_limit(h, SHORT_PART));
}

/* The result is below the soft limit by a margin. The margin covers what the message's handler allocates, and
 * errors in the estimate of the message's decoded size. */
size_t budget_message_limit(const struct memory *h)
{
    return minus(h->soft, larger(budget_busy_bytes(h), h->scale / RESERVE_PART));
}

/* --- claims --- */

static void set_claim(struct memory *h, size_t bytes)
{
    if (bytes == h->claimed)
        return;

    h->claimed = bytes;
    /* seq_cst: pairs with the load in announced_by_others, so that if two Lua states claim at the same time,
     * at least one of them sees the other's claim. */
    atomic_store_explicit(&h->worker->announcement.claimed_bytes, bytes, memory_order_seq_cst);
}

struct announced {
    size_t claimed;
    size_t expected; /* the bytes that turns with earlier tickets than ours expect to allocate */
};

/* Sums up the bytes that the other workers have claimed, and the bytes that their turns expect to allocate
 * (budget_await_room). Each turn's expected bytes are capped at `most`. The sums omit any worker that the
 * watchdog has abandoned, because a new worker replaces it in the scheduler's list. */
static struct announced announced_by_others(const struct memory *h, size_t most)
{
    struct sched *s = h->worker->sched;
    struct announcement *own = &h->worker->announcement;
    struct announced sum = {};
    uint64_t now_ns = env_now_ns(s->rt->env);
    /* acquire: pairs with the release store in the function `add` of sched.c. */
    uint32_t count = atomic_load_explicit(&s->count, memory_order_acquire);
    /* relaxed: this worker stored its own ticket. */
    uint64_t ticket = atomic_load_explicit(&own->ticket, memory_order_relaxed);

    for (uint32_t i = THREAD_WORKER; i < count; i++) {
        struct announcement *other = &sched_worker(s, i)->announcement;
        if (other == own)
            continue;

        sum.claimed += atomic_load_explicit(&other->claimed_bytes, memory_order_seq_cst);
        size_t expected = atomic_load_explicit(&other->expected_bytes, memory_order_seq_cst);
        bool is_ahead = atomic_load_explicit(&other->ticket, memory_order_seq_cst) < ticket;
        if (is_ahead && now_ns < atomic_load_explicit(&other->until_ns, memory_order_seq_cst))
            sum.expected += smaller(expected, most);
    }
    return sum;
}

void budget_claim(struct memory *h, size_t bytes)
{
    if (!h->worker)
        return;

    bytes += bytes / 2; /* decoding also needs memory for buffers and for growing its tables */
    set_claim(h, bytes);
    h->claim_end = h->used + bytes;
    budget_update(h);
}

void budget_release_claim(struct memory *h)
{
    set_claim(h, 0);
}

/* --- large blocks --- */

static bool has_room(const struct memory *h, size_t bytes)
{
    /* `bytes` is what this turn expects to allocate. A turn with an earlier ticket (see budget_await_room) is
     * counted as expecting at most `bytes` too. Otherwise one turn that expects much more would delay this
     * turn, even if the node had room for every waiting turn to allocate `bytes`. */
    struct announced others = announced_by_others(h, bytes);
    if (others.expected == 0) /* waiting would free nothing */
        return true;

    size_t expected = others.expected + bytes;
    struct headroom_reading node = headroom_read(&h->worker->sched->headroom);
    return node.used + others.claimed + expected <= headroom_scale(node) - node.limit / RESERVE_PART;
}

static void renew_announcement(struct worker *w)
{
    uint64_t until_ns = env_now_ns(w->sched->rt->env) + LARGE_TURN_MS * UINT64_C(1000000);
    atomic_store_explicit(&w->announcement.until_ns, until_ns, memory_order_seq_cst);
}

/* The turn announces how many bytes it expects to allocate, and takes a numbered ticket. A turn waits only
 * for turns with earlier tickets, so there is neither a deadlock nor starvation. Unlike a claim, the
 * announced size is only an estimate, so it does not lower the limits of other Lua states. */
void budget_await_room(struct memory *h, size_t growth)
{
    if (!h->worker || h->has_large_block || h->claimed || growth < larger(h->step, LARGE_LEAST_BYTES))
        return;

    /* seq_cst: pairs with announced_by_others. A worker that takes a later ticket sees our expected size. */
    struct worker *w = h->worker;
    h->has_large_block = true;
    renew_announcement(w);
    atomic_store_explicit(&w->announcement.ticket, 0, memory_order_seq_cst);
    atomic_store_explicit(&w->announcement.expected_bytes, growth * LARGE_COPIES, memory_order_seq_cst);
    uint64_t ticket = atomic_fetch_add_explicit(&w->sched->last_ticket, 1, memory_order_seq_cst) + 1;
    atomic_store_explicit(&w->announcement.ticket, ticket, memory_order_seq_cst);

    /* Set the flag `collects`, so that the watchdog does not count the wait towards the turn's duration.
     * relaxed: the flag publishes no other data. */
    bool was_collecting = atomic_exchange_explicit(&w->watched.collects, true, memory_order_relaxed);
    while (!has_room(h, growth * LARGE_COPIES)) {
        uv_sleep(POLL_MS);
        renew_announcement(w);
    }
    atomic_store_explicit(&w->watched.collects, was_collecting, memory_order_relaxed);
}

bool budget_is_needed_back(const struct memory *h)
{
    if (!h->has_large_block)
        return false;

    /* relaxed: this worker stored `expected_bytes` itself. */
    bool is_worth_a_cycle =
        atomic_load_explicit(&h->worker->announcement.expected_bytes, memory_order_relaxed) > h->used / 2;
    return is_worth_a_cycle && h->node_bytes + h->used > h->scale - h->scale / CROWDED_PART;
}

void budget_end_turn(struct memory *h)
{
    budget_release_claim(h);
    if (h->has_large_block)
        atomic_store_explicit(&h->worker->announcement.expected_bytes, 0, memory_order_seq_cst);
    h->has_large_block = false;
}

/* --- following the node --- */

/* Returns the soft limit for `node_bytes`, a new reading of the node's memory usage. Normally the limit is
 * the heap's size plus the free part of `h->scale` (the node's memory minus a reserve). That can be too low,
 * because memory that this Lua state has freed may stay resident, and the state can reuse it. So if less than
 * 1/CROWDED_PART of the scale is free, the limit falls by no more than the usage has grown since the last
 * reading, unless the usage is growing into the reserve. */
static size_t soft_limit(const struct memory *h, size_t node_bytes)
{
    size_t growth = minus(node_bytes, h->node_bytes);
    bool is_well_filled = node_bytes > h->scale - h->scale / CROWDED_PART;
    bool takes_reserve = node_bytes > h->scale && growth >= STEP_LEAST_BYTES / 2;

    size_t by_reading = minus(h->used + h->scale, node_bytes);
    return is_well_filled && !takes_reserve ? larger(by_reading, minus(h->soft, growth)) : by_reading;
}

void budget_update(struct memory *h)
{
    if (!h->worker)
        return;

    struct sched *s = h->worker->sched;
    struct headroom_reading node = headroom_read(&s->headroom);
    set_claim(h, smaller(h->claimed, minus(h->claim_end, h->used)));
    node.used += announced_by_others(h, 0).claimed;

    h->scale = headroom_scale(node);
    size_t free_bytes = minus(h->scale, node.used), share = larger(h->scale / s->options.workers, h->used);
    h->small = larger(free_bytes / SMALL_FREE_PART, larger(share / SMALL_SHARE_PART, SMALL_LEAST_BYTES));

    h->soft = larger(soft_limit(h, node.used), h->small);
    h->hard = h->soft + (node.limit - h->scale) / 2;
    h->node_bytes = node.used;
    budget_plan_survey(h, smaller(h->surveyed, h->used));

    /* While the heap is above the soft limit, each growth by `step` bytes causes a collection. `step` then
     * depends on the heap's size instead of the free memory, so that collections do not become more frequent
     * as the free memory shrinks. */
    size_t step = h->used > h->soft ? h->used / STEP_PART : free_bytes / s->options.workers / 2;
    h->step = larger(smaller(step, share / STEP_PART), STEP_LEAST_BYTES);
}

void budget_update_after_collection(struct memory *h, size_t before)
{
    if (!h->worker)
        return;

    /* mem_give_back walks the free blocks of every thread, which is too slow to do after each collection of a
     * small heap. */
    if (before > h->scale / RESERVE_PART)
        mem_give_back();
    headroom_forget(&h->worker->sched->headroom);
    budget_update(h);
}

bool budget_may_hold_garbage(const struct memory *h)
{
    struct worker *w = h->worker;
    return h->used > IDLE_LEAST_BYTES && w->turns != h->collected_turns &&
           headroom_was_short(&w->sched->headroom);
}

void budget_wake_others(const struct memory *h)
{
    if (!h->worker || !headroom_was_short(&h->worker->sched->headroom))
        return;

    struct sched *s = h->worker->sched;
    /* acquire: pairs with the release store in the function `add` of sched.c. */
    uint32_t count = atomic_load_explicit(&s->count, memory_order_acquire);
    for (uint32_t i = THREAD_WORKER; i < count; i++)
        worker_wake(sched_worker(s, i));
}

void budget_follow_node(struct memory *h, struct worker *w)
{
    h->worker = w;
    h->release_claim = budget_release_claim;
    h->soft = 0;
    budget_update(h);
    h->alarm = h->used + h->step;
}
