/* lib_address.h - the fast path of messages to addresses. An address is the string "<@supervisor/child>".
 * Owns:    vm.router and vm.routes: the worker's router process, and its table from address to pid.
 * Threads: the thread of the Lua state only.
 * Fails:   by raising a Lua error.
 *
 * A message goes directly to the pid in that table. On a miss it goes to the router
 * (lua/dozor/failover/router.lua), which also receives the messages that are returned unhandled. */
#ifndef VM_LIB_ADDRESS_H
#define VM_LIB_ADDRESS_H

#include "vm/state.h"

/* True if the value at idx is an address. */
bool address_is(lua_State *L, int idx);
/* Resolves the address at idx to a pid. Returns false if the message must go through the router. That is
 * also the case while the router has unread messages, because one of them may be an earlier message of the
 * running process. */
bool address_route(lua_State *L, struct vm *vm, int idx, struct pid *pid);
/* Sends a SEND or CAST to `to` so that it comes back to the router if it is not handled. Errors as proc_send. */
int address_post(struct vm *vm, struct pid to, struct msg **take);
/* A new message for the router, which passes the value at idx + 1 on to the address at idx as `kind`. */
struct msg *address_forward(lua_State *L, struct vm *vm, int idx, enum msg_kind kind);

#endif
