/* origin.h - recognises a WebSocket upgrade from another site's page. A browser sends the user's cookies with
 * such a request, and applies no same-origin policy to it.
 * Owns:    nothing.
 * Threads: any; pure.
 * Fails:   never. */
#ifndef SERVE_ORIGIN_H
#define SERVE_ORIGIN_H

#include "proc/spawn.h"

/* The values of a request's headers. An absent header has the length 0. */
struct origin_headers {
    struct str origin;
    struct str host;
    struct str forwarded_host; /* X-Forwarded-Host, which a page cannot set; a list after several proxies */
    struct str forwarded;      /* Forwarded (RFC 7239), whose `host` is used like X-Forwarded-Host */
};

/* True if `origin` is "null", or if it is an http or https origin whose host name appears in none of `host`,
 * `forwarded_host` and `forwarded`. The comparison ignores ports, case and a final dot, and treats localhost,
 * 127.0.0.1 and [::1] as the same name. An origin with any other scheme belongs to an installed app, and is
 * not foreign. The result is also false if the request has no Origin header. */
bool origin_is_foreign(const struct origin_headers *headers);

#endif
