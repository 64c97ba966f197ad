/* budget.h - where a Lua state's memory limit comes from, and the sizes at which memory.h takes its steps.
 * Owns:    the limits in struct memory, and the worker's claim.
 * Threads: the owning worker only.
 *
 * With worker_memory_mb, the soft limit is constant. Otherwise the limit *follows the node*
 * (sched/headroom.h): it is the size that the heap would have if it took all the node's free memory except
 * the reserve. The thresholds below the soft limit then apply to the node as a whole.
 * sched/memory_thresholds.h gives the reason for each threshold. */
#ifndef VM_HOOKS_BUDGET_H
#define VM_HOOKS_BUDGET_H

#include <stddef.h>
#include "vm/state/state.h"

/* Makes the limit follow the node of this worker, whose headroom must be open. */
void budget_follow_node(struct memory *h, struct worker *w);
/* Recomputes the limits from the node's current memory usage. Does nothing unless the limits follow the
 * node. */
void budget_update(struct memory *h);
/* Like budget_update, but after a collection of a heap of `before` bytes. First returns free memory to the system. */
void budget_update_after_collection(struct memory *h, size_t before);
/* True if the node is short of memory, and this state has run since its last idle collection began. An idle state must
 * then collect, because its turns may have ended long after it last grew. The limits must follow the node. */
bool budget_may_hold_garbage(const struct memory *h);
/* If the node is short of memory, wakes the sleeping workers, so that they check budget_may_hold_garbage. */
void budget_wake_others(const struct memory *h);

/* Decoding cannot be interrupted, so a state announces the size of a large value first, and the other states
 * count it as used. The claim shrinks as the heap grows, and ends with the decoding. Also updates the limits. */
void budget_claim(struct memory *h, size_t bytes);
/* Ends the claim. Call it outside of any decoding. */
void budget_release_claim(struct memory *h);

/* Call before the heap grows by `growth` bytes at once. No hook runs before such a block is filled, and many
 * workers may allocate large blocks at the same time. The first large block of a turn therefore waits until
 * the node has room both for this block and for the blocks of earlier turns. The wait lasts at most
 * LARGE_TURN_MS for each earlier turn. */
void budget_await_room(struct memory *h, size_t growth);
/* True if the garbage of the last turn's large blocks must be collected at once, because other workers may be
 * waiting for that memory. */
bool budget_is_needed_back(const struct memory *h);
/* Ends the claim and this turn's announcement of large blocks, so that other turns stop waiting for it. */
void budget_end_turn(struct memory *h);

/* Returns the size of the heap at which 1/`part` of the scale is free. The result is at least memory.small,
 * so a small heap never counts as near its limit, even if other workers have filled the node. */
size_t budget_below_limit(const struct memory *h, size_t part);
/* Sets `survey_bytes`, given that a survey has left `surveyed` bytes. */
void budget_plan_survey(struct memory *h, size_t surveyed);
/* Returns the maximum size that the heap may reach by decoding a large message. */
size_t budget_message_limit(const struct memory *h);

/* A worker is full only if its running turns hold more than this, because refusing work frees nothing else. */
static inline size_t budget_busy_bytes(const struct memory *h)
{
    return h->small / 2;
}

/* A full worker delays the durable work of the behaviours whose running turns hold more than this. */
static inline size_t budget_behavior_bytes(const struct memory *h)
{
    return h->small / 8;
}

/* A value of up to this size is always decoded, even if the heap then exceeds its limit. A process that
 * accumulates such values is ended by that limit. If the limit follows the node, the size is halved, because
 * all workers may decode such a value at the same time. */
static inline size_t budget_modest_bytes(const struct memory *h)
{
    return h->worker ? h->small / 2 : h->small;
}

#endif
