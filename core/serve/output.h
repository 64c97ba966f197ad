/* output.h - writes a connection's output to its socket, and applies the limits on unsent output. Other
 * files append to `out`, and then call output_check.
 * Owns:    `sendq` and `sending`.
 * Threads: the connection's worker. */
#ifndef SERVE_OUTPUT_H
#define SERVE_OUTPUT_H

#include "serve/connection_state.h"

/* Frees the output of a finished connection, except for the parts that libuv is still using. */
void output_drop_waiting(struct connection *c);
/* Empties `out`. What the socket does not accept at once goes to the end of the queue. */
void output_send(struct connection *c);
/* Writes `out`, and then the tail of a reply. Queues what the socket does not accept at once, for the next
 * output_send. May take the reply. */
void output_add_tail(struct connection *c, struct msg **take, const struct written *written);
/* Queues output for the next output_send: first the buffer `out`, and then `len` bytes of the file that
 * connection_attach_file has attached for the reply to the call `ref`. Closes the connection if no file is
 * attached for that call. */
void output_add_file(struct connection *c, uint64_t ref, uint64_t len);
/* Closes the attached file, if there is one. */
void output_close_attached(struct connection *c);
/* Sends the messages of TLS itself, once all other output has been sent. There is no close_notify after a
 * failure, so that the client can tell that the output may be incomplete. */
void output_send_tls_messages(struct connection *c);
/* Call after appending to `out`, with the result of that operation. Closes the connection on an error, or if
 * there is too much unsent output. */
void output_check(struct connection *c, int err);
/* Appends the framing's closing sequence, which is the last output of the connection. */
void output_close(struct connection *c);
/* Like output_check, after a reply or a push. Also logs its warning, and closes the output if it was the
 * last. */
void output_after_writing(struct connection *c, int err, const struct written *written);

#endif
