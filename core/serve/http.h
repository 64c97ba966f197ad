/* http.h - converts HTTP/1.1 requests to messages. This is the only module that uses the llhttp parser.
 * Owns:    the state of a partially received request.
 * Threads: one at a time; performs no I/O.
 * Fails:   an invalid request gets a response with status 400 or higher, and then the connection closes. */
#ifndef SERVE_HTTP_H
#define SERVE_HTTP_H

#include "serve/parsed.h"
#include "serve/options.h"
#include "term/build.h"

#define HTTP_BODY_TOO_LARGE "the request body exceeds max_message_bytes"

struct http;
struct websocket;

/* The properties of a connection's handler that affect parsing. */
enum http_handler {
    HTTP_DECODES_JSON = 1,  /* the message has no `json` */
    HTTP_TAKES_UPLOADS = 2, /* a body above max_message_bytes is an upload, and is not refused */
    HTTP_IS_STARTING = 4, /* nothing is known yet, so a request waits instead of being refused for its body */
};

enum http_upload {
    UPLOAD_NONE,
    UPLOAD_ARRIVING,
    UPLOAD_COMPLETE,
    UPLOAD_MALFORMED,
};

/* Like stream_read. The message is { method=, path=, query=, headers=, body=, ... }. `handler` is a set
 * of enum http_handler. Sets *upgrade if the request asks for a WebSocket upgrade.
 *
 * The message of an upload has `has_unread_body` and an empty body. *request then remains set, and further
 * input must go to http_upload_feed until the caller has freed the request. */
bool http_read(struct http **request, const struct serve_options *o, unsigned handler, const uint8_t *data,
               size_t len, struct build *value, struct parsed *out, struct websocket **upgrade);
/* True if http_read has held the request back because of HTTP_IS_STARTING, and needs no more input. */
bool http_awaits_handler(const struct http *request);

enum http_upload http_upload_state(const struct http *request);
/* Decodes more of an arriving upload, and returns the number of bytes that belong to it. */
size_t http_upload_feed(struct http *request, const uint8_t *data, size_t len);
/* Returns the decoded bytes of an upload, from which the caller removes those that it has used. */
struct buf *http_upload_bytes(struct http *request);
/* Returns the response "100 Continue", once, if the client is waiting for it; otherwise NULL. */
const char *http_take_continue(struct http *request);

/* Returns true if `s` is a valid method or header name (RFC 9110, section 5.6.2). */
bool http_is_token(const char *s, size_t len);
/* Returns true if a value of Content-Encoding lists a coding other than identity. */
bool http_is_encoded(const char *codings, size_t len);
/* Returns the size of the chunks that are buffered for a partially received request. Accepts NULL. */
size_t http_buffered(const struct http *request);
void http_free(struct http *request); /* accepts NULL */

#endif
