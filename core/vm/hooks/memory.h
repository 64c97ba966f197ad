/* memory.h - counts and limits the memory of one Lua state.
 * Owns:    struct memory of each vm.
 * Threads: the owning worker only.
 * Fails:   the allocator returns NULL only when the system is out of memory. It never returns NULL because of
 *          a limit, since a failed allocation may crash compiled code.
 * If the heap exceeds its *soft limit*, the next interpreted instruction triggers a garbage collection, and
 * then memory_relieve makes room. The soft limit is worker_memory_mb if that option is set. Otherwise the
 * limit is computed from the node's free memory (budget.h).
 *
 * With worker_memory_mb, the worker is abandoned (sched/watchdog_driver.h) in two cases:
 * - The heap would exceed the hard limit even after ending every process that can be ended.
 * - The running code uses up the slack (the gap between the soft and hard limits) twice before the Lua hook
 *   can run memory_relieve. */
#ifndef VM_HOOKS_MEMORY_H
#define VM_HOOKS_MEMORY_H

#include <lua.h>
#include <stddef.h>
#include <stdint.h>
#include "base/err.h"
#include "vm/hooks/budget.h"
#include "vm/hooks/weigh.h"
#include "vm/state/state.h"

#define MEMORY_SLACK (64u << 20) /* hard limit = soft limit + max(this, soft limit / 4) */
/* The collector's stepmul once the soft limit is exceeded; LuaJIT's default is 200. */
#define MEMORY_GC_HURRY   1000
#define MEMORY_GC_STEPMUL 200

/* Initialises `h` without limits. `arm` must make the state's thread call memory_relieve soon. */
void memory_init(struct memory *h, void (*arm)(struct vm *vm));
/* Sets a constant soft limit. Does nothing if `soft_mb` is 0. */
void memory_set_limit(struct memory *h, uint64_t soft_mb);
/* Sets the worker's share of the node's memory. Pass 0 if the share is unknown. The share limits how much
 * garbage and how many empty pages a busy Lua state keeps. Call this function after memory_set_limit. */
void memory_set_share(struct vm *vm, uint64_t bytes);
/* Lua's allocator; ctx is the vm. */
void *vm_alloc(void *ctx, void *p, size_t old_size, size_t new_size);
/* Cancels any postponement of the next garbage collection, so that the collection begins at LuaJIT's usual
 * threshold. Call this function for each new object that holds a resource. */
void memory_cancel_postponement(struct vm *vm);
/* Called from the Lua hook while a process is running. Collects garbage. Near the limit, it then puts idle
 * children to sleep. Above the limit, it ends the largest processes of one behaviour. */
void memory_relieve(lua_State *L, struct vm *vm);

/* True if the running process must not begin more work of this kind. May collect garbage. */
bool memory_is_full(lua_State *L, struct vm *vm, enum intake intake);
/* True if the call comes from a client's connection, and the worker is full. */
bool memory_refuses_client(lua_State *L, struct vm *vm, const struct msg *m);

#define MEMORY_CHECKED_LEN 1024u /* a shorter term is always decoded */
#define MEMORY_REFUSAL     "the decoded value would not fit into worker_memory_mb or the free memory"

/* Like budget_end_turn, but first collects garbage if the last turn has allocated large blocks whose memory
 * other workers may need (budget_is_needed_back). */
__attribute__((cold)) void memory_end_turn(lua_State *L, struct vm *vm);
/* The rest of memory_admit. Not inlined, so that short messages do not pay for its stack frame. */
__attribute__((cold, noinline)) int memory_admit_large(lua_State *L, struct vm *vm, const uint8_t *data,
                                                       size_t len);
/* Call before decoding a term for the running process. If the value would not fit below the soft limit, collects
 * garbage. If that is not enough, asks idle children to sleep, logs the refusal and returns ERR_OVERLOADED.
 * Returns ERR_TOOLARGE if it can never fit. */
static inline int memory_admit(lua_State *L, struct vm *vm, const uint8_t *data, size_t len)
{
    return len < MEMORY_CHECKED_LEN ? 0 : memory_admit_large(L, vm, data, len);
}
/* Like memory_admit, for a message from the mailbox. Notifications such as DOWN are never refused. */
static inline int memory_admit_message(lua_State *L, struct vm *vm, const struct msg *m)
{
    const struct memory *h = &vm->memory;
    if (h->claimed || h->has_large_block)
        memory_end_turn(L, vm);
    if ((h->used > h->survey_bytes || h->is_full[INTAKE_CLIENT]) && memory_refuses_client(L, vm, m))
        return ERR_OVERLOADED;
    if (m->len < MEMORY_CHECKED_LEN || (m->kind != MSG_CALL && m->kind != MSG_CAST && m->kind != MSG_SEND))
        return 0;
    return memory_admit_large(L, vm, m->data, m->len);
}

/* Updates thread.lua_live_bytes and the memory limits. Call this function at the end of a collection cycle.
 * `before` is the size of the heap before that cycle. */
void memory_note_collection(struct vm *vm, size_t before);

/* Chooses the behaviour whose processes are to be ended to free memory. A behaviour qualifies if its
 * processes together keep more than `h->small` bytes. A behaviour that serves connections is preferred, and
 * otherwise the behaviour that keeps the most memory is chosen. All processes without a behaviour count as
 * one behaviour. Sorts `all` by behaviour and then by descending size. Returns the chosen behaviour's first
 * entry in `all`, or NULL if no behaviour qualifies. Sets `total` to the bytes that the chosen behaviour's
 * processes keep. */
const struct memory_user *memory_choose_group(const struct memory *h, struct memory_user *all, size_t count,
                                              size_t *total);

#endif
