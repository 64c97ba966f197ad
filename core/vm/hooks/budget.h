/* budget.h - where a Lua state's memory limit comes from, and the sizes at which memory.h takes its steps.
 * Owns:    the limits in struct memory, and the worker's claim.
 * Threads: the owning worker only.
 *
 * With worker_memory_mb, the soft limit is constant. Otherwise it *follows the node* (sched/headroom.h): it is
 * the size that the heap would have if it took all the free memory but the reserve. The same distances from the
 * soft limit then apply to the node as a whole. sched/memory_thresholds.h gives the reasons for them. */
#ifndef VM_HOOKS_BUDGET_H
#define VM_HOOKS_BUDGET_H

#include <stddef.h>
#include "vm/state/state.h"

/* Makes the limit follow the node of this worker, whose headroom must be open. */
void budget_follow_node(struct memory *h, struct worker *w);
/* Moves the limits to the node's present memory. Does nothing unless they follow the node. */
void budget_update(struct memory *h);
/* Like budget_update, but after a collection of a heap of `before` bytes. First returns free memory to the system. */
void budget_update_after_collection(struct memory *h, size_t before);
/* True if the node is short of memory, and this state has run since its last idle collection began. An idle state must
 * then collect, because its turns may have ended long after it last grew. The limits must follow the node. */
bool budget_may_hold_garbage(const struct memory *h);
/* If the node is short of memory, makes the sleeping workers ask budget_may_hold_garbage. */
void budget_wake_others(const struct memory *h);

/* Decoding cannot be interrupted, so a state announces the size of a large value first, and the other states
 * count it as used. The claim shrinks as the heap grows, and ends with the decoding. Also updates the limits. */
void budget_claim(struct memory *h, size_t bytes);
/* Ends the claim. Call it outside of any decoding. */
void budget_release_claim(struct memory *h);

/* Call before the heap grows by `growth` bytes at once. No hook runs before such a block is filled, and many
 * workers may want one at the same time. So the first large block of a turn waits while the node has no room for it
 * beside those of earlier turns, but at most LARGE_TURN_MS for each of them. */
void budget_await_room(struct memory *h, size_t growth);
/* True if the garbage of the last turn's large blocks must be collected at once, because others may be waiting. */
bool budget_is_needed_back(const struct memory *h);
/* Ends the claim, and lets other turns have their large blocks. */
void budget_end_turn(struct memory *h);

/* Returns the size of the heap at which a `part`th of the scale is free. A small state is never near its limit,
 * even if others have filled the node. */
size_t budget_below_limit(const struct memory *h, size_t part);
/* Sets `survey_bytes`, given that a survey has left `surveyed` bytes. */
void budget_plan_survey(struct memory *h, size_t surveyed);
/* Returns the size up to which a large message may take the heap. */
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

/* A value of up to this size is always decoded. It may pass the limit, which then ends a process that collects
 * such values. On a node, all workers may take one at once. */
static inline size_t budget_modest_bytes(const struct memory *h)
{
    return h->worker ? h->small / 2 : h->small;
}

#endif
