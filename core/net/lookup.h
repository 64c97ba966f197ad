/* lookup.h - resolves a host name on a dedicated thread. A name server can take a minute to respond, and that
 * delay must not block an event loop or the program's exit.
 * Owns:    the result, until lookup_delete.
 * Threads: all functions must be called from the same thread. `on_done` runs on the lookup's own thread, at
 *          most once, and never after lookup_delete.
 * Fails:   ERR_NOMEM. An unknown name gives a result without addresses. */
#ifndef NET_LOOKUP_H
#define NET_LOOKUP_H

#include <netdb.h>

struct lookup;

/* `on_done` must not block or call any function declared in this header. */
int lookup_new(struct lookup **out, const char *host, void (*on_done)(void *ctx), void *ctx);
/* Like lookup_new, but also finds the canonical name of the host: see lookup_name. */
int lookup_new_named(struct lookup **out, const char *host, void (*on_done)(void *ctx), void *ctx);
/* May be called before the lookup has finished. */
void lookup_delete(struct lookup *l);
bool lookup_is_done(struct lookup *l);
/* Returns the addresses, without port numbers. If the lookup failed, returns NULL and sets *why to the
 * system's error message. lookup_is_done must be true. */
const struct addrinfo *lookup_addresses(const struct lookup *l, const char **why);
/* Returns the canonical name of the host, found by a reverse lookup if `host` was an address. Returns NULL if
 * the host has no name, or if the lookup was not created by lookup_new_named. lookup_is_done must be
 * true. */
const char *lookup_name(const struct lookup *l);

#endif
