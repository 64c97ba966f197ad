/* input.h - reads a connection's socket, splits the bytes into requests, and applies the limits on
 * buffered input.
 * Owns:    `in`, and the connection's share of the server's total.
 * Threads: the connection's worker. */
#ifndef SERVE_INPUT_H
#define SERVE_INPUT_H

#include "serve/connection_state.h"

/* Resumes parsing the buffered input, after more bytes have arrived or a pending request has finished. */
void input_parse_buffered(struct connection *c);
/* Removes a closing connection's share from the server's totals: `input`, `receivers` and `read_from` in
 * struct serve_options. */
void input_release(struct connection *c);
/* Accounts for this connection's buffered input and unanswered requests. As with output, a connection may
 * buffer at most as much as remains free of the total, so the largest messages are refused first. A few small
 * requests are not counted, so that they do not contend for the shared sum. */
void input_count(struct connection *c);
/* Moves the bytes that the kernel has received into `in`. A TLS handshake is left to on_read. */
void input_read_arrived(struct connection *c);
/* Handles a message from the process that replaces the socket. */
void input_on_client_message(struct connection *c, const struct msg *m);
/* Reading pauses while too many requests are pending, or while the client is not reading its replies. Input
 * after the last accepted request is read and discarded. */
void input_update_reading(struct connection *c);

#endif
