/* pid_string.h - the Lua string of a process's pid, which the process keeps from its first use. That worker
 * then neither formats nor parses the pid again. A pid never changes, even if its host gets another node id.
 * Owns:    proc.kind_text. The collector does not free that string until pid_string_release.
 * Threads: the thread of the Lua state only.
 * Fails:   pid_string_push raises when out of memory. */
#ifndef VM_CODEC_PID_STRING_H
#define VM_CODEC_PID_STRING_H

#include "vm/state/state.h"

/* In GCstr.reserved, marks a pid of this host, even after its process has exited. LuaJIT reads that field
 * only for identifiers in source code. */
#define PID_STRING_MARK 255u

/* Pushes the pid of a Lua process of this worker. May run the garbage collector. */
void pid_string_push(lua_State *L, struct vm *vm, struct proc *p);
/* Returns the process's string, if it has one, to the garbage collector. */
void pid_string_release(struct vm *vm, struct proc *p);

/* Returns the slot number that is stored in the string's id. The result is arbitrary if the string existed
 * before its process kept it, or if LuaJIT has rehashed it since. */
static inline uint32_t pid_string_slot(const GCstr *s)
{
    return s->sid ^ s->hash;
}

/* Returns the process that keeps this string. After NULL, the string may still be a live process's pid. */
static inline struct proc *pid_string_owner(const struct vm *vm, const GCstr *s)
{
    const struct slot *slot = table_slot(&vm->shared->rt->table, pid_string_slot(s));
    /* acquire: both pair with the releases in table_reserve. */
    bool is_here = slot && atomic_load_explicit(&slot->gen, memory_order_acquire) % 2 == 1 &&
                   atomic_load_explicit(&slot->thread, memory_order_acquire) == vm->thread->index;
    return is_here && slot->proc && slot->proc->kind_text == s ? slot->proc : NULL;
}

#endif
