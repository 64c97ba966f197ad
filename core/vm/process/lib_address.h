/* lib_address.h - the fast path for messages that are sent to addresses. An address is a string of the form
 * "<@supervisor/child>".
 * Owns:    vm.router and vm.routes: the worker's router process, and its table from address to pid.
 * Threads: the thread of the Lua state only.
 * Fails:   by raising a Lua error.
 *
 * If that table has a pid for the address, the message is sent directly. If it does not list the address at
 * all, a call uses the host's table (proc/addresses.h). Otherwise the message is sent to the router
 * (lua/dozor/routing/router.lua), which also receives the messages that are returned unhandled. */
#ifndef VM_PROCESS_LIB_ADDRESS_H
#define VM_PROCESS_LIB_ADDRESS_H

#include "proc/links.h"
#include "vm/state/state.h"

/* True if the value at idx (a positive index) is an address. A reference is first replaced with its address
 * (see lua/dozor/entity/references.lua), which may raise. */
bool address_coerce(lua_State *L, int idx);
/* Resolves the address at idx to a pid. Returns false if the message must go through the router. The function
 * also returns false while the router has unread messages, because one of those messages may be an earlier
 * message from the running process. */
bool address_route(lua_State *L, struct vm *vm, int idx, enum msg_kind kind, struct pid *pid);
/* Returns the process that the host's table has for the address at idx, or PID_NONE. */
struct pid address_known_pid(lua_State *L, struct vm *vm, int idx);
/* Sends a SEND or CAST to `to`. The message is flagged so that it returns to the router if no process handles
 * it. `sender_note` is a result of address_note_sender. Returns the same errors as proc_send. */
int address_post(struct vm *vm, struct pid to, struct msg **take, uint64_t sender_note);
/* Calls links_note_sender for the running process and the address at idx. Returns 0 while no tap is open. */
static inline uint64_t address_note_sender(lua_State *L, struct vm *vm, int idx)
{
    return tap_is_open(vm->shared->rt) ? links_note_sender(vm->thread, vm->current, lua_tostring(L, idx)) : 0;
}
/* Creates a message that asks the router to forward the value at idx + 1 to the address at idx. The forwarded
 * message has the type `kind`. */
struct msg *address_forward(lua_State *L, struct vm *vm, int idx, enum msg_kind kind);

#endif
