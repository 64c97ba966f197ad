/* pressure.h - back-pressure. After a send or a cast, the sender yields to a receiver with a long mailbox. If
 * the destination is busy, the sender pauses until the destination's queue has become shorter. The
 * destination may be:
 * - a mailbox or a vacant name on this node (cluster/busy.h);
 * - a mailbox or a vacant name on another node (cluster/busy_mailboxes.h);
 * - the queues of the worker's router (routing/router.lua).
 * Owns:    struct pause of each coroutine, and the field `awaited` of each slot.
 * Threads: the sender's worker. This module also reads the slots (proc/table.h) of processes on other
 *          workers, and treats those values only as hints.
 * Fails:   never. Without a pause, a full mailbox drops messages as usual. */
#ifndef VM_PROCESS_PRESSURE_H
#define VM_PROCESS_PRESSURE_H

#include "vm/state/state.h"

/* A sender yields to a ready process of its own worker that has more than this in its mailbox. A longer backlog
 * would leave the processor's cache, and malloc would return its pages to the kernel after each burst. */
#define PRESSURE_CACHED_BYTES (1u << 20)

/* The rest of pressure_after_send. */
int pressure_give_way(lua_State *L, struct vm *vm, struct slot *receiver);

/* True if the mailbox is long, or has more than `bytes`. */
static inline bool pressure_exceeds(const struct slot *receiver, uint64_t bytes)
{
    uint64_t load = table_load(receiver);
    return load / LOAD_MESSAGE > MAILBOX_LONG_MESSAGES || (load & LOAD_BYTES) > bytes;
}

/* True if a sender should let this process run. */
static inline bool pressure_is_behind(const struct slot *receiver)
{
    return pressure_exceeds(receiver, MAILBOX_LONG_BYTES);
}

/* Call after a send or a cast to a process of this node. The calling C function must return the result to Lua. */
static inline int pressure_after_send(lua_State *L, struct vm *vm, struct slot *receiver)
{
    struct co *co = vm->running;
    if (!co || (++co->sent < VM_SENDS && !pressure_exceeds(receiver, PRESSURE_CACHED_BYTES)))
        return 0;
    return pressure_give_way(L, vm, receiver);
}

/* False if no mailbox on another node is busy. relaxed: see set_received in cluster/busy_mailboxes.c. */
static inline bool pressure_has_busy_remote(const struct vm *vm)
{
    return atomic_load_explicit(&vm->shared->rt->busy_remote_count, memory_order_relaxed) > 0;
}

/* Call after a send or a cast, at a point where Lua can yield. The destination is `name`, or `to` if `name`
 * is NULL. Pass the `name_id` field of the sent message as `name_id`. If the sender must pause, this function
 * begins the pause and returns true. The calling C function must then return the result of wait_park to
 * Lua. */
bool pressure_begin_pause(struct vm *vm, struct pid to, const struct named_dest *name, uint32_t name_id);

/* Like busy_examine, for a process on any node. */
struct busy pressure_examine(const struct vm *vm, struct pid to);

/* True if the process is being stopped or moved. The process's pauses must then be rare and short, because
 * the process is killed at its deadline, and any messages that it has not sent by then are lost. */
bool pressure_has_deadline(const struct proc *p);

/* Call instead of resuming a process whose `pause.kind` is set. Returns true if it is waiting again. */
bool pressure_keeps_pausing(struct vm *vm, struct co *co);

#endif
