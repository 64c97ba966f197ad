#include "serve/listener.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>
#include "base/alloc.h"
#include "base/assert.h"
#include "base/err.h"
#include "proc/request.h"
#include "proc/send.h"
#include "sched/sched.h"
#include "serve/connection.h"
#include "serve/timing.h"

#define BACKLOG        4096
#define ACCEPT_AT_ONCE 256u /* maximum number of connections accepted before other work runs */
#define PAUSE_MS       100u /* how long to stop accepting when descriptors or memory run out */
#define SPARE_FILES    64u  /* descriptors reserved for commands, the store and other nodes */
#define HANDSHAKE_MS   2u   /* time for TCP handshakes in progress to finish before the socket closes */
#define STOP_MS        5000u
#define DAY_NS         (86400 * UINT64_C(1000000000))

struct listener {
    struct proc proc;
    uv_poll_t poll;
    int fd;
    struct serve_options *options;
    struct map connections; /* a set of pids, keyed by table_key; the values are unused */
    struct listeners *all;  /* NULL for an internal listener, which the host does not drain */
    struct list in_all;
    struct timer pause;
    struct timer handshakes;
    struct timer certificate; /* the daily check of the TLS certificate's expiry */
    struct pid caller;        /* the sender of REQ_DRAIN_SERVER, or PID_NONE */
    uint64_t caller_ref;
    uint64_t accepted;
    uint32_t next; /* the position for sched_rotate */
    bool polling;
    bool is_scarce; /* descriptors have run low once, so every accept now checks for them first */
    bool ends;      /* accepts no more connections */
    bool draining;
    bool has_left_socket;     /* see listeners_keep */
    bool stops;               /* the listener exits once it is drained */
    uint64_t next_warning_ns; /* when cannot_accept may log again */
    /* For listeners_build on other threads. relaxed: each value stands alone, and publishes no data. */
    _Atomic uint32_t connection_count;
    _Atomic int accept_error; /* the errno value for which accepting is paused, or 0 */
};

static const struct proc_kind listener_kind;

static struct listener *listener_of(struct proc *p)
{
    return (struct listener *)(void *)p;
}

static struct thread *thread_of(const struct listener *l)
{
    return &((struct worker *)l->poll.loop->data)->thread;
}

/* --- accepting --- */

static void publish_count(struct listener *l)
{
    atomic_store_explicit(&l->connection_count, l->connections.count, memory_order_relaxed);
}

/* Connections go round-robin to the workers that are not busy, unless the behaviour is bound to one worker. */
static uint32_t next_thread(struct listener *l)
{
    return l->options->thread ? l->options->thread : sched_rotate(thread_of(l)->rt->ports.sched, &l->next);
}

static void hand_over(struct listener *l, int fd, const struct sockaddr_storage *peer)
{
    struct thread *t = thread_of(l);
    struct rt *rt = t->rt;
    struct slot *slot;
    uint32_t thread = next_thread(l);
    struct connection_start start = {
        .listener = l->proc.pid, .fd = fd, .options = l->options, .draining = l->draining};
    connection_format_address(peer, start.peer);

    uint32_t node = atomic_load_explicit(&rt->nodes.self, memory_order_acquire);
    if (table_reserve(&rt->table, thread, RANK_HELPER, node, &slot, &start.pid)) {
        close(fd);
        return;
    }

    (void)serve_options_ref(l->options);
    int err = map_put(&l->connections, table_key(start.pid), l);
    if (!err)
        err = connection_start(t, thread, &start);
    if (err) {
        (void)map_remove(&l->connections, table_key(start.pid));
        names_end(&rt->names, &rt->table, slot);
        serve_options_unref(l->options);
        close(fd);
        return;
    }

    l->accepted++;
    publish_count(l);
}

static bool is_full(const struct listener *l)
{
    return l->connections.count >= l->options->max_connections && !l->draining;
}

static void pause_for(struct listener *l, uint64_t ms)
{
    uv_poll_stop(&l->poll);
    l->polling = false;
    if (ms)
        timer_start_must(thread_of(l), &l->pause, thread_of(l)->now_ns + ms * 1000000u);
}

static void cannot_accept(struct listener *l, const char *why)
{
    uint64_t now_ns = thread_of(l)->now_ns;
    if (now_ns < l->next_warning_ns)
        return;

    log_warn(thread_of(l)->rt->log, "temporarily not accepting new connections", "address",
             l->options->address, "why", why, NULL);
    l->next_warning_ns = now_ns + SERVE_LOG_EVERY_S * UINT64_C(1000000000);
}

static void wait_for_resources(struct listener *l, int err)
{
    cannot_accept(l, strerror(err));
    atomic_store_explicit(&l->accept_error, err, memory_order_relaxed);
    pause_for(l, PAUSE_MS);
}

/* True if `fd` is one of the reserved descriptors. The kernel always allocates the lowest free number, so a
 * high number means that few are left. */
static bool is_reserved_descriptor(int fd)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit))
        return false;

    rlim_t spare = limit.rlim_cur / 4 < SPARE_FILES ? limit.rlim_cur / 4 : SPARE_FILES;
    return (rlim_t)fd >= limit.rlim_cur - spare;
}

static bool has_descriptors(const struct listener *l)
{
    int fd = fcntl(l->fd, F_DUPFD_CLOEXEC, 0);
    if (fd < 0)
        return false;
    close(fd);
    return !is_reserved_descriptor(fd);
}

/* Connections beyond the limit wait in the kernel's backlog. */
static void accept_some(struct listener *l, unsigned most)
{
    struct headroom *node = &worker_of_thread(thread_of(l))->sched->headroom;
    for (unsigned i = 0; i < most; i++) {
        struct sockaddr_storage peer = {0};
        socklen_t len = sizeof peer;

        if (is_full(l)) {
            cannot_accept(l, "max_connections has been reached");
            pause_for(l, 0);
            return;
        }
        if (l->is_scarce && !has_descriptors(l)) {
            wait_for_resources(l, EMFILE);
            return;
        }
        if (!l->draining && serve_must_not_accept(l->options, node)) {
            headroom_count_refusal(node);
            wait_for_resources(l, ENOMEM);
            return;
        }

        int fd = accept4(l->fd, (struct sockaddr *)&peer, &len, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (fd >= 0) {
            l->is_scarce = l->is_scarce || is_reserved_descriptor(fd);
            hand_over(l, fd, &peer);
        } else if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) {
            wait_for_resources(l, errno);
            return;
        } else if (errno != ECONNABORTED && errno != EINTR) {
            return;
        }
    }
}

static void on_ready(uv_poll_t *poll, int status, int events)
{
    (void)status, (void)events;
    accept_some(poll->data, ACCEPT_AT_ONCE);
}

static void accept_more(struct listener *l)
{
    if (l->polling || l->ends || is_full(l))
        return;
    l->polling = uv_poll_start(&l->poll, UV_READABLE, on_ready) == 0;
}

static void on_pause_over(struct thread *t, struct timer *timer)
{
    struct listener *l = container_of(timer, struct listener, pause);
    (void)t;
    atomic_store_explicit(&l->accept_error, 0, memory_order_relaxed);
    accept_more(l);
}

/* --- draining --- */

/* Frees the address, but keeps the descriptor open until the poll handle is closed. Otherwise another file
 * could reuse the number, and closing the handle would make libuv stop watching that file. */
static void stop_listening(struct listener *l)
{
    if (l->ends)
        return;

    uv_poll_stop(&l->poll);
    (void)shutdown(l->fd, SHUT_RDWR);
    l->ends = true;
    l->polling = false;
}

static bool next_connection(struct listener *l, uint32_t *it, struct pid *out)
{
    uint64_t key;
    void *value;
    if (!map_next(&l->connections, it, &key, &value))
        return false;

    *out = l->proc.pid;
    out->slot = (uint32_t)(key >> 32);
    out->gen = (uint32_t)key;
    return true;
}

/* Closing a listening socket resets the connections in its backlog, whose clients may already have sent a
 * request. The socket is therefore first bound to a nonexistent interface. The kernel then refuses new
 * connections, but keeps the backlog and completes the handshakes in progress. Before Linux 5.7 this requires
 * privileges. If the call fails, a connection that arrives in the microseconds before the close is reset. */
static void refuse_new_handshakes(int fd)
{
    int nowhere = INT_MAX;
    (void)setsockopt(fd, SOL_SOCKET, SO_BINDTOIFINDEX, &nowhere, sizeof nowhere);
}

static void on_handshakes_over(struct thread *t, struct timer *timer)
{
    struct listener *l = container_of(timer, struct listener, handshakes);
    if (!l->ends)
        accept_some(l, 2 * BACKLOG);
    stop_listening(l);
    process_ready(t, &l->proc);
}

static void leave_socket_if_kept(struct listener *l)
{
    pthread_mutex_lock(&l->all->lock);
    int *kept = smap_get(&l->all->kept, l->options->address, strlen(l->options->address));
    if (kept && (*kept = fcntl(l->fd, F_DUPFD_CLOEXEC, 0)) >= 0) {
        pause_for(l, 0);
        l->ends = l->has_left_socket = true;
    }
    pthread_mutex_unlock(&l->all->lock);
}

static void drain(struct thread *t, struct listener *l)
{
    struct pid pid;
    if (l->draining)
        return;
    l->draining = true;

    if (l->stops && l->all && !l->ends)
        leave_socket_if_kept(l);
    if (!l->has_left_socket)
        refuse_new_handshakes(l->fd);
    timer_start_must(t, &l->handshakes, env_now_ns(t->rt->env) + HANDSHAKE_MS * 1000000u);

    for (uint32_t it = 0; next_connection(l, &it, &pid);)
        proc_send_notice(t, l->proc.pid, pid, REQ_DRAIN_SERVER, NULL);
}

static void kill_connections(struct thread *t, struct listener *l)
{
    char count[12];
    struct pid pid;
    stop_listening(l);
    if (l->connections.count == 0)
        return;

    snprintf(count, sizeof count, "%u", (unsigned)l->connections.count);
    log_warn(t->rt->log, "closing the remaining connections: the server's shutdown timeout expired",
             "address", l->options->address, LOG_NUMBER("connections", count), NULL);
    for (uint32_t it = 0; next_connection(l, &it, &pid);)
        proc_send_signal(t, MSG_KILL, l->proc.pid, pid, 0, NULL);
}

static void finish_draining(struct thread *t, struct listener *l)
{
    if (!l->ends || l->connections.count > 0)
        return;

    struct msg *request =
        pid_is_none(l->caller) ? NULL : calls_remove(&l->proc.calls, l->caller, l->caller_ref);
    if (request)
        proc_send_small_reply(t, l->proc.pid, request->from, request->ref, NULL, 0);
    msg_free(request);

    if (l->stops)
        process_begin_exit(t, &l->proc, t->rt->reasons[REASON_SHUTDOWN], 0);
}

/* --- messages --- */

static void forget(struct listener *l, struct pid connection)
{
    (void)map_remove(&l->connections, table_key(connection));
    publish_count(l);
    accept_more(l);
}

/* Forgets the connections of a lost worker. The payload is [reason, a string of packed struct pid values]. */
static void forget_lost(struct listener *l, const struct msg *m)
{
    struct read r;
    uint32_t count;
    const char *pids;
    size_t len;
    read_init(&r, m->data, m->len);
    if (m->operation != REQ_WORKER_LOST || read_array(&r, &count) || read_skip(&r, NULL, NULL) ||
        read_string(&r, &pids, &len))
        return;

    for (size_t at = 0; at + sizeof(struct pid) <= len; at += sizeof(struct pid)) {
        struct pid pid;
        memcpy(&pid, pids + at, sizeof pid);
        forget(l, pid);
    }
}

static void reply_stats(struct thread *t, const struct listener *l, const struct msg *m)
{
    struct build b = BUILD_EMPTY;
    build_map(&b, 3);
    build_kstring(&b, "address", l->options->address);
    build_kint(&b, "connections", l->connections.count);
    build_kint(&b, "accepted", (int64_t)l->accepted);
    proc_send_built_reply(t, l->proc.pid, m->from, m->ref, &b);
}

static void on_message(struct thread *t, struct listener *l, struct msg *m)
{
    if (m->kind == MSG_STOP || (m->kind == MSG_REQUEST && m->operation == REQ_DRAIN_SERVER)) {
        l->stops |= m->kind == MSG_STOP;
        if (m->kind == MSG_REQUEST) {
            l->caller = m->from;
            l->caller_ref = m->ref;
        }

        calls_add(&l->proc.calls, m);
        drain(t, l);
        return;
    }

    if (m->kind == MSG_CHILD_EXIT)
        forget(l, m->from);
    else if (m->kind == MSG_REQUEST)
        proc_send_error(t, l->proc.pid, m->from, m->ref, ERR_UNHANDLED, NULL);
    else if (m->kind == MSG_NOTICE && m->operation == REQ_CUT_OFF)
        kill_connections(t, l);
    else if (m->kind == MSG_NOTICE && !(m->flags & MSG_WIRE)) /* a peer cannot know of a lost worker */
        forget_lost(l, m);
    else if (m->kind == MSG_CALL)
        reply_stats(t, l, m);
    msg_free(m);
}

/* --- exiting --- */

static void end_connections(struct thread *t, struct listener *l, struct blob *at_once)
{
    struct pid pid;
    for (uint32_t it = 0; next_connection(l, &it, &pid);) {
        if (at_once)
            proc_send_signal(t, MSG_PARENT_EXIT, l->proc.pid, pid, STOP_MS, at_once);
        else
            proc_send_stop(t, l->proc.pid, pid, t->rt->reasons[REASON_SHUTDOWN], STOP_MS);
    }
}

/* Called while the process is exiting. Returns false until all connections have exited. */
static bool may_end(struct thread *t, struct listener *l)
{
    struct proc *p = &l->proc;
    stop_listening(l);
    if (p->flags & PROC_NO_TERMINATE) {
        end_connections(t, l, p->exit);
        return true;
    }

    if (!(p->flags & PROC_TERMINATING) && l->draining)
        kill_connections(t, l);
    else if (!(p->flags & PROC_TERMINATING))
        end_connections(t, l, NULL);
    p->flags |= PROC_TERMINATING;
    return l->connections.count == 0;
}

static void run(struct thread *t, struct proc *p)
{
    struct listener *l = listener_of(p);
    struct msg *m;
    if (!(p->flags & PROC_STARTED))
        process_started(t, p);

    while ((m = process_take(p)) != NULL)
        on_message(t, l, m);
    finish_draining(t, l);

    if ((p->flags & PROC_EXITING) && may_end(t, l))
        process_finish(t, p);
    else
        process_end_turn(t, p);
}

static void on_closed(uv_handle_t *handle)
{
    mem_free(handle->data);
}

static void dispose(struct thread *t, struct proc *p)
{
    struct listener *l = listener_of(p);
    if (l->all) {
        pthread_mutex_lock(&l->all->lock);
        list_remove(&l->in_all);
        pthread_mutex_unlock(&l->all->lock);
    }

    if (!l->has_left_socket)
        (void)shutdown(l->fd, SHUT_RDWR); /* frees the address, even if a forked process has a copy of fd */
    if (section_is_closed(&worker_of_thread(t)->section)) { /* a lost worker's memory is never freed */
        end_connections(t, l, t->rt->reasons[REASON_WORKER_STUCK]);
        return;
    }

    timer_stop(t, &l->pause);
    timer_stop(t, &l->handshakes);
    timer_stop(t, &l->certificate);
    map_fini(&l->connections);
    serve_options_unref(l->options);

    uv_close((uv_handle_t *)&l->poll, on_closed);
    close(l->fd);
}

static void describe(struct thread *t, struct proc *p, const char **behavior, size_t *memory)
{
    (void)t;
    *behavior = "listener";
    *memory += sizeof(struct listener) - sizeof *p;
}

static const struct proc_kind listener_kind = {
    .name = "listener",
    .run = run,
    .dispose = dispose,
    .describe = describe,
};

/* --- starting --- */

static int resolve(const struct serve_options *o, struct sockaddr_storage *out, socklen_t *len)
{
    char host[INET6_ADDRSTRLEN];
    struct sockaddr_in *v4 = (struct sockaddr_in *)(void *)out;
    struct sockaddr_in6 *v6 = (struct sockaddr_in6 *)(void *)out;
    if (o->host.len >= sizeof host)
        return EINVAL;
    memcpy(host, o->host.s, o->host.len);
    host[o->host.len] = '\0';

    memset(out, 0, sizeof *out);
    *len = sizeof *v4;
    v4->sin_family = AF_INET;
    v4->sin_port = htons(o->port);
    if (inet_pton(AF_INET, host, &v4->sin_addr) == 1)
        return 0;

    *len = sizeof *v6;
    v6->sin6_family = AF_INET6;
    v6->sin6_port = htons(o->port);
    return inet_pton(AF_INET6, host, &v6->sin6_addr) == 1 ? 0 : EINVAL;
}

/* Returns the socket that a stopped listener has left at the address, or -1. */
static int take_kept_socket(struct listeners *all, const struct sockaddr_storage *address)
{
    char text[PEER_TEXT];
    connection_format_address(address, text);

    pthread_mutex_lock(&all->lock);
    int *kept = smap_get(&all->kept, text, strlen(text));
    int fd = kept ? *kept : -1;
    if (kept)
        *kept = -1;
    pthread_mutex_unlock(&all->lock);
    return fd;
}

/* Returns the listening socket, or -1 with errno set. Accepted sockets inherit the socket's options. */
static int listen_at(const struct sockaddr_storage *address, socklen_t len)
{
    int one = 1;
    int fd = socket(address->ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -1;

    if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one) == 0 &&
        setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one) == 0 &&
        bind(fd, (const struct sockaddr *)address, len) == 0 && listen(fd, BACKLOG) == 0)
        return fd;

    int err = errno;
    close(fd);
    errno = err;
    return -1;
}

static void refuse(struct thread *t, struct slot *slot, struct msg *spawn, const struct serve_options *o,
                   int err)
{
    char text[256];
    snprintf(text, sizeof text, "cannot listen on %.*s:%u: %s", (int)o->host.len, o->host.s, o->port,
             strerror(err));

    int code = ERR_IO;
    if (err == EADDRINUSE)
        code = ERR_ADDRINUSE;
    else if (err == EINVAL)
        code = ERR_ARGUMENT;
    else if (err == EMFILE || err == ENFILE)
        code = ERR_OVERLOADED; /* it must not count towards a restart limit */
    process_refuse_with(t, slot, spawn, code, text);
}

static int add_sni_certificates(struct listeners *all, struct tls_server *server, struct str paths,
                                const struct log *log)
{
    int err = OK;
    for (size_t at = 0, len; at < paths.len && !err; at += len) {
        const char *pair = paths.s + at;
        len = strlen(pair) + 1;
        len += strlen(pair + len) + 1;
        err = tls_server_add_sni(server, &all->tls_pairs, pair, len, log);
    }
    return err;
}

/* Sets o->tls to the state of an earlier server with the same address and files, or else to a new one. */
static int find_or_load_tls(struct listeners *all, struct thread *t, struct serve_options *o, char *why,
                            size_t why_len)
{
    const struct sched *sched = t->rt->ports.sched;
    const struct tls_files *files = &o->tls_files;
    uint32_t workers = o->thread ? 1 : sched->options.workers;
    struct buf key = {0};
    int err = buf_printf(&key, "%.*s %u %u\n%s\n%s\n%s\n", (int)o->host.len, o->host.s, o->port, workers,
                         files->cert, files->key, files->ca ? files->ca : "");
    err = err ? err : buf_append(&key, o->tls_sni.s, o->tls_sni.len);
    if (err)
        goto out;

    o->tls = smap_get(&all->tls, (const char *)key.data, key.len);
    if (o->tls) {
        tls_server_check(o->tls);
        goto out;
    }

    struct tls_server *loaded = NULL;
    err = tls_server_new(&loaded, files, workers, t->rt->log, why, why_len);
    err = err ? err : add_sni_certificates(all, loaded, o->tls_sni, t->rt->log);
    err = err ? err : smap_put(&all->tls, (const char *)key.data, key.len, loaded);
    if (err)
        tls_server_delete(loaded);
    else
        o->tls = loaded;

out:
    buf_fini(&key);
    return err;
}

/* Loads the server's certificate, if it has one. If the files have become unusable, a server that has run
 * before gets its previous certificate, so that an incomplete renewal cannot fail a restart. `why` receives
 * the reason for ERR_CONFIG. */
static int load_certificate(struct listeners *all, struct thread *t, struct serve_options *o, char *why,
                            size_t why_len)
{
    if (!o->tls_files.cert)
        return OK;

    int err = find_or_load_tls(all, t, o, why, why_len);

    /* A restart must not trust an authority that has been removed from `client_ca`. */
    bool needs_current_files = o->tls_files.ca != NULL;
    return !err && needs_current_files ? tls_server_get_failure(o->tls, why, why_len) : err;
}

static void check_certificate(struct thread *t, struct timer *timer)
{
    tls_server_check(container_of(timer, struct listener, certificate)->options->tls);
    timer_start_must(t, timer, t->now_ns + DAY_NS);
}

static struct listener *new_listener(struct thread *t, struct serve_options *o, int fd)
{
    struct listener *l = mem_zalloc(1, sizeof *l);
    struct sockaddr_storage address = {0};
    socklen_t len = sizeof address;
    if (!l)
        return NULL;

    if (uv_poll_init(&worker_of_thread(t)->loop, &l->poll, fd)) {
        mem_free(l);
        return NULL;
    }

    l->poll.data = l;
    l->fd = fd;
    l->options = o;
    map_init(&l->connections);
    timer_init(&l->pause, on_pause_over);
    timer_init(&l->handshakes, on_handshakes_over);
    timer_init(&l->certificate, check_certificate);
    if (o->tls)
        timer_start_must(t, &l->certificate, t->now_ns + DAY_NS);

    (void)getsockname(fd, (struct sockaddr *)&address, &len); /* the port may have been 0 */
    connection_format_address(&address, l->options->address);
    return l;
}

/* Adds the listener to the host's list. A listener that starts during a shutdown accepts no connections. */
static void register_listener(struct listeners *all, struct listener *l)
{
    l->all = all;
    list_init(&l->in_all);

    pthread_mutex_lock(&all->lock);
    list_push_back(&all->all, &l->in_all);
    bool closed = all->closed;
    pthread_mutex_unlock(&all->lock);

    if (closed)
        stop_listening(l);
}

static void init_request_metrics(struct metrics *metrics, struct serve_options *o)
{
    static const char unrouted[] = "(none)";
    o->requests = metrics && o->framing == FRAMING_HTTP ? timing_define(metrics) : NULL;
    o->unrouted = o->requests ? timing_series(o->requests, o->address, unrouted, sizeof unrouted - 1) : NULL;
}

/* Frees the addresses of the listeners that have been told to exit, but have not run since. The listener of a
 * restarted server may be requested in the same round as its predecessor's exit. */
static void free_addresses(struct thread *t)
{
    list_each(&t->runq, it)
    {
        struct proc *p = list_entry(it, struct proc, run);
        if (p->kind == &listener_kind && (p->flags & PROC_EXITING))
            stop_listening(listener_of(p));
    }
}

bool listener_is(const struct spawn *s)
{
    static const char name[] = "@listener";
    return s->what == SPAWN_BEHAVIOR && s->name.len == sizeof name - 1 &&
           memcmp(s->name.s, name, s->name.len) == 0;
}

void listener_spawn(struct listeners *all, struct thread *t, struct slot *slot, struct msg *msg)
{
    struct spawn s;
    struct serve_options *o = NULL;
    struct pid owner, from = msg->from, pid = msg->to;
    struct sockaddr_storage address;
    socklen_t len;
    const struct sched *sched = t->rt->ports.sched;

    int err = sched->options.threads ? spawn_unpack(&t->rt->nodes, msg, &s) : ERR_SIMULATION;
    err = err ? err : serve_options_new(&o, s.args, s.args_len);
    if (!err && o->thread >= atomic_load_explicit(&sched->count, memory_order_acquire))
        err = ERR_ARGUMENT;

    char why[PATH_MAX + 256] = "";
    err = err ? err : load_certificate(all, t, o, why, sizeof why);
    if (err) {
        serve_options_unref(o);
        process_refuse_with(t, slot, msg, err, why[0] ? why : NULL);
        return;
    }

    free_addresses(t);
    err = resolve(o, &address, &len);
    errno = err;
    int fd = err ? -1 : take_kept_socket(all, &address);
    if (!err && fd < 0)
        fd = listen_at(&address, len);

    struct listener *l = fd < 0 ? NULL : new_listener(t, o, fd);
    if (!l) {
        refuse(t, slot, msg, o, fd < 0 ? errno : ENOMEM);
        serve_options_unref(o);
        if (fd >= 0)
            close(fd);
        return;
    }

    spawn_note_parent(t->rt, slot, from); /* so that the handlers count as parts of the server's tree */
    process_init(t, &l->proc, &listener_kind, slot, pid, msg);
    if (!o->internal) {
        register_listener(all, l);
        init_request_metrics(all->metrics, o);
    }

    if (spawn_apply(t, &l->proc, &s, from, &owner))
        process_begin_exit(t, &l->proc, t->rt->reasons[REASON_OUT_OF_MEMORY], 0);
    else
        accept_more(l);
}

static void end_server_process(void *ctx, struct thread *t, struct proc *p)
{
    (void)ctx;
    if (p->kind != &listener_kind && !connection_is(p))
        return;

    process_begin_exit(t, p, t->rt->reasons[REASON_SHUTDOWN], PROC_NO_TERMINATE);
    process_finish(t, p);
}

void listener_end_all(struct thread *t)
{
    sched_each_process(worker_of_thread(t), end_server_process, NULL);
}

/* --- all listeners of a host --- */

void listeners_init(struct listeners *all, struct metrics *metrics)
{
    all->metrics = metrics;
    pthread_mutex_init(&all->lock, NULL);
    list_init(&all->all);
    smap_init(&all->kept);
    smap_init(&all->tls);
    tls_pairs_init(&all->tls_pairs);
    all->closed = false;
}

static void delete_tls_server(void *value)
{
    tls_server_delete(value);
}

void listeners_fini(struct listeners *all)
{
    smap_fini_with(&all->tls, delete_tls_server);
    tls_pairs_fini(&all->tls_pairs);
    listeners_release(all);
    pthread_mutex_destroy(&all->lock);
}

int listeners_keep(struct listeners *all, const char *address, size_t len)
{
    int *kept = zalloc_must(1, sizeof *kept);
    *kept = -1;

    pthread_mutex_lock(&all->lock);
    bool is_known = smap_get(&all->kept, address, len) != NULL;
    int err = is_known ? OK : smap_put(&all->kept, address, len, kept);
    pthread_mutex_unlock(&all->lock);

    if (is_known || err)
        mem_free(kept);
    return err;
}

static void close_kept(void *value)
{
    int *kept = value;
    if (*kept >= 0)
        close(*kept);
    mem_free(kept);
}

void listeners_release(struct listeners *all)
{
    pthread_mutex_lock(&all->lock);
    smap_fini_with(&all->kept, close_kept);
    smap_init(&all->kept);
    pthread_mutex_unlock(&all->lock);
}

static void build_listener_stats(const struct listener *l, struct build *b)
{
    int err = atomic_load_explicit(&l->accept_error, memory_order_relaxed);
    size_t map = build_open_map(b);
    build_kstring(b, "address", l->options->address);
    build_kint(b, "connections", atomic_load_explicit(&l->connection_count, memory_order_relaxed));
    build_kint(b, "max_connections", (int64_t)l->options->max_connections);
    if (err)
        build_kstring(b, "accept_error", strerror(err));
    if (l->options->tls) {
        build_key(b, "certificates");
        tls_server_build_chain(l->options->tls, b);
        tls_server_build_failure(l->options->tls, b);
    }
    build_close_map(b, map);
}

void listeners_build(struct listeners *all, struct build *b)
{
    uint32_t count = 0;
    pthread_mutex_lock(&all->lock);
    list_each(&all->all, it) count++;
    build_array(b, count);
    list_each(&all->all, it) build_listener_stats(list_entry(it, struct listener, in_all), b);
    pthread_mutex_unlock(&all->lock);
}

void listeners_close(struct listeners *all, struct thread *t,
                     void (*visit)(void *ctx, struct thread *t, struct pid listener), void *ctx)
{
    pthread_mutex_lock(&all->lock);
    all->closed = true;
    list_each(&all->all, it) visit(ctx, t, list_entry(it, struct listener, in_all)->proc.pid);
    pthread_mutex_unlock(&all->lock);
}
