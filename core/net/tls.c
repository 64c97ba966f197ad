/* Every public function leaves OpenSSL's per-thread error queue empty. */
#include "net/tls.h"
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>
#include "base/ascii.h"
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "net/tls_protocol.h"

void tls_context_delete(struct tls_context *c)
{
    tls_context_free(c);
}

int tls_new(struct tls **out, struct tls_context *c, bool server, struct buf *wire)
{
    struct tls *t = mem_zalloc(1, sizeof(*t));
    if (!t)
        return ERR_NOMEM;
    t->out = wire;
    t->psk = c->own.psk;

    (void)tls_context_refresh(c);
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
