/* memory.h - the memory of one Lua state: counted, and limited.
 * Owns:    struct memory of each vm.
 * Threads: the worker's own.
 * Fails:   the allocator gives NULL only where the system does, never for a limit: an allocation that fails
 * inside compiled code may crash. Above the soft limit the next interpreted instruction collects, and ends
 * the process that has too much; at the hard limit the worker is given up (sched/guard.h). */
#ifndef VM_MEMORY_H
#define VM_MEMORY_H

#include <lua.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "vm/state.h"

#define MEMORY_SLACK                                                                                         \
    (64u << 20) /* the hard limit is at least that far above the soft one, or a quarter of it */
#define MEMORY_NOTED      (256u << 10) /* turns that take less are not remembered */
#define MEMORY_GC_HURRY   1000         /* stepmul once the soft limit was passed; LuaJIT's default is 200 */
#define MEMORY_GC_STEPMUL 200

/* Without limits. `arm` makes the state's thread call memory_relieve soon. */
void memory_init(struct memory *h, void (*arm)(struct vm *vm));
/* 0: none. */
void memory_set_limit(struct memory *h, uint64_t soft_mb);
/* Lua's allocator; ctx is the vm. */
void *vm_alloc(void *ctx, void *p, size_t old_size, size_t new_size);
/* Notes how much memory the turn took; called when a turn ends or another one begins. */
void memory_remember_turn(struct memory *h, struct pid pid);
static inline void memory_note_turn(struct memory *h, struct pid pid)
{
    if (h->used > h->turn_start + MEMORY_NOTED)
        memory_remember_turn(h, pid);
    h->turn_start = h->used;
}
/* In the hook: collects, and when that is not enough ends the process that took most. */
void memory_relieve(lua_State *L, struct vm *vm);
/* After a collection while idle. */
void memory_note_collected(struct memory *h);

/* One pass over the states of a worker. It begins as zeros, and ends with map_fini of `seen`. */
struct weighing {
    struct map seen;
    uint32_t slots_used;
};

/* The bytes of the tables and strings in a behaviour's state; 0 for other processes. Those that several
 * states share count for the first. The pass's work is limited, so huge states are counted in part. Call it
 * between turns. */
size_t memory_of_state(struct vm *vm, const struct proc *p, struct weighing *w);

/* Chooses the process to end when a collection has not freed enough. `current` is the running process, or
 * none; `alive` is asked about each remembered one. None: no process is known. Pure. */
struct pid memory_choose_victim(const struct memory *h, struct pid current,
                                bool (*alive)(void *ctx, struct pid pid), void *ctx);

#endif
