/* budget.h - computes a Lua state's memory limit, and the thresholds at which memory.h acts.
 * Owns:    the limits in struct memory, and the worker's claim (see budget_claim).
 * Threads: the owning worker only.
 *
 * If the option worker_memory_mb is set, the state's soft limit (memory.h) is constant. Otherwise the limit
 * *follows the node* (sched/headroom.h): the limit is the size that the heap would have if it took all the
 * node's free memory except a reserve. Most thresholds are defined by their distance below the soft limit. If
 * the limit follows the node, those thresholds therefore measure how full the whole node is.
 * sched/memory_thresholds.h gives the reason for each threshold. */
#ifndef VM_HOOKS_BUDGET_H
#define VM_HOOKS_BUDGET_H

#include <stddef.h>
#include "vm/state/state.h"

/* Makes the limit follow the node's memory. headroom_open must already have been called for
 * `w->sched->headroom`. */
void budget_follow_node(struct memory *h, struct worker *w);
/* Recomputes the limits from the node's current memory usage. Does nothing unless the limits follow the
 * node. */
void budget_update(struct memory *h);
/* Like budget_update, but for use after a garbage collection. `before` is the size of the heap before that
 * collection. If `before` is large, this function first returns free memory to the operating system. */
void budget_update_after_collection(struct memory *h, size_t before);
/* True if this Lua state should collect garbage while it is idle. That is the case if the node is short of
 * memory, the heap exceeds IDLE_LEAST_BYTES, and the state has run a turn since its last idle collection
 * began. Any turn may produce garbage, even if the heap has not grown for a long time. Call this function
 * only if the limits follow the node. */
bool budget_may_hold_garbage(const struct memory *h);
/* If the node is short of memory, wakes the sleeping workers, so that they check budget_may_hold_garbage. */
void budget_wake_others(const struct memory *h);

/* Announces that this Lua state is about to decode a value of `bytes` bytes, and updates the limits. Decoding
 * cannot be interrupted, so the other states count this *claim* as used memory in advance. The claim shrinks
 * as the heap grows, and ends when the value has been decoded. */
void budget_claim(struct memory *h, size_t bytes);
/* Ends the claim. Do not call this function while a value is being decoded. */
void budget_release_claim(struct memory *h);

/* Call this function before the heap grows by one block of `growth` bytes. No Lua hook can check the limit
 * before that block has been filled, and many workers may allocate large blocks (see LARGE_LEAST_BYTES) at
 * the same time. The first large block of a turn therefore waits until the node has room both for this block
 * and for the large blocks that other workers' turns asked for earlier. The wait lasts at most LARGE_TURN_MS
 * for each of those turns. */
void budget_await_room(struct memory *h, size_t growth);
/* True if the large blocks that the last turn left as garbage must be collected at once, because other
 * workers may be waiting for that memory. */
bool budget_is_needed_back(const struct memory *h);
/* Ends the claim, and makes other turns stop waiting in budget_await_room for this turn's large blocks. */
void budget_end_turn(struct memory *h);

/* Returns a threshold for the heap's size: the soft limit minus `h->scale / part`. The result is at least
 * `h->small`, so a small heap never counts as near its limit, even if other workers have filled the node's
 * memory. */
size_t budget_below_limit(const struct memory *h, size_t part);
/* Sets `survey_bytes`, the heap size at which the next survey is due. A survey (memory.c) measures how much
 * memory each process keeps. `surveyed` is the heap size after the last survey. */
void budget_plan_survey(struct memory *h, size_t surveyed);
/* Returns the maximum size that the heap may reach by decoding a large message. */
size_t budget_message_limit(const struct memory *h);

/* A worker counts as *full*, and refuses new work, only if its running turns hold more than the returned
 * number of bytes. The threshold applies to running turns, because refusing work cannot free the memory that
 * processes keep between turns. */
static inline size_t budget_busy_bytes(const struct memory *h)
{
    return h->small / 2;
}

/* A full worker delays a behaviour's durable work if that behaviour's running turns hold more than the
 * returned number of bytes. */
static inline size_t budget_behavior_bytes(const struct memory *h)
{
    return h->small / 8;
}

/* Returns the size up to which a value is always decoded, even if the heap then exceeds its limit. A process
 * that accumulates many of these values is still ended for exceeding the limit. The size is memory.small if
 * the limit is constant. If the limit follows the node, the size is half of memory.small, because all workers
 * may decode such a value at the same time. */
static inline size_t budget_modest_bytes(const struct memory *h)
{
    return h->worker ? h->small / 2 : h->small;
}

#endif
