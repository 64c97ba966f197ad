/* tls_protocol.h - the structs of a TLS context and a connection, and the settings that OpenSSL gets for them.
 * Only tls.c, tls_secret.c and tls_files.c include this header. */
#ifndef NET_TLS_PROTOCOL_H
#define NET_TLS_PROTOCOL_H

#include <openssl/ssl.h>
#include <sys/types.h>
#include "base/buf.h"
#include "base/log.h"
#include "net/tls_types.h"
#include "net/wire.h"

#define RENEGOTIATION "renegotiation is not supported"

#define KEY_BYTES  32
#define HINT_BYTES 32

/* A file's path, with the inode, size and change time from the last check. The time alone could miss the last
 * of several writes, because it advances only every few milliseconds. */
struct file {
    char *path; /* NULL only for the CA file of a server that asks for no certificates */
    ino_t inode;
    off_t size;
    struct timespec changed;
};

enum { CERT, KEY, CA, FILES };

/* The keys that are derived from one secret. */
struct secret_keys {
    SSL_SESSION *psk; /* the pre-shared key as a resumable session; NULL if there is no such secret */
    uint8_t hint_key[KEY_BYTES];
};

enum peers { PEERS_NODES, PEERS_CLIENTS };

struct tls_context {
    enum peers peers;
    SSL_CTX *ctx; /* NULL only for a context of tls_context_new_sni whose files have never been usable */
    BIO_METHOD *io;
    struct secret_keys own, accepted;
    struct file files[FILES];
    struct tls_certificate chain[TLS_MAX_CHAIN];
    uint32_t chain_len;
    bool is_reload_pending; /* the files have changed, but there was no free descriptor to read them */
    char failure[512];      /* why the changed files are unusable; empty if the current files are in use */
    const struct log *log;
};

struct tls {
    SSL *ssl;
    struct wire in; /* the unread bytes from tls_input */
    struct buf *out;
    const SSL_SESSION *psk; /* the key that the peer must have; NULL with certificates */
    uint8_t hint[HINT_BYTES];
    unsigned key_updates; /* received since the last tls_input; counted only for a server's clients */
    const char *abuse;    /* how a server's client has exceeded a limit, or NULL */
    tls_chooser *choose;
    bool is_established;
    char reason[160];
};

static const char identity[] = "dozor/1";

static inline struct tls_context *context_of(SSL *ssl)
{
    return SSL_CTX_get_app_data(SSL_get_SSL_CTX(ssl));
}

static inline struct tls *tls_of(SSL *ssl)
{
    return BIO_get_data(SSL_get_rbio(ssl));
}

/* Creates a context that has neither keys nor files. Returns 0 or ERR_NOMEM. */
int tls_context_new(struct tls_context **out);
/* Frees a context, and wipes its keys. Accepts NULL. */
void tls_context_free(struct tls_context *c);
/* Returns OpenSSL's context with the settings for nodes, which the caller owns, or NULL. */
SSL_CTX *tls_protocol_new(struct tls_context *c);
/* Changes those settings for the clients of a server. Returns false if OpenSSL refuses one. */
bool tls_allow_clients(SSL_CTX *ctx, bool needs_certificate);

#endif
