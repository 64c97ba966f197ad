/* ident.h - converts pids, refs, destinations and times to and from Lua strings and numbers.
 * Threads: the thread of the Lua state only.
 * Fails:   vm_check_* raise bad_argument. */
#ifndef VM_IDENT_H
#define VM_IDENT_H

#include "vm/state.h"

/* Pushes the pid's string, or nil for no pid. */
void vm_push_pid(lua_State *L, struct pid pid);
void vm_push_ref(lua_State *L, struct ref ref);
/* Parses the string at idx as a pid; false if it is not one. Results are cached by the string's address. */
bool vm_to_pid(lua_State *L, int idx, struct pid *pid);
bool vm_to_ref(lua_State *L, int idx, struct ref *ref);
/* Resolves a destination: a pid, or a local or cluster-wide name. Returns false, with *pid none, if
 * the name is unknown. Raises bad_argument for any other value, including { name =, node = }. */
bool vm_check_dest(lua_State *L, int idx, const char *argument, struct pid *pid);
/* True if the value at idx is a table; it must be { name =, node = }, and the two strings are left on the
 * stack. Raises if the fields are invalid. */
bool vm_check_named(lua_State *L, int idx, const char *argument, struct named *n);
/* Milliseconds at idx as nanoseconds: a number >= 0, "infinity", math.huge (TIME_FOREVER); nil gives `absent_ns`. */
uint64_t vm_check_time(lua_State *L, int idx, const char *argument, uint64_t absent_ns);

/* Returns the cache set for a string. Cached strings are pinned in a Lua table, so their addresses are not
 * reused. */
static inline struct dest *ident_dests(struct vm *vm, const void *string)
{
    uint64_t h = (uint64_t)(uintptr_t)string * 0x9e3779b97f4a7c15ull;
    return &vm->dests[(h >> 32) % (VM_DESTS / VM_DEST_WAYS) * VM_DEST_WAYS];
}
/* Looks up the string at idx (above 0) in the cache of recent destinations. After a miss (false), the
 * string may still be a valid pid. */
static inline bool ident_known(struct vm *vm, lua_State *L, int idx, struct pid *pid)
{
    const void *string = stack_string(L, idx);
    const struct dest *d = ident_dests(vm, string);
    if (!string)
        return false;
    for (uint32_t i = 0; i < VM_DEST_WAYS; i++, d++) {
        if (d->string != string)
            continue;
        *pid = d->pid;
        return true;
    }
    return false;
}
/* Pushes the text of a pid that is new to this state and about to be used. */
void ident_push_new(lua_State *L, const char *text, size_t len, struct pid pid);
/* Adds the string at idx to the cache. Names are not cached, because their owners change. */
void ident_learn(struct vm *vm, lua_State *L, int idx, struct pid pid);
/* Returns EXT_PID or EXT_REF if the string is a well-formed pid or ref, otherwise 0. */
uint8_t ident_ext(struct vm *vm, const char *s, size_t len);

#endif
