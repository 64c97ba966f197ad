/* unsent.h - messages that a process has said and that are not sent yet: the link to their node is full, or they wait until the
 * change of a durable process is saved.
 * Owns:    struct unsent of each coroutine.
 * Threads: the state's own.
 * Fails:   by raising; what is said of out of memory is said of each function. */
#ifndef VM_UNSENT_H
#define VM_UNSENT_H

#include "vm/state.h"
#include "vm/named.h"

/* --- a full link: the sender waits instead of losing the message --- */

/* Takes the message, for `to` (NULL: msg->to says where), and parks. `return` it. */
int unsent_park(lua_State *L, struct msg **take, const struct named *to);
/* The same for a question: it waits for room, then for the answer, both within its timeout. The wait for the answer has begun. */
int unsent_park_question(lua_State *L, struct msg **take, const struct named *to, uint64_t timeout_ns);
/* Sends the answer, or keeps it (true): then the process must park, with unsent_wait. Takes the message. */
bool unsent_reply(struct vm *vm, struct co *co, struct msg *m);
/* Begins the wait after which the unsent is tried again. */
void unsent_wait(struct vm *vm);
/* Tries again; false: the process is parked for another while. */
bool unsent_retry(struct vm *vm, struct co *co);
/* The process cannot wait after all: a reply becomes an error if it still finds no room, the rest is lost. */
void unsent_give_up(struct vm *vm, struct co *co);
void unsent_free(struct co *co);
/* Pushes the error of a send that found no room where it could not wait for it. */
void unsent_push_refused(lua_State *L);

/* --- what a durable process says in a turn --- */

/* Keeps the message, which it takes. Returns 0. */
int withheld_add(lua_State *L, struct co *co, struct msg **take, const struct named *to);
/* True while the running turn holds its messages back. */
static inline bool withheld_is_on(const struct vm *vm)
{
    return vm->running && vm->running->withholds;
}
/* withheld_add for C callbacks: it returns ERR_NOMEM instead of raising. The message may also be a CALL of a request. */
int withheld_try_add(struct vm *vm, struct msg **take);
/* Sends all in order; false: the first of those that are left finds no room on its link. */
bool withheld_send(struct vm *vm, struct co *co);
/* The same for the running process, which is about to wait, or to touch others in another way. Raises `overloaded` when a link has
 * no room. */
void withheld_let_go(lua_State *L, struct vm *vm);
void withheld_free(struct co *co);

#endif
