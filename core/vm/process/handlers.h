/* handlers.h - behaviours as compiled by this Lua state. Callbacks are looked up once, not per message.
 * Owns:    struct handlers. A named behaviour lives as long as the Lua state. A behaviour given as a table
 *          lives at least until its last process exits.
 * Threads: the thread of the Lua state only.
 * Fails:   handlers_bind raises. */
#ifndef VM_PROCESS_HANDLERS_H
#define VM_PROCESS_HANDLERS_H

#include "vm/state/state.h"

/* A behaviour has a different set of callbacks when it runs under a shared supervisor as a unit of failover.
 * That set is bound under the behaviour's name followed by HANDLERS_UNIT_SUFFIX, or under its number plus
 * HANDLERS_UNIT_NUMBER. */
#define HANDLERS_UNIT_SUFFIX '\n'
#define HANDLERS_UNIT_NUMBER 0x80000000u

/* Pops the behaviour table on top of L and registers it under a name, or under a function number if name
 * is NULL. Raises if a callback is invalid. */
struct handlers *handlers_bind(lua_State *L, struct vm *vm, const char *name, size_t len, uint32_t number);
/* Makes the process use these handlers until handlers_release. */
void handlers_attach(struct vm *vm, struct handlers *h, struct proc *p);
void handlers_release(struct vm *vm, struct handlers *h);
/* Unbinds the behaviour from the name, so that the next process binds the name again. */
void handlers_forget(struct vm *vm, const char *name, size_t len);
/* Unbinds the behaviour tables that no process is running. */
void handlers_forget_unused(struct vm *vm);
void handlers_free_all(struct vm *vm);

#endif
