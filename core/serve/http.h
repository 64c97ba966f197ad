/* http.h - converts HTTP/1.1 requests to messages. This is the only module that uses the llhttp parser.
 * Owns:    the state of a partially received request.
 * Threads: one at a time; performs no I/O.
 * Fails:   an invalid request gets a response with status 400 or higher, and then the connection closes. */
#ifndef SERVE_HTTP_H
#define SERVE_HTTP_H

#include "serve/parsed.h"
#include "serve/options.h"
#include "term/build.h"

struct http;
struct websocket;

/* Like stream_read. The message is { method=, path=, query=, headers=, body= [, json=] }. `json` is
 * omitted if `skips_json` is true. Sets *upgrade if the request asks for a WebSocket upgrade. */
bool http_read(struct http **request, const struct serve_options *o, bool skips_json, const uint8_t *data,
               size_t len, struct build *value, struct parsed *out, struct websocket **upgrade);
/* Returns true if `s` is a valid method or header name (RFC 9110, section 5.6.2). */
bool http_is_token(const char *s, size_t len);
/* Returns the size of the chunks that are buffered for a partially received request. Accepts NULL. */
size_t http_buffered(const struct http *request);
void http_free(struct http *request); /* accepts NULL */

#endif
