/* The owner passes new and cancelled transfers to the client's thread through `queue`. The owner frees a
 * finished transfer, and the client's thread frees a cancelled one. */
#include "net/http_client.h"

#define CURL_DISABLE_TYPECHECK /* the type-checking macros do not work with function pointers */
#include <arpa/inet.h>
#include <curl/curl.h>
#include <dlfcn.h>
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/ascii.h"
#include "base/err.h"
#include "base/list.h"
#include "base/signal_stack.h"
#include "net/http_coding.h"

#define LIBRARY        "libcurl.so.4"
#define TOO_LARGE      100          /* libcurl 8.6 and later: the error code for oversized headers */
#define MAX_HEAD_BYTES (256u << 10) /* limit for all header lines, including interim responses */
#define IDLE_MS        30000        /* all connections are closed after this long without a request */
#define BATCH          64 /* the thread alternates between this many socket events and queue entries */
#define NEVER          INT64_MAX
#define IDLE_SOCKET    (UINT64_C(1) << 32) /* marks an idle socket in the data of an epoll event */

/* The library that is loaded may be older or newer than the headers, so its version is checked at run time. */
#define OLDEST_VERSION          0x075800 /* 7.88 */
#define NULL_IS_DEFAULT_VERSION 0x081500 /* 8.21 takes a CA path of NULL to mean its built-in path */

#define FUNCTIONS(X)                                                                                         \
    X(global_init)                                                                                           \
    X(version_info)                                                                                          \
    X(easy_init)                                                                                             \
    X(easy_setopt)                                                                                           \
    X(easy_getinfo)                                                                                          \
    X(easy_strerror)                                                                                         \
    X(easy_cleanup)                                                                                          \
    X(slist_append)                                                                                          \
    X(slist_free_all)                                                                                        \
    X(multi_init)                                                                                            \
    X(multi_setopt)                                                                                          \
    X(multi_add_handle)                                                                                      \
    X(multi_remove_handle)                                                                                   \
    X(multi_socket_action)                                                                                   \
    X(multi_info_read)                                                                                       \
    X(multi_cleanup)

struct libcurl {
#define POINTER(name) typeof(curl_##name) *name;
    FUNCTIONS(POINTER)
#undef POINTER
    unsigned version; /* such as 0x075800 for 7.88 */
    /* Functions of the OpenSSL that libcurl uses. They are NULL if libcurl uses another TLS library. */
    int (*ssl_pending)(const void *ssl);
    int (*ssl_load_verify_locations)(void *ssl_ctx, const char *file, const char *directory);
    struct http_codecs codecs;
};

struct http_client {
    pthread_t thread;
    int epoll;
    int wake; /* an eventfd */
    pthread_mutex_t lock;
    struct list queue; /* protected by `lock` */
    bool stopping;     /* protected by `lock` */
    /* Only the client's thread uses the following fields. */
    struct libcurl curl;
    char load_error[CURL_ERROR_SIZE]; /* empty if libcurl is loaded */
    CURLM *multi;                     /* NULL while there are no connections */
    size_t running;
    int64_t timer_ms; /* when libcurl's timer expires */
    int64_t idle_ms;  /* when to close all connections; NEVER while a transfer is running */
};

/* The progress of a transfer on one connection. */
enum stage {
    STAGE_LOOKUP,     /* libcurl is looking for an idle connection, or resolving the host's name */
    STAGE_CONNECTING, /* libcurl is opening a new connection */
    STAGE_REJECTED,   /* an idle connection was unusable, so nothing was sent and the transfer starts again */
    STAGE_HEAD,       /* the request is being sent, or its response is awaited */
    STAGE_BODY,       /* the final response's headers are complete */
};

struct http_transfer {
    struct http_client *client;
    struct list queued; /* the client's lock protects this field and the next two */
    bool is_finished;
    bool is_cancelled;
    void (*finished)(void *ctx);
    void *ctx;
    struct http_outbound request; /* its strings are stored in `strings` */
    CURL *easy;                   /* NULL unless the transfer is running */
    struct curl_slist *headers;
    enum stage stage;
    size_t head_bytes;
    unsigned codings; /* the codings that the headers have listed, known or not */
    struct http_decoder decoder;
    struct http_result result;
    char message[CURL_ERROR_SIZE];
    char curl_message[CURL_ERROR_SIZE];
    char strings[];
};

static int64_t now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* --- addresses --- */

static bool is_public_v4(const uint8_t *a)
{
    /* These are the private, loopback, link-local, multicast and other special-purpose ranges. */
    static const struct {
        uint32_t first;
        int bits;
    } special[] = {
        {0x00000000, 8},  {0x0a000000, 8},  {0x64400000, 10}, {0x7f000000, 8},  {0xa9fe0000, 16},
        {0xac100000, 12}, {0xc0000000, 24}, {0xc0000200, 24}, {0xc0a80000, 16}, {0xc6120000, 15},
        {0xc6336400, 24}, {0xcb007100, 24}, {0xe0000000, 3},
    };

    uint32_t address = (uint32_t)a[0] << 24 | (uint32_t)a[1] << 16 | (uint32_t)a[2] << 8 | a[3];
    for (size_t i = 0; i < sizeof special / sizeof special[0]; i++)
        if ((address ^ special[i].first) >> (32 - special[i].bits) == 0)
            return false;
    return true;
}

/* IPv4-mapped, NAT64 and 6to4 addresses are judged by the IPv4 address that they contain. */
static bool is_public_v6(const uint8_t *a)
{
    static const uint8_t mapped[12] = {[10] = 0xff, 0xff}, nat64[12] = {0, 0x64, 0xff, 0x9b};
    if (memcmp(a, mapped, 12) == 0 || memcmp(a, nat64, 12) == 0)
        return is_public_v4(a + 12);
    if (a[0] == 0x20 && a[1] == 0x02)
        return is_public_v4(a + 2);
    if (a[0] == 0x20 && a[1] == 0x01 && (a[2] < 2 || (a[2] == 0x0d && a[3] == 0xb8)))
        return false;             /* Teredo, other protocol assignments, documentation */
    return (a[0] & 0xe0) == 0x20; /* global unicast */
}

bool http_address_is_public(const char *address)
{
    uint8_t bytes[16];
    if (inet_pton(AF_INET, address, bytes) == 1)
        return is_public_v4(bytes);
    return inet_pton(AF_INET6, address, bytes) == 1 && is_public_v6(bytes);
}

/* --- libcurl's callbacks for one transfer --- */

/* Only the first failure is recorded, because libcurl would later report only that a callback failed. */
#define FAIL(t, code, ...)                                                                                   \
    do {                                                                                                     \
        if (!(t)->result.error) {                                                                            \
            (t)->result.error = err_name(code);                                                              \
            snprintf((t)->message, sizeof(t)->message, __VA_ARGS__);                                         \
        }                                                                                                    \
    } while (0)

static bool equals_ignoring_case(const char *s, size_t len, const char *word)
{
    return len == strlen(word) && ascii_casecmp(s, word, len) == 0;
}

/* Nested compression is rejected. With one layer, the work is bounded by the bytes received and by
 * max_body_bytes. With two, the outer layer can produce gigabytes that the inner layer decodes to nothing. */
static void add_coding(struct http_transfer *t, const char *name, size_t len, bool is_transfer)
{
    if (len == 0 || equals_ignoring_case(name, len, "chunked") || equals_ignoring_case(name, len, "identity"))
        return;

    enum http_coding coding = http_codecs_find(&t->client->curl.codecs, name, len);
    if (coding != CODING_NONE)
        t->decoder.coding = coding;

    if (++t->codings > 1 && t->decoder.coding != CODING_NONE)
        FAIL(t, ERR_CONNECT, "the response is compressed more than once");
    else if (is_transfer && coding == CODING_NONE)
        FAIL(t, ERR_CONNECT, "the response has an unknown Transfer-Encoding");
}

/* Notes the codings that a header line lists, if any. */
static void read_codings(struct http_transfer *t, const char *line, size_t len)
{
    const char *colon = memchr(line, ':', len), *end = line + len;
    size_t name_len = colon ? (size_t)(colon - line) : 0;
    bool is_transfer = equals_ignoring_case(line, name_len, "transfer-encoding");
    if (!is_transfer && !equals_ignoring_case(line, name_len, "content-encoding"))
        return;

    for (const char *at = colon + 1; at < end; at++) {
        const char *word = at;
        while (at < end && *at != ',' && (unsigned char)*at > ' ')
            at++;
        add_coding(t, word, (size_t)(at - word), is_transfer);
    }
}

/* Handles the empty line that ends a block of headers. */
static void end_head(struct http_transfer *t)
{
    long status = 0;
    t->client->curl.easy_getinfo(t->easy, CURLINFO_RESPONSE_CODE, &status);
    if (status >= 200 || status == 101) {
        t->stage = STAGE_BODY;
        t->result.is_undecoded = t->codings > 0 && t->decoder.coding == CODING_NONE;
    } else { /* an interim response */
        buf_clear(&t->result.head);
        t->codings = 0;
        t->decoder.coding = CODING_NONE;
    }
}

static size_t on_header(char *line, size_t size, size_t len, void *ctx)
{
    struct http_transfer *t = ctx;
    (void)size; /* always 1 */

    t->head_bytes += len;
    if (t->head_bytes > MAX_HEAD_BYTES)
        FAIL(t, ERR_TOOLARGE, "the response headers exceed %u bytes", MAX_HEAD_BYTES);

    if (t->stage == STAGE_BODY) /* trailers are dropped: RFC 9110, section 6.5.1 */
        return t->result.error ? CURL_WRITEFUNC_ERROR : len;

    read_codings(t, line, len);
    if (buf_append(&t->result.head, line, len))
        FAIL(t, ERR_NOMEM, "out of memory");
    if (len > 0 && (line[0] == '\r' || line[0] == '\n'))
        end_head(t);
    return t->result.error ? CURL_WRITEFUNC_ERROR : len;
}

static size_t on_body(char *data, size_t size, size_t len, void *ctx)
{
    struct http_transfer *t = ctx;
    struct buf *body = &t->result.body;
    size_t max_bytes = t->request.max_body_bytes;
    (void)size;

    int err;
    if (t->decoder.coding == CODING_NONE) {
        err = len <= max_bytes - body->len ? buf_append(body, data, len) : ERR_TOOLARGE;
    } else {
        struct http_window in = {.data = (uint8_t *)data, .size = len};
        err = http_decoder_write(&t->decoder, &t->client->curl.codecs, in, body, max_bytes);
    }

    if (err == ERR_TOOLARGE)
        FAIL(t, ERR_TOOLARGE, "the response body exceeds max_body_bytes (%zu)", max_bytes);
    else if (err == ERR_FORMAT)
        FAIL(t, ERR_CONNECT, "the compressed response body is damaged");
    else if (err)
        FAIL(t, ERR_NOMEM, "out of memory");
    return t->result.error ? CURL_WRITEFUNC_ERROR : len;
}

static bool may_reach(struct http_transfer *t, const char *address)
{
    if (!t->request.public_only || http_address_is_public(address))
        return true;
    snprintf(t->message, sizeof t->message, "%s is not a public address, and public_only is set", address);
    return false;
}

/* RFC 9110, section 9.2.2. */
static bool is_idempotent(const char *method)
{
    static const char *const methods[] = {"GET", "HEAD", "OPTIONS", "TRACE", "PUT", "DELETE"};
    for (size_t i = 0; i < sizeof methods / sizeof methods[0]; i++)
        if (strcmp(method, methods[i]) == 0)
            return true;
    return false;
}

/* libcurl resends any request whose reused connection closes without a response, although the server may have
 * processed it. */
static bool may_send(struct http_transfer *t)
{
    if (t->stage == STAGE_LOOKUP || t->stage == STAGE_CONNECTING || is_idempotent(t->request.method))
        return true;

    FAIL(t, ERR_CONNECT, "the connection closed without a response; the request was not resent");
    return false;
}

/* True if OpenSSL has decrypted input that libcurl has not read. watch_idle cannot detect such input, because
 * it is no longer in the socket. */
static bool has_buffered_input(const struct http_transfer *t)
{
    const struct libcurl *curl = &t->client->curl;
    const struct curl_tlssessioninfo *tls = NULL;
    if (!curl->ssl_pending || curl->easy_getinfo(t->easy, CURLINFO_TLS_SSL_PTR, &tls))
        return false;
    return tls->backend == CURLSSLBACKEND_OPENSSL && tls->internals && curl->ssl_pending(tls->internals) > 0;
}

/* True if the connection is closed or has unread input. Since 8.22, libcurl trusts a connection for a second
 * after it last checked it. Older versions may report no socket here, but they check it before each use. */
static bool is_readable(const struct http_transfer *t)
{
    struct pollfd socket = {.fd = CURL_SOCKET_BAD, .events = POLLIN};
    t->client->curl.easy_getinfo(t->easy, CURLINFO_ACTIVESOCKET, &socket.fd);
    return socket.fd != CURL_SOCKET_BAD && poll(&socket, 1, 0) > 0;
}

/* Runs before libcurl resolves a name, which it may do again in order to resend the request. */
static int on_resolve(void *resolver, void *reserved, void *ctx)
{
    struct http_transfer *t = ctx;
    (void)resolver, (void)reserved;
    if (!may_send(t))
        return 1;

    if (t->stage == STAGE_HEAD)
        t->stage = STAGE_LOOKUP;
    return 0;
}

/* If this callback refuses an address, libcurl tries the host's next address. */
static curl_socket_t on_open(void *ctx, curlsocktype purpose, struct curl_sockaddr *to)
{
    struct http_transfer *t = ctx;
    char address[INET6_ADDRSTRLEN] = "";
    size_t at = to->family == AF_INET ? offsetof(struct sockaddr_in, sin_addr)
                                      : offsetof(struct sockaddr_in6, sin6_addr);
    (void)purpose;
    inet_ntop(to->family, (const char *)&to->addr + at, address, sizeof address);

    if (!may_send(t) || !may_reach(t, address))
        return CURL_SOCKET_BAD;

    t->stage = STAGE_CONNECTING;
    int fd = socket(to->family, to->socktype | SOCK_CLOEXEC, to->protocol);
    if (fd < 0)
        snprintf(t->message, sizeof t->message, "cannot open a socket: %m");
    return fd;
}

/* close() alone would leave the socket in the epoll set while a forked process shares the descriptor. */
static int on_close(void *ctx, curl_socket_t fd)
{
    const struct http_client *c = ctx;
    epoll_ctl(c->epoll, EPOLL_CTL_DEL, fd, NULL);
    return close(fd);
}

/* Runs before each attempt to send the request. The address is checked again, because the connection may have
 * been opened by an earlier request without public_only. */
static int on_connected(void *ctx, char *address, char *local_address, int port, int local_port)
{
    struct http_transfer *t = ctx;
    (void)local_address, (void)port, (void)local_port;
    if (!may_send(t))
        return CURL_PREREQFUNC_ABORT;

    t->message[0] = '\0'; /* discard the message about an address that on_open refused */
    if (!may_reach(t, address))
        return CURL_PREREQFUNC_ABORT;

    buf_clear(&t->result.head);
    bool is_reused = t->stage != STAGE_CONNECTING;
    t->stage = is_reused && (has_buffered_input(t) || is_readable(t)) ? STAGE_REJECTED : STAGE_HEAD;
    return t->stage == STAGE_HEAD ? CURL_PREREQFUNC_OK : CURL_PREREQFUNC_ABORT;
}

/* --- a transfer on the thread --- */

#define SET(option, value) (err = err ? err : curl->easy_setopt(t->easy, CURLOPT_##option, value))

static CURLcode set_message(const struct libcurl *curl, struct http_transfer *t)
{
    const struct http_outbound *r = &t->request;
    CURLcode err = CURLE_OK;
    char *rest = t->strings; /* the headers are the first string */
    for (char *line; (line = strsep(&rest, "\n")) && *line;) {
        struct curl_slist *longer = curl->slist_append(t->headers, line);
        if (!longer)
            return CURLE_OUT_OF_MEMORY;
        t->headers = longer;
    }

    SET(URL, r->url);
    SET(HTTPHEADER, t->headers);
    SET(CUSTOMREQUEST, r->method);
    if (strcmp(r->method, "HEAD") == 0) {
        SET(NOBODY, 1L);
    } else if (r->body) {
        SET(POSTFIELDSIZE_LARGE, (curl_off_t)r->body_len);
        SET(POSTFIELDS, r->body);
    }
    return err;
}

/* Adds the system's CA directory to the certificates that a new connection trusts. */
static CURLcode on_ssl_context(CURL *easy, void *ssl_ctx, void *ctx)
{
    const struct libcurl *curl = ctx;
    const char *directory = NULL;
    curl->easy_getinfo(easy, CURLINFO_CAPATH, &directory); /* the built-in path, whatever the option is */
    return curl->ssl_load_verify_locations(ssl_ctx, NULL, directory) ? CURLE_OK : CURLE_SSL_CACERT_BADFILE;
}

/* Returns the CA bundle of this distribution. If there is none, the path serves for the error message. */
static const char *find_ca_bundle(void)
{
    static const char *const bundles[] = {
        "/etc/ssl/certs/ca-certificates.crt",                /* Debian, Ubuntu, Arch */
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* Fedora, RHEL, Amazon Linux */
        "/etc/ssl/ca-bundle.pem",                            /* SUSE */
        "/etc/ssl/cert.pem",
    };

    for (size_t i = 0; i < sizeof bundles / sizeof bundles[0]; i++)
        if (access(bundles[i], R_OK) == 0)
            return bundles[i];
    return bundles[0];
}

/* libcurl may be built with both a CA bundle and a CA directory, and a certificate may be in only one of
 * them. Parsing the bundle takes 40 ms, and libcurl caches the parsed bundle only if libcurl's CA directory
 * option is not set. This function therefore clears the option, and installs on_ssl_context, which passes the
 * directory directly to OpenSSL. This workaround saves no time with libcurl 8.21 and later, because those
 * versions parse the bundle for each connection anyway. */
static CURLcode set_system_trust(const struct libcurl *curl, struct http_transfer *t)
{
    CURLcode err = CURLE_OK;
    const char *bundle = NULL, *directory = NULL;
    curl->easy_getinfo(t->easy, CURLINFO_CAINFO, &bundle);
    curl->easy_getinfo(t->easy, CURLINFO_CAPATH, &directory);

    if (!bundle && !directory) /* the release archive's libcurl, which is built for no particular system */
        SET(CAINFO, find_ca_bundle());
    if (!bundle || !directory)
        return err;

    if (access(bundle, R_OK) != 0) {
        SET(CAINFO, (char *)NULL);
    } else if (curl->ssl_load_verify_locations) {
        SET(CAPATH, (char *)NULL);
        SET(SSL_CTX_FUNCTION, on_ssl_context);
        SET(SSL_CTX_DATA, curl);
    }
    return err;
}

/* Returns the value of the option CAPATH with which libcurl does not trust the system's CA directory. */
static const char *no_ca_directory(const struct libcurl *curl, const struct http_transfer *t)
{
    const char *directory = NULL;
    curl->easy_getinfo(t->easy, CURLINFO_CAPATH, &directory);
    return directory && curl->version >= NULL_IS_DEFAULT_VERSION ? "/dev/null" : NULL;
}

static CURLcode set_tls(const struct libcurl *curl, struct http_transfer *t)
{
    const struct http_outbound *r = &t->request;
    CURLcode err = CURLE_OK;
    if (r->ca_file) {
        SET(CAINFO, r->ca_file);
        SET(CAPATH, no_ca_directory(curl, t));
    } else {
        err = set_system_trust(curl, t);
    }

    SET(SSLCERT, r->cert_file);
    SET(SSLKEY, r->key_file);
    SET(KEYPASSWD, ""); /* an encrypted key must fail rather than prompt on the terminal */
    return err;
}

static CURLcode set_options(const struct libcurl *curl, struct http_transfer *t)
{
    CURLcode err = set_message(curl, t);
    err = err ? err : set_tls(curl, t);

    SET(PRIVATE, t);
    SET(ERRORBUFFER, t->curl_message);
    SET(NOSIGNAL, 1L);
    SET(QUICK_EXIT, 1L); /* otherwise cancelling a transfer would wait for its DNS lookup */

    SET(PROTOCOLS_STR, "http,https");
    SET(HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1); /* cancelling a request then closes its connection */
    SET(ACCEPT_ENCODING, curl->codecs.accepted);
    SET(HTTP_CONTENT_DECODING, 0L); /* see http_coding.h */
    SET(TCP_KEEPALIVE, 1L);
    SET(SUPPRESS_CONNECT_HEADERS, 1L); /* hide a proxy's response to CONNECT */

    SET(HEADERFUNCTION, on_header);
    SET(HEADERDATA, t);
    SET(WRITEFUNCTION, on_body);
    SET(WRITEDATA, t);
    SET(RESOLVER_START_FUNCTION, on_resolve);
    SET(RESOLVER_START_DATA, t);
    SET(OPENSOCKETFUNCTION, on_open);
    SET(OPENSOCKETDATA, t);
    SET(CLOSESOCKETFUNCTION, on_close);
    SET(CLOSESOCKETDATA, t->client);
    SET(PREREQFUNCTION, on_connected);
    SET(PREREQDATA, t);

    if (t->request.public_only)
        SET(PROXY, ""); /* a proxy would resolve the name itself */
    return err;
}

static int error_code(CURLcode err)
{
    switch ((int)err) {
    case CURLE_OPERATION_TIMEDOUT:
        return ERR_TIMEOUT;
    case CURLE_URL_MALFORMAT:
    case CURLE_UNSUPPORTED_PROTOCOL:
        return ERR_ARGUMENT;
    case CURLE_SSL_CONNECT_ERROR:
    case CURLE_PEER_FAILED_VERIFICATION:
    case CURLE_SSL_CERTPROBLEM:
    case CURLE_SSL_CIPHER:
    case CURLE_SSL_CACERT_BADFILE:
    case CURLE_SSL_CLIENTCERT:
    case CURLE_BAD_FUNCTION_ARGUMENT: /* a key that cannot be loaded */
        return ERR_TLS;
    case CURLE_OUT_OF_MEMORY: /* before libcurl 8.6, also a header line of more than 100 KB */
    case CURLE_FILESIZE_EXCEEDED:
    case TOO_LARGE:
        return ERR_TOOLARGE;
    default:
        return ERR_CONNECT;
    }
}

static void describe_failure(const struct libcurl *curl, struct http_transfer *t, CURLcode err)
{
    bool was_refused = t->message[0] && (err == CURLE_COULDNT_CONNECT || err == CURLE_ABORTED_BY_CALLBACK);
    long sent = 0;
    if (t->result.error)
        return;

    if (was_refused) {
        t->result.error = err_name(ERR_CONNECT);
        return;
    }

    if (t->easy)
        curl->easy_getinfo(t->easy, CURLINFO_REQUEST_SIZE, &sent);
    if (sent && err == CURLE_UNSUPPORTED_PROTOCOL)
        FAIL(t, ERR_CONNECT, "the response is not valid HTTP/1.1");
    /* In TLS 1.3, a server rejects a client certificate only after the handshake. */
    else if (err == CURLE_RECV_ERROR && strstr(t->curl_message, " alert "))
        FAIL(t, ERR_TLS, "%s", t->curl_message);
    else
        FAIL(t, error_code(err), "%s", t->curl_message[0] ? t->curl_message : curl->easy_strerror(err));
}

static void stop(struct http_client *c, struct http_transfer *t)
{
    if (!t->easy)
        return;

    c->curl.multi_remove_handle(c->multi, t->easy);
    c->curl.easy_cleanup(t->easy);
    c->curl.slist_free_all(t->headers);
    t->easy = NULL;
    http_decoder_fini(&t->decoder, &c->curl.codecs);

    if (--c->running == 0)
        c->idle_ms = now_ms() + IDLE_MS;
}

static void free_transfer(struct http_transfer *t)
{
    buf_fini(&t->result.head);
    buf_fini(&t->result.body);
    mem_free(t->result.location);
    mem_free(t);
}

static void cancel(struct http_client *c, struct http_transfer *t)
{
    stop(c, t);
    free_transfer(t);
}

/* libcurl 7.88 reuses a connection on which the server has sent unsolicited bytes, and mistakes them for the
 * next response. Idle connections are therefore watched for input. If another transfer is already using the
 * connection, the socket is already in the epoll set and this call has no effect. */
static void watch_idle(struct http_client *c, const struct http_transfer *t)
{
    curl_socket_t fd = CURL_SOCKET_BAD;
    if (c->curl.easy_getinfo(t->easy, CURLINFO_ACTIVESOCKET, &fd) || fd == CURL_SOCKET_BAD)
        return;

    struct epoll_event event = {.events = EPOLLIN | EPOLLONESHOT, .data.u64 = IDLE_SOCKET | (uint32_t)fd};
    epoll_ctl(c->epoll, EPOLL_CTL_ADD, fd, &event);
}

/* Ends an idle connection and discards its input. The next transfer finds the connection closed. */
static void end_idle(int fd)
{
    char discarded[16384];
    shutdown(fd, SHUT_RDWR);
    while (recv(fd, discarded, sizeof discarded, MSG_DONTWAIT) > 0)
        continue;
}

static void finish(struct http_client *c, struct http_transfer *t, CURLcode err)
{
    const char *location = NULL;
    if (err)
        describe_failure(&c->curl, t, err);
    else if (t->stage != STAGE_BODY) /* libcurl accepts any response that has a status line */
        FAIL(t, ERR_CONNECT, "the connection closed before the end of the response's headers");

    if (!err) { /* libcurl keeps the connection, even after that failure */
        c->curl.easy_getinfo(t->easy, CURLINFO_RESPONSE_CODE, &t->result.status);
        c->curl.easy_getinfo(t->easy, CURLINFO_REDIRECT_URL, &location);
        watch_idle(c, t);
    }

    long status = t->result.status;
    bool is_redirect = location && ((status >= 301 && status <= 303) || status == 307 || status == 308);
    bool may_be_partial = status == 206 || (is_redirect && t->request.follows_redirects);
    if (!err && t->decoder.is_mid_stream && !may_be_partial)
        FAIL(t, ERR_CONNECT, "the compressed response body is incomplete");

    if (location && !(t->result.location = mem_strndup(location, strlen(location))))
        FAIL(t, ERR_NOMEM, "out of memory");
    stop(c, t);

    pthread_mutex_lock(&c->lock);
    t->is_finished = true;
    if (!t->is_cancelled) /* a cancelled transfer is already queued to be freed */
        t->finished(t->ctx);
    pthread_mutex_unlock(&c->lock);
}

/* --- the multi handle --- */

static int on_socket(CURL *easy, curl_socket_t fd, int what, void *ctx, void *socket_ctx)
{
    const struct http_client *c = ctx;
    struct epoll_event event = {.data.u64 = (uint32_t)fd};
    (void)easy, (void)socket_ctx;
    event.events = (what & CURL_POLL_IN ? EPOLLIN : 0) | (what & CURL_POLL_OUT ? EPOLLOUT : 0);

    if (what == CURL_POLL_REMOVE)
        epoll_ctl(c->epoll, EPOLL_CTL_DEL, fd, NULL);
    else if (epoll_ctl(c->epoll, EPOLL_CTL_ADD, fd, &event) && errno == EEXIST)
        epoll_ctl(c->epoll, EPOLL_CTL_MOD, fd, &event);
    return 0; /* -1 would abort all transfers; a transfer with an unwatched socket just times out */
}

static int on_timer(CURLM *multi, long timeout_ms, void *ctx)
{
    struct http_client *c = ctx;
    (void)multi;
    c->timer_ms = timeout_ms < 0 ? NEVER : now_ms() + timeout_ms;
    return 0;
}

static bool open_multi(struct http_client *c)
{
    if (c->multi || !(c->multi = c->curl.multi_init()))
        return c->multi != NULL;

    c->curl.multi_setopt(c->multi, CURLMOPT_SOCKETFUNCTION, on_socket);
    c->curl.multi_setopt(c->multi, CURLMOPT_SOCKETDATA, c);
    c->curl.multi_setopt(c->multi, CURLMOPT_TIMERFUNCTION, on_timer);
    c->curl.multi_setopt(c->multi, CURLMOPT_TIMERDATA, c);
    return true;
}

static void close_multi(struct http_client *c)
{
    if (c->multi)
        c->curl.multi_cleanup(c->multi);
    c->multi = NULL;
    c->timer_ms = c->idle_ms = NEVER;
}

/* Loads libcurl, or sets `load_error`. The library is never unloaded: the threads of its abandoned name lookups
 * may outlive the client. */
static void load(struct http_client *c)
{
    c->load_error[0] = '\0';

    void *library = dlopen(LIBRARY, RTLD_NOW | RTLD_LOCAL);
    bool found = library != NULL;
#define FIND(name) found = found && (*(void **)&c->curl.name = dlsym(library, "curl_" #name));
    FUNCTIONS(FIND)
#undef FIND
    if (!found) {
        snprintf(c->load_error, sizeof c->load_error, "cannot load libcurl (Debian package libcurl4): %s",
                 dlerror());
        return;
    }

    if (c->curl.global_init(CURL_GLOBAL_DEFAULT)) {
        snprintf(c->load_error, sizeof c->load_error, "cannot initialise libcurl");
        return;
    }

    const curl_version_info_data *info = c->curl.version_info(CURLVERSION_FIRST);
    c->curl.version = info->version_num;
    if (info->version_num < OLDEST_VERSION)
        snprintf(c->load_error, sizeof c->load_error, "dozor needs libcurl 7.88 or later, but found %s",
                 info->version);

    if (info->ssl_version && strncmp(info->ssl_version, "OpenSSL/", 8) == 0)
        *(void **)&c->curl.ssl_load_verify_locations = dlsym(library, "SSL_CTX_load_verify_locations");
    *(void **)&c->curl.ssl_pending = dlsym(library, "SSL_pending");
    http_codecs_load(&c->curl.codecs, library);
}

static void start(struct http_client *c, struct http_transfer *t)
{
    /* The last attempt may have failed only because no descriptor was free. */
    if (c->load_error[0])
        load(c);

    CURLcode err = CURLE_OUT_OF_MEMORY;
    if (c->load_error[0]) {
        FAIL(t, ERR_IO, "%s", c->load_error);
    } else if (open_multi(c) && (t->easy = c->curl.easy_init())) {
        c->running++;
        c->idle_ms = NEVER;
        err = set_options(&c->curl, t);
        if (!err && c->curl.multi_add_handle(c->multi, t->easy))
            err = CURLE_FAILED_INIT;
    }

    if (err)
        finish(c, t, err);
}

/* libcurl has closed the rejected connection, and chooses another one when the handle is added again. */
static void start_again(struct http_client *c, struct http_transfer *t)
{
    t->stage = STAGE_LOOKUP;
    c->curl.multi_remove_handle(c->multi, t->easy);
    if (c->curl.multi_add_handle(c->multi, t->easy))
        finish(c, t, CURLE_FAILED_INIT);
}

static void drive_transfers(struct http_client *c, curl_socket_t fd, int what)
{
    int count;
    c->curl.multi_socket_action(c->multi, fd, what, &count);

    for (const CURLMsg *done; (done = c->curl.multi_info_read(c->multi, &count));) {
        char *private = NULL;
        c->curl.easy_getinfo(done->easy_handle, CURLINFO_PRIVATE, &private);
        struct http_transfer *t = (void *)private;
        if (t->stage == STAGE_REJECTED)
            start_again(c, t);
        else
            finish(c, t, done->data.result);
    }
}

/* --- the thread --- */

enum queue_state { QUEUE_EMPTY, QUEUE_MORE, QUEUE_CLOSED };

static enum queue_state serve_queue(struct http_client *c)
{
    for (int i = 0; i < BATCH; i++) {
        pthread_mutex_lock(&c->lock);
        struct list *node = list_pop_front(&c->queue);
        struct http_transfer *t = node ? list_entry(node, struct http_transfer, queued) : NULL;
        bool is_cancelled = t && t->is_cancelled, stopping = c->stopping;
        pthread_mutex_unlock(&c->lock);

        if (!t)
            return stopping ? QUEUE_CLOSED : QUEUE_EMPTY;
        if (is_cancelled)
            cancel(c, t);
        else
            start(c, t);
    }
    return QUEUE_MORE;
}

/* The order of the steps matters. Idle connections with input are ended first, so that libcurl cannot reuse
 * them. The timer runs next, because new transfers choose their connections there. Only then may transfers
 * finish and leave idle connections that have not been checked. */
static void serve_sockets(struct http_client *c, bool may_wait)
{
    struct epoll_event events[BATCH];
    int64_t due = c->timer_ms < c->idle_ms ? c->timer_ms : c->idle_ms, now = now_ms();
    int timeout_ms;
    if (!may_wait || due <= now)
        timeout_ms = 0;
    else if (due - now > INT32_MAX)
        timeout_ms = -1;
    else
        timeout_ms = (int)(due - now);

    int count = epoll_wait(c->epoll, events, BATCH, timeout_ms);

    for (int i = 0; i < count; i++)
        if (events[i].data.u64 & IDLE_SOCKET)
            end_idle((int)(uint32_t)events[i].data.u64);

    now = now_ms();
    if (c->timer_ms <= now) {
        c->timer_ms = NEVER;
        drive_transfers(c, CURL_SOCKET_TIMEOUT, 0);
    }

    for (int i = 0; i < count; i++) {
        uint32_t is = events[i].events;
        int fd = (int)(uint32_t)events[i].data.u64;
        eventfd_t ignored;
        if (fd == c->wake)
            eventfd_read(c->wake, &ignored);
        else if (!(events[i].data.u64 & IDLE_SOCKET))
            drive_transfers(c, fd,
                            (is & ~EPOLLOUT ? CURL_CSELECT_IN : 0) | (is & EPOLLOUT ? CURL_CSELECT_OUT : 0));
    }

    if (c->idle_ms <= now)
        close_multi(c);
}

static void *run(void *arg)
{
    SIGNAL_STACK(NULL);
    struct http_client *c = arg;
    (void)pthread_setname_np(pthread_self(), "dozor http");

    load(c);
    for (enum queue_state queue; (queue = serve_queue(c)) != QUEUE_CLOSED;)
        serve_sockets(c, queue == QUEUE_EMPTY);

    close_multi(c);
    return NULL;
}

/* --- the owner's side --- */

static void free_client(struct http_client *c)
{
    if (c->epoll >= 0)
        close(c->epoll);
    if (c->wake >= 0)
        close(c->wake);
    pthread_mutex_destroy(&c->lock);
    mem_free(c);
}

int http_client_new(struct http_client **out)
{
    struct http_client *c = mem_zalloc(1, sizeof *c);
    if (!c)
        return ERR_NOMEM;

    pthread_mutex_init(&c->lock, NULL);
    list_init(&c->queue);
    c->timer_ms = c->idle_ms = NEVER;

    c->epoll = epoll_create1(EPOLL_CLOEXEC);
    c->wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    struct epoll_event event = {.events = EPOLLIN, .data.u64 = (uint32_t)c->wake};
    if (epoll_ctl(c->epoll, EPOLL_CTL_ADD, c->wake, &event) || pthread_create(&c->thread, NULL, run, c)) {
        free_client(c);
        return ERR_IO;
    }

    *out = c;
    return 0;
}

void http_client_delete(struct http_client *c)
{
    if (!c)
        return;

    pthread_mutex_lock(&c->lock);
    c->stopping = true;
    pthread_mutex_unlock(&c->lock);
    eventfd_write(c->wake, 1);

    pthread_join(c->thread, NULL);
    free_client(c);
}

/* The thread empties the queue before it sleeps, so only the first entry needs to wake the thread. */
static void enqueue_and_unlock(struct http_client *c, struct http_transfer *t)
{
    bool is_first = list_empty(&c->queue);
    list_remove(&t->queued);
    list_push_back(&c->queue, &t->queued);
    pthread_mutex_unlock(&c->lock);

    if (is_first)
        eventfd_write(c->wake, 1);
}

int http_transfer_new(struct http_transfer **out, struct http_client *c, const struct http_outbound *request,
                      void (*finished)(void *ctx), void *ctx)
{
    struct http_outbound r = *request;
    const char **strings[] = {&r.headers, &r.url, &r.method, &r.ca_file, &r.cert_file, &r.key_file};
    size_t count = sizeof strings / sizeof strings[0], size = r.body_len;
    for (size_t i = 0; i < count; i++)
        size += *strings[i] ? strlen(*strings[i]) + 1 : 0;

    struct http_transfer *t = mem_alloc(sizeof *t + size);
    if (!t)
        return ERR_NOMEM;
    *t = (struct http_transfer){.client = c, .finished = finished, .ctx = ctx};

    /* Copy the strings and the body into the transfer, and point the request at the copies. */
    char *end = t->strings;
    for (size_t i = 0; i < count; i++) {
        if (*strings[i]) {
            *strings[i] = strcpy(end, *strings[i]);
            end += strlen(end) + 1;
        }
    }
    if (r.body)
        r.body = memcpy(end, r.body, r.body_len);
    t->request = r;

    t->result.message = t->message;
    buf_init(&t->result.head);
    buf_init(&t->result.body);
    list_init(&t->queued);
    *out = t;

    pthread_mutex_lock(&c->lock);
    enqueue_and_unlock(c, t);
    return 0;
}

void http_transfer_delete(struct http_transfer *t)
{
    struct http_client *c = t->client;
    pthread_mutex_lock(&c->lock);
    if (!t->is_finished) {
        t->is_cancelled = true;
        enqueue_and_unlock(c, t);
        return;
    }

    pthread_mutex_unlock(&c->lock);
    free_transfer(t);
}

const struct http_result *http_transfer_result(struct http_transfer *t)
{
    pthread_mutex_lock(&t->client->lock);
    bool is_finished = t->is_finished;
    pthread_mutex_unlock(&t->client->lock);
    return is_finished ? &t->result : NULL;
}
