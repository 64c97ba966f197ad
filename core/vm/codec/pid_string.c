/* pid_string.c - a kept string is fixed, like LuaJIT's keywords, so it needs no entry in a table. */
#include "vm/codec/pid_string.h"

#include <lj_str.h>

static GCstr *new_fixed_string(lua_State *L, const struct nodes *nodes, struct pid pid)
{
    char text[PID_TEXT_MAX];
    MSize count_before = G(L)->str.num;
    GCstr *s = lj_str_new(L, text, pid_format(nodes, pid, text));

    /* Tables find a key by its id, so only the id of a new string may change. Mixing in the hash keeps the
     * ids of successive pids in one slot distinct. */
    if (G(L)->str.num > count_before)
        s->sid = s->hash ^ pid.slot;
    s->reserved = PID_STRING_MARK;
    fixstring(s);
    return s;
}

void pid_string_push(lua_State *L, struct vm *vm, struct proc *p)
{
    if (!p->kind_text) {
        p->kind_text = new_fixed_string(L, &vm->shared->rt->nodes, p->pid);
        if (p == vm->current)
            vm_set_current(vm, p); /* publishes the string */
    }

    stack_push(L, tvalue_of_string(p->kind_text));
    lj_gc_check(L);
}

void pid_string_release(struct vm *vm, struct proc *p)
{
    GCobj *s = p->kind_text;
    if (!s)
        return;

    p->kind_text = NULL;
    if (p == vm->current)
        vm_set_current(vm, p); /* withdraws the string */

    /* Lua code may have obtained the string after the mark phase, so the current sweep must not free it. */
    s->gch.marked &= (uint8_t)~LJ_GC_FIXED;
    if (isdead(G(vm->L), s))
        flipwhite(s);
}
