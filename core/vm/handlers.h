/* handlers.h - behaviours as this state compiled them: callbacks looked up once, not per message.
 * Owns:    struct handlers. One with a name lives as long as the state, a table's at least as long as it has processes.
 * Threads: the state's own.
 * Fails:   handlers_bind raises. */
#ifndef VM_HANDLERS_H
#define VM_HANDLERS_H

#include "vm/state.h"

/* A behaviour that runs as a unit has other callbacks. They are bound under its name followed by HANDLERS_UNIT_SUFFIX,
 * or under its number plus HANDLERS_UNIT_NUMBER. */
#define HANDLERS_UNIT_SUFFIX '\n'
#define HANDLERS_UNIT_NUMBER 0x80000000u

/* Registers the behaviour table on top of L (popped) under a name, or under a function number when name is
 * NULL. Raises invalid callbacks. */
struct handlers *handlers_bind(lua_State *L, struct vm *vm, const char *name, size_t len, uint32_t number);
/* The process runs these from now on, until release. */
void handlers_attach(struct vm *vm, struct handlers *h, struct proc *p);
void handlers_release(struct vm *vm, struct handlers *h);
/* Forgets the behaviour bound to the name: the next process binds it anew. */
void handlers_forget(struct vm *vm, const char *name, size_t len);
void handlers_free_all(struct vm *vm);

#endif
