/* unsent.h - outgoing messages that are held back, either because the link to their node is full or until
 * the change of a durable process is saved.
 * Owns:    struct unsent of each coroutine.
 * Threads: the thread of the Lua state only.
 * Fails:   by raising a Lua error; out-of-memory behaviour is documented for each function. */
#ifndef VM_UNSENT_H
#define VM_UNSENT_H

#include "vm/state.h"
#include "vm/named.h"

/* --- a full link: the sender waits instead of losing the message --- */

/* Takes ownership of the message for `to` (NULL: msg->to) and parks the process. Return its result to Lua. */
int unsent_park(lua_State *L, struct msg **take, const struct named *to);
/* Like unsent_park, for a request: the process waits for room on the link and then for the reply, both
 * within the timeout. The wait for the reply must already have begun. */
int unsent_park_question(lua_State *L, struct msg **take, const struct named *to, uint64_t timeout_ns);
/* Sends the reply, or holds it back and returns true; the process must then park, using unsent_wait. Takes
 * ownership of the message. */
bool unsent_reply(struct vm *vm, struct co *co, struct msg *m);
/* Begins the wait after which the unsent message is retried. */
void unsent_wait(struct vm *vm);
/* Retries the send. Returns false if the process is parked again. */
bool unsent_retry(struct vm *vm, struct co *co);
/* Call when the process turns out to be unable to wait. A reply becomes an error if the link is still
 * full; other messages are dropped. */
void unsent_give_up(struct vm *vm, struct co *co);
void unsent_free(struct co *co);
/* Pushes the error for a send that found the link full and could not wait. */
void unsent_push_refused(lua_State *L);

/* --- what a durable process sends in a turn --- */

/* Takes ownership of the message and holds it back. Returns 0. */
int withheld_add(lua_State *L, struct co *co, struct msg **take, const struct named *to);
/* True while the running turn holds its messages back. */
static inline bool withheld_is_on(const struct vm *vm)
{
    return vm->running && vm->running->withholds;
}
/* withheld_add for C callbacks: it returns ERR_NOMEM instead of raising. The message may also be a CALL of a request. */
int withheld_try_add(struct vm *vm, struct msg **take);
/* Sends the withheld messages in order. Returns false if it stopped at a message whose link is full. */
bool withheld_send(struct vm *vm, struct co *co);
/* Like withheld_send, for the running process before it waits or otherwise affects other processes. Raises
 * `overloaded` if a link is full. */
void withheld_let_go(lua_State *L, struct vm *vm);
void withheld_free(struct co *co);

#endif
