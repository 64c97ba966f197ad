/* lookup.h - finds the addresses of a host's name on a thread of its own. A name server may be silent for a minute, and
 * neither a loop nor the end of the program waits for it.
 * Owns:    the answer, until lookup_delete.
 * Threads: one thread calls the functions. `answered` runs on the lookup's thread, once at most, and never after
 *          lookup_delete.
 * Fails:   ERR_NOMEM. An unknown name is an answer without addresses. */
#ifndef NET_LOOKUP_H
#define NET_LOOKUP_H

#include <netdb.h>
#include <stdbool.h>

struct lookup;

/* `answered` may not wait, nor call a function of this header. */
int lookup_new(struct lookup **out, const char *host, void (*answered)(void *ctx), void *ctx);
/* The same, and it finds the host's name, too: see lookup_name. */
int lookup_new_named(struct lookup **out, const char *host, void (*answered)(void *ctx), void *ctx);
/* Also before there is an answer. */
void lookup_delete(struct lookup *l);
bool lookup_is_answered(struct lookup *l);
/* The addresses, without a port; or NULL, and *why is the system's reason. Precondition: lookup_is_answered. */
const struct addrinfo *lookup_addresses(const struct lookup *l, const char **why);
/* The canonical name of the host, by a reverse lookup if `host` was an address. NULL if it has none, or the lookup
 * is not one of lookup_new_named. Precondition: lookup_is_answered. */
const char *lookup_name(const struct lookup *l);

#endif
