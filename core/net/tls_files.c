#include "net/tls_files.h"

#include <errno.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "net/tls_protocol.h"

#define WARN_SECS (TLS_WARN_DAYS * 86400L)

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
    SSL_CTX *ctx = tls_protocol_new(c);
    if (ctx && c->peers == PEERS_CLIENTS && !tls_allow_clients(ctx, c->files[CA].path != NULL)) {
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

bool tls_context_refresh(struct tls_context *c)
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
    int err = tls_context_new(&c);
    for (int i = 0; i < FILES && !err; i++)
        if (paths[i] && !(c->files[i].path = mem_strndup(paths[i], strlen(paths[i]))))
            err = ERR_NOMEM;

    if (err) {
        tls_context_free(c);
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
        tls_context_free(c);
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
        tls_context_free(c);
        return err;
    }

    *out = c;
    return 0;
}

/* Only the session's certificate and key change. It keeps the server's own context, so no name can select
 * other rules for the certificates of clients. */
int tls_context_offer(struct tls_context *c, struct tls *t)
{
    (void)tls_context_refresh(c);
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
    if (tls_context_has_certificates(c) && !tls_context_refresh(c))
        warn_of_expiry(c);
}

uint32_t tls_context_chain(struct tls_context *c, const struct tls_certificate **chain)
{
    (void)tls_context_refresh(c);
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
