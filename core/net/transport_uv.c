/* port_try_write and port_attention run on any thread, under the link's wire lock. The lock keeps the
 * descriptor valid, because a connection is detached from its link before it is closed. A failure that occurs
 * during a call from the hub is queued in `failed` and reported later, so that the hub is never
 * re-entered. */
#include "net/transport_uv.h"
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>
#include <uv.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "base/user_folder.h"
#include "base/wakeup.h"
#include "net/lookup.h"
#include "net/operations.h"
#include "net/socket_owner.h"

#define BACKLOG         128
#define ADDRESSES_MAX   8u           /* maximum number of addresses dialled for one host name */
#define PAUSE_MS        250u         /* how long to stop accepting when descriptors run out */
#define PAUSE_LOGGED_MS 60000u       /* minimum interval between warnings about such pauses */
#define LOOPBACK_BUFFER (128 * 1024) /* size of each kernel socket buffer on loopback */
#define UNSENT_BYTES    (256 * 1024) /* limit on unsent bytes in the kernel on other networks */
#define READ_BYTES      65536u
#define SECRET_ADVICE   "give all nodes a secret with --secret-file or cluster.secret_file"

struct transport_uv {
    struct hub hub;
    struct port port;
    uv_loop_t *loop;
    uv_poll_t listener;
    int listen_fd;
    int netlink_fd; /* looks up the users of peers; -1 if they are not checked */
    bool listening;
    struct deadline pause;
    uint64_t pause_logged_ms;
    struct wakeup wakeup;
    uv_timer_t timer;
    char listen_host[256];
    uint16_t listen_port;
    struct lookup *listen_lookup; /* resolves listen_host */
    void (*on_open)(void *ctx, int err, uint16_t port);
    void *open_ctx;
    char *why;
    size_t why_size;
    bool opened;
    uint32_t handles; /* number of open libuv handles, including those of connections */
    void (*closed)(void *ctx);
    void *closed_ctx;
    struct list failed; /* connections whose failure has not been reported yet */
    struct list pending_lookups;
    uint8_t buffer[READ_BYTES];
};

struct uv_conn {
    struct conn base;
    struct transport_uv *t;
    uv_tcp_t tcp;
    struct list attempts;                  /* while dialling: the attempts in progress */
    struct pending_lookup *pending_lookup; /* while dialling: the name lookup in progress */
    int why;                               /* while dialling: the most significant libuv error so far */
    uv_write_t write;
    uv_shutdown_t shutdown;
    struct buf out; /* the bytes being written */
    struct list failed;
    uint16_t port;
    int fd;
};

/* A connection attempt to one of a host's addresses. All attempts run in parallel; the first success wins. */
struct attempt {
    struct list all;
    struct uv_conn *conn; /* NULL once another attempt has won or the dial was abandoned */
    struct transport_uv *t;
    uv_tcp_t tcp;
    uv_connect_t connect;
};

/* A name lookup. If the lookup outlasts its dial, the next dial to the same host uses the result. */
struct pending_lookup {
    struct list all;
    struct lookup *lookup;
    struct uv_conn *conn;
    char host[256];
};

static struct uv_conn *conn_of(struct conn *base)
{
    return container_of(base, struct uv_conn, base);
}

static bool is_closed(const struct uv_conn *c)
{
    return c->base.phase == CONN_CLOSED;
}

static bool is_loopback(const struct sockaddr_storage *a)
{
    if (a->ss_family == AF_INET)
        return (ntohl(((const struct sockaddr_in *)a)->sin_addr.s_addr) >> 24) == 127;
    if (a->ss_family != AF_INET6)
        return false;

    const struct in6_addr *six = &((const struct sockaddr_in6 *)a)->sin6_addr;
    return IN6_IS_ADDR_LOOPBACK(six) || (IN6_IS_ADDR_V4MAPPED(six) && six->s6_addr[12] == 127);
}

struct ends {
    char remote[64];  /* the peer's address */
    bool is_loopback; /* both ends are loopback addresses */
};

/* Returns 0 or a libuv error, for example if the peer has already reset the connection. */
static int read_ends(const uv_tcp_t *tcp, struct ends *ends)
{
    struct sockaddr_storage here = {0}, there = {0};
    int here_len = sizeof(here), there_len = sizeof(there);
    char host[INET6_ADDRSTRLEN] = "?";
    int err = uv_tcp_getsockname(tcp, (struct sockaddr *)&here, &here_len);
    if (!err)
        err = uv_tcp_getpeername(tcp, (struct sockaddr *)&there, &there_len);
    if (err)
        return err;

    uv_ip_name((const struct sockaddr *)&there, host, sizeof(host));
    snprintf(ends->remote, sizeof(ends->remote), "%s:%u", host,
             (unsigned)ntohs(((const struct sockaddr_in *)&there)->sin_port));
    ends->is_loopback = is_loopback(&here) && is_loopback(&there);
    return 0;
}

/* --- the users of peers --- */

/* Makes peers prove their user with a secret that only this user can read. If it cannot be saved, the node
 * keeps a secret that no peer has. `why` is the reason for not asking the kernel. Returns 0 or an errno value. */
static int use_generated_secret(struct transport_uv *t, const char *why)
{
    const struct log *log = t->hub.config.log;
    struct user_secret secret;
    if (uv_random(NULL, NULL, secret.bytes, sizeof secret.bytes, 0, NULL))
        return EIO;

    if (user_folder_share_secret(&secret)) {
        log_info(log, "peers must have this user's generated secret", "folder", secret.folder, "reason", why,
                 NULL);
    } else {
        const char *cause = errno == EPERM ? "it is not private to this user" : strerror(errno);
        log_warn(
            log,
            "no other node can join, because a generated secret cannot be saved; set XDG_RUNTIME_DIR to a "
            "writable directory, or " SECRET_ADVICE,
            "folder", secret.folder, "why", cause, "reason", why, NULL);
    }

    int err = tls_context_new_secret(&t->hub.tls, secret.bytes, sizeof secret.bytes);
    explicit_bzero(secret.bytes, sizeof secret.bytes);
    return err ? ENOMEM : 0;
}

/* Restricts a node without a secret or certificates to peers of its own user. The kernel's check comes first,
 * because it also admits nodes with other runtime directories. Returns 0 or an errno value. */
static int start_checking_users(struct transport_uv *t)
{
    if (t->hub.tls || t->hub.config.insecure)
        return 0;

    const char *why;
    int err = socket_owner_open(&t->netlink_fd, t->listen_fd, &why);
    return err == ENOTSUP ? use_generated_secret(t, why) : err;
}

static enum refusal port_check_user(struct conn *base)
{
    struct uv_conn *c = conn_of(base);
    if (c->t->netlink_fd < 0)
        return REFUSAL_NONE;

    /* A failed lookup is not a lasting refusal, because the peer may be of this node's user. */
    uid_t owner;
    int err = socket_owner_of_peer(c->t->netlink_fd, c->fd, &owner);
    if (err == ENOENT) {
        snprintf(base->detail, sizeof(base->detail), "no local process has the peer's socket open");
        return REFUSAL_CLOSED;
    }
    if (err) {
        snprintf(base->detail, sizeof(base->detail), "cannot look up the peer's user: %s", strerror(err));
        return REFUSAL_UNREACHABLE;
    }

    if (owner == geteuid())
        return REFUSAL_NONE;
    snprintf(base->detail, sizeof(base->detail),
             "the nodes run as different users (%u and %u); " SECRET_ADVICE, geteuid(), owner);
    return REFUSAL_INSECURE;
}

/* --- closing handles --- */

static void count_closed_handle(struct transport_uv *t)
{
    ASSERT(t->handles > 0);
    if (--t->handles == 0 && t->closed) {
        void (*closed)(void *) = t->closed;
        t->closed = NULL;
        closed(t->closed_ctx);
    }
}

static void on_handle_closed(uv_handle_t *handle)
{
    count_closed_handle(handle->data);
}

static void on_conn_closed(uv_handle_t *handle)
{
    struct uv_conn *c = handle->data;
    struct transport_uv *t = c->t;
    conn_fini(&c->base);
    buf_fini(&c->out);
    mem_free(c);
    count_closed_handle(t);
}

static void on_attempt_closed(uv_handle_t *handle)
{
    struct attempt *a = handle->data;
    struct transport_uv *t = a->t;
    mem_free(a);
    count_closed_handle(t);
}

static void end_attempt(struct attempt *a)
{
    a->conn = NULL;
    list_remove(&a->all);
    uv_close((uv_handle_t *)&a->tcp, on_attempt_closed);
}

static void end_attempts(struct uv_conn *c)
{
    while (!list_empty(&c->attempts))
        end_attempt(list_entry(c->attempts.next, struct attempt, all));
}

static void end_lookup(struct pending_lookup *q)
{
    if (q->conn)
        q->conn->pending_lookup = NULL;
    lookup_delete(q->lookup);
    list_remove(&q->all);
    mem_free(q);
}

static struct uv_conn *conn_new(struct transport_uv *t)
{
    struct uv_conn *c = mem_zalloc(1, sizeof(*c));
    if (!c)
        return NULL;

    int err = uv_tcp_init(t->loop, &c->tcp);
    ASSERT(!err); /* cannot fail, because no socket is created yet */

    c->t = t;
    c->fd = -1;
    c->tcp.data = c;
    buf_init(&c->out);
    list_init(&c->failed);
    list_init(&c->attempts);
    t->handles++;
    return c;
}

/* Queues a failure, to be reported after the hub's current call has returned. */
static void fail_later(struct uv_conn *c)
{
    list_remove(&c->failed);
    list_push_back(&c->t->failed, &c->failed);
    wakeup_send(&c->t->wakeup);
}

/* --- reading --- */

static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buf)
{
    struct uv_conn *c = handle->data;
    (void)suggested;
    *buf = uv_buf_init((char *)c->t->buffer, READ_BYTES);
}

static void on_read(uv_stream_t *stream, ssize_t got, const uv_buf_t *buf)
{
    struct uv_conn *c = stream->data;
    if (is_closed(c) || got == 0)
        return;
    if (got < 0)
        conn_ended(&c->base, got == UV_EOF ? PEER_EOF : PEER_ERROR);
    else
        conn_bytes(&c->base, (const uint8_t *)buf->base, (size_t)got);
}

static void port_drain(struct conn *base)
{
    struct uv_conn *c = conn_of(base);
    while (!is_closed(c)) {
        ssize_t got = recv(c->fd, c->t->buffer, READ_BYTES, MSG_DONTWAIT);
        if (got < 0 && errno == EINTR)
            continue;
        if (got < 0 && (errno == EAGAIN || errno == EWOULDBLOCK))
            return;

        if (got <= 0)
            conn_ended(base, got == 0 ? PEER_EOF : PEER_ERROR);
        else
            conn_bytes(base, c->t->buffer, (size_t)got);
    }
}

static uint64_t port_acknowledged_ms(struct conn *base)
{
    struct tcp_info info = {0};
    socklen_t len = sizeof(info);
    return getsockopt(conn_of(base)->fd, IPPROTO_TCP, TCP_INFO, &info, &len) ? UINT64_MAX
                                                                             : info.tcpi_last_ack_recv;
}

/* Limits the kernel's buffers, which could otherwise delay an urgent frame behind megabytes of data. A real
 * network needs many bytes in flight, so there only the unsent bytes are limited. On loopback, the buffers
 * themselves are made small. */
static void bound_buffers(struct uv_conn *c, const struct ends *ends)
{
    int bytes = LOOPBACK_BUFFER, unsent = UNSENT_BYTES;
    if (!ends->is_loopback) {
        (void)setsockopt(c->fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &unsent, sizeof(unsent));
        return;
    }

    (void)setsockopt(c->fd, SOL_SOCKET, SO_SNDBUF, &bytes, sizeof(bytes));
    (void)setsockopt(c->fd, SOL_SOCKET, SO_RCVBUF, &bytes, sizeof(bytes));
}

/* Configures a connected socket and starts reading. Returns 0 or a libuv error. */
static int begin(struct uv_conn *c, struct ends *ends)
{
    uv_os_fd_t fd;
    int err = uv_fileno((uv_handle_t *)&c->tcp, &fd);
    if (!err)
        err = read_ends(&c->tcp, ends);
    if (err)
        return err;

    c->fd = fd;
    uv_tcp_nodelay(&c->tcp, 1);
    bound_buffers(c, ends);
    return uv_read_start((uv_stream_t *)&c->tcp, on_alloc, on_read);
}

/* --- writing --- */

static long port_try_write(void *conn, const void *data, size_t len)
{
    struct uv_conn *c = conn_of(conn);
    for (;;) {
        ssize_t n = send(c->fd, data, len, MSG_DONTWAIT | MSG_NOSIGNAL);
        if (n >= 0)
            return n;
        if (errno == EAGAIN || errno == EWOULDBLOCK)
            return 0;
        if (errno != EINTR)
            return ERR_IO;
    }
}

static void port_attention(void *conn)
{
    struct uv_conn *c = conn_of(conn);
    /* Pairs with the exchange in operations.c, so that the event loop sees all earlier changes. */
    atomic_store_explicit(&c->base.attention, true, memory_order_release);
    wakeup_send(&c->t->wakeup);
}

static void on_written(uv_write_t *req, int status)
{
    struct uv_conn *c = req->data;
    c->base.writing = false;
    buf_fini(&c->out);
    if (is_closed(c))
        return;

    if (status < 0)
        conn_ended(&c->base, PEER_ERROR);
    else
        conn_written(&c->base);
}

static void port_write(struct conn *base)
{
    struct uv_conn *c = conn_of(base);
    if (base->writing || is_closed(c) || !conn_take_output(base, &c->out))
        return;

    uv_buf_t buf = uv_buf_init((char *)c->out.data, (unsigned)c->out.len);
    c->write.data = c;
    base->writing = true;
    if (uv_write(&c->write, (uv_stream_t *)&c->tcp, &buf, 1, on_written))
        fail_later(c);
}

static void on_shutdown(uv_shutdown_t *req, int status)
{
    (void)req;
    (void)status; /* the connection is about to close anyway */
}

static void port_finish(struct conn *base)
{
    struct uv_conn *c = conn_of(base);
    if (!is_closed(c) && uv_is_writable((uv_stream_t *)&c->tcp) &&
        uv_shutdown(&c->shutdown, (uv_stream_t *)&c->tcp, on_shutdown))
        fail_later(c);
}

static void port_close(struct conn *base)
{
    struct uv_conn *c = conn_of(base);
    list_remove(&c->failed);
    end_attempts(c);
    if (c->pending_lookup)
        c->pending_lookup->conn = NULL;
    uv_close((uv_handle_t *)&c->tcp, on_conn_closed);
}

/* --- dialling --- */

/* Ranks connection errors; the highest-ranking one is reported. A missing route ranks lowest. ECONNREFUSED
 * ranks next lowest, because a refusal at one address does not prove that the node is gone while another
 * address might reach it. ECONNRESET ranks highest, because it shows that the node's machine has answered.
 * If another address's error were reported instead, the node could count as unreachable (see
 * refusal_of_dial), and the next dial could be delayed as if the network path were down (LINK_PATH_MS in
 * link.h). */
static int error_rank(int status)
{
    switch (status) {
    case 0:
        return 0;
    case UV_ENETUNREACH:
    case UV_EADDRNOTAVAIL:
    case UV_EAFNOSUPPORT:
        return 1;
    case UV_ECONNREFUSED:
        return 2;
    case UV_ECONNRESET:
        return 4;
    default:
        return 3;
    }
}

/* When a listening socket closes, the kernel resets the connections that are waiting to be accepted. The dial
 * then fails with ECONNRESET from connect(), or with ENOTCONN from getpeername(). In both cases the node's
 * machine has answered, so the node does not count as unreachable. */
static enum refusal refusal_of_dial(int status)
{
    if (status == UV_ECONNRESET || status == UV_ENOTCONN)
        return REFUSAL_CLOSED;
    return status == UV_ECONNREFUSED ? REFUSAL_CONNECT : REFUSAL_UNREACHABLE;
}

static void address_failed(struct uv_conn *c, int status)
{
    if (error_rank(status) > error_rank(c->why))
        c->why = status;
    if (list_empty(&c->attempts))
        conn_dial_failed(&c->base, refusal_of_dial(c->why), uv_strerror(c->why));
}

/* Transfers the attempt's socket to the connection. Returns 0 or a libuv error. */
static int take_socket(struct uv_conn *c, const struct attempt *a)
{
    uv_os_fd_t fd;
    int err = uv_fileno((const uv_handle_t *)&a->tcp, &fd);
    if (err)
        return err;

    /* The descriptor is duplicated, because closing the attempt's handle closes the original. */
    int own = fcntl(fd, F_DUPFD_CLOEXEC, 0);
    if (own < 0)
        return uv_translate_sys_error(errno);

    err = uv_tcp_open(&c->tcp, own);
    if (err)
        close(own);
    return err;
}

static void on_connect(uv_connect_t *req, int status)
{
    struct attempt *a = req->data;
    struct uv_conn *c = a->conn;
    struct ends ends;
    if (!c)
        return;

    if (status == 0)
        status = take_socket(c, a);
    end_attempt(a);
    if (status) {
        address_failed(c, status);
        return;
    }

    end_attempts(c);
    status = begin(c, &ends);
    if (status)
        conn_dial_failed(&c->base, refusal_of_dial(status), uv_strerror(status));
    else
        conn_connected(&c->base, ends.is_loopback);
}

static int try_address(struct uv_conn *c, const struct sockaddr *address)
{
    struct attempt *a = mem_zalloc(1, sizeof(*a));
    if (!a)
        return UV_ENOMEM;

    uv_tcp_init(c->t->loop, &a->tcp);
    a->t = c->t;
    a->conn = c;
    a->tcp.data = a->connect.data = a;
    c->t->handles++;
    list_push_back(&c->attempts, &a->all);

    int err = uv_tcp_connect(&a->connect, &a->tcp, address, on_connect);
    if (err)
        end_attempt(a);
    return err;
}

static struct sockaddr_storage with_port(const struct addrinfo *a, uint16_t port)
{
    struct sockaddr_storage address = {0};
    memcpy(&address, a->ai_addr, a->ai_addrlen);
    /* sin_port and sin6_port have the same offset. */
    ((struct sockaddr_in *)&address)->sin_port = htons(port);
    return address;
}

/* Returns false if every attempt failed immediately. */
static bool try_addresses(struct uv_conn *c, const struct addrinfo *list)
{
    unsigned count = 0;
    for (const struct addrinfo *a = list; a && count < ADDRESSES_MAX; a = a->ai_next, count++) {
        struct sockaddr_storage address = with_port(a, c->port);
        int err = try_address(c, (const struct sockaddr *)&address);
        if (error_rank(err) > error_rank(c->why))
            c->why = err;
    }
    return !list_empty(&c->attempts);
}

/* Returns true if the host needs no lookup, and fills in its address. `localhost` is never passed to the
 * resolver: unencrypted connections to it are allowed, so it must always mean this machine. */
static bool is_numeric(const char *host, struct sockaddr_storage *address, struct addrinfo *out)
{
    *address = (struct sockaddr_storage){0};
    if (strcmp(host, "localhost") == 0)
        host = "127.0.0.1";
    if (uv_ip4_addr(host, 0, (struct sockaddr_in *)address) &&
        uv_ip6_addr(host, 0, (struct sockaddr_in6 *)address))
        return false;

    bool six = address->ss_family == AF_INET6;
    *out = (struct addrinfo){.ai_addr = (struct sockaddr *)address,
                             .ai_addrlen = six ? sizeof(struct sockaddr_in6) : sizeof(struct sockaddr_in)};
    return true;
}

static void on_lookup_done(void *t)
{
    wakeup_send(&((struct transport_uv *)t)->wakeup);
}

static int start_lookup(struct uv_conn *c, const char *host)
{
    struct transport_uv *t = c->t;
    list_each(&t->pending_lookups, it)
    {
        struct pending_lookup *q = list_entry(it, struct pending_lookup, all);
        if (q->conn || strcmp(q->host, host) != 0)
            continue;

        q->conn = c;
        c->pending_lookup = q;
        on_lookup_done(t); /* the lookup may have finished already */
        return 0;
    }

    struct pending_lookup *q = mem_zalloc(1, sizeof(*q));
    if (!q)
        return UV_ENOMEM;
    if (lookup_new(&q->lookup, host, on_lookup_done, t)) {
        mem_free(q);
        return UV_ENOMEM;
    }

    snprintf(q->host, sizeof(q->host), "%s", host);
    q->conn = c;
    c->pending_lookup = q;
    list_push_back(&t->pending_lookups, &q->all);
    return 0;
}

static struct pending_lookup *finished_lookup(struct transport_uv *t)
{
    list_each(&t->pending_lookups, it)
    {
        struct pending_lookup *q = list_entry(it, struct pending_lookup, all);
        if (q->conn && lookup_is_done(q->lookup))
            return q;
    }
    return NULL;
}

static void use_lookup(struct pending_lookup *q)
{
    struct uv_conn *c = q->conn;
    const char *why;
    const struct addrinfo *list = lookup_addresses(q->lookup, &why);
    bool goes_on = list && try_addresses(c, list);
    end_lookup(q);

    if (!list)
        conn_dial_failed(&c->base, REFUSAL_UNREACHABLE, why);
    else if (!goes_on)
        address_failed(c, c->why);
}

static struct conn *port_dial(void *ctx, const char *host, uint16_t port)
{
    struct uv_conn *c = conn_new(ctx);
    struct sockaddr_storage address;
    struct addrinfo one;
    if (!c)
        return NULL;

    c->port = port;
    if (is_numeric(host, &address, &one)) {
        if (!try_addresses(c, &one))
            fail_later(c);
    } else {
        c->why = start_lookup(c, host);
        if (c->why)
            fail_later(c);
    }
    return &c->base;
}

/* --- listening --- */

static void accepted(struct transport_uv *t, int fd)
{
    struct ends ends = {.remote = "?"};
    struct uv_conn *c = conn_new(t);
    int err = c ? uv_tcp_open(&c->tcp, fd) : UV_ENOMEM;
    if (err)
        close(fd);
    if (!c)
        return;
    if (!err)
        err = begin(c, &ends);

    /* A socket that has failed is closed before it is read, so it must not be reported as insecure. */
    conn_accepted(&t->hub, &c->base, ends.remote, err || ends.is_loopback);
    if (err && !is_closed(c))
        conn_ended(&c->base, PEER_ERROR);
}

static void on_connections(uv_poll_t *listener, int status, int events);

static void accept_again(struct deadline *deadline)
{
    struct transport_uv *t = container_of(deadline, struct transport_uv, pause);
    uv_poll_start(&t->listener, UV_READABLE, on_connections);
}

/* Pauses the listener, because the pending connections would otherwise keep the event loop spinning. */
static void pause_accepting(struct transport_uv *t, int err)
{
    uint64_t now = env_now_ms(t->hub.config.env);
    if (!t->pause_logged_ms || now - t->pause_logged_ms >= PAUSE_LOGGED_MS) {
        t->pause_logged_ms = now;
        log_warn(t->hub.config.log, "cannot accept connections from other nodes", "reason", strerror(err),
                 NULL);
    }

    uv_poll_stop(&t->listener);
    hub_set_deadline(&t->hub, &t->pause, PAUSE_MS, accept_again);
}

static void on_connections(uv_poll_t *listener, int status, int events)
{
    struct transport_uv *t = listener->data;
    (void)status, (void)events;
    for (int i = 0; i < BACKLOG && !t->hub.closed; i++) {
        int fd = accept4(t->listen_fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (fd >= 0) {
            accepted(t, fd);
        } else if (errno == EAGAIN || errno == EWOULDBLOCK) {
            return;
        } else if (errno == EMFILE || errno == ENFILE || errno == ENOMEM || errno == ENOBUFS) {
            pause_accepting(t, errno);
            return;
        } /* any other error affects only that one connection */
    }
}

/* Returns 0 or an errno value. */
static int listen_at(struct transport_uv *t, const struct sockaddr_storage *address, socklen_t len)
{
    int on = 1;
    int fd = socket(address->ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return errno;

    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
    if (bind(fd, (const struct sockaddr *)address, len) || listen(fd, BACKLOG)) {
        int err = errno;
        close(fd);
        return err;
    }

    t->listen_fd = fd;
    return 0;
}

static int listen_error(int sys)
{
    switch (sys) {
    case 0:
        return 0;
    case EADDRINUSE:
        return ERR_ADDRINUSE;
    case EADDRNOTAVAIL:
    case EAFNOSUPPORT:
    case EACCES:
        return ERR_CONFIG;
    default:
        return ERR_IO;
    }
}

static void set_error_text(const struct transport_uv *t, const char *why)
{
    if (t->why)
        snprintf(t->why, t->why_size, "%s", why);
}

/* Listens at the first address that belongs to this machine. */
static void listen_at_one_of(struct transport_uv *t, const struct addrinfo *list)
{
    struct sockaddr_storage address;
    socklen_t len = sizeof(address);
    int err = EADDRNOTAVAIL;
    for (const struct addrinfo *a = list; a && err; a = a->ai_next) {
        address = with_port(a, t->listen_port);
        err = listen_at(t, &address, a->ai_addrlen);
    }

    if (!err && (getsockname(t->listen_fd, (struct sockaddr *)&address, &len) ||
                 uv_poll_init(t->loop, &t->listener, t->listen_fd)))
        err = EIO;
    if (err) {
        set_error_text(t,
                       err == EADDRNOTAVAIL ? "the address does not belong to this machine" : strerror(err));
        t->on_open(t->open_ctx, listen_error(err), 0);
        return;
    }

    t->handles++;
    t->listening = true;

    err = start_checking_users(t);
    if (err) {
        set_error_text(t, strerror(err));
        t->on_open(t->open_ctx, ERR_IO, 0);
        return;
    }

    uv_poll_start(&t->listener, UV_READABLE, on_connections);
    t->on_open(t->open_ctx, 0, ntohs(((const struct sockaddr_in *)&address)->sin_port));
}

static void on_listen_host_resolved(struct transport_uv *t)
{
    struct lookup *lookup = t->listen_lookup;
    const char *why;
    const struct addrinfo *list = lookup_addresses(lookup, &why);
    t->listen_lookup = NULL;

    if (list) {
        listen_at_one_of(t, list);
    } else {
        set_error_text(t, why);
        t->on_open(t->open_ctx, ERR_CONFIG, 0);
    }

    lookup_delete(lookup);
}

/* --- the loop's own handles --- */

static void on_timer(uv_timer_t *timer)
{
    struct transport_uv *t = timer->data;
    hub_tick(&t->hub);
}

static void port_wake_in(void *ctx, uint64_t ms)
{
    struct transport_uv *t = ctx;
    if (!t->opened || uv_is_closing((uv_handle_t *)&t->timer))
        return;
    if (ms == UINT64_MAX) {
        uv_timer_stop(&t->timer);
        return;
    }

    uv_update_time(t->loop);
    uv_timer_start(&t->timer, on_timer, ms, 0);
}

static void on_wakeup(struct wakeup *wakeup)
{
    struct transport_uv *t = wakeup->poll.data;
    struct list *node;
    while (!t->hub.closed && (node = list_pop_front(&t->failed))) {
        struct uv_conn *c = list_entry(node, struct uv_conn, failed);
        if (c->base.phase == CONN_DIALLING)
            address_failed(c, c->why);
        else
            conn_ended(&c->base, PEER_ERROR);
    }

    struct pending_lookup *q;
    while (!t->hub.closed && (q = finished_lookup(t)))
        use_lookup(q);
    if (!t->hub.closed && t->listen_lookup && lookup_is_done(t->listen_lookup))
        on_listen_host_resolved(t);

    if (!t->hub.closed)
        hub_attention(&t->hub);
}

/* --- public functions --- */

static int make_tls(const struct transport_uv_config *config, struct tls_context **out)
{
    char why[512] = "cannot use the cluster secret";
    int err = 0;
    *out = NULL;

    bool some = config->tls_cert || config->tls_key || config->tls_ca;
    bool all = config->tls_cert && config->tls_key && config->tls_ca;
    if (some && !all) {
        snprintf(why, sizeof(why), "cert, key and ca must be set together");
        err = ERR_CONFIG;
    } else if (all) {
        struct tls_files files = {.cert = config->tls_cert, .key = config->tls_key, .ca = config->tls_ca};
        err = tls_context_new_files(out, &files, config->log, why, sizeof(why));
    } else if (config->secret) {
        err = tls_context_new_secret(out, config->secret, config->secret_len);
        if (!err && config->accepted_secret)
            err = tls_context_accept_secret(*out, config->accepted_secret, strlen(config->accepted_secret));
        if (err) {
            tls_context_delete(*out);
            *out = NULL;
        }
    }

    if (err && config->why)
        snprintf(config->why, config->why_size, "%s", why);
    else if (err)
        log_error(config->log, "cannot set up TLS", "reason", why, NULL);
    return err;
}

int transport_uv_new(struct transport_uv **out, const struct transport_uv_config *config)
{
    struct tls_context *tls;
    const char *host = config->listen_host;
    if (!host || strlen(host) >= sizeof((*out)->listen_host) || config->max_peers > 60000)
        return ERR_CONFIG;

    struct transport_uv *t = mem_zalloc(1, sizeof(*t));
    if (!t)
        return ERR_NOMEM;

    t->loop = config->loop;
    t->netlink_fd = -1;
    memcpy(t->listen_host, host, strlen(host) + 1);
    t->listen_port = config->listen_port;
    t->why = config->why;
    t->why_size = config->why_size;
    list_init(&t->failed);
    list_init(&t->pending_lookups);
    heap_node_init(&t->pause.node);

    t->port = (struct port){.dial = port_dial,
                            .write = port_write,
                            .finish = port_finish,
                            .close = port_close,
                            .drain = port_drain,
                            .acknowledged_ms = port_acknowledged_ms,
                            .check_user = port_check_user,
                            .wake_in = port_wake_in,
                            .link = {.try_write = port_try_write, .attention = port_attention},
                            .ctx = t};

    int err = make_tls(config, &tls);
    if (err) {
        mem_free(t);
        return err;
    }

    err = hub_init(&t->hub, &hub_operations, config, tls, &t->port);
    if (err) {
        hub_fini(&t->hub);
        mem_free(t);
        return err;
    }

    *out = t;
    return 0;
}

static int open_handles(struct transport_uv *t)
{
    int err = wakeup_init(&t->wakeup, t->loop, on_wakeup);
    if (err)
        return ERR_IO;

    uv_timer_init(t->loop, &t->timer);
    t->wakeup.poll.data = t->timer.data = t->listener.data = t;
    t->handles += 2;
    t->opened = true;
    return 0;
}

void transport_uv_open(struct transport_uv *t, void (*opened)(void *ctx, int err, uint16_t port), void *ctx)
{
    struct sockaddr_storage address;
    struct addrinfo one;
    ASSERT(!t->opened);
    t->on_open = opened;
    t->open_ctx = ctx;

    int err = open_handles(t);
    if (!err && is_numeric(t->listen_host, &address, &one)) {
        listen_at_one_of(t, &one);
        return;
    }

    if (!err)
        err = lookup_new(&t->listen_lookup, t->listen_host, on_lookup_done, t);
    if (err)
        opened(ctx, err, 0);
}

int transport_uv_start(struct transport_uv *t, const char *node_id, uint64_t incarnation)
{
    ASSERT(t->opened);
    return hub_start(&t->hub, node_id, incarnation);
}

void transport_uv_close(struct transport_uv *t, void (*closed)(void *ctx), void *ctx)
{
    ASSERT(!t->hub.closed && closed);
    hub_close(&t->hub);
    t->closed = closed;
    t->closed_ctx = ctx;

    while (!list_empty(&t->pending_lookups))
        end_lookup(list_entry(t->pending_lookups.next, struct pending_lookup, all));
    lookup_delete(t->listen_lookup);
    t->listen_lookup = NULL;

    if (t->listening) {
        uv_close((uv_handle_t *)&t->listener, on_handle_closed);
        close(t->listen_fd);
    }
    if (t->netlink_fd >= 0)
        close(t->netlink_fd);

    if (t->opened) {
        uv_close((uv_handle_t *)&t->wakeup.poll, on_handle_closed);
    } else {
        /* `closed` runs when the last handle has closed, so at least one handle must exist. */
        uv_timer_init(t->loop, &t->timer);
        t->timer.data = t;
        t->handles++;
    }
    uv_close((uv_handle_t *)&t->timer, on_handle_closed);
}

void transport_uv_delete(struct transport_uv *t)
{
    ASSERT(t->handles == 0);
    if (t->opened)
        wakeup_fini(&t->wakeup);
    hub_fini(&t->hub);
    mem_free(t);
}

struct transport *transport_uv_base(struct transport_uv *t)
{
    return &t->hub.base;
}
