/* lookup.h - resolves a host name on a dedicated thread. A name server may not respond for a minute, and
 * neither an event loop nor program exit waits for it.
 * Owns:    the result, until lookup_delete.
 * Threads: one thread calls the functions. `answered` runs on the lookup's thread, once at most, and never after
 *          lookup_delete.
 * Fails:   ERR_NOMEM. An unknown name gives a result without addresses. */
#ifndef NET_LOOKUP_H
#define NET_LOOKUP_H

#include <netdb.h>
#include <stdbool.h>

struct lookup;

/* `answered` must not block or call a function of this header. */
int lookup_new(struct lookup **out, const char *host, void (*answered)(void *ctx), void *ctx);
/* Like lookup_new, but also finds the canonical name of the host: see lookup_name. */
int lookup_new_named(struct lookup **out, const char *host, void (*answered)(void *ctx), void *ctx);
/* May be called before the lookup has finished. */
void lookup_delete(struct lookup *l);
bool lookup_is_answered(struct lookup *l);
/* The addresses, without a port; or NULL, and *why is the system's reason. Precondition: lookup_is_answered. */
const struct addrinfo *lookup_addresses(const struct lookup *l, const char **why);
/* The canonical name of the host, found by a reverse lookup if `host` was an address. NULL if the host has no
 * name, or the lookup was not created by lookup_new_named. Precondition: lookup_is_answered. */
const char *lookup_name(const struct lookup *l);

#endif
