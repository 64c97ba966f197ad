/* tls_socket.h - the TLS layer between a connection and its socket.
 * Owns:    the TLS session, the ciphertext that the socket has not accepted yet, and that ciphertext's share
 *          of serve_options.unsent. The connection owns the socket.
 * Threads: the connection's worker.
 * Fails:   a failed session takes no more input and encrypts nothing, but can still send its alert.
 *
 * The connection keeps its unsent output as plaintext, which connections can share (sendq.h). This layer
 * encrypts one record at a time, and only after the socket has accepted the previous one. A client that does
 * not read therefore holds at most one record of its own.
 *
 * The functions that write mirror uv_try_write and uv_write, and count in bytes of plaintext. */
#ifndef SERVE_TLS_SOCKET_H
#define SERVE_TLS_SOCKET_H

#include <uv.h>
#include "serve/options.h"

#define TLS_WHY_BYTES 160u

struct tls_socket;

/* `owner` is the connection's process. The options and the stream must outlive the result. Returns NULL when
 * out of memory. */
struct tls_socket *tls_socket_new(struct serve_options *o, struct thread *t, struct proc *owner,
                                  uv_stream_t *stream);
/* The caller must close the stream before its loop runs again, to cancel any write. Accepts NULL. */
void tls_socket_delete(struct tls_socket *s);
/* Called instead of tls_socket_delete for a connection of a lost worker. Releases only what counts towards a
 * limit of the server. Accepts NULL. */
void tls_socket_abandon(struct tls_socket *s);

/* --- the handshake --- */

/* True until the handshake has finished or failed, also if the client has sent nothing yet. */
bool tls_socket_is_handshaking(const struct tls_socket *s);
/* Call when the socket has input. Returns true if that input may be read now. Otherwise the client waits for
 * a place among the server's handshakes (tls_server.h), and the owner gets a turn when the wait is over. */
bool tls_socket_may_read(struct tls_socket *s);
/* Call in each turn of the owner. Other handshakes may wait for this call, so the owner must schedule a turn
 * after any input of the handshake. */
void tls_socket_note_turn(struct tls_socket *s);
bool tls_socket_is_waiting(const struct tls_socket *s);
/* True if the handshake has stalled, and has lost its place to another client. */
bool tls_socket_is_evicted(const struct tls_socket *s);
/* Builds the handler's `connection.tls`, like tls_describe. The handshake must have finished. */
void tls_socket_describe(const struct tls_socket *s, struct build *b);

/* --- input --- */

/* Processes bytes from the socket, and appends their plaintext to `plain`. Returns false if the session has
 * failed, with the reason in `why`. After the client's close_notify, the socket reports the end of its input.
 * Check tls_socket_must_flush afterwards, because the input may need an answer. */
bool tls_socket_receive(struct tls_socket *s, const uint8_t *data, size_t len, struct buf *plain,
                        char why[TLS_WHY_BYTES]);
/* True if a record has begun to arrive after the handshake, and cannot be decrypted yet. */
bool tls_socket_has_partial_record(const struct tls_socket *s);

/* --- output --- */

/* Writes as much as the socket accepts now. Returns the number of bytes whose records are completely written,
 * or an error of libuv. The next write must begin with the remaining bytes, because some of them may already
 * be encrypted. */
ssize_t tls_socket_try_write(struct tls_socket *s, const uv_buf_t *buffers, size_t count);
/* True if TLS has messages of its own to send. */
bool tls_socket_must_flush(const struct tls_socket *s);
/* Writes TLS's own messages, such as those of the handshake. Returns false if some remain; tls_socket_write
 * then sends them. No write may be in progress. */
bool tls_socket_flush(struct tls_socket *s);
/* Adds close_notify to TLS's own messages, unless that has been done or the session is not open. */
void tls_socket_close(struct tls_socket *s);

/* Begins an asynchronous write. Copies the array `buffers`, but not the bytes that the array's elements point
 * to. The array may be empty if tls_socket_flush has left some output unsent. Returns 0 or a libuv error.
 *
 * `on_sent` is called each time that the socket has accepted one TLS record. `on_sent` must then call
 * tls_socket_continue, unless the status passed to `on_sent` is an error. */
int tls_socket_write(struct tls_socket *s, uv_write_t *request, const uv_buf_t *buffers, size_t count,
                     uv_write_cb on_sent);
/* Returns 1 if `on_sent` will be called again, 0 if everything is written, or an error of libuv. */
int tls_socket_continue(struct tls_socket *s, uv_write_t *request, uv_write_cb on_sent);

#endif
