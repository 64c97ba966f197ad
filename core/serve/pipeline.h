/* pipeline.h - the requests of a connection that are in progress. Numbers each request, passes it to the
 * handler, and writes the replies in the order of the requests.
 * Owns:    `call_count`, `reply_count`, `early`, `unanswered` and `timings`.
 * Threads: the connection's worker. */
#ifndef SERVE_PIPELINE_H
#define SERVE_PIPELINE_H

#include "serve/connection_state.h"

#define NUMBER_SHIFT 8 /* the ref of a call is its number shifted by this, plus its flags */

/* Numbers a request, and sends it to the handler. If `parsed` has an error, that becomes the reply, and
 * `value` may be NULL. */
void pipeline_call(struct connection *c, const struct buf *value, const struct parsed *parsed);
/* Replies may arrive in any order and from any process, but are written in request order. Takes ownership of
 * the message. */
void pipeline_on_reply(struct thread *t, struct connection *c, struct msg *m);

#endif
