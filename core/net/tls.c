/* Every public function leaves OpenSSL's per-thread error queue empty. */
#include "net/tls.h"
#include <errno.h>
#include <openssl/err.h>
#include <openssl/hmac.h>
#include <openssl/kdf.h>
#include <openssl/core_names.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include "base/ascii.h"
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "net/wire.h"

#define KEY_BYTES          32
#define HINT_BYTES         32
#define HINT_EXTENSION     0xff44 /* from the range that TLS reserves for private use */
#define HUNDRED_YEARS_SECS 3153600000L
#define WARN_SECS          (TLS_WARN_DAYS * 86400L)

/* The limits for a server's clients. A browser's hello has about 2 KiB, and its lists have under 100
 * bytes. */
#define MAX_KEY_UPDATES       8u /* in the bytes of one tls_input */
#define MAX_HELLO_BYTES       8192u
#define MAX_CIPHER_LIST_BYTES 1024u
#define MAX_LIST_BYTES        512u
#define MAX_CHAIN_BYTES       16384L

#define LARGE_HELLO   "the ClientHello is too large"
#define RENEGOTIATION "renegotiation is not supported"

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
static const char salt[] = "dozor cluster secret";

static int derive(const void *secret, size_t len, const char *purpose, uint8_t key[KEY_BYTES])
{
    EVP_KDF *kdf = EVP_KDF_fetch(NULL, "HKDF", NULL);
    EVP_KDF_CTX *ctx = kdf ? EVP_KDF_CTX_new(kdf) : NULL;
    uint8_t *bytes = mem_alloc(len);
    int err = ERR_NOMEM;

    if (ctx && bytes) {
        char digest[] = "SHA256", salt_bytes[sizeof(salt)], info[32];
        memcpy(bytes, secret, len);
        memcpy(salt_bytes, salt, sizeof(salt));
        snprintf(info, sizeof(info), "%s", purpose);

        OSSL_PARAM params[] = {
            OSSL_PARAM_construct_utf8_string(OSSL_KDF_PARAM_DIGEST, digest, 0),
            OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_KEY, bytes, len),
            OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_SALT, salt_bytes, sizeof(salt) - 1),
            OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_INFO, info, strlen(info)),
            OSSL_PARAM_construct_end(),
        };
        err = EVP_KDF_derive(ctx, key, KEY_BYTES, params) > 0 ? 0 : ERR_CONFIG;
    }

    if (bytes)
        OPENSSL_cleanse(bytes, len);
    mem_free(bytes);
    EVP_KDF_CTX_free(ctx);
    EVP_KDF_free(kdf);
    return err;
}

static struct tls_context *context_of(SSL *ssl)
{
    return SSL_CTX_get_app_data(SSL_get_SSL_CTX(ssl));
}

static struct tls *tls_of(SSL *ssl)
{
    return BIO_get_data(SSL_get_rbio(ssl));
}

/* Computes the hint, which tells an acceptor with two secrets which of them the dialler uses. The hint is an
 * HMAC of the ClientHello's random bytes, so it is not a constant fingerprint of the secret. It only selects
 * a key; TLS still verifies that the peer has that key. */
static bool compute_hint(const struct secret_keys *keys, const uint8_t *random, size_t len,
                         uint8_t hint[HINT_BYTES])
{
    return HMAC(EVP_sha256(), keys->hint_key, KEY_BYTES, random, len, hint, NULL) != NULL;
}

static int add_hint(SSL *ssl, unsigned type, unsigned message, const unsigned char **out, size_t *out_len,
                    X509 *cert, size_t chain_index, int *alert, void *ctx)
{
    (void)type, (void)message, (void)cert, (void)chain_index, (void)ctx;
    struct tls *t = tls_of(ssl);
    uint8_t random[SSL3_RANDOM_SIZE];
    size_t len = SSL_get_client_random(ssl, random, sizeof(random));
    if (!compute_hint(&context_of(ssl)->own, random, len, t->hint)) {
        *alert = SSL_AD_INTERNAL_ERROR;
        return -1;
    }

    *out = t->hint;
    *out_len = HINT_BYTES;
    return 1;
}

/* Selects the accepted secret for this connection if the dialler's hint matches it. */
static int read_hint(SSL *ssl, int *alert, void *ctx)
{
    (void)ctx;
    const struct secret_keys *accepted = &context_of(ssl)->accepted;
    const unsigned char *hint, *random;
    uint8_t expected[HINT_BYTES];
    size_t hint_len, len = SSL_client_hello_get0_random(ssl, &random);
    if (!compute_hint(accepted, random, len, expected)) {
        *alert = SSL_AD_INTERNAL_ERROR;
        return SSL_CLIENT_HELLO_ERROR;
    }

    if (SSL_client_hello_get0_ext(ssl, HINT_EXTENSION, &hint, &hint_len) && hint_len == HINT_BYTES &&
        CRYPTO_memcmp(hint, expected, HINT_BYTES) == 0)
        tls_of(ssl)->psk = accepted->psk;
    return SSL_CLIENT_HELLO_SUCCESS;
}

/* Offers the pre-shared key on the dialling side. After a HelloRetryRequest, `md` is the negotiated hash,
 * which must be SHA-256. */
static int offer_psk(SSL *ssl, const EVP_MD *md, const unsigned char **id, size_t *id_len,
                     SSL_SESSION **session)
{
    *session = NULL;
    *id = (const unsigned char *)identity;
    *id_len = sizeof(identity) - 1;
    if (md && EVP_MD_get_type(md) != NID_sha256)
        return 0;

    *session = SSL_SESSION_dup(tls_of(ssl)->psk);
    return *session != NULL;
}

/* Looks up the pre-shared key on the accepting side. If the identity is unknown, the handshake fails, because
 * this side has no certificate to fall back on. */
static int find_psk(SSL *ssl, const unsigned char *id, size_t id_len, SSL_SESSION **session)
{
    *session = NULL;
    if (id_len != sizeof(identity) - 1 || memcmp(id, identity, id_len) != 0)
        return 1;

    *session = SSL_SESSION_dup(tls_of(ssl)->psk);
    return *session != NULL;
}

static SSL_CTX *protocol_new(struct tls_context *c)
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
static bool allow_clients(SSL_CTX *ctx, bool needs_certificate)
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

static int context_new(struct tls_context **out)
{
    struct tls_context *c = mem_zalloc(1, sizeof(*c));
    if (!c)
        return ERR_NOMEM;

    c->io = io_method();
    if (!c->io) {
        tls_context_delete(c);
        return ERR_NOMEM;
    }

    *out = c;
    return 0;
}

/* OpenSSL treats an external key as a resumed session, and sessions expire after five minutes by default. The
 * timeout is raised so that the key stays valid for the life of the process. */
static int psk_session(struct tls_context *c, const uint8_t key[KEY_BYTES], SSL_SESSION **psk)
{
    static const unsigned char aes_128_gcm_sha256[] = {0x13, 0x01};
    SSL *ssl = SSL_new(c->ctx);
    const SSL_CIPHER *cipher = ssl ? SSL_CIPHER_find(ssl, aes_128_gcm_sha256) : NULL;

    *psk = SSL_SESSION_new();
    bool ok = cipher && *psk && SSL_SESSION_set1_master_key(*psk, key, KEY_BYTES) == 1 &&
              SSL_SESSION_set_cipher(*psk, cipher) == 1 &&
              SSL_SESSION_set_protocol_version(*psk, TLS1_3_VERSION) == 1 &&
              SSL_SESSION_set_timeout(*psk, HUNDRED_YEARS_SECS) == 1 &&
              SSL_SESSION_set1_id_context(*psk, (const unsigned char *)identity, sizeof(identity) - 1) == 1;

    SSL_free(ssl);
    return ok ? 0 : ERR_NOMEM;
}

static int derive_keys(struct tls_context *c, struct secret_keys *out, const void *secret, size_t len)
{
    if (len == 0)
        return ERR_CONFIG;

    uint8_t key[KEY_BYTES];
    int err = derive(secret, len, "tls 1.3 external psk", key);
    err = err ? err : derive(secret, len, "psk selection", out->hint_key);
    err = err ? err : psk_session(c, key, &out->psk);

    OPENSSL_cleanse(key, sizeof(key));
    ERR_clear_error();
    return err;
}

int tls_context_new_secret(struct tls_context **out, const void *secret, size_t len)
{
    struct tls_context *c = NULL;
    int err = context_new(&c);
    if (!err && !(c->ctx = protocol_new(c)))
        err = ERR_NOMEM;
    if (!err && !SSL_CTX_add_custom_ext(c->ctx, HINT_EXTENSION, SSL_EXT_CLIENT_HELLO, add_hint, NULL, NULL,
                                        NULL, NULL))
        err = ERR_NOMEM;
    if (!err)
        err = derive_keys(c, &c->own, secret, len);

    ERR_clear_error();
    if (err) {
        tls_context_delete(c);
        return err;
    }

    SSL_CTX_set_psk_use_session_callback(c->ctx, offer_psk);
    SSL_CTX_set_psk_find_session_callback(c->ctx, find_psk);
    *out = c;
    return 0;
}

int tls_context_accept_secret(struct tls_context *c, const void *secret, size_t len)
{
    ASSERT(c->own.psk && !c->accepted.psk);
    int err = derive_keys(c, &c->accepted, secret, len);
    if (!err)
        SSL_CTX_set_client_hello_cb(c->ctx, read_hint, NULL);
    return err;
}

/* Prevents OpenSSL from prompting on the terminal for the passphrase of an encrypted key. */
static int no_passphrase(char *out, int size, int writing, void *ctx)
{
    (void)out;
    (void)size;
    (void)writing;
    (void)ctx;
    return -1;
}

/* Returns NULL on success. Otherwise returns a description of the unusable file, whose path is *path. Sets *own
 * to the first certificate that has been read, which belongs to `ctx`. */
static const char *load_files(SSL_CTX *ctx, const struct tls_context *c, const char **path, const X509 **own)
{
    const struct file *files = c->files;
    SSL_CTX_set_default_passwd_cb(ctx, no_passphrase);

    *path = files[CERT].path;
    if (SSL_CTX_use_certificate_chain_file(ctx, *path) != 1)
        return "the certificate";
    *own = SSL_CTX_get0_certificate(ctx);

    /* OpenSSL has a slot for each type of key, so loading accepts a key of another type than the certificate's. */
    *path = files[KEY].path;
    if (SSL_CTX_use_PrivateKey_file(ctx, *path, SSL_FILETYPE_PEM) != 1 ||
        X509_check_private_key(*own, SSL_CTX_get0_privatekey(ctx)) != 1)
        return "the key";

    *path = files[CA].path;
    if (!*path)
        return NULL;
    if (SSL_CTX_load_verify_file(ctx, *path) != 1)
        return "the CA file";

    /* A browser offers its user only the certificates of the authorities that the server names. */
    if (c->peers == PEERS_CLIENTS)
        SSL_CTX_set_client_CA_list(ctx, SSL_load_client_CA_file(*path));
    return NULL;
}

static bool lacked_descriptor(void)
{
    unsigned long first = ERR_peek_error();
    return ERR_SYSTEM_ERROR(first) && (ERR_GET_REASON(first) == EMFILE || ERR_GET_REASON(first) == ENFILE);
}

#define PEM_ADVICE " (ASCII text whose lines end in LF or CR LF)"

/* The first error in OpenSSL's queue is the root cause; the later ones were added by calling functions. */
static void describe_file_error(const char *bad, const char *path, const X509 *own, char *why, size_t why_len)
{
    unsigned long first = ERR_peek_error(), last = ERR_peek_last_error();
    bool is_mismatch =
        ERR_GET_LIB(last) == ERR_LIB_X509 && (ERR_GET_REASON(last) == X509_R_KEY_VALUES_MISMATCH ||
                                              ERR_GET_REASON(last) == X509_R_KEY_TYPE_MISMATCH);

    /* The name reveals a reversed chain, and a first block that OpenSSL has skipped. */
    if (is_mismatch && own) {
        char name[160] = "";
        X509_NAME_oneline(X509_get_subject_name(own), name, sizeof name);
        snprintf(why, why_len,
                 "cannot use %s %s: it does not belong to the certificate %s, the first that was read", bad,
                 path, name);
        return;
    }

    bool locked = ERR_GET_REASON(first) == ERR_R_INTERRUPTED_OR_CANCELLED; /* caused by no_passphrase */
    bool is_malformed = ERR_GET_REASON(first) == ERR_R_UNSUPPORTED ||
                        (ERR_GET_LIB(first) == ERR_LIB_PEM && ERR_GET_REASON(first) == PEM_R_BAD_END_LINE);

    const char *reason =
        ERR_SYSTEM_ERROR(first) ? strerror((int)ERR_GET_REASON(first)) : ERR_reason_error_string(first);
    if (locked)
        reason = "the file is encrypted, and passphrases are not supported";
    else if (ERR_GET_LIB(first) == ERR_LIB_PEM && ERR_GET_REASON(first) == PEM_R_NO_START_LINE)
        reason = "the file contains none in PEM format" PEM_ADVICE;
    else if (is_malformed)
        reason = "the file is incomplete, or not in a supported PEM format" PEM_ADVICE;
    snprintf(why, why_len, "cannot use %s %s: %s", bad, path, reason ? reason : "unknown reason");
}

static time_t unix_time(const ASN1_TIME *time)
{
    struct tm at;
    return ASN1_TIME_to_tm(time, &at) ? timegm(&at) : 0;
}

/* Records the context's own certificate and its issuers. The chain is built for a future time, so that a
 * renewed authority takes precedence over its old certificate in the same file. */
static void describe_chain(struct tls_context *c)
{
    STACK_OF(X509) *sent = NULL, *chain = NULL;
    X509_STORE_CTX *check = X509_STORE_CTX_new();
    X509 *own = SSL_CTX_get0_certificate(c->ctx);
    SSL_CTX_get0_chain_certs(c->ctx, &sent);
    if (check && X509_STORE_CTX_init(check, SSL_CTX_get_cert_store(c->ctx), own, sent) == 1) {
        X509_STORE_CTX_set_time(check, 0, time(NULL) + WARN_SECS);
        (void)X509_verify_cert(check); /* builds the chain, even if it is not valid */
        chain = X509_STORE_CTX_get0_chain(check);
    }

    c->chain_len = 0;
    for (int i = 0; i < sk_X509_num(chain) && i < TLS_MAX_CHAIN; i++) {
        const X509 *cert = sk_X509_value(chain, i);
        struct tls_certificate *out = &c->chain[c->chain_len++];
        X509_NAME_oneline(X509_get_subject_name(cert), out->name, sizeof(out->name));
        out->file = c->files[i == 0 || i < X509_STORE_CTX_get_num_untrusted(check) ? CERT : CA].path;
        out->not_before = unix_time(X509_get0_notBefore(cert));
        out->not_after = unix_time(X509_get0_notAfter(cert));
    }

    X509_STORE_CTX_free(check);
    ERR_clear_error();
}

static void warn_of_expiry(const struct tls_context *c)
{
    char end[64] = "";
    struct tm at;
    const struct tls_certificate *first = NULL;
    for (uint32_t i = 0; i < c->chain_len; i++)
        if (!first || c->chain[i].not_after < first->not_after)
            first = &c->chain[i];
    if (!first || first->not_after > time(NULL) + WARN_SECS)
        return;

    bool expired = first->not_after <= time(NULL);
    if (gmtime_r(&first->not_after, &at))
        (void)strftime(end, sizeof(end), "%Y-%m-%d %H:%M:%S UTC", &at);

    const char *text = "a certificate will expire soon";
    if (expired && c->peers == PEERS_NODES)
        text = "a certificate has expired; other nodes will refuse connections with this node";
    else if (expired)
        text = "a certificate has expired; clients will refuse connections with this server";
    log_fields(c->log, expired ? LOG_ERROR : LOG_WARN, text, "certificate", first->name, "expires", end,
               "file", first->file, NULL);
}

/* Returns true only once for each change, so that unusable files are not logged repeatedly. */
static bool files_changed(struct tls_context *c)
{
    bool changed = false;
    for (int i = 0; i < FILES && c->files[i].path; i++) {
        struct file *f = &c->files[i];
        struct stat now = {0};
        (void)stat(f->path, &now);
        changed = changed || now.st_ino != f->inode || now.st_size != f->size ||
                  now.st_ctim.tv_sec != f->changed.tv_sec || now.st_ctim.tv_nsec != f->changed.tv_nsec;
        f->inode = now.st_ino;
        f->size = now.st_size;
        f->changed = now.st_ctim;
    }
    return changed;
}

static bool has_expired(const SSL_CTX *ctx)
{
    return unix_time(X509_get0_notAfter(SSL_CTX_get0_certificate(ctx))) <= time(NULL);
}

/* Loads the files for use by new connections. Existing connections keep their certificates. */
static int read_files(struct tls_context *c, char *why, size_t why_len)
{
    const char *path;
    const X509 *own = NULL;
    ERR_clear_error();
    SSL_CTX *ctx = protocol_new(c);
    if (ctx && c->peers == PEERS_CLIENTS && !allow_clients(ctx, c->files[CA].path != NULL)) {
        SSL_CTX_free(ctx);
        ctx = NULL;
    }

    const char *bad = ctx ? load_files(ctx, c, &path, &own) : NULL;
    if (bad)
        describe_file_error(bad, path, own, why, why_len);
    c->is_reload_pending = bad && lacked_descriptor();

    /* A server keeps its valid certificate if an expired one is copied over it. */
    bool renews_server = ctx && !bad && c->ctx && c->peers == PEERS_CLIENTS && c->chain_len > 0;
    if (renews_server && has_expired(ctx) && !has_expired(c->ctx)) {
        bad = "the certificate has expired";
        snprintf(why, why_len, "%s: %s", c->files[CERT].path, bad);
    }

    ERR_clear_error();
    if (!ctx || bad) {
        SSL_CTX_free(ctx);
        return ctx ? ERR_CONFIG : ERR_NOMEM;
    }

    SSL_CTX_free(c->ctx);
    c->ctx = ctx;
    describe_chain(c);
    warn_of_expiry(c);
    return 0;
}

static void log_failure(const struct tls_context *c)
{
    if (c->ctx)
        log_warn(c->log, "cannot use the new certificates; keeping the previous ones", "reason", c->failure,
                 NULL);
    else
        log_fields(c->log, LOG_ERROR, "cannot use a certificate of tls.sni; serving without it", "reason",
                   c->failure, NULL);
}

/* Reloads the files if they have changed. Returns true if they have changed, even if reloading failed. */
static bool refresh(struct tls_context *c)
{
    bool has_changed = tls_context_has_certificates(c) && files_changed(c);
    if (!has_changed && !c->is_reload_pending)
        return false;

    snprintf(c->failure, sizeof(c->failure), "out of memory");
    if (read_files(c, c->failure, sizeof(c->failure)) == 0) {
        c->failure[0] = '\0';
        log_info(c->log, "certificates changed on disk and were reloaded", "file", c->files[CERT].path, NULL);
    } else if (has_changed || !c->is_reload_pending) {
        log_failure(c);
    }
    return true;
}

/* Creates a context that has not read its files yet. */
static int context_new_paths(struct tls_context **out, enum peers peers, const struct tls_files *files,
                             const struct log *log)
{
    const char *const paths[FILES] = {[CERT] = files->cert, [KEY] = files->key, [CA] = files->ca};
    struct tls_context *c = NULL;
    int err = context_new(&c);
    for (int i = 0; i < FILES && !err; i++)
        if (paths[i] && !(c->files[i].path = mem_strndup(paths[i], strlen(paths[i]))))
            err = ERR_NOMEM;

    if (err) {
        tls_context_delete(c);
        return err;
    }

    c->peers = peers;
    c->log = log;
    (void)files_changed(c); /* records the current state of the files, for later comparisons */
    *out = c;
    return 0;
}

static int context_new_files(struct tls_context **out, enum peers peers, const struct tls_files *files,
                             const struct log *log, char *why, size_t why_len)
{
    struct tls_context *c = NULL;
    int err = context_new_paths(&c, peers, files, log);
    err = err ? err : read_files(c, why, why_len);
    if (err) {
        tls_context_delete(c);
        return err;
    }

    *out = c;
    return 0;
}

int tls_context_new_files(struct tls_context **out, const struct tls_files *files, const struct log *log,
                          char *why, size_t why_len)
{
    ASSERT(files->ca);
    return context_new_files(out, PEERS_NODES, files, log, why, why_len);
}

int tls_context_new_server(struct tls_context **out, const struct tls_files *files, const struct log *log,
                           char *why, size_t why_len)
{
    return context_new_files(out, PEERS_CLIENTS, files, log, why, why_len);
}

int tls_context_new_sni(struct tls_context **out, const char *cert, const char *key, const struct log *log)
{
    struct tls_context *c = NULL;
    int err = context_new_paths(&c, PEERS_CLIENTS, &(struct tls_files){.cert = cert, .key = key}, log);
    err = err ? err : read_files(c, c->failure, sizeof(c->failure));
    if (err == ERR_CONFIG) {
        log_failure(c);
    } else if (err) {
        tls_context_delete(c);
        return err;
    }

    *out = c;
    return 0;
}

/* Only the session's certificate and key change. It keeps the server's own context, so no name can select
 * other rules for the certificates of clients. */
int tls_context_offer(struct tls_context *c, struct tls *t)
{
    (void)refresh(c);
    const char *name = SSL_get_servername(t->ssl, TLSEXT_NAMETYPE_host_name);
    size_t len = name ? strlen(name) : 0;
    if (len > 1 && name[len - 1] == '.') /* some clients send the final dot of a full DNS name */
        len--;

    X509 *cert = c->ctx ? SSL_CTX_get0_certificate(c->ctx) : NULL;
    if (!cert || X509_check_host(cert, name, len, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS, NULL) != 1)
        return 0;

    /* OpenSSL keeps one certificate for each type of key, and might otherwise prefer the default one. */
    SSL_certs_clear(t->ssl);

    STACK_OF(X509) *chain = NULL;
    SSL_CTX_get0_chain_certs(c->ctx, &chain);
    EVP_PKEY *key = SSL_CTX_get0_privatekey(c->ctx);
    return SSL_use_cert_and_key(t->ssl, cert, key, chain, 1) == 1 ? 1 : ERR_NOMEM;
}

void tls_context_check(struct tls_context *c)
{
    if (tls_context_has_certificates(c) && !refresh(c))
        warn_of_expiry(c);
}

uint32_t tls_context_chain(struct tls_context *c, const struct tls_certificate **chain)
{
    (void)refresh(c);
    *chain = c->chain;
    return c->chain_len;
}

const char *tls_context_failure(const struct tls_context *c)
{
    return c->failure[0] ? c->failure : NULL;
}

void tls_build_chain(struct build *b, const struct tls_certificate *chain, uint32_t count)
{
    build_array(b, count);
    for (uint32_t i = 0; i < count; i++) {
        build_map(b, 4);
        build_kstring(b, "name", chain[i].name);
        build_kstring(b, "file", chain[i].file);
        build_kint(b, "issued_at", (int64_t)chain[i].not_before * 1000);
        build_kint(b, "expires_at", (int64_t)chain[i].not_after * 1000);
    }
}

bool tls_context_has_certificates(const struct tls_context *c)
{
    return c->own.psk == NULL;
}

void tls_context_delete(struct tls_context *c)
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

int tls_new(struct tls **out, struct tls_context *c, bool server, struct buf *wire)
{
    struct tls *t = mem_zalloc(1, sizeof(*t));
    if (!t)
        return ERR_NOMEM;
    t->out = wire;
    t->psk = c->own.psk;

    (void)refresh(c);
    t->ssl = SSL_new(c->ctx);
    BIO *io = BIO_new(c->io);
    if (!t->ssl || !io) {
        BIO_free(io);
        tls_delete(t);
        ERR_clear_error();
        return ERR_NOMEM;
    }

    BIO_set_data(io, t);
    BIO_set_init(io, 1);
    SSL_set_bio(t->ssl, io, io);
    if (server)
        SSL_set_accept_state(t->ssl);
    else
        SSL_set_connect_state(t->ssl);

    *out = t;
    return 0;
}

/* A name that begins with a dot is ignored, because X509_check_host would match it with every subdomain. A
 * client could then fetch certificates whose names it does not know. */
static int choose_certificate(SSL *ssl, void *ctx)
{
    struct tls *t = tls_of(ssl);
    const char *name = SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name);
    if (!name || name[0] == '.')
        return 1;
    return t->choose(ctx, t) >= 0;
}

void tls_set_chooser(struct tls *t, tls_chooser *choose, void *ctx)
{
    t->choose = choose;
    SSL_set_cert_cb(t->ssl, choose_certificate, ctx);
}

void tls_delete(struct tls *t)
{
    if (!t)
        return;
    SSL_free(t->ssl); /* also frees the BIO */
    mem_free(t);
}

/* The verify result describes the peer's certificate, whereas an alert from the peer concerns ours. */
static void save_reason(struct tls *t)
{
    long judged = SSL_get_verify_result(t->ssl);
    unsigned long first = ERR_peek_error();
    const char *text = ERR_reason_error_string(first);

    if (t->abuse)
        snprintf(t->reason, sizeof(t->reason), "%s", t->abuse);
    else if (t->psk)
        snprintf(t->reason, sizeof(t->reason), "the peer has a different secret (%s)",
                 text ? text : "not authenticated");
    else if (judged != X509_V_OK)
        snprintf(t->reason, sizeof(t->reason), "cannot verify the peer's certificate: %s",
                 X509_verify_cert_error_string(judged));
    else if (ERR_GET_REASON(first) >= SSL_AD_REASON_OFFSET)
        snprintf(t->reason, sizeof(t->reason), "the peer refused the connection: %s",
                 text ? text : "unknown alert");
    else
        snprintf(t->reason, sizeof(t->reason), "%s", text ? text : "");
}

/* Returns the error code for a failed OpenSSL call, or 0 if the call only needs more input. */
static int error_of_call(struct tls *t, int result)
{
    int why = SSL_get_error(t->ssl, result);
    int err = ERR_AUTH;
    if (why == SSL_ERROR_WANT_READ)
        err = 0;
    else if (why == SSL_ERROR_ZERO_RETURN)
        err = ERR_CLOSED;

    if (err == ERR_AUTH)
        save_reason(t);
    ERR_clear_error();
    return err;
}

const char *tls_reason(const struct tls *t)
{
    return t->reason;
}

/* Returns true if the entry is a `dozor:` URI. Sets *found to true if that URI also matches `node_id`. */
static bool is_node_uri(const GENERAL_NAME *entry, const char *node_id, bool *found)
{
    static const char scheme[] = "dozor:";
    const size_t skip = sizeof(scheme) - 1;
    if (entry->type != GEN_URI)
        return false;

    const char *uri = (const char *)ASN1_STRING_get0_data(entry->d.uniformResourceIdentifier);
    size_t len = (size_t)ASN1_STRING_length(entry->d.uniformResourceIdentifier);
    if (len < skip || ascii_casecmp(uri, scheme, skip) != 0)
        return false;

    size_t id_len = strlen(node_id), name_len = strcspn(node_id, "@");
    len -= skip;
    *found = *found || ((len == id_len || len == name_len) && memcmp(uri + skip, node_id, len) == 0);
    return true;
}

bool tls_is_for(const struct tls *t, const char *node_id)
{
    static const int absent = -1;
    bool limited = false, found = false;
    int state = absent;

    const X509 *cert = SSL_get0_peer_certificate(t->ssl);
    GENERAL_NAMES *names = cert ? X509_get_ext_d2i(cert, NID_subject_alt_name, &state, NULL) : NULL;
    if (!names && state != absent)
        limited = true; /* an unreadable extension must not grant access to every node id */
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++)
        if (is_node_uri(sk_GENERAL_NAME_value(names, i), node_id, &found))
            limited = true;

    GENERAL_NAMES_free(names);
    ERR_clear_error();
    return found || !limited;
}

int tls_handshake(struct tls *t)
{
    ERR_clear_error();
    int result = SSL_do_handshake(t->ssl);
    if (result != 1)
        return error_of_call(t, result);

    /* With a secret, only a resumed session proves that the peer has the pre-shared key. */
    if (t->psk && !SSL_session_reused(t->ssl))
        return ERR_AUTH;

    t->is_established = true;
    return 1;
}

void tls_input(struct tls *t, const void *data, size_t len)
{
    t->in = (struct wire){.at = data, .left = len};
    t->key_updates = 0;
}

/* inspect_message sees a renegotiation of TLS 1.2 only after OpenSSL has buffered the whole ClientHello. A
 * client could otherwise hold 128 KiB by not finishing that message. */
static int error_of_read(struct tls *t, int result)
{
    int err = error_of_call(t, result);
    if (err || SSL_version(t->ssl) != TLS1_2_VERSION || !SSL_in_init(t->ssl))
        return err;

    snprintf(t->reason, sizeof(t->reason), RENEGOTIATION);
    return ERR_AUTH;
}

int tls_read(struct tls *t, struct buf *out, size_t max)
{
    for (size_t total = 0; total < max;) {
        int err = buf_reserve(out, 16384);
        if (err)
            return err;

        ERR_clear_error();
        int got = SSL_read(t->ssl, out->data + out->len, 16384);
        if (got <= 0)
            return error_of_read(t, got);

        out->len += (size_t)got;
        total += (size_t)got;
        if (SSL_pending(t->ssl) == 0 && t->in.left == 0)
            return 0; /* no input is left, and even an SSL_read that finds nothing is expensive */
    }
    return 1;
}

bool tls_has_partial_record(const struct tls *t)
{
    return SSL_has_pending(t->ssl);
}

int tls_write(struct tls *t, const void *data, size_t len)
{
    ASSERT(len > 0 && len <= INT32_MAX);
    ERR_clear_error();
    int written = SSL_write(t->ssl, data, (int)len);
    if (written > 0)
        return 0;

    int err = error_of_call(t, written);
    return err ? err : ERR_IO; /* writing to memory never blocks, so WANT_READ is an error */
}

void tls_close(struct tls *t)
{
    if (!(SSL_get_shutdown(t->ssl) & SSL_SENT_SHUTDOWN))
        (void)SSL_shutdown(t->ssl);
    ERR_clear_error();
}

static void build_common_name(struct build *b, const X509 *cert)
{
    const X509_NAME *subject = X509_get_subject_name(cert);
    int at = X509_NAME_get_index_by_NID(subject, NID_commonName, -1);
    if (at < 0 || X509_NAME_get_index_by_NID(subject, NID_commonName, at) >= 0)
        return;

    unsigned char *name = NULL;
    int len = ASN1_STRING_to_UTF8(&name, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at)));
    if (len > 0) {
        build_key(b, "client_name");
        build_string(b, (const char *)name, (size_t)len);
    }
    OPENSSL_free(name);
}

static void build_fingerprint(struct build *b, const X509 *cert)
{
    unsigned char digest[SHA256_DIGEST_LENGTH];
    char hex[2 * sizeof(digest) + 1] = "";
    if (X509_digest(cert, EVP_sha256(), digest, NULL) != 1)
        return;

    for (size_t i = 0; i < sizeof(digest); i++)
        ascii_write_hex(hex + 2 * i, 2, digest[i]);
    build_kstring(b, "client_sha256", hex);
}

void tls_describe(const struct tls *t, struct build *b)
{
    const X509 *cert = SSL_get0_peer_certificate(t->ssl);
    size_t map = build_open_map(b);
    build_kstring(b, "version", SSL_get_version(t->ssl));
    if (cert) {
        build_common_name(b, cert);
        build_fingerprint(b, cert);
    }

    build_close_map(b, map);
    ERR_clear_error();
}

int tls_first_record(const uint8_t *data, size_t len)
{
    static const uint8_t handshake_record = 0x16, client_hello = 0x01;
    if ((len > 0 && data[0] != handshake_record) || (len > 1 && data[1] != 3))
        return ERR_FORMAT;

    /* The record's header has 5 bytes: the type, the version and the length of the body. */
    if (len < 5)
        return 0;
    size_t body = (size_t)data[3] << 8 | data[4];
    if (body < 4 || body + 5 > TLS_MAX_FIRST_RECORD)
        return ERR_FORMAT;

    /* The body must be exactly one ClientHello, whose header is a type and a 24-bit length. */
    if (len < 9)
        return 0;
    size_t hello = (size_t)data[6] << 16 | (size_t)data[7] << 8 | data[8];
    if (data[5] != client_hello || hello + 4 != body)
        return ERR_FORMAT;
    return len >= body + 5;
}
