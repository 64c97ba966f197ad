/* memory.h - counts and limits the memory of one Lua state.
 * Owns:    struct memory of each vm.
 * Threads: the owning worker only.
 * Fails:   the allocator returns NULL only when the system is out of memory. It never returns NULL because of
 *          a limit, since a failed allocation may crash compiled code.
 * Above the soft limit, the next interpreted instruction triggers a garbage collection and then memory_relieve
 * makes room. One allocation of at most twice the soft limit may pass the hard limit. The worker is abandoned
 * (sched/watchdog_driver.h) at any other, or if it is still above that limit after a process has been ended. */
#ifndef VM_HOOKS_MEMORY_H
#define VM_HOOKS_MEMORY_H

#include <lua.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "vm/state/state.h"

#define MEMORY_SLACK (64u << 20)  /* hard limit = soft limit + max(this, soft limit / 4) */
#define MEMORY_NOTED (256u << 10) /* a process run that allocates less than this is not recorded */
/* The collector's stepmul once the soft limit is exceeded; LuaJIT's default is 200. */
#define MEMORY_GC_HURRY   1000
#define MEMORY_GC_STEPMUL 200

/* Initialises `h` without limits. `arm` must make the state's thread call memory_relieve soon. */
void memory_init(struct memory *h, void (*arm)(struct vm *vm));
/* Sets the soft limit; 0 means no limit. */
void memory_set_limit(struct memory *h, uint64_t soft_mb);
/* Lua's allocator; ctx is the vm. */
void *vm_alloc(void *ctx, void *p, size_t old_size, size_t new_size);
/* Records how much memory the process allocated during its turn. Called when a turn ends or a new turn
 * begins. */
void memory_remember_turn(struct memory *h, struct pid pid);
static inline void memory_note_turn(struct memory *h, const struct proc *p)
{
    if (h->used > h->turn_start + MEMORY_NOTED && p && process_rank(p) < RANK_SERVICE)
        memory_remember_turn(h, p->pid);
    h->turn_start = h->used;
}
/* Called from the Lua hook while a process is running. Collects garbage. Near the limit, it then puts idle
 * children to sleep. Above the limit, it ends the process that keeps more than half of it. If there is none,
 * and no child is idle, it ends the process that has allocated the most. */
void memory_relieve(lua_State *L, struct vm *vm);

#define MEMORY_CHECKED_LEN 1024u /* a shorter term is always decoded */
#define MEMORY_REFUSAL     "the decoded value would not fit into worker_memory_mb"

/* The rest of memory_admit. Not inlined, so that short messages do not pay for its stack frame. */
__attribute__((cold, noinline)) int memory_admit_large(lua_State *L, struct vm *vm, const uint8_t *data,
                                                       size_t len, struct pid source);
/* Call before decoding a term for the running process. If the value would not fit below the soft limit, collects
 * garbage. If that is not enough, asks idle children to sleep, logs the refusal and returns ERR_OVERLOADED.
 * Returns ERR_TOOLARGE if it can never fit. The rule is stricter if `source` is a client's connection. */
static inline int memory_admit(lua_State *L, struct vm *vm, const uint8_t *data, size_t len,
                               struct pid source)
{
    return len < MEMORY_CHECKED_LEN ? 0 : memory_admit_large(L, vm, data, len, source);
}
/* Like memory_admit, for a message from the mailbox. Notifications such as DOWN are never refused. */
static inline int memory_admit_message(lua_State *L, struct vm *vm, const struct msg *m)
{
    if (m->len < MEMORY_CHECKED_LEN || (m->kind != MSG_CALL && m->kind != MSG_CAST && m->kind != MSG_SEND))
        return 0;
    return memory_admit_large(L, vm, m->data, m->len, m->from);
}

/* Updates thread.lua_live_bytes. Call it at the end of a garbage collection cycle. */
void memory_publish_live(struct vm *vm);

/* Chooses the process to end when a collection has not freed enough. `current` is the running process, or
 * PID_NONE. `alive` is called for each recorded process. Returns PID_NONE if there is no candidate. Has no
 * side effects. */
struct pid memory_choose_victim(const struct memory *h, struct pid current,
                                bool (*alive)(void *ctx, struct pid pid), void *ctx);

#endif
