#include "nodes.h"
#include <arpa/inet.h>
#include <netdb.h>
#include <poll.h>
#include <pthread.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "certificates.h"
#include "fault_alloc.h"
#include "reserved_port.h"

#define SECRET "correct horse battery staple 123"

/* True if the node's established connection uses TLS. */
static bool uses_tls(const struct node *n)
{
    list_each(&node_hub(n)->conns, it)
    {
        const struct conn *conn = list_entry(it, struct conn, node);
        if (conn->phase == CONN_UP)
            return conn->channel.context != NULL;
    }

    fail_msg("%s has no established connection", n->id);
    return false;
}

static void exchange(const char *secret)
{
    struct world w;
    struct node a, b;
    world_open(&w);
    node_open(&w, &a, "a", secret);
    node_open(&w, &b, "b", secret);
    node_connect(&a, &b);
    assert_string_equal(a.peer_id, b.id);
    assert_string_equal(b.peer_id, a.id);
    assert_string_equal(b.peer_attributes, a.id);
    assert_string_equal(a.peer_known, "known");
    assert_int_equal(uses_tls(&a), secret != NULL);
    for (uint32_t i = 0; i < 100; i++) {
        assert_int_equal(node_send(&a, 1, i), 0);
        assert_int_equal(node_send(&b, 2, i), 0);
    }
    assert_int_equal(a.base->ops->send_urgent(a.base, a.peer, "rumour", 6), 0);
    run_until(&w, b.messages == 100 && a.messages == 100 && b.rumours == 1);
    assert_int_equal(a.disorder + b.disorder, 0);
    run_until(&w, node_backlog(&a) == 0 && node_backlog(&b) == 0);
    assert_true(a.base->ops->last_received(a.base, a.peer) > 0);
    node_close(&a);
    node_close(&b);
    world_close(&w);
}

static void two_nodes_connect_and_exchange_in_plain_text(void **state)
{
    (void)state;
    exchange(NULL);
}

static void two_nodes_connect_and_exchange_over_tls(void **state)
{
    (void)state;
    exchange(SECRET);
}

static void certificates_replace_a_secret_and_host_names_are_resolved(void **state)
{
    (void)state;
    struct world w;
    struct node a, b;
    struct certificates files;
    world_open(&w);
    certificates_make(&files);
    struct transport_uv_config config = node_config(&w, &a);
    config.tls_cert = files.cert;
    config.tls_key = files.key;
    config.tls_ca = files.ca;
    config.listen_host = "127.1"; /* a form that only the resolver accepts */
    node_open_with(&w, &a, "a", &config, 1);
    config.ctx = &b;
    config.host_id++;
    node_open_with(&w, &b, "b", &config, 1);
    assert_int_equal(node_dial_at(&a, b.id, "127.1", b.port), 0);
    run_until(&w, a.ups == 1 && b.ups == 1);
    assert_true(uses_tls(&a) && uses_tls(&b));
    assert_int_equal(node_send(&a, 1, 0), 0);
    run_until(&w, b.messages == 1);
    node_close(&a);
    node_close(&b);
    certificates_remove(&files);
    world_close(&w);
}

static void nodes_with_files(struct world *w, struct node *a, struct node *b,
                             const struct certificates *files)
{
    struct transport_uv_config config = node_config(w, a);
    config.tls_cert = files->cert;
    config.tls_key = files->key;
    config.tls_ca = files->ca;
    node_open_with(w, a, "a", &config, 1);
    config.ctx = b;
    config.host_id++;
    node_open_with(w, b, "b", &config, 1);
}

/* Both nodes refuse each other and report the reason. They connect once the files have been renewed. */
static void refused_until_renewed(long valid_secs, const char *names, const char *why)
{
    struct world w;
    struct node a, b;
    struct certificates files;
    world_open(&w);
    certificates_make(&files);
    certificates_renew(&files, valid_secs, names);
    nodes_with_files(&w, &a, &b, &files);
    assert_int_equal(node_dial(&a, &b), 0);
    run_until(&w, a.failures && b.failures);
    assert_int_equal(a.failure, REFUSAL_CERTIFICATE);
    assert_int_equal(b.failure, REFUSAL_CERTIFICATE);
    assert_non_null(strstr(a.detail, why));
    assert_non_null(strstr(b.detail, why));
    assert_int_equal(a.ups + b.ups, 0);
    certificates_renew(&files, CERTIFICATES_YEAR, "URI:dozor:a,URI:dozor:b");
    run_until(&w, a.ups == 1 && b.ups == 1);
    node_close(&a);
    node_close(&b);
    certificates_remove(&files);
    world_close(&w);
}

static void invalid_certificate_is_refused_with_the_reason(void **state)
{
    (void)state;
    refused_until_renewed(CERTIFICATES_YEAR, "URI:dozor:b", "not valid for a@127.0.0.1:");
    refused_until_renewed(-3600, NULL, "expired");
}

static void close_does_not_wait_for_dns(void **state)
{
    (void)state;
    struct world w;
    struct node a;
    world_open(&w);
    node_open(&w, &a, "a", NULL);
    assert_int_equal(a.base->ops->dial(a.base, "x@no-such-host.invalid:1"), 0);
    node_close(&a);
    world_close(&w);
}

static void simultaneous_dialling_leaves_one_link_and_no_event(void **state)
{
    (void)state;
    for (int round = 0; round < 6; round++) {
        struct world w;
        struct node a, b;
        world_open(&w);
        node_open(&w, &a, "a", round % 2 ? SECRET : NULL);
        node_open(&w, &b, "b", round % 2 ? SECRET : NULL);
        assert_int_equal(node_dial(&a, &b), 0);
        assert_int_equal(node_dial(&b, &a), 0);
        run_until(&w, a.ups && b.ups);
        run_until(&w, connections_of(node_hub(&a)) == 1 && connections_of(node_hub(&b)) == 1);
        run_for(&w, 60);
        assert_int_equal(a.ups, 1);
        assert_int_equal(b.ups, 1);
        assert_int_equal(a.resumes + b.resumes + a.failures + b.failures, 0);
        for (size_t i = 0; i <= PEER_REPLACED; i++)
            assert_int_equal(a.closes[i] + b.closes[i], 0);
        assert_int_equal(connections_of(node_hub(&a)), 1);
        assert_int_equal(connections_of(node_hub(&b)), 1);
        assert_int_equal(node_send(&a, 1, 0), 0);
        assert_int_equal(node_send(&b, 1, 0), 0);
        run_until(&w, a.messages == 1 && b.messages == 1);
        node_close(&a);
        node_close(&b);
        world_close(&w);
    }
}

static void three_nodes_form_a_mesh(void **state)
{
    (void)state;
    struct world w;
    struct node n[3];
    const char *names[] = {"a", "b", "c"};
    world_open(&w);
    for (int i = 0; i < 3; i++)
        node_open(&w, &n[i], names[i], SECRET);
    for (int i = 0; i < 3; i++)
        for (int j = 0; j < 3; j++)
            if (i != j)
                assert_int_equal(node_dial(&n[i], &n[j]), 0);
    run_until(&w, n[0].ups == 2 && n[1].ups == 2 && n[2].ups == 2);
    for (int i = 0; i < 3; i++)
        run_until(&w, connections_of(node_hub(&n[i])) == 2);
    run_for(&w, 50);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(connections_of(node_hub(&n[i])), 2);
        assert_int_equal(n[i].ups, 2);
        assert_int_equal(n[i].resumes, 0);
    }
    for (int i = 0; i < 3; i++)
        node_close(&n[i]);
    world_close(&w);
}

static void cut_and_resume(const char *secret, bool both_dial)
{
    struct world w;
    struct node a, b;
    uint32_t sent = 0;
    world_open(&w);
    node_open(&w, &a, "a", secret);
    node_open(&w, &b, "b", secret);
    if (both_dial)
        assert_int_equal(node_dial(&b, &a), 0);
    node_connect(&a, &b);
    for (unsigned cut = 1; cut <= 12; cut++) {
        run_until(&w, connections_of(node_hub(&a)) == 1 && connections_of(node_hub(&b)) == 1);
        for (int i = 0; i < 40; i++, sent++) {
            size_t len = i % 10 == 0 ? 200000 : 100;
            assert_int_equal(node_send_sized(&a, 1, sent, len), 0);
            assert_int_equal(node_send_sized(&b, 1, sent, len), 0);
        }
        for (unsigned turns = 0; turns < cut; turns++)
            uv_run(&w.loop, UV_RUN_NOWAIT);
        struct node *cutter = cut % 2 ? &a : &b;
        unsigned a_resumes = a.resumes, b_resumes = b.resumes;
        node_cut(cutter);
        run_until(&w, a.resumes > a_resumes && b.resumes > b_resumes);
    }
    run_until(&w, a.messages >= sent && b.messages >= sent);
    assert_int_equal(a.disorder + b.disorder, 0);
    assert_int_equal(a.messages, sent);
    assert_int_equal(b.messages, sent);
    assert_int_equal(a.ups, 1);
    assert_int_equal(b.ups, 1);
    assert_int_equal(a.closes[PEER_RESET] + b.closes[PEER_RESET], 0);
    run_until(&w, connections_of(node_hub(&a)) == 1 && connections_of(node_hub(&b)) == 1);
    run_until(&w, node_backlog(&a) == 0 && node_backlog(&b) == 0);
    node_close(&a);
    node_close(&b);
    world_close(&w);
}

static void cut_connection_resumes_without_loss_duplication_or_reordering(void **state)
{
    (void)state;
    cut_and_resume(NULL, false);
    cut_and_resume(SECRET, true);
}

static void the_redial_of_a_dead_node_is_refused_and_reported(void **state)
{
    (void)state;
    struct world w;
    struct node a, b;
    world_open(&w);
    node_open(&w, &a, "a", NULL);
    node_open(&w, &b, "b", NULL);
    node_connect(&a, &b);
    node_close(&b);
    run_until(&w, a.closes[PEER_REFUSED] > 0); /* not by a timeout, which takes an hour */
    assert_int_equal(a.closes[PEER_EOF] + a.closes[PEER_ERROR], 1);
    assert_int_equal(node_send(&a, 1, 0), 0); /* the session is open until its owner ends it */
    a.base->ops->close_peer(a.base, a.peer, false);
    assert_int_equal(node_send(&a, 1, 0), ERR_NOCONNECTION);
    unsigned refused = a.closes[PEER_REFUSED];
    run_for(&w, 60);
    assert_int_equal(a.closes[PEER_REFUSED], refused);
    node_close(&a);
    world_close(&w);
}

static void seed_is_redialled_until_it_is_up(void **state)
{
    (void)state;
    struct world w;
    struct node a, b;
    world_open(&w);
    node_open(&w, &a, "a", NULL);
    struct transport_uv_config config = node_config(&w, &b);
    config.listen_port = reserved_port();
    node_open_with(&w, &b, "b", &config, 1);
    node_close(&b);
    assert_int_equal(node_dial(&a, &b), 0);
    run_until(&w, a.failures == 1 && a.failure == REFUSAL_CONNECT);
    run_for(&w, 60);
    assert_int_equal(a.failures, 1); /* reported only once */
    node_open_with(&w, &b, "b", &config, 1);
    run_until(&w, a.ups == 1 && b.ups == 1);
    node_close(&a);
    node_close(&b);
    world_close(&w);
}

/* The kernel closes a killed node's sockets one by one, so a dial can get into the queue of its listening socket.
 * The linker (--wrap) lets a test close such a socket at an exact point of the dial. */
static struct {
    int fd;
    enum { CLOSES_NEVER, CLOSES_AFTER_CONNECT, CLOSES_BEFORE_GETPEERNAME } closes;
    unsigned unreachable_count; /* this many connects fail first, as if their host did not reply */
} dying;

#define TWO_ADDRESSES "two-addresses.test"

static uint16_t open_dying_listener(void)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(address);
    dying.fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(dying.fd, (struct sockaddr *)&address, len), 0);
    assert_int_equal(listen(dying.fd, 1), 0);
    assert_int_equal(getsockname(dying.fd, (struct sockaddr *)&address, &len), 0);
    return ntohs(address.sin_port);
}

/* Closes the listener once the dial is in its queue, and waits until the reset has reached the dial. */
static void reset_dial(const uv_tcp_t *dial)
{
    struct pollfd queued = {.fd = dying.fd, .events = POLLIN}, reset = {.events = POLLHUP};
    assert_int_equal(uv_fileno((const uv_handle_t *)dial, &reset.fd), 0);
    assert_int_equal(poll(&queued, 1, 10000), 1);

    close(dying.fd);
    dying.closes = CLOSES_NEVER;
    assert_int_equal(poll(&reset, 1, 10000), 1);
}

typeof(uv_tcp_connect) __real_uv_tcp_connect, __wrap_uv_tcp_connect;
typeof(uv_tcp_getpeername) __real_uv_tcp_getpeername, __wrap_uv_tcp_getpeername;
typeof(getaddrinfo) __real_getaddrinfo, __wrap_getaddrinfo;

int __wrap_uv_tcp_connect(uv_connect_t *req, uv_tcp_t *tcp, const struct sockaddr *address, uv_connect_cb cb)
{
    if (dying.unreachable_count > 0) {
        dying.unreachable_count--;
        return UV_EHOSTUNREACH;
    }

    int err = __real_uv_tcp_connect(req, tcp, address, cb);
    if (dying.closes == CLOSES_AFTER_CONNECT)
        reset_dial(tcp);
    return err;
}

int __wrap_uv_tcp_getpeername(const uv_tcp_t *tcp, struct sockaddr *name, int *len)
{
    if (dying.closes == CLOSES_BEFORE_GETPEERNAME)
        reset_dial(tcp);
    return __real_uv_tcp_getpeername(tcp, name, len);
}

/* Resolves TWO_ADDRESSES to a list that contains 127.0.0.1 twice. */
int __wrap_getaddrinfo(const char *host, const char *service, const struct addrinfo *hints,
                       struct addrinfo **list)
{
    if (!host || strcmp(host, TWO_ADDRESSES) != 0)
        return __real_getaddrinfo(host, service, hints, list);

    int err = __real_getaddrinfo("127.0.0.1", service, hints, list);
    return err ? err : __real_getaddrinfo("127.0.0.1", service, hints, &(*list)->ai_next);
}

static void expect_dial_to_count_as_closed(const char *host, int status)
{
    struct world w;
    struct node a;
    world_open(&w);
    node_open(&w, &a, "a", NULL);

    assert_int_equal(node_dial_at(&a, "b@127.0.0.1:1", host, open_dying_listener()), 0);
    run_until(&w, a.failures > 0);
    assert_int_equal(a.failure, REFUSAL_CLOSED);
    assert_string_equal(a.detail, uv_strerror(status));

    node_close(&a);
    world_close(&w);
}

static void a_dial_that_a_closing_listener_resets_counts_as_closed(void **state)
{
    (void)state;
    dying.closes = CLOSES_AFTER_CONNECT;
    expect_dial_to_count_as_closed("127.0.0.1", UV_ECONNRESET);
}

static void a_dial_that_is_reset_just_after_it_has_connected_counts_as_closed(void **state)
{
    (void)state;
    dying.closes = CLOSES_BEFORE_GETPEERNAME;
    expect_dial_to_count_as_closed("127.0.0.1", UV_ENOTCONN);
}

static void a_reset_takes_precedence_over_another_address_that_is_unreachable(void **state)
{
    (void)state;
    dying.unreachable_count = 1;
    dying.closes = CLOSES_AFTER_CONNECT;
    expect_dial_to_count_as_closed(TWO_ADDRESSES, UV_ECONNRESET);
}

static int raw_connect(uint16_t port)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
    inet_pton(AF_INET, "127.0.0.1", &address.sin_addr);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_true(fd >= 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&address, sizeof(address)), 0);
    return fd;
}

static bool raw_ended(int fd)
{
    char byte[256];
    ssize_t got = recv(fd, byte, sizeof(byte), MSG_DONTWAIT);
    return got == 0 || (got < 0 && errno == ECONNRESET);
}

static void garbage_to(const char *secret)
{
    static const struct {
        const char *bytes;
        size_t len;
    } inputs[] = {
        {"GET / HTTP/1.1\r\n\r\n", 18},
        {"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff", 10},
        {"\x16\x03\x01\xff\xff\x01\x00\xff\xff", 9},
        {"\x16\x03\x01\x00\x08\x02\x00\x00\x04zzzz", 13},
        {"\x00\x00\x00\x01\x07zzzzzzzz", 13},
        {"\x00\xff\xff\xff\x01zzzzzzzz", 13},
        {"\x00\x00\x00\x0a\x01zzzzzzzzzzz", 16},
    };
    struct world w;
    struct node a, b;
    world_open(&w);
    node_open(&w, &a, "a", secret);
    node_open(&w, &b, "b", secret);
    node_connect(&a, &b);
    for (size_t i = 0; i < sizeof(inputs) / sizeof(inputs[0]); i++) {
        int fd = raw_connect(a.port);
        assert_int_equal(send(fd, inputs[i].bytes, inputs[i].len, MSG_NOSIGNAL), (ssize_t)inputs[i].len);
        run_until(&w, a.base->turned_away == i + 1);
        run_until(&w, raw_ended(fd));
        close(fd);
    }
    assert_int_equal(a.failures, 1);
    assert_int_equal(a.failure, REFUSAL_GARBAGE);
    assert_int_equal(node_hub(&a)->handshakes, 0);
    assert_int_equal(node_send(&a, 1, 0), 0);
    run_until(&w, b.messages == 1);
    node_close(&a);
    node_close(&b);
    world_close(&w);
}

static void garbage_closes_its_connection_and_changes_nothing_else(void **state)
{
    (void)state;
    garbage_to(NULL);
    garbage_to(SECRET);
}

static void a_connection_that_is_reset_at_once_is_not_reported_as_insecure(void **state)
{
    (void)state;
    const struct linger reset = {.l_onoff = 1};
    struct world w;
    struct node a;
    world_open(&w);
    node_open(&w, &a, "a", NULL);
    int fd = raw_connect(a.port);
    assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof reset), 0);
    close(fd);

    /* The node accepts connections in order, so this one's refusal shows that it has seen the first. */
    fd = raw_connect(a.port);
    assert_int_equal(send(fd, "GET / HTTP/1.1\r\n", 16, MSG_NOSIGNAL), 16);
    run_until(&w, raw_ended(fd));
    close(fd);
    assert_int_equal(a.base->turned_away, 1);
    assert_int_equal(a.failure, REFUSAL_GARBAGE);
    node_close(&a);
    world_close(&w);
}

static void half_open_connections_time_out_and_are_limited(void **state)
{
    (void)state;
    struct world w;
    struct node a;
    int fd[5];
    world_open(&w);
    struct transport_uv_config config = node_config(&w, &a);
    config.handshake_timeout_ms = 80;
    config.max_handshakes = 3;
    node_open_with(&w, &a, "a", &config, 1);
    world_stop_clock(&w);
    for (int i = 0; i < 5; i++)
        fd[i] = raw_connect(a.port);
    assert_int_equal(send(fd[0], "\0\0", 2, MSG_NOSIGNAL), 2);
    run_until(&w, a.base->turned_away == 2);
    assert_int_equal(node_hub(&a)->handshakes, 3);
    world_resume_clock(&w);
    run_until(&w, a.base->turned_away == 5);
    assert_int_equal(node_hub(&a)->handshakes, 0);
    for (int i = 0; i < 5; i++) {
        run_until(&w, raw_ended(fd[i]));
        close(fd[i]);
    }
    node_close(&a);
    world_close(&w);
}

static void allocation_failure_for_one_connection_does_not_block_the_next(void **state)
{
    (void)state;
    struct world w;
    struct node a, b;
    world_open(&w);
    node_open(&w, &a, "a", NULL);
    node_open(&w, &b, "b", NULL);
    int fd = raw_connect(a.port);
    fault_alloc_fail_at(1);
    run_until(&w, raw_ended(fd));
    assert_true(fault_alloc_failed());
    close(fd);
    node_connect(&b, &a);
    node_close(&a);
    node_close(&b);
    world_close(&w);
}

/* When the process is at its descriptor limit, new connections wait until a descriptor is free. */
static void descriptor_exhaustion_is_reported_and_accepting_resumes(void **state)
{
    (void)state;
    struct world w;
    struct node a;
    struct rlimit usual, none;
    world_open(&w);
    node_open(&w, &a, "a", NULL);
    int fd = raw_connect(a.port);
    getrlimit(RLIMIT_NOFILE, &usual);
    none = usual;
    none.rlim_cur = 0;
    w.log.level = LOG_WARN;
    w.lines = 0;
    setrlimit(RLIMIT_NOFILE, &none);
    run_until(&w, w.lines > 0);
    run_for(&w, 600);
    assert_int_equal(w.lines, 1);
    assert_int_equal(node_hub(&a)->handshakes, 0);
    setrlimit(RLIMIT_NOFILE, &usual);
    run_until(&w, node_hub(&a)->handshakes == 1);
    close(fd);
    node_close(&a);
    world_close(&w);
}

static void mismatch(const char *one, const char *other)
{
    struct world w;
    struct node a, b;
    world_open(&w);
    node_open(&w, &a, "a", one);
    node_open(&w, &b, "b", other);
    assert_int_equal(node_dial(&a, &b), 0);
    run_until(&w, b.base->turned_away >= 3);
    assert_int_equal(a.failures, 1);
    assert_int_equal(b.failures, 1);
    assert_int_equal(a.failure, REFUSAL_SECRET);
    assert_int_equal(b.failure, REFUSAL_SECRET);
    assert_int_equal(a.ups + b.ups, 0);
    node_close(&a);
    node_close(&b);
    world_close(&w);
}

static void a_wrong_secret_is_reported_once_on_both_sides(void **state)
{
    (void)state;
    mismatch(SECRET, "another secret");
    mismatch(SECRET, NULL);
    mismatch(NULL, SECRET);
}

static void a_taken_port_is_address_in_use(void **state)
{
    (void)state;
    struct world w;
    struct node a, b = {.world = &w};
    uint16_t port;
    world_open(&w);
    node_open(&w, &a, "a", NULL);
    struct transport_uv_config config = node_config(&w, &b);
    config.listen_port = a.port;
    assert_int_equal(transport_uv_new(&b.t, &config), 0);
    assert_int_equal(node_listen(&w, b.t, &port), ERR_ADDRINUSE);
    node_close(&b);
    node_close(&a);
    world_close(&w);
}

static void a_transport_that_was_never_opened_closes_like_any_other(void **state)
{
    (void)state;
    struct world w;
    struct node a = {.world = &w};
    world_open(&w);
    struct transport_uv_config config = node_config(&w, &a);
    assert_int_equal(transport_uv_new(&a.t, &config), 0);
    node_close(&a);
    config.tls_cert = "/nonexistent";
    assert_int_equal(transport_uv_new(&a.t, &config), ERR_CONFIG);
    config.tls_key = config.tls_ca = "/nonexistent";
    assert_int_equal(transport_uv_new(&a.t, &config), ERR_CONFIG);
    world_close(&w);
}

static uint64_t closes(const struct node *n)
{
    uint64_t sum = 0;
    for (size_t i = 0; i <= PEER_REPLACED; i++)
        sum += n->closes[i];
    return sum;
}

static void the_session_is_over_and_may_begin_anew(struct world *w, struct node *a, struct node *b)
{
    assert_int_equal(b->messages, 20);
    run_until(w, connections_of(node_hub(a)) == 0 && connections_of(node_hub(b)) == 0);
    run_for(w, 60);
    assert_int_equal(a->ups + b->ups, 2);
    for (size_t i = 0; i <= PEER_REPLACED; i++)
        assert_int_equal(a->closes[i] + b->closes[i], i == PEER_GOODBYE);
    assert_int_equal(node_dial(b, a), 0);
    run_until(w, a->ups == 2 && b->ups == 2);
}

static void a_goodbye_comes_after_everything_sent_before_it(void **state)
{
    (void)state;
    struct world w;
    struct node a, b;
    world_open(&w);
    node_open(&w, &a, "a", SECRET);
    node_open(&w, &b, "b", SECRET);
    node_connect(&a, &b);
    for (uint32_t i = 0; i < 20; i++)
        assert_int_equal(node_send_sized(&a, 1, i, 300000), 0);
    world_stop_clock(&w); /* a goodbye is given up after a second */
    a.base->ops->close_peer(a.base, a.peer, true);
    assert_int_equal(node_send(&a, 1, 20), ERR_NOCONNECTION);
    run_until(&w, closes(&b) > 0);
    assert_int_equal(b.disorder, 0);
    assert_int_equal(b.closes[PEER_GOODBYE], 1);
    world_resume_clock(&w);
    the_session_is_over_and_may_begin_anew(&w, &a, &b);
    node_close(&a);
    node_close(&b);
    world_close(&w);
}

static void node_stopped(void *ctx)
{
    ((struct node *)ctx)->stopped = true;
}

static void stop_sends_goodbye_to_all_peers_and_refuses_new_ones(void **state)
{
    (void)state;
    struct world w;
    struct node a, b, c;
    world_open(&w);
    node_open(&w, &a, "a", NULL);
    node_open(&w, &b, "b", NULL);
    node_open(&w, &c, "c", NULL);
    node_connect(&a, &b);
    uint64_t first = a.peer;
    node_connect(&c, &a);
    a.base->ops->stop(a.base, node_stopped, &a);
    assert_int_equal(a.base->ops->send(a.base, first, 1, NET_WHOLE("x", 1), 0), ERR_NOCONNECTION);
    assert_int_equal(node_dial(&a, &b), ERR_CLOSED);
    run_until(&w, a.stopped && b.closes[PEER_GOODBYE] == 1 && c.closes[PEER_GOODBYE] == 1);
    assert_int_equal(node_dial(&b, &a), 0);
    run_until(&w, b.failures == 1 && b.failure == REFUSAL_STOPPING);
    node_close(&a);
    node_close(&b);
    node_close(&c);
    world_close(&w);
}

static void a_session_that_one_side_ended_is_reset_on_the_other(void **state)
{
    (void)state;
    struct world w;
    struct node a, b;
    world_open(&w);
    node_open(&w, &a, "a", SECRET);
    node_open(&w, &b, "b", SECRET);
    node_connect(&a, &b);
    assert_int_equal(node_send(&a, 1, 0), 0);
    run_until(&w, b.messages == 1);
    a.base->ops->close_peer(a.base, a.peer, false);
    run_until(&w, a.ups == 2 && b.ups == 2);
    assert_int_equal(b.closes[PEER_RESET], 1);
    assert_int_equal(a.closes[PEER_RESET] + a.closes[PEER_EOF], 0);
    assert_int_equal(node_send(&b, 2, 0), 0);
    run_until(&w, a.messages == 1);
    node_close(&a);
    node_close(&b);
    world_close(&w);
}

static void only_a_newer_incarnation_replaces_the_current_one(void **state)
{
    (void)state;
    struct world w;
    struct node a, old, new;
    world_open(&w);
    node_open(&w, &a, "a", NULL);
    node_open(&w, &old, "b", NULL);
    node_connect(&old, &a);
    /* The same node id on another port, as a restarted host behind the same address would be. */
    struct transport_uv_config config = node_config(&w, &new);
    memset(&new, 0, sizeof(new));
    new.world = &w;
    uint16_t port;
    assert_int_equal(transport_uv_new(&new.t, &config), 0);
    assert_int_equal(node_listen(&w, new.t, &port), 0);
    assert_int_equal(transport_uv_start(new.t, old.id, 1), 0);
    new.base = transport_uv_base(new.t);
    assert_int_equal(node_dial(&new, &a), 0);
    run_until(&w, new.failures == 1);
    assert_int_equal(new.failure, REFUSAL_STALE); /* the known incarnation, but another host id */
    assert_int_equal(new.known_incarnation, 1);
    assert_int_equal(a.closes[PEER_REPLACED], 0);
    assert_int_equal(new.base->ops->set_incarnation(new.base, new.known_incarnation + 1), 0);
    assert_int_equal(node_dial(&new, &a), 0);
    run_until(&w, new.ups == 1 && a.ups == 2);
    assert_int_equal(a.closes[PEER_REPLACED], 1);
    assert_int_equal(a.peer_incarnation, 2);
    assert_int_equal(new.base->ops->set_incarnation(new.base, 9), ERR_EXIST);
    node_close(&old);
    node_close(&new);
    node_close(&a);
    world_close(&w);
}

static void link_to_self_or_to_an_unexpected_node_is_refused(void **state)
{
    (void)state;
    struct world w;
    struct node a, b;
    world_open(&w);
    node_open(&w, &a, "a", SECRET);
    node_open(&w, &b, "b", SECRET);
    assert_int_equal(node_dial(&a, &a), 0);
    run_until(&w, a.failures == 1); /* only the dialling end reports it */
    assert_int_equal(a.failure, REFUSAL_SELF);
    a.base->ops->forget(a.base, a.id);
    assert_int_equal(node_dial_at(&a, "x@10.0.0.1:1", "127.0.0.1", b.port), 0);
    run_until(&w, a.failures == 2 && b.failures == 1);
    assert_int_equal(a.failure, REFUSAL_WRONG_RECEIVER);
    a.base->ops->forget(a.base, "x@10.0.0.1:1");
    b.admit = REFUSAL_DENIED;
    assert_int_equal(node_dial(&a, &b), 0);
    run_until(&w, a.failures == 3);
    assert_int_equal(a.failure, REFUSAL_DENIED);
    b.admit = REFUSAL_NONE;
    run_until(&w, a.ups == 1);
    assert_int_equal(a.base->ops->dial(a.base, "nonsense"), ERR_NODEID);
    node_close(&a);
    node_close(&b);
    world_close(&w);
}

static void a_full_session_refuses_until_there_is_room_again(void **state)
{
    (void)state;
    struct world w;
    struct node a, b;
    world_open(&w);
    struct transport_uv_config config = node_config(&w, &a);
    config.session_limit = 1024 * 1024;
    node_open_with(&w, &a, "a", &config, 1);
    node_open(&w, &b, "b", NULL);
    node_connect(&a, &b);
    uint32_t sent = 0;
    int err;
    while ((err = node_send_sized(&a, 1, sent, 50000)) == 0)
        sent++;
    assert_int_equal(err, ERR_OVERLOADED);
    assert_true(node_backlog(&a) <= config.session_limit);
    uint8_t signal[4];
    memcpy(signal, &sent, sizeof(sent));
    assert_int_equal(a.base->ops->send(a.base, a.peer, 1, NET_WHOLE(signal, 4), SEND_RESERVED), 0);
    run_until(&w, b.messages == sent + 1);
    run_until(&w, node_backlog(&a) == 0);
    assert_int_equal(node_send_sized(&a, 1, sent + 1, 50000), 0);
    run_until(&w, b.messages == sent + 2);
    assert_int_equal(b.disorder, 0);
    node_close(&a);
    node_close(&b);
    world_close(&w);
}

static void the_largest_message_passes_and_a_small_one_overtakes_it(void **state)
{
    (void)state;
    struct world w;
    struct node a, b;
    world_open(&w);
    node_open(&w, &a, "a", SECRET);
    node_open(&w, &b, "b", SECRET);
    node_connect(&a, &b);
    assert_int_equal(node_send_sized(&a, 1, 0, NET_MAX_MESSAGE), 0);
    assert_int_equal(node_send(&a, 2, 0), 0);
    assert_int_equal(a.base->ops->send(a.base, a.peer, 1, NET_WHOLE("", NET_MAX_MESSAGE + 1), 0),
                     ERR_TOOLARGE);
    run_until(&w, b.messages == 1);
    assert_int_equal(b.last_len, 64);
    run_until(&w, b.messages == 2);
    assert_int_equal(b.last_len, NET_MAX_MESSAGE);
    assert_int_equal(b.disorder, 0);
    node_close(&a);
    node_close(&b);
    world_close(&w);
}

#define THREADS    4
#define PER_THREAD 2000

struct sender {
    struct node *node;
    uint64_t key;
    unsigned refused;
};

static void *send_many(void *arg)
{
    struct sender *s = arg;
    for (uint32_t i = 0; i < PER_THREAD; i++) {
        size_t len = i % 100 == 0 ? 70000 : 40;
        int err;
        while ((err = node_send_sized(s->node, s->key, i, len)) == ERR_OVERLOADED)
            usleep(100); /* the loop's thread will make room */
        s->refused += err != 0;
    }
    return NULL;
}

static void concurrent_senders_each_keep_their_order(void **state)
{
    (void)state;
    struct world w;
    struct node a, b;
    world_open(&w);
    node_open(&w, &a, "a", SECRET);
    node_open(&w, &b, "b", SECRET);
    node_connect(&a, &b);
    pthread_t thread[THREADS];
    struct sender sender[THREADS];
    for (int i = 0; i < THREADS; i++) {
        sender[i] = (struct sender){.node = &a, .key = (uint64_t)i};
        assert_int_equal(pthread_create(&thread[i], NULL, send_many, &sender[i]), 0);
    }
    run_until(&w, b.messages >= THREADS * PER_THREAD / 3);
    node_cut(&b);
    run_until(&w, b.messages == THREADS * PER_THREAD);
    for (int i = 0; i < THREADS; i++) {
        pthread_join(thread[i], NULL);
        assert_int_equal(sender[i].refused, 0);
        assert_int_equal(b.next[i], PER_THREAD);
    }
    assert_int_equal(b.disorder, 0);
    assert_int_equal(a.ups + b.ups, 2);
    node_close(&a);
    node_close(&b);
    world_close(&w);
}

static void drain_delivers_received_messages(void **state)
{
    (void)state;
    struct world w;
    struct node a, b;
    world_open(&w);
    node_open(&w, &a, "a", NULL);
    node_open(&w, &b, "b", NULL);
    node_connect(&a, &b);
    for (uint32_t i = 0; i < 10; i++)
        assert_int_equal(node_send(&a, 1, i), 0);
    /* Over loopback, written data arrives immediately, so the loop need not run first. */
    b.base->ops->drain(b.base);
    assert_int_equal(b.messages, 10);
    node_close(&a);
    b.base->ops->drain(b.base);
    run_until(&w, b.closes[PEER_EOF] + b.closes[PEER_ERROR] == 1);
    node_close(&b);
    world_close(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(two_nodes_connect_and_exchange_in_plain_text),
        cmocka_unit_test(two_nodes_connect_and_exchange_over_tls),
        cmocka_unit_test(certificates_replace_a_secret_and_host_names_are_resolved),
        cmocka_unit_test(invalid_certificate_is_refused_with_the_reason),
        cmocka_unit_test(close_does_not_wait_for_dns),
        cmocka_unit_test(simultaneous_dialling_leaves_one_link_and_no_event),
        cmocka_unit_test(three_nodes_form_a_mesh),
        cmocka_unit_test(cut_connection_resumes_without_loss_duplication_or_reordering),
        cmocka_unit_test(the_redial_of_a_dead_node_is_refused_and_reported),
        cmocka_unit_test(seed_is_redialled_until_it_is_up),
        cmocka_unit_test(a_dial_that_a_closing_listener_resets_counts_as_closed),
        cmocka_unit_test(a_dial_that_is_reset_just_after_it_has_connected_counts_as_closed),
        cmocka_unit_test(a_reset_takes_precedence_over_another_address_that_is_unreachable),
        cmocka_unit_test(garbage_closes_its_connection_and_changes_nothing_else),
        cmocka_unit_test(a_connection_that_is_reset_at_once_is_not_reported_as_insecure),
        cmocka_unit_test(half_open_connections_time_out_and_are_limited),
        cmocka_unit_test(allocation_failure_for_one_connection_does_not_block_the_next),
        cmocka_unit_test(descriptor_exhaustion_is_reported_and_accepting_resumes),
        cmocka_unit_test(a_wrong_secret_is_reported_once_on_both_sides),
        cmocka_unit_test(a_taken_port_is_address_in_use),
        cmocka_unit_test(a_transport_that_was_never_opened_closes_like_any_other),
        cmocka_unit_test(a_goodbye_comes_after_everything_sent_before_it),
        cmocka_unit_test(stop_sends_goodbye_to_all_peers_and_refuses_new_ones),
        cmocka_unit_test(a_session_that_one_side_ended_is_reset_on_the_other),
        cmocka_unit_test(only_a_newer_incarnation_replaces_the_current_one),
        cmocka_unit_test(link_to_self_or_to_an_unexpected_node_is_refused),
        cmocka_unit_test(a_full_session_refuses_until_there_is_room_again),
        cmocka_unit_test(the_largest_message_passes_and_a_small_one_overtakes_it),
        cmocka_unit_test(concurrent_senders_each_keep_their_order),
        cmocka_unit_test(drain_delivers_received_messages),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
