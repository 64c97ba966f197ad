/* budget.h - computes a Lua state's memory limit, and the thresholds at which memory.h acts.
 * Owns:    the limits in struct memory, and the worker's claim (see budget_claim).
 * Threads: the owning worker only.
 *
 * With worker_memory_mb, the soft limit is constant. Otherwise the limit *follows the node*
 * (sched/headroom.h): the limit is the size that the heap would have if it took all the node's free memory
 * except a reserve. The thresholds below the soft limit then apply to the node as a whole.
 * sched/memory_thresholds.h gives the reason for each threshold. */
#ifndef VM_HOOKS_BUDGET_H
#define VM_HOOKS_BUDGET_H

#include <stddef.h>
#include "vm/state/state.h"

/* Makes the limit follow the node's memory. The headroom of the worker's scheduler must be open. */
void budget_follow_node(struct memory *h, struct worker *w);
/* Recomputes the limits from the node's current memory usage. Does nothing unless the limits follow the
 * node. */
void budget_update(struct memory *h);
/* Like budget_update, but first returns free memory to the system. Call it after a collection. `before` is
 * the size of the heap before that collection. */
void budget_update_after_collection(struct memory *h, size_t before);
/* True if the node is short of memory, and this Lua state has run a turn since the state last began to
 * collect garbage while idle. An idle state must then collect again, because its turns may have produced
 * garbage long after the heap last grew. Call this function only if the limits follow the node. */
bool budget_may_hold_garbage(const struct memory *h);
/* If the node is short of memory, wakes the sleeping workers, so that they check budget_may_hold_garbage. */
void budget_wake_others(const struct memory *h);

/* Announces that this Lua state is about to decode a value of `bytes` bytes, and updates the limits. Decoding
 * cannot be interrupted, so the other states count this *claim* as used memory in advance. The claim shrinks
 * as the heap grows, and ends when the value has been decoded. */
void budget_claim(struct memory *h, size_t bytes);
/* Ends the claim. Do not call this function while a value is being decoded. */
void budget_release_claim(struct memory *h);

/* Call before the heap grows by `growth` bytes at once. No Lua hook can check the limit before the new block
 * has been filled, and many workers may allocate large blocks at the same time. The first large block of a
 * turn therefore waits until the node has room both for this block and for the blocks of earlier turns. The
 * wait lasts at most LARGE_TURN_MS for each earlier turn. */
void budget_await_room(struct memory *h, size_t growth);
/* True if the large blocks that the last turn left as garbage must be collected at once, because other
 * workers may be waiting for that memory. */
bool budget_is_needed_back(const struct memory *h);
/* Ends the claim, and makes other turns stop waiting in budget_await_room for this turn's large blocks. */
void budget_end_turn(struct memory *h);

/* Returns the heap size at which 1/`part` of memory.scale is still free. The result is at least memory.small,
 * so a small heap never counts as near its limit, even if other workers have filled the node. */
size_t budget_below_limit(const struct memory *h, size_t part);
/* Sets `survey_bytes`, the heap size at which the next survey is due. A survey (memory.c) measures how much
 * memory each process keeps. `surveyed` is the heap size after the last survey. */
void budget_plan_survey(struct memory *h, size_t surveyed);
/* Returns the maximum size that the heap may reach by decoding a large message. */
size_t budget_message_limit(const struct memory *h);

/* Returns a threshold in bytes. A worker counts as full only if its running turns hold more memory than this
 * threshold. Refusing work can free only the memory that running turns hold. */
static inline size_t budget_busy_bytes(const struct memory *h)
{
    return h->small / 2;
}

/* Returns a threshold for one behaviour. If the behaviour's running turns hold more bytes than this, a full
 * worker delays the behaviour's durable work. */
static inline size_t budget_behavior_bytes(const struct memory *h)
{
    return h->small / 8;
}

/* Returns the size up to which a value is always decoded, even if the heap then exceeds its limit. A process
 * that accumulates many of these values is still ended for exceeding the limit. If the limit follows the
 * node, the returned size is halved, because all workers may decode a value of this size at the same time. */
static inline size_t budget_modest_bytes(const struct memory *h)
{
    return h->worker ? h->small / 2 : h->small;
}

#endif
