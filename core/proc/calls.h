/* calls.h - pending calls: the questions (CALL, STOP, SPAWN) that a process has taken and not answered yet.
 * Owns:    the messages. Who asked hears of the process's end.
 * Threads: the process's own.
 * Fails:   never; without memory for its table a search takes longer.
 *
 * A new call is appended at the tail, so a server that answers in order finds each one at the head. Many calls are a hash
 * table of such lists, because a server may answer them in any order. process_may_take_call has the limit. */
#ifndef PROC_CALLS_H
#define PROC_CALLS_H

#include "proc/message.h"

#define CALLS_LISTED 16u /* the most in one list before the table grows */

/* A list is a ring: the last message, whose next one is the first. */
struct calls {
    union {
        struct msg *last;   /* the only list while size is 0 */
        struct msg **lasts; /* the lists by ref */
    };
    uint32_t count;
    uint32_t size; /* lists, a power of two */
};

static inline void calls_append(struct msg **last, struct msg *question)
{
    msg_set_next(question, *last ? msg_next(*last) : question);
    if (*last)
        msg_set_next(*last, question);
    *last = question;
}
void calls_add_many(struct calls *c, struct msg *question);
/* Takes the question. */
static inline void calls_add(struct calls *c, struct msg *question)
{
    if (c->size != 0 || c->count >= CALLS_LISTED) {
        calls_add_many(c, question);
        return;
    }
    calls_append(&c->last, question);
    c->count++;
}
struct msg *calls_remove_of_many(struct calls *c, struct pid from, uint64_t ref);
/* The question with this ref, taken out; NULL when there is none. The caller
 * owns it. */
static inline struct msg *calls_remove(struct calls *c, struct pid from, uint64_t ref)
{
    struct msg *m = c->last;
    if (c->count != 1 || c->size != 0 || m->ref != ref || !pid_eq(m->from, from))
        return calls_remove_of_many(c, from, ref);
    c->last = NULL;
    c->count = 0;
    msg_set_next(m, NULL);
    return m;
}
/* The oldest one of this kind, taken out. */
struct msg *calls_remove_kind(struct calls *c, enum msg_kind kind);
/* Finds the pending call with this sender and ref. It stays pending. */
struct msg *calls_find(const struct calls *c, struct pid from, uint64_t ref);
/* A question of this kind, or NULL. */
struct msg *calls_find_kind(const struct calls *c, enum msg_kind kind);
/* All of them, as a list that ends with NULL. */
struct msg *calls_take_all(struct calls *c);
/* The pending call after `m`; the first for NULL; NULL at the end. */
struct msg *calls_next(const struct calls *c, const struct msg *m);

#endif
