/* http.h - HTTP/1.1 requests as messages. llhttp parses; only this file uses it.
 * Owns:    a request that has not come as a whole.
 * Threads: one at a time; no input or output happens here.
 * Fails:   what a client has sent wrong is answered with a status of 400 and more; the connection ends behind it. */
#ifndef SERVE_HTTP_H
#define SERVE_HTTP_H

#include "serve/found.h"
#include "serve/options.h"
#include "term/build.h"

struct http;
struct websocket;

/* As stream_read. The message is { method=, path=, query=, headers=, body= [, json=] }. A request that may
 * become a WebSocket makes *upgrade. */
bool http_read(struct http **request, const struct serve_options *o, const uint8_t *data, size_t len,
               struct build *value, struct found *out, struct websocket **upgrade);
/* True for a valid name of a method or a header (RFC 9110, section 5.6.2). */
bool http_is_token(const char *s, size_t len);
void http_free(struct http *request); /* NULL is fine */

#endif
