/* stack.h - reads and pushes scalars directly on a Lua stack. Used on the path of every message, where a
 * Lua API call would cost several times the actual work.
 * Owns:    nothing.
 * Threads: the thread of the Lua state only.
 * Fails:   never.
 * Stacks have no write barrier, so the collector needs no notification. */
#ifndef VM_STATE_STACK_H
#define VM_STATE_STACK_H

#include <lua.h>
#include "base/assert.h"
#include "vm/state/layout.h"

/* Returns the value at idx (a positive index), or nil if idx is beyond the top of the stack. */
static inline tvalue stack_get(lua_State *L, int idx)
{
    const TValue *at = L->base + idx - 1;
    return at < L->top ? at->u64 : TVALUE_NIL;
}

/* Returns the string at idx, or NULL if the value is not a string. */
static inline const GCstr *stack_string(lua_State *L, int idx)
{
    tvalue v = stack_get(L, idx);
    return tvalue_type(v) == T_STRING ? tvalue_address(v) : NULL;
}

/* As with the Lua API, the caller must ensure that the stack has room. A C function starts with LUA_MINSTACK
 * free slots and must request any more that it needs. */
static inline void stack_push(lua_State *L, tvalue v)
{
    ASSERT(L->top < tvref(L->maxstack));
    (L->top++)->u64 = v;
}

/* Like lua_xmove between two different stacks, but `to` must have room, as for stack_push. */
static inline void stack_move(lua_State *from, lua_State *to, uint32_t count)
{
    from->top -= count;
    for (uint32_t i = 0; i < count; i++)
        stack_push(to, from->top[i].u64);
}

/* Returns the value of a registry reference, or nil if the value can be read only through the Lua API. */
static inline tvalue stack_reference(const GCtab *registry, int reference)
{
    return (uint32_t)reference < registry->asize ? tab_array(registry)[reference].u64 : TVALUE_NIL;
}

#endif
