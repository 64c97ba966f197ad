/* test_listener.c - accepting connections, and ending them. */
#include "server.h"

#include <poll.h>
#include <signal.h>

static void connections_end_with_their_listener(void **state)
{
    (void)state;
    struct world world = {0};
    struct test_options options = usual_options;
    int fds[10];
    char back[8];
    server_world(&world, 2);
    options.port = reserved_port();
    struct pid listener = server_start(&world, &options);
    for (int i = 0; i < 10; i++) {
        fds[i] = server_connect((int)options.port);
        assert_true(server_echoes(fds[i], "hello\n", 6));
    }
    proc_send_stop(&world.foreign, PID_NONE, listener, world.rt.reasons[REASON_SHUTDOWN], AN_HOUR_MS);
    for (int i = 0; i < 10; i++) {
        assert_int_equal(server_receive(fds[i], back, sizeof back, 0), 0);
        close(fds[i]);
    }
    assert_true(world_reaches(&world.done, 10));
    world_stop(&world);
}

static void worker_loss_reported_by_another_node_is_ignored(void **state)
{
    (void)state;
    struct world world = {0};
    struct test_options options = usual_options;
    struct build b = BUILD_EMPTY;
    struct pid pids[8];
    char back[2];
    options.max_connections = 1;
    server_world(&world, 1);
    options.port = reserved_port();
    struct pid listener = server_start(&world, &options);
    int fd = server_connect((int)options.port);
    assert_true(server_echoes(fd, "hello\n", 6));

    /* The notice lists every process, because the connection's pid is not known here. */
    for (uint32_t i = 0; i < 8; i++) {
        struct slot *slot = table_slot(&world.rt.table, i + 1);
        pids[i] = slot ? (struct pid){listener.node, i + 1, atomic_load(&slot->gen)} : PID_NONE;
    }
    build_array(&b, 2);
    build_cstring(&b, "worker_stuck");
    build_string(&b, (const char *)pids, sizeof pids);
    struct msg *m = msg_from_build_must(MSG_NOTICE, &b);
    m->operation = REQ_WORKER_LOST;
    m->flags |= MSG_WIRE;
    m->to = listener;
    proc_send_must(&world.foreign, m);

    /* A listener that had forgotten the first connection would accept a second one. */
    int second = server_connect((int)options.port);
    assert_int_equal(send(second, "2\n", 2, 0), 2);
    for (int i = 0; i < 20; i++)
        assert_true(server_echoes(fd, "1\n", 2));
    assert_int_equal(server_receive(second, back, 2, MSG_DONTWAIT), -1);
    close(fd);
    close(second);
    world_stop(&world);
}

static void connections_beyond_the_limit_wait_for_a_free_slot(void **state)
{
    (void)state;
    struct world world = {0};
    struct test_options options = usual_options;
    char back[2];
    options.max_connections = 1;
    server_world(&world, 1);
    options.port = reserved_port();
    server_start(&world, &options);
    int first = server_connect((int)options.port);
    assert_true(server_echoes(first, "1\n", 2));
    int second = server_connect((int)options.port);
    assert_int_equal(send(second, "2\n", 2, 0), 2);
    assert_int_equal(server_receive(second, back, 2, MSG_DONTWAIT), -1);
    close(first);
    assert_int_equal(server_receive(second, back, 2, MSG_WAITALL), 2);
    close(second);
    world_stop(&world);
}

/* Sends requests without reading the replies, until the kernel's buffers are full. */
static int connect_without_reading(int port)
{
    static const char line[] = "0123456789012345678901234567890123456789012345678901234567890\n";
    int fd = server_connect(port);
    struct pollfd room = {.fd = fd, .events = POLLOUT};
    while (poll(&room, 1, 200) > 0)
        (void)send(fd, line, sizeof line - 1, MSG_DONTWAIT);
    return fd;
}

static bool is_listening(int port)
{
    struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons((uint16_t)port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int one = 1, fd = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one), 0);
    bool taken = bind(fd, (struct sockaddr *)&address, sizeof address) != 0;
    close(fd);
    return taken;
}

static void late_listener_exit_does_not_affect_its_successor(void **state)
{
    (void)state;
    struct world world = {0};
    struct test_options options = usual_options;
    options.max_unsent_bytes = INT32_MAX;
    server_world(&world, 1);
    options.port = reserved_port();
    struct pid old = server_start(&world, &options);
    int slow = connect_without_reading((int)options.port);
    proc_send_stop(&world.foreign, PID_NONE, old, world.rt.reasons[REASON_SHUTDOWN], AN_HOUR_MS);
    wait_until(!is_listening((int)options.port)); /* the old listener still has replies to write */
    server_start(&world, &options);
    int fd = server_connect((int)options.port);
    assert_true(server_echoes(fd, "1\n", 2));
    close(slow);
    wait_until(!table_find(&world.rt.table, old));
    int next = server_connect((int)options.port);
    assert_true(server_echoes(next, "2\n", 2));
    close(fd);
    close(next);
    world_stop(&world);
}

static void a_host_stops_with_connections_open(void **state)
{
    (void)state;
    struct world world = {0};
    struct test_options options = usual_options;
    server_world(&world, 2);
    options.port = reserved_port();
    server_start(&world, &options);
    int a = server_connect((int)options.port), b = server_connect((int)options.port);
    assert_true(server_echoes(a, "1\n", 2) && server_echoes(b, "2\n", 2));
    world_stop(&world);
    close(a);
    close(b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(connections_end_with_their_listener),
        cmocka_unit_test(worker_loss_reported_by_another_node_is_ignored),
        cmocka_unit_test(connections_beyond_the_limit_wait_for_a_free_slot),
        cmocka_unit_test(late_listener_exit_does_not_affect_its_successor),
        cmocka_unit_test(a_host_stops_with_connections_open),
    };
    signal(SIGPIPE, SIG_IGN); /* as in a host */
    return cmocka_run_group_tests(tests, NULL, NULL);
}
