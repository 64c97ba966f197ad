/* tls_secret.h - TLS contexts that authenticate with a pre-shared key, which is derived from a secret.
 * Threads and errors are as in tls.h. */
#ifndef NET_TLS_SECRET_H
#define NET_TLS_SECRET_H

#include <stddef.h>
#include "net/tls_types.h"

/* Derives an external pre-shared key from the secret (HKDF with SHA-256). The secret itself is not stored. */
int tls_context_new_secret(struct tls_context **out, const void *secret, size_t len);
/* Also accepts diallers that use this second secret. This node still dials with the first. Call it at most
 * once, on a context from tls_context_new_secret. */
int tls_context_accept_secret(struct tls_context *c, const void *secret, size_t len);

#endif
