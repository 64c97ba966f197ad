/* named.h - copies and sends to destinations of the form `{ name =, node = }`.
 * Owns:    nothing; the strings are on a Lua stack or in the buffer given to named_copy.
 * Threads: any. */
#ifndef VM_NAMED_H
#define VM_NAMED_H

#include <stdbool.h>
#include <stddef.h>
#include "proc/rt.h"

struct named {
    const char *name, *node;
    size_t name_len, node_len; /* node_len 0: no node is specified */
};

bool named_is_local(const struct named *n, const struct rt *rt);
/* Returns a placeholder pid that identifies only the node. A process that waits for a reply from this pid
 * stops waiting when the node is lost. */
struct pid named_someone(const struct named *n, const struct nodes *nodes);
/* Copies the strings into `room`, which must have name_len + node_len bytes. */
struct named named_copy(const struct named *n, char *room);
/* Sends the message to the named process on the other node. On failure the caller still owns the message. */
int named_send(const struct named *n, struct thread *t, struct msg **take);

#endif
