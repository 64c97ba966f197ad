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
    struct str forwarded;      /* Forwarded (RFC 7239); its `host` parameters are like X-Forwarded-Host */
};

/* True if the origin is "null", or an http or https origin whose host name is in none of the other headers.
 * Ports, case and a final dot are ignored, and localhost, 127.0.0.1 and [::1] are one name. Any other scheme
 * belongs to an installed app, so the result is false, as it is without an origin. */
bool origin_is_foreign(const struct origin_headers *headers);

#endif
