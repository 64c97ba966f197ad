/* http_client.h - outbound HTTP and HTTPS requests, using libcurl's multi interface on a dedicated thread.
 * Loading libcurl, TLS handshakes and decompression take milliseconds each, so none of them runs on a worker.
 * Owns:    the thread, its connections, and a copy of every request until http_transfer_delete.
 * Threads: all functions must be called from the same thread. `finished` runs on the client's own thread, at
 *          most once, and never after http_transfer_delete.
 * Fails:   ERR_NOMEM; ERR_IO when no file descriptor or thread is available. A failed request reports the
 *          reason in its result. */
#ifndef NET_HTTP_CLIENT_H
#define NET_HTTP_CLIENT_H

#include <stddef.h>

#include "base/buf.h"

struct http_client;
struct http_transfer;

/* One request. Redirects are not followed, and there is no timeout: to cancel a slow request, the caller
 * deletes its transfer. Only a request with an idempotent method is ever sent twice. */
struct http_outbound {
    const char *url;
    const char *method;
    const char *headers; /* header lines in libcurl's format, each terminated by "\n" */
    const char *body;    /* NULL if there is no body */
    size_t body_len;
    const char *ca_file; /* if NULL, the system's CA certificates are used */
    const char *cert_file;
    const char *key_file;
    size_t max_body_bytes; /* maximum size of the response body after decompression */
    bool public_only;
    bool follows_redirects; /* the caller discards the body of a redirect, so it may be incomplete */
};

struct http_result {
    const char *error; /* NULL, or the code that Lua sees: "timeout", "connect_failed", "tls_failed", ... */
    const char *message;
    long status;
    struct buf head; /* the status line and the header lines as they were received, without trailers */
    struct buf body;
    bool is_undecoded; /* the body is as it was sent, because its Content-Encoding is unknown */
    char *location;    /* the absolute URL that a redirect points to, or NULL */
};

int http_client_new(struct http_client **out);
/* Closes all connections and joins the thread. Precondition: all transfers have been deleted. */
void http_client_delete(struct http_client *c);

/* Copies the request. `finished` must not block or call any function declared in this header. */
int http_transfer_new(struct http_transfer **out, struct http_client *c, const struct http_outbound *request,
                      void (*finished)(void *ctx), void *ctx);
/* Cancels a transfer that is still running, and closes its connection. Does not wait. */
void http_transfer_delete(struct http_transfer *t);
/* Returns the result, or NULL while the transfer is running. The result is valid until
 * http_transfer_delete. */
const struct http_result *http_transfer_result(struct http_transfer *t);

/* False for the IPv4 and IPv6 addresses that are not reachable from the internet: loopback, private,
 * link-local, multicast and the other special-purpose ranges of RFC 6890. Also false for a string that is not
 * an address. */
bool http_address_is_public(const char *address);

#endif
