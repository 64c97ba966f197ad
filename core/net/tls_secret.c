#include "net/tls_secret.h"

#include <openssl/core_names.h>
#include <openssl/err.h>
#include <openssl/hmac.h>
#include <openssl/kdf.h>
#include <stdio.h>
#include <string.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "net/tls_protocol.h"

#define HINT_EXTENSION     0xff44 /* from the range that TLS reserves for private use */
#define HUNDRED_YEARS_SECS 3153600000L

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
    int err = tls_context_new(&c);
    if (!err && !(c->ctx = tls_protocol_new(c)))
        err = ERR_NOMEM;
    if (!err && !SSL_CTX_add_custom_ext(c->ctx, HINT_EXTENSION, SSL_EXT_CLIENT_HELLO, add_hint, NULL, NULL,
                                        NULL, NULL))
        err = ERR_NOMEM;
    if (!err)
        err = derive_keys(c, &c->own, secret, len);

    ERR_clear_error();
    if (err) {
        tls_context_free(c);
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
