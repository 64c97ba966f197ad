/* ident.h - converts pids, refs, destinations and times to and from Lua strings and numbers.
 * Threads: the thread of the Lua state only.
 * Fails:   vm_check_* raise bad_argument. */
#ifndef VM_CODEC_IDENT_H
#define VM_CODEC_IDENT_H

#include "vm/codec/pid_string.h"
#include "vm/state/state.h"

/* Pushes the pid's string, or nil for PID_NONE. */
void vm_push_pid(lua_State *L, struct pid pid);
void vm_push_ref(lua_State *L, struct ref ref);
/* Parses the string at idx as a pid. Returns false if the string is not a valid pid. Results are cached by
 * the string's address. */
bool vm_to_pid(lua_State *L, int idx, struct pid *pid);
bool vm_to_ref(lua_State *L, int idx, struct ref *ref);
struct pid vm_check_pid(lua_State *L, int idx);
/* Resolves a destination: a pid, or a local or cluster-wide name. Returns false and sets *pid to PID_NONE if
 * the name is unknown. Raises bad_argument for any other value, including { name =, node = }. */
bool vm_check_dest(lua_State *L, int idx, const char *argument, struct pid *pid);
/* Returns true if the value at idx is a table. In that case, leaves the table's `name` and `node` strings on
 * the stack. Raises an error if the table is not a valid { name =, node = }. */
bool vm_check_named(lua_State *L, int idx, const char *argument, struct named_dest *n);
/* Converts the milliseconds at idx to nanoseconds. The value must be a number >= 0, "infinity" or nil.
 * "infinity" and math.huge give TIME_FOREVER, and nil gives `absent_ns`. */
uint64_t vm_check_time(lua_State *L, int idx, const char *argument, uint64_t absent_ns);
/* Like vm_check_time for a required delay, but also refuses one that can only be a time since 1970. */
uint64_t vm_check_delay(lua_State *L, int idx, const char *argument);

/* Returns the set of cache entries in which this string may be stored. Cached strings are pinned in a Lua
 * table, so their addresses are not reused. */
static inline struct dest *ident_dests(struct vm *vm, const void *string)
{
    uint64_t h = (uint64_t)(uintptr_t)string * 0x9e3779b97f4a7c15ull;
    return &vm->dests[(h >> 32) % (VM_DESTS / VM_DEST_WAYS) * VM_DEST_WAYS];
}
/* Looks up the string at idx (a positive index) among the pids that this worker's processes keep, and in the
 * cache of recent destinations. After false, the string may still be a valid pid. */
static inline bool ident_known(struct vm *vm, lua_State *L, int idx, struct pid *pid)
{
    const void *string = stack_string(L, idx);
    if (!string)
        return false;

    const struct proc *owner = pid_string_owner(vm, string);
    if (owner) {
        *pid = owner->pid;
        return true;
    }

    const struct dest *d = ident_dests(vm, string);
    for (uint32_t i = 0; i < VM_DEST_WAYS; i++, d++) {
        if (d->string != string)
            continue;
        *pid = d->pid;
        return true;
    }
    return false;
}
/* Pushes the string for a pid that this Lua state has not seen before and is about to use. */
void ident_push_new(lua_State *L, const char *text, size_t len, struct pid pid);
/* Adds the string at idx (a positive index) to the cache. Names are not cached, because their owners
 * change. */
void ident_learn(struct vm *vm, lua_State *L, int idx, struct pid pid);
/* Returns EXT_PID or EXT_REF if the string is a well-formed pid or ref, otherwise 0. */
uint8_t ident_ext(struct vm *vm, const char *s, size_t len);
/* Like ident_ext, but needs no call for most Lua strings. */
static inline uint8_t ident_ext_of(struct vm *vm, const GCstr *s)
{
    if (s->len <= 8 || strdata(s)[0] != '<')
        return 0;
    return s->reserved == PID_STRING_MARK ? EXT_PID : ident_ext(vm, strdata(s), s->len);
}

#endif
