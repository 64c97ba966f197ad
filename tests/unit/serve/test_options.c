/* test_options.c - parsing a listener's options. */
#include "options.h"

#include <string.h>
#include "base/err.h"

static void options_are_read_and_shared(void **state)
{
    (void)state;
    struct serve_options *o = test_options_new(&usual_options);
    assert_int_equal(o->framing, FRAMING_LINES);
    assert_memory_equal(o->behavior.s, "echo", 4);
    assert_int_equal(o->args_len, 2);
    assert_int_equal(o->max_message_bytes, 1000);
    assert_int_equal(o->idle_timeout_ms, 60000);
    assert_true(o->write_timeout_ms == INT64_MAX); /* absent means no timeout */
    assert_ptr_equal(serve_options_ref(o), o);
    serve_options_unref(o);
    assert_int_equal(o->port, 0);
    serve_options_unref(o);
    serve_options_unref(NULL);
}

static void missing_or_out_of_range_options_are_rejected(void **state)
{
    (void)state;
    struct test_options wrong[] = {usual_options, usual_options, usual_options, usual_options};
    wrong[0].framing = "liens";
    wrong[1].port = 65536;
    wrong[2].max_connections = 0;
    wrong[3].max_pending = -1;
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        struct buf args;
        struct serve_options *o = NULL;
        test_options_build(&args, &wrong[i]);
        assert_int_equal(serve_options_new(&o, args.data, args.len), ERR_FORMAT);
        assert_null(o);
        buf_fini(&args);
    }
}

static void truncated_arguments_are_parsed_safely(void **state)
{
    (void)state;
    struct buf args;
    struct serve_options *o = NULL;
    test_options_build(&args, &usual_options);
    for (size_t len = 0; len < args.len; len++) {
        o = NULL;
        int err = serve_options_new(&o, args.data, len);
        assert_true(err == ERR_FORMAT || (err == 0 && o)); /* trailing options may be absent */
        serve_options_unref(o);
    }
    buf_fini(&args);
}

static void only_its_connections_stop_a_server_from_accepting(void **)
{
    struct headroom node = {
        .is_open = true, .limit = 1000 << 20, .used = 900 << 20, .outdated_ns = UINT64_MAX};
    struct serve_options o = {.refs = 100};
    assert_false(serve_must_not_accept(&o, &node) || serve_must_save_memory(&o, &node));

    node.socket_bytes = 100 << 20;
    assert_true(serve_must_save_memory(&o, &node) && serve_lacks_memory(&o, &node, 1));
    assert_false(serve_must_not_accept(&o, &node));

    /* With this many new connections, the kernel's buffers could consist entirely of their unread input. */
    o.refs = 1000;
    assert_true(serve_must_not_accept(&o, &node));
    o.read_from = 1000;
    assert_false(serve_must_not_accept(&o, &node));

    o.refs = o.read_from = 10000;
    assert_true(serve_must_not_accept(&o, &node));
    o.internal = true;
    assert_false(serve_must_not_accept(&o, &node));
}

static void a_half_empty_node_lets_any_number_of_clients_send(void **)
{
    struct headroom node = {
        .is_open = true, .limit = 1000 << 20, .used = 500 << 20, .outdated_ns = UINT64_MAX};
    struct serve_options o = {.refs = 10000, .receivers = 10000, .input = 150 << 20};
    assert_false(serve_must_save_memory(&o, &node) || serve_lacks_memory(&o, &node, 10000));

    node.used = 600 << 20;
    assert_true(serve_must_save_memory(&o, &node) && serve_lacks_memory(&o, &node, 10000));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_its_connections_stop_a_server_from_accepting),
        cmocka_unit_test(a_half_empty_node_lets_any_number_of_clients_send),
        cmocka_unit_test(options_are_read_and_shared),
        cmocka_unit_test(missing_or_out_of_range_options_are_rejected),
        cmocka_unit_test(truncated_arguments_are_parsed_safely),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
