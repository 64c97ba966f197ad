/* upload.h - a request body above max_message_bytes, which the handler takes piece by piece.
 *
 * The handler gets the request's head as a call. Each REQ_READ_BODY then returns the next piece as a list of
 * strings, or false after the last one. The socket is read only while the handler waits for a piece, so a
 * connection holds little of the body. No later request is parsed before the response. A REQ_READ_BODY with
 * `refuse` reads nothing: it logs the exceeded limit, and returns false.
 *
 * Threads: the connection's worker.
 * Fails:   a read fails with ERR_FORMAT if the body is malformed or incomplete, and with ERR_OVERLOADED if
 *          the server has refused the rest of it. */
#ifndef SERVE_UPLOAD_H
#define SERVE_UPLOAD_H

#include "serve/connection_state.h"

/* Decodes input while has_upload is true. Returns the number of bytes that belong to the body. */
size_t upload_feed(struct connection *c, const uint8_t *data, size_t len);
/* True if the socket should be read for the piece that the handler is waiting for. */
bool upload_wants_input(const struct connection *c);
/* Handles a REQ_READ_BODY, and takes ownership of it. Requires that no other one is waiting. */
void upload_on_read(struct connection *c, struct msg *m);
/* Replies to the waiting REQ_READ_BODY. Returns false if it must go on waiting. */
bool upload_serve(struct connection *c);
/* Ends the upload before its response is written. Returns false if that response must be the last one. */
bool upload_finish(struct connection *c);

#endif
