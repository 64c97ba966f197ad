/* handler.h - starts and replaces a connection's handler: the process that runs the listener's behaviour.
 * Threads: the connection's worker. */
#ifndef SERVE_HANDLER_H
#define SERVE_HANDLER_H

#include "serve/connection_state.h"

#define START_REF UINT64_MAX
#define STOP_MS   5000u /* time allowed for the handler to exit */

/* Handles the reply to the handler's SPAWN. A failure is not logged if the connection is already closing. */
void handler_on_started(struct thread *t, struct connection *c, struct msg *m);
/* Handles REQ_REPLACE_HANDLER. The reply is false if a stream or a WebSocket is open, which keeps its
 * handler. */
void handler_on_replace(struct thread *t, struct connection *c, const struct msg *m);
/* Stops the old handler after its last response, unless that has opened a stream or a WebSocket. */
void handler_retire(struct thread *t, struct connection *c);
/* Spawns the first handler, or its replacement. If that fails, logs the error and closes the connection. */
void handler_start(struct thread *t, struct connection *c);

#endif
