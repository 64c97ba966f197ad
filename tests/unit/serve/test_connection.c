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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(requests_beyond_the_limit_wait_and_all_are_answered_in_order),
        cmocka_unit_test(half_closed_client_gets_its_replies_before_the_close),
        cmocka_unit_test(a_message_that_is_too_long_ends_its_connection_only),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
