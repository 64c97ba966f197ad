/* test_connection.c - the messages, replies and closing of one connection. See tests/spec/tcp_server_spec.lua for more. */
#include "server.h"

static void requests_beyond_the_limit_wait_and_all_are_answered_in_order(void **state)
{
    (void)state;
    struct world world = {0};
    struct test_options options = usual_options; /* four at once */
    char text[4001];
    for (unsigned i = 0; i < 400; i++)
        snprintf(text + 10 * i, 11, "%09u\n", i % 1000);
    server_world(&world, 2);
    options.port = reserved_port();
    server_start(&world, &options);
    int fd = server_connect((int)options.port);
    assert_true(server_echoes(fd, text, sizeof text - 1));
    close(fd);
    assert_true(world_reaches(&world.done, 1));
    world_stop(&world);
}

static void half_closed_client_gets_its_replies_before_the_close(void **state)
{
    (void)state;
    struct world world = {0};
    struct test_options options = usual_options;
    char back[64];
    server_world(&world, 1);
    options.port = reserved_port();
    server_start(&world, &options);
    int fd = server_connect((int)options.port);
    assert_int_equal(send(fd, "one\ntwo\nhalf", 12, 0), 12);
    shutdown(fd, SHUT_WR);
    assert_int_equal(server_receive(fd, back, 8, MSG_WAITALL), 8);
    assert_memory_equal(back, "one\ntwo\n", 8);
    assert_int_equal(server_receive(fd, back, sizeof back, 0), 0);
    close(fd);
    assert_true(world_reaches(&world.done, 1));
    world_stop(&world);
}

static void a_message_that_is_too_long_ends_its_connection_only(void **state)
{
    (void)state;
    struct world world = {0};
    struct test_options options = usual_options;
    char text[1100], back[8];
    memset(text, 'x', sizeof text);
    server_world(&world, 1);
    options.port = reserved_port();
    server_start(&world, &options);
    int good = server_connect((int)options.port), bad = server_connect((int)options.port);
    assert_int_equal(send(bad, text, sizeof text, 0), sizeof text);
    assert_int_equal(server_receive(bad, back, sizeof back, 0), 0);
    assert_true(server_echoes(good, "still here\n", 11));
    close(bad);
    close(good);
    world_stop(&world);
}

/* --- a slow client of a stopping server, on a clock that the test advances --- */

#define REPLY_BYTES 32768 /* fits into the server's socket */
#define PIECE_BYTES 8192  /* does not fit into the client's socket */

struct slow_scene {
    struct world world;
    int client;
    int bystander; /* a client of another server on the same worker */
};

static _Atomic uint64_t manual_ns;

/* Each reading takes 1 us, or an idle worker would never stop spinning. */
static uint64_t read_manual_clock(void *ctx)
{
    (void)ctx;
    return atomic_fetch_add(&manual_ns, 1000);
}

/* Returns when the worker has run for several rounds, and so has handled its input and its due timers. */
static void settle(struct slow_scene *s)
{
    for (int i = 0; i < 5; i++)
        assert_true(server_echoes(s->bystander, "1\n", 2));
}

static void pass_grace_period(struct slow_scene *s)
{
    settle(s);
    atomic_fetch_add(&manual_ns, UINT64_C(1100000000));
    settle(s);
}

static int connect_with_small_buffer(int port)
{
    struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons((uint16_t)port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &(int){2048}, sizeof(int)), 0);
    wait_until(connect(fd, (struct sockaddr *)&address, sizeof address) == 0);
    time_limit_reads(fd);
    return fd;
}

/* Stops a server whose reply to `client` is in the kernel. */
static void stop_during_reply(struct slow_scene *s)
{
    static char line[REPLY_BYTES];
    struct test_options options = usual_options;
    options.max_message_bytes = REPLY_BYTES;
    server_world_init(&s->world, 1);
    atomic_store(&manual_ns, env_now_ns(&s->world.env));
    s->world.env.now_ns = read_manual_clock;
    assert_int_equal(sched_start(&s->world.sched), 0);

    options.port = reserved_port();
    server_start(&s->world, &options);
    s->bystander = server_connect((int)options.port);
    options.port = reserved_port();
    struct pid listener = server_start(&s->world, &options);
    s->client = connect_with_small_buffer((int)options.port);

    memset(line, 'x', sizeof line);
    line[sizeof line - 1] = '\n';
    assert_int_equal(send(s->client, line, sizeof line, 0), sizeof line);
    assert_int_equal(server_receive(s->client, line, 1, MSG_PEEK), 1);

    proc_send_stop(&s->world.foreign, PID_NONE, listener, s->world.rt.reasons[REASON_SHUTDOWN], AN_HOUR_MS);
    settle(s);
}

static void read_piece(struct slow_scene *s)
{
    char piece[PIECE_BYTES];
    assert_int_equal(server_receive(s->client, piece, sizeof piece, MSG_WAITALL), sizeof piece);
}

static void send_heartbeat(struct slow_scene *s)
{
    assert_int_equal(send(s->client, "beat\n", 5, MSG_NOSIGNAL), 5);
}

static void slow_scene_fini(struct slow_scene *s)
{
    close(s->client);
    close(s->bystander);
    world_stop(&s->world);
}

static void stop_waits_for_a_client_that_reads_and_sends_heartbeats(void **state)
{
    (void)state;
    struct slow_scene s = {0};
    stop_during_reply(&s);

    for (int left = REPLY_BYTES; left > 0; left -= PIECE_BYTES) {
        assert_int_equal(atomic_load(&s.world.done), 0);
        send_heartbeat(&s);
        read_piece(&s);
        pass_grace_period(&s);
    }
    slow_scene_fini(&s);
}

static void stop_does_not_wait_for_a_client_that_only_sends(void **state)
{
    (void)state;
    struct slow_scene s = {0};
    stop_during_reply(&s);

    /* The client's kernel may acknowledge its first bytes during the first period. */
    send_heartbeat(&s);
    for (int i = 0; i < 3; i++)
        pass_grace_period(&s);
    assert_true(world_reaches(&s.world.done, 1));
    slow_scene_fini(&s);
}

static void stop_leaves_the_reply_of_a_silent_client_to_the_kernel(void **state)
{
    (void)state;
    struct slow_scene s = {0};
    stop_during_reply(&s);

    read_piece(&s);
    pass_grace_period(&s);
    assert_true(world_reaches(&s.world.done, 1));

    for (int left = REPLY_BYTES - PIECE_BYTES; left > 0; left -= PIECE_BYTES)
        read_piece(&s);
    slow_scene_fini(&s);
}

/* --- a node that is short of memory --- */

/* Connects to a server on a node of 4 MiB, which is short of memory above 3136 KiB, and full at 3584 KiB. */
static int connect_to_small_node(struct world *world, uint64_t used_kb, uint64_t socket_kb)
{
    struct test_options options = usual_options;
    struct headroom *node = &world->sched.headroom;
    options.port = reserved_port();
    options.max_message_bytes = 10000;
    server_world_init(world, 1);
    node->outdated_ns = UINT64_MAX;
    node->limit = 4 << 20;
    node->used = used_kb << 10;
    node->socket_bytes = socket_kb << 10;

    assert_int_equal(sched_start(&world->sched), 0);
    server_start(world, &options);
    return server_connect((int)options.port);
}

static void a_long_message_is_refused_if_its_receive_window_does_not_fit(void **)
{
    struct world world = {};
    char text[5000];
    memset(text, 'x', sizeof text);
    int fd = connect_to_small_node(&world, 3500, 0);
    assert_true(server_echoes(fd, "short\n", 6));

    assert_int_equal(send(fd, text, sizeof text, 0), sizeof text);
    assert_int_equal(server_receive(fd, text, sizeof text, 0), 0);
    close(fd);
    world_stop(&world);
}

static void a_pipeline_that_waits_in_the_kernel_is_refused(void **)
{
    struct world world = {};
    char text[10000];
    for (size_t i = 0; i < sizeof text; i++)
        text[i] = i % 10 == 9 ? '\n' : 'x';
    int fd = connect_to_small_node(&world, 3000, 0);
    assert_true(server_echoes(fd, "short\n", 6));

    world.sched.headroom.used = 3500 << 10;
    world.sched.headroom.socket_bytes = 1 << 20;
    assert_int_equal(send(fd, text, sizeof text, 0), sizeof text);
    assert_in_range(server_receive(fd, text, sizeof text, MSG_WAITALL), 10, SHORT_READ_BYTES);
    close(fd);
    world_stop(&world);
}

/* Returns 1 if the size of the server's buffer for this client is fixed, else 0, or -1 if the kernel cannot tell. */
static int is_buffer_fixed(int client)
{
    struct sockaddr_in own, peer;
    assert_int_equal(getsockname(client, (struct sockaddr *)&own, &(socklen_t){sizeof own}), 0);

    int fd = 0, locks;
    while (getpeername(fd, (struct sockaddr *)&peer, &(socklen_t){sizeof peer}) ||
           memcmp(&peer, &own, sizeof own))
        assert_true(++fd < 1024);
    return getsockopt(fd, SOL_SOCKET, SO_BUF_LOCK, &locks, &(socklen_t){sizeof locks}) ? -1 : locks != 0;
}

static void a_socket_has_a_small_buffer_only_during_the_shortage(void **)
{
    struct world world = {};
    int fd = connect_to_small_node(&world, 3200, 1024);
    assert_true(server_echoes(fd, "short\n", 6));
    assert_int_not_equal(is_buffer_fixed(fd), 0);

    world.sched.headroom.used = 0;
    assert_true(server_echoes(fd, "short\n", 6));
    assert_int_not_equal(is_buffer_fixed(fd), 1);
    close(fd);
    world_stop(&world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(requests_beyond_the_limit_wait_and_all_are_answered_in_order),
        cmocka_unit_test(half_closed_client_gets_its_replies_before_the_close),
        cmocka_unit_test(a_message_that_is_too_long_ends_its_connection_only),
        cmocka_unit_test(stop_waits_for_a_client_that_reads_and_sends_heartbeats),
        cmocka_unit_test(stop_does_not_wait_for_a_client_that_only_sends),
        cmocka_unit_test(stop_leaves_the_reply_of_a_silent_client_to_the_kernel),
        cmocka_unit_test(a_long_message_is_refused_if_its_receive_window_does_not_fit),
        cmocka_unit_test(a_pipeline_that_waits_in_the_kernel_is_refused),
        cmocka_unit_test(a_socket_has_a_small_buffer_only_during_the_shortage),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
