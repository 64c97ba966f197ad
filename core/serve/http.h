/* http.h - HTTP/1.1 requests as messages, and answers as responses. llhttp parses; only this file uses it.
 * Owns:    a request that has not come as a whole.
 * Threads: one at a time; no input or output happens here.
 * Fails:   what a client has sent wrong is answered with a status of 400 and more; the connection ends behind it. */
#ifndef SERVE_HTTP_H
#define SERVE_HTTP_H

#include "proc/message.h"
#include "serve/found.h"
#include "serve/options.h"
#include "term/build.h"

struct http;
struct websocket;

/* As stream_read and stream_write. The message is { method=, path=, query=, headers=, body= [, json=] }. A request that may
 * become a WebSocket makes *upgrade, */
bool http_read(struct http **request, const struct serve_options *o, const uint8_t *data, size_t len,
               struct build *value, struct found *out, struct websocket **upgrade);
/* which its answer is given again, else NULL: the status 101 opens it. `now_s`: since 1970, for the header Date. ERR_ARGUMENT:
 * a header that would be none. */
int http_write(const struct msg *answer, unsigned flags, struct websocket *upgrade, uint64_t now_s,
               struct buf *out, bool *last);
void http_free(struct http *request); /* NULL is fine */

#endif
