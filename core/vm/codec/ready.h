/* ready.h - a cache of the values of queued messages. A sender on the receiver's worker puts a copy of its
 * value here, which is several times cheaper than decoding.
 * Owns:    struct ready of each vm.
 * Threads: the thread of the Lua state only.
 * Fails:   ready_offer raises when out of memory.
 * The message still has its bytes, so limits, reports and other readers are unaffected. It may be freed or
 * forwarded without notice, and its copy then stays until it is replaced. Which messages have a copy depends
 * only on the order of offers and takes, never on addresses or the collector, so simulations are repeatable. */
#ifndef VM_CODEC_READY_H
#define VM_CODEC_READY_H

#include "vm/codec/table_copy.h"
#include "vm/state/state.h"

#define READY_BYTES    512u /* a larger value gets no copy, so the cache keeps little of the Lua heap */
#define READY_PATIENCE 16u  /* an unused copy is replaced by one offer in this many */

static inline void ready_init(lua_State *L, struct ready *r)
{
    lua_createtable(L, READY_PLACES, 0);
    r->values = tabV(L->top - 1);
    luaL_ref(L, LUA_REGISTRYINDEX);
}

static inline void ready_fini(struct ready *r)
{
    msg_free(r->copying);
}

/* Returns a copy of the table that `m` encodes, or NULL. */
static inline GCtab *ready_copy(lua_State *L, struct ready *r, struct msg *m, const GCtab *t)
{
    if (r->copying) /* the previous copy ran out of memory */
        msg_free(r->copying);
    r->copying = m;
    GCtab *copy = m->is_flat ? lj_tab_dup(L, t) : table_copy_within(L, t, READY_BYTES);
    r->copying = NULL;
    return copy;
}

/* May cache a copy of `v`, which `m` encodes. Call it before sending `m`, whose bytes must not change afterwards.
 * If it raises, it has taken the message. It never runs the collector, which the caller must do later. */
static inline void ready_offer(lua_State *L, struct vm *vm, struct msg *m, tvalue v)
{
    struct ready *r = &vm->ready;
    uint32_t type = tvalue_type(v), place = r->next;
    if ((type != T_TABLE && type != T_STRING) || m->len > READY_BYTES)
        return;
    /* During a backlog, each copy would be replaced before its message is received. */
    if (r->messages[place] && ++r->collisions % READY_PATIENCE)
        return;

    if (type == T_TABLE) {
        const GCtab *copy = ready_copy(L, r, m, tvalue_address(v));
        if (!copy)
            return;
        v = tvalue_of_table(copy);
    }

    arrayslot(r->values, place)->u64 = v;
    lj_gc_anybarriert(L, r->values);
    r->messages[place] = m;
    r->next = (place + 1) % READY_PLACES;
    m->ready_thread = (uint16_t)vm->thread->index;
    m->ready_place = place % READY_PLACES;
}

/* Pushes the message's copy, which leaves the cache. Returns false if there is none. Never raises. */
static inline bool ready_take(lua_State *L, struct vm *vm, const struct msg *m)
{
    struct ready *r = &vm->ready;
    uint32_t place = m->ready_place;
    /* A freed message may have had the same address. But if `m` was offered on this thread, it has replaced
     * such an entry, and no other message can have had its address since. */
    if (m->ready_thread != vm->thread->index || r->messages[place] != m)
        return false;

    TValue *value = arrayslot(r->values, place);
    stack_push(L, value->u64);
    setnilV(value);
    r->messages[place] = NULL;
    return true;
}

#endif
