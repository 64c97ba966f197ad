/* test_network.c - the host's socket-based network. tests/unit/net tests the traffic itself. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <uv.h>
#include "base/err.h"
#include "host/network.h"

static uv_loop_t loop;
static struct env env;
static char why[200];

static const struct network *const over = &network_sockets;

static int setup(void **state)
{
    (void)state;
    env_system(&env);
    why[0] = 0;
    return uv_loop_init(&loop);
}

static int teardown(void **state)
{
    (void)state;
    uv_run(&loop, UV_RUN_DEFAULT);
    return uv_loop_close(&loop);
}

static struct transport_uv_config usual(void)
{
    static const struct transport_events events;
    static const struct log silent = {.level = LOG_OFF};
    return (struct transport_uv_config){.loop = &loop,
                                        .env = &env,
                                        .log = &silent,
                                        .events = &events,
                                        .listen_host = "127.0.0.1",
                                        .host_id = 1,
                                        .why = why,
                                        .why_size = sizeof why};
}

static void count(void *ctx)
{
    ++*(int *)ctx;
}

static void close_and_delete(void *transport)
{
    int closed = 0;
    over->close(transport, count, &closed);
    while (!closed)
        uv_run(&loop, UV_RUN_ONCE);
    assert_int_equal(closed, 1);
    over->delete (transport);
}

static int open_err;

static void on_open(void *ctx, int err, uint16_t port)
{
    *(uint16_t *)ctx = port;
    open_err = err;
}

/* The address is numeric, so the open succeeds or fails immediately. */
static int open_at(void *transport, uint16_t *port)
{
    open_err = 1;
    over->open(transport, on_open, port);
    assert_int_not_equal(open_err, 1);
    return open_err;
}

static void transport_listens_on_a_free_port_until_closed(void **state)
{
    (void)state;
    struct transport_uv_config config = usual();
    void *transport = NULL;
    uint16_t port = 0;
    char id[64];
    assert_int_equal(over->make(NULL, &transport, &config), OK);
    assert_int_equal(open_at(transport, &port), OK);
    assert_true(port > 0);
    snprintf(id, sizeof id, "a@127.0.0.1:%u", port);
    assert_int_equal(over->start(transport, id, 1), OK);
    assert_ptr_equal(over->base(transport), transport_uv_base(transport));
    assert_non_null(over->base(transport)->ops);
    close_and_delete(transport);
}

static void unopened_transport_can_be_deleted(void **state)
{
    (void)state;
    struct transport_uv_config config = usual();
    void *transport = NULL;
    assert_int_equal(over->make(NULL, &transport, &config), OK);
    over->delete (transport);
}

static void invalid_config_creates_no_transport(void **state)
{
    (void)state;
    struct transport_uv_config config = usual();
    void *transport = &config;
    config.tls_cert = config.tls_key = config.tls_ca = "/nowhere.pem";
    assert_int_equal(over->make(NULL, &transport, &config), ERR_CONFIG);
    assert_null(transport);
    assert_string_not_equal(why, "");
}

static void port_in_use_and_invalid_node_id_are_rejected(void **state)
{
    (void)state;
    struct transport_uv_config config = usual();
    void *first = NULL, *second = NULL;
    uint16_t port = 0;
    assert_int_equal(over->make(NULL, &first, &config), OK);
    assert_int_equal(open_at(first, &port), OK);
    config.listen_port = port;
    assert_int_equal(over->make(NULL, &second, &config), OK);
    assert_int_equal(open_at(second, &port), ERR_ADDRINUSE);
    assert_int_equal(over->start(first, "nobody", 1), ERR_NODEID);
    close_and_delete(second);
    close_and_delete(first);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(transport_listens_on_a_free_port_until_closed, setup, teardown),
        cmocka_unit_test_setup_teardown(unopened_transport_can_be_deleted, setup, teardown),
        cmocka_unit_test_setup_teardown(invalid_config_creates_no_transport, setup, teardown),
        cmocka_unit_test_setup_teardown(port_in_use_and_invalid_node_id_are_rejected, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
