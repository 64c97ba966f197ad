/* timeouts.h - decides which timeout applies to a connection, and sets its timer. connection.c acts when
 * the timer fires.
 * Threads: the connection's worker. */
#ifndef SERVE_TIMEOUTS_H
#define SERVE_TIMEOUTS_H

#include "serve/connection_state.h"

/* Returns the time at which the client times out, or TIME_FOREVER if no timeout currently applies. */
uint64_t timeouts_due_ns(const struct connection *c);
/* Sets the timer for the current deadline, but at most the shortest timeout from now. No other timeout can
 * expire before then, so the timer does not need to be reset for each message. */
void timeouts_arm(struct connection *c);
/* If the client has read any output since the last check, restarts the timeout and returns true. */
bool timeouts_note_write_progress(struct connection *c);

#endif
