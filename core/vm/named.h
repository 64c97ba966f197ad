/* named.h - a process by its name on a node, `{ name =, node = }`: kept, and written to.
 * Owns:    nothing; the texts are on a Lua stack, or where named_copy put them.
 * Threads: any. */
#ifndef VM_NAMED_H
#define VM_NAMED_H

#include <stdbool.h>
#include <stddef.h>
#include "proc/rt.h"

struct named {
    const char *name, *node;
    size_t name_len, node_len; /* node_len 0: on no node in particular */
};

bool named_is_local(const struct named *n, const struct rt *rt);
/* A pid that stands for the node only: a wait for it ends when the node is lost. */
struct pid named_someone(const struct named *n, const struct nodes *nodes);
/* Copies the texts into `room`, which has name_len + node_len bytes. */
struct named named_copy(const struct named *n, char *room);
/* Sends to that name on the other node. On failure the caller still owns the message. */
int named_send(const struct named *n, struct thread *t, struct msg **take);

#endif
