#include "net/tls_protocol.h"

#include <string.h>
#include "base/alloc.h"
#include "base/err.h"

/* The limits for a server's clients. A browser's hello has about 2 KiB, and its lists have under 100
 * bytes. */
#define MAX_KEY_UPDATES       8u /* in the bytes of one tls_input */
#define MAX_HELLO_BYTES       8192u
#define MAX_CIPHER_LIST_BYTES 1024u
#define MAX_LIST_BYTES        512u
#define MAX_CHAIN_BYTES       16384L

#define LARGE_HELLO "the ClientHello is too large"

SSL_CTX *tls_protocol_new(struct tls_context *c)
{
    SSL_CTX *ctx = SSL_CTX_new(TLS_method());
    if (!ctx)
        return NULL;

    SSL_CTX_set_app_data(ctx, c);
    SSL_CTX_set_options(ctx, SSL_OP_NO_TICKET);
    SSL_CTX_set_mode(ctx, SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_OFF);

    /* In secret mode no authority is trusted, so a peer that presents a certificate fails verification. */
    SSL_CTX_set_verify(ctx, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);

    /* OpenSSL treats a pre-shared key as a resumed session. With peer verification, resumption requires a
     * session id context. */
    if (SSL_CTX_set_session_id_context(ctx, (const unsigned char *)identity, sizeof(identity) - 1) == 1 &&
        SSL_CTX_set_min_proto_version(ctx, TLS1_3_VERSION) == 1 &&
        SSL_CTX_set_max_proto_version(ctx, TLS1_3_VERSION) == 1 &&
        SSL_CTX_set_ciphersuites(ctx, "TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256") == 1 &&
        SSL_CTX_set1_groups_list(ctx, "X25519:P-256") == 1 && SSL_CTX_set_num_tickets(ctx, 0) == 1)
        return ctx;

    SSL_CTX_free(ctx);
    return NULL;
}

/* Inspects each handshake message of a client before OpenSSL processes it, and notes an abuse. read_bytes
 * then fails the session. A key update has only 27 bytes, but costs about as much time as ten requests.
 * OpenSSL answers a renegotiation with a mere warning, so a client could repeat it without end. */
static void inspect_message(int is_sent, int version, int type, const void *data, size_t len, SSL *ssl,
                            void *ctx)
{
    (void)version, (void)ctx;
    if (is_sent || type != SSL3_RT_HANDSHAKE || len == 0)
        return;

    struct tls *t = tls_of(ssl);
    uint8_t kind = *(const uint8_t *)data;
    if (kind == SSL3_MT_KEY_UPDATE && ++t->key_updates > MAX_KEY_UPDATES)
        t->abuse = "too many key updates";
    else if (kind == SSL3_MT_CLIENT_HELLO && t->is_established)
        t->abuse = RENEGOTIATION;
    else if (kind == SSL3_MT_CLIENT_HELLO && len > MAX_HELLO_BYTES)
        t->abuse = LARGE_HELLO;
}

/* Refuses a ClientHello that is large or has a long list, before OpenSSL parses it. A parsed list takes many
 * times its size for as long as the connection lasts: the largest hello would hold 650 KiB. */
static int check_hello_size(SSL *ssl, int *alert, void *ctx)
{
    static const unsigned lists[] = {TLSEXT_TYPE_signature_algorithms, TLSEXT_TYPE_signature_algorithms_cert,
                                     TLSEXT_TYPE_certificate_authorities, TLSEXT_TYPE_status_request};
    struct tls *t = tls_of(ssl);
    const unsigned char *list;
    size_t len;
    (void)ctx;

    if (SSL_client_hello_get0_ciphers(ssl, &list) > MAX_CIPHER_LIST_BYTES)
        t->abuse = LARGE_HELLO;
    for (size_t i = 0; i < sizeof(lists) / sizeof(*lists); i++)
        if (SSL_client_hello_get0_ext(ssl, lists[i], &list, &len) && len > MAX_LIST_BYTES)
            t->abuse = LARGE_HELLO;

    if (!t->abuse)
        return SSL_CLIENT_HELLO_SUCCESS;
    *alert = SSL_AD_HANDSHAKE_FAILURE;
    return SSL_CLIENT_HELLO_ERROR;
}

/* Adapts the protocol of nodes to browsers and devices. The groups exclude those over finite fields, with
 * which a client could make a handshake a hundred times as expensive. */
bool tls_allow_clients(SSL_CTX *ctx, bool needs_certificate)
{
    if (!needs_certificate)
        SSL_CTX_set_verify(ctx, SSL_VERIFY_NONE, NULL);
    SSL_CTX_set_options(ctx, SSL_OP_NO_RENEGOTIATION);
    SSL_CTX_set_msg_callback(ctx, inspect_message);
    SSL_CTX_set_client_hello_cb(ctx, check_hello_size, NULL);
    SSL_CTX_set_max_cert_list(ctx, MAX_CHAIN_BYTES);

    /* The CA file only verifies clients. It may name an intermediate authority without its root, and adds
     * nothing to the server's own chain. */
    SSL_CTX_set_mode(ctx, SSL_MODE_NO_AUTO_CHAIN);
    X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(ctx), X509_V_FLAG_PARTIAL_CHAIN);

    return SSL_CTX_set_min_proto_version(ctx, TLS1_2_VERSION) == 1 &&
           SSL_CTX_set_ciphersuites(ctx, OSSL_default_ciphersuites()) == 1 &&
           SSL_CTX_set_cipher_list(ctx, "ECDHE+AESGCM:ECDHE+CHACHA20") == 1 &&
           SSL_CTX_set1_groups_list(ctx, "X25519:P-256:P-384:P-521") == 1;
}

/* --- a custom BIO, which avoids the extra copy in each direction of OpenSSL's memory BIO --- */

static int write_bytes(BIO *bio, const char *data, size_t len, size_t *written)
{
    struct tls *t = BIO_get_data(bio);
    *written = buf_append(t->out, data, len) ? 0 : len;
    return *written > 0;
}

static int read_bytes(BIO *bio, char *out, size_t len, size_t *read)
{
    struct tls *t = BIO_get_data(bio);
    *read = len < t->in.left ? len : t->in.left;
    BIO_clear_retry_flags(bio);
    if (t->abuse) {
        *read = 0; /* without the retry flag, OpenSSL fails the session */
        return 0;
    }

    if (*read == 0)
        BIO_set_retry_read(bio);
    else
        memcpy(out, wire_bytes(&t->in, *read), *read);
    return *read > 0;
}

static long control(BIO *bio, int command, long number, void *pointer)
{
    (void)bio, (void)number, (void)pointer;
    return command == BIO_CTRL_FLUSH; /* no other command applies to bytes in memory */
}

static BIO_METHOD *io_method(void)
{
    /* No new BIO type is allocated, because OpenSSL has only about a hundred and never frees them. */
    BIO_METHOD *m = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "bytes");
    if (m && BIO_meth_set_write_ex(m, write_bytes) && BIO_meth_set_read_ex(m, read_bytes) &&
        BIO_meth_set_ctrl(m, control))
        return m;
    BIO_meth_free(m);
    return NULL;
}

/* --- contexts --- */

int tls_context_new(struct tls_context **out)
{
    struct tls_context *c = mem_zalloc(1, sizeof(*c));
    if (!c)
        return ERR_NOMEM;

    c->io = io_method();
    if (!c->io) {
        tls_context_free(c);
        return ERR_NOMEM;
    }

    *out = c;
    return 0;
}

void tls_context_free(struct tls_context *c)
{
    if (!c)
        return;

    for (int i = 0; i < FILES; i++)
        mem_free(c->files[i].path);
    SSL_SESSION_free(c->own.psk);
    SSL_SESSION_free(c->accepted.psk);
    SSL_CTX_free(c->ctx);
    BIO_meth_free(c->io);

    OPENSSL_cleanse(c, sizeof(*c));
    mem_free(c);
}
