/* pipeline.h - the requests of a connection that are in progress. Numbers each request, passes it to the
 * handler, and writes the replies in the order of the requests.
 * Owns:    `call_count`, `reply_count`, `early`, `unanswered` and `timings`.
 * Threads: the connection's worker. */
#ifndef SERVE_PIPELINE_H
#define SERVE_PIPELINE_H

#include "serve/connection_state.h"

#define NUMBER_SHIFT 8                  /* a call's ref is (call number << NUMBER_SHIFT) | flags */
#define VALUE_OFFSET sizeof(struct msg) /* the room that is left for a message header in front of a value */

/* Numbers a request, and sends it to the handler. If `parsed` has an error, the error becomes the reply, and
 * `block` may be NULL. Otherwise the request's value begins at VALUE_OFFSET in `block`. If the block is
 * large, this function takes ownership of the block's memory, and reuses that memory for the message to the
 * handler. */
void pipeline_call(struct connection *c, struct buf *block, const struct parsed *parsed);
/* Replies may arrive in any order and from any process, but are written in request order. Takes ownership of
 * the message. */
void pipeline_on_reply(struct thread *t, struct connection *c, struct msg *m);

#endif
