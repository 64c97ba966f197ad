/* tls_files.h - TLS contexts that have certificates, and read their files again after a change.
 * Threads and errors are as in tls.h. */
#ifndef NET_TLS_FILES_H
#define NET_TLS_FILES_H

#include <stdint.h>
#include "base/log.h"
#include "net/tls_types.h"
#include "term/build.h"

/* PEM files. */
struct tls_files {
    const char *cert; /* the certificate and its chain */
    const char *key;
    const char *ca; /* the authorities whose certificates are accepted */
};
/* Both ends authenticate with certificates. Changed files are reloaded for new connections. If the new files
 * are unusable, the error is logged and the previous certificates stay in use. A warning is logged for
 * certificates that expire within TLS_WARN_DAYS. `why` receives the reason for ERR_CONFIG; it may be NULL. */
#define TLS_WARN_DAYS 14
int tls_context_new_files(struct tls_context **out, const struct tls_files *files, const struct log *log,
                          char *why, size_t why_len);
/* Like tls_context_new_files, for a server whose clients are browsers and devices. It also accepts TLS 1.2,
 * with ECDHE and AEAD only. If `ca` is NULL, clients are not asked for a certificate. */
int tls_context_new_server(struct tls_context **out, const struct tls_files *files, const struct log *log,
                           char *why, size_t why_len);
/* Like tls_context_new_server, for a further certificate that only tls_context_offer uses. Unusable files are
 * no error: the reason is logged, and the context has no certificate until the files have been corrected. */
int tls_context_new_sni(struct tls_context **out, const char *cert, const char *key, const struct log *log);
/* Reloads changed files. If the certificate is valid for the name that the client of `t` has asked for, gives
 * it to that session, and returns 1. Returns 0 if it is not, or ERR_NOMEM. Call it from a tls_chooser. */
int tls_context_offer(struct tls_context *c, struct tls *t);
/* Reloads changed files now, and warns about certificates that expire soon. Call this once a day. */
void tls_context_check(struct tls_context *c);
/* Reloads changed files, and sets *chain to this node's certificate and its issuers. Returns their number,
 * which is 0 with a secret. *chain is valid until the next use of the context. */
uint32_t tls_context_chain(struct tls_context *c, const struct tls_certificate **chain);
/* Returns why the last reload has failed, or NULL if the context uses the files as they were last seen. The
 * text is valid until the next use of the context. */
const char *tls_context_failure(const struct tls_context *c);
/* Builds a list of { name, file, issued_at, expires_at }, with the times in Unix milliseconds. */
void tls_build_chain(struct build *b, const struct tls_certificate *chain, uint32_t count);
/* Reloads the files if they have changed. Returns true if they have changed, even if reloading failed. */
bool tls_context_refresh(struct tls_context *c);
bool tls_context_has_certificates(const struct tls_context *c);

#endif
