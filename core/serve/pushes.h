/* pushes.h - the casts and calls that processes send to a connection, which it writes to its client.
 * Owns:    `pushes`.
 * Threads: the connection's worker. */
#ifndef SERVE_PUSHES_H
#define SERVE_PUSHES_H

#include "serve/connection_state.h"

/* Writes a cast or a call to the client, holds it until a pending response opens a stream, or refuses it.
 * Takes ownership of the message. */
void pushes_add(struct connection *c, struct msg *m);
/* Writes or refuses the casts and calls that arrived before the response, once it is known whether the
 * response opens a stream. */
void pushes_flush_early(struct connection *c);
/* Replies to the calls that have been written, once all output has been sent. `pushes` must not be NULL. */
void pushes_reply_to_calls(struct connection *c);
/* Frees the waiting casts, and fails the waiting calls with ERR_CLOSED. */
void pushes_drop(struct connection *c);

#endif
