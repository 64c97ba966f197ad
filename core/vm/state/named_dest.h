/* named_dest.h - copies and sends to destinations of the form `{ name =, node = }`.
 * Owns:    nothing; the strings are on a Lua stack or in the buffer given to named_dest_copy.
 * Threads: any. */
#ifndef VM_STATE_NAMED_DEST_H
#define VM_STATE_NAMED_DEST_H

#include <stddef.h>
#include "proc/rt.h"

struct named_dest {
    const char *name, *node;
    size_t name_len, node_len; /* node_len 0: no node is specified */
};

bool named_dest_is_local(const struct named_dest *n, const struct rt *rt);
/* Returns a placeholder pid that identifies only the node. A process that waits for a reply from this pid
 * stops waiting when the node is lost. */
struct pid named_dest_placeholder(const struct named_dest *n, const struct nodes *nodes);
/* Copies the strings into `room`, which must have name_len + node_len bytes. */
struct named_dest named_dest_copy(const struct named_dest *n, char *room);
/* Sends the message to the named process on the other node. On failure the caller still owns the message. */
int named_dest_send(const struct named_dest *n, struct thread *t, struct msg **take);

#endif
