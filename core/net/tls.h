/* tls.h - TLS over memory buffers, for the links between nodes and for the clients of servers.
 * Owns:    a tls_context owns a secret's keys or certificates; a struct tls owns one end of one connection.
 * Threads: a context must be used from a single thread, including in calls to tls_new. A struct tls may be
 *          used by one thread at a time.
 * Fails:   ERR_AUTH if the peer failed to authenticate, or the bytes are not valid TLS. ERR_CLOSED if the
 *          peer closed the TLS session. ERR_CONFIG if the files or the secret are unusable. ERR_NOMEM.
 *
 * Nodes use only TLS 1.3. Session tickets and early data are disabled, so a recorded connection cannot be
 * replayed. */
#ifndef NET_TLS_H
#define NET_TLS_H

#include <stddef.h>
#include <stdint.h>
#include "base/buf.h"
#include "net/tls_files.h"
#include "net/tls_secret.h"
#include "term/build.h"

/* The maximum number of bytes buffered for an accepted connection before its SSL object exists. */
#define TLS_MAX_FIRST_RECORD 2048u

void tls_context_delete(struct tls_context *c);

/* Bytes for the peer are appended to `wire`, which the caller owns and which must outlive the struct tls. */
int tls_new(struct tls **out, struct tls_context *c, bool server, struct buf *wire);
void tls_delete(struct tls *t);
/* Makes tls_handshake call `choose` if the client asks for a name (SNI, RFC 6066). */
void tls_set_chooser(struct tls *t, tls_chooser *choose, void *ctx);
/* Supplies bytes received from the peer. Subsequent calls to tls_handshake and tls_read consume the bytes.
 * `data` must stay valid for as long as those calls return 1. */
void tls_input(struct tls *t, const void *data, size_t len);
/* Advances the handshake. Returns 1 when the handshake is complete, 0 if more bytes are needed from the peer,
 * or an error code. An error may also be reported to the peer in a TLS alert. */
int tls_handshake(struct tls *t);
/* Returns OpenSSL's explanation of the last ERR_AUTH, or an empty string if there has been no such error. */
const char *tls_reason(const struct tls *t);
/* True if the peer's certificate is valid for this node id. Subject alternative names of the form
 * `URI:dozor:NAME@HOST:PORT` or `URI:dozor:NAME` restrict a certificate to those nodes. */
bool tls_is_for(const struct tls *t, const char *node_id);
/* Appends up to roughly `max` decrypted bytes to `out`. Returns 1 if more data may be available, or 0 if all
 * input has been read. */
int tls_read(struct tls *t, struct buf *out, size_t max);
/* True if tls_read has consumed the beginning of a record, and needs the rest. */
bool tls_has_partial_record(const struct tls *t);
/* Encrypts all `len` bytes of `data`. */
int tls_write(struct tls *t, const void *data, size_t len);
/* Appends close_notify to the bytes for the peer, unless that has been done. */
void tls_close(struct tls *t);
/* Builds the map { version, client_name, client_sha256 }. The last two describe the peer's certificate, if it
 * has one. The name is the subject's common name, and is absent unless there is exactly one. */
void tls_describe(const struct tls *t, struct build *b);

/* Checks the first bytes of a connection. Returns 1 if they contain a complete ClientHello record, or 0 if
 * more bytes are needed. Returns ERR_FORMAT if they are not a ClientHello, or if the record exceeds
 * TLS_MAX_FIRST_RECORD bytes. */
int tls_first_record(const uint8_t *data, size_t len);

#endif
