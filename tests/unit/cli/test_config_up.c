/* test_config_up.c - valid and invalid configs for a local cluster. */
#include "../supervisor/machine/literal.h"

#include <stdio.h>
#include <string.h>

#include "base/err.h"
#include "host/config.h"

static struct up_settings up;
static struct field_error error;

static int read_up(const char *text)
{
    struct buf term = literal(text);
    int err = up_settings_read(&up, term.data, term.len, &error);
    buf_fini(&term);
    return err;
}

static void refuses(const char *text, int code, const char *field, const char *what)
{
    assert_int_equal(read_up(text), code);
    assert_string_equal(error.field, field);
    if (!strstr(error.message, what))
        fail_msg("'%s' is not in '%s'", what, error.message);
    up_settings_fini(&up);
}

static void full_config_gives_each_node_its_own_settings(void **state)
{
    (void)state;
    assert_int_equal(
        read_up(
            "{ behaviors = { \"b\" }, host = { workers = 2, log_format = \"json\" },"
            "  cluster = { heartbeat_interval_ms = 100, suspect_after_ms = 300, down_after_ms = 900 },"
            "  supervisors = { { children = {} } },"
            "  nodes = { { id = \"a@127.0.0.1:1001\", script = \"m.lua\", args = { \"1\", \"2\" } },"
            "            { id = \"b@127.0.0.1:1002\", attributes = { zone = \"eu\" }, behaviors = { \"c\" },"
            "              restart = true } } }"),
        0);
    assert_int_equal(up.node_count, 2);
    assert_string_equal(up.nodes[0].script, "m.lua");
    assert_int_equal(up.nodes[0].args.count, 2);
    assert_null(up.nodes[0].attributes.data);
    assert_false(up.nodes[0].restart);
    assert_null(up.nodes[1].script);
    assert_true(up.nodes[1].restart);
    assert_non_null(up.nodes[1].attributes.data);
    assert_string_equal(up.nodes[1].behaviors.items[0], "c");
    assert_int_equal(up.host.workers, 2);
    assert_true(up.host.log_format);
    assert_int_equal(up.cluster.down_after_ms, 900);
    assert_non_null(up.supervisors.data);
    up_settings_fini(&up);
    assert_int_equal(up.node_count, 0);
}

static void add_message(void *ctx, const struct field_error *problem)
{
    char *all = ctx;
    size_t len = strlen(all);
    snprintf(all + len, 1024 - len, "%s\n", problem->message);
}

static void check_reports_each_problem_once(void **state)
{
    char all[1024] = "";
    struct buf term =
        literal("{ colour = 1, cluster = { port = \"x\", seeds = { \"nowhere\" } }, host = { workers = -1 },"
                "  nodes = { { id = \"bad\" }, { skript = \"a.lua\" }, { id = \"b@127.0.0.1:1002\" } } }");
    (void)state;
    assert_int_equal(up_settings_check(&up, term.data, term.len, add_message, all), ERR_CONFIG);
    assert_string_equal(
        all,
        "unknown key 'colour'; the valid keys are cluster, behaviors, plugins, nodes, supervisors, "
        "shared_supervisors, host\n"
        "cluster.port: expected an integer from 0 to 65535, got \"x\"\n"
        "cluster.seeds[1]: 'nowhere' is not a valid node id (name@host:port): the format is name@host:port\n"
        "host.workers: expected an integer from 0 to 254, got -1\n"
        "nodes[1].id: 'bad' is not a valid node id (name@host:port): the format is name@host:port\n"
        "nodes[2]: unknown key 'skript'; did you mean 'script'?\n");
    assert_int_equal(up.node_count, 3);
    up_settings_fini(&up);
    all[0] = 0;
    assert_int_equal(up_settings_check(&up, (const uint8_t *)"\x80", 1, add_message, all), ERR_CONFIG);
    assert_non_null(strstr(all, "nodes is missing"));
    up_settings_fini(&up);
    buf_fini(&term);
}

static void config_without_nodes_is_rejected(void **state)
{
    (void)state;
    refuses("{}", ERR_CONFIG, "", "nodes is missing");
    refuses("{ nodes = {} }", ERR_CONFIG, "nodes", "1 to 64 nodes");
    refuses("{ nodes = { x = 1 } }", ERR_CONFIG, "nodes", "a list of 1 to 64 nodes");
    refuses("{ 1 }", ERR_CONFIG, "", "a table with named fields");
    refuses("nil", ERR_CONFIG, "", "the file returns nothing");
}

static void each_node_needs_a_unique_id_with_a_port(void **state)
{
    (void)state;
    refuses("{ nodes = { { script = \"m.lua\" } } }", ERR_CONFIG, "nodes[1]", "id is missing");
    refuses("{ nodes = { { id = \"nonsense\" } } }", ERR_NODEID, "nodes[1].id", "is not a valid node id");
    refuses("{ nodes = { { id = \"a@127.0.0.1:0\" } } }", ERR_NODEID, "nodes[1].id", "from 1 to 65535");
    refuses("{ nodes = { { id = \"a@127.0.0.1:9\" }, { id = \"a@127.0.0.1:9\" } } }", ERR_CONFIG, "nodes[2]",
            "already used by nodes[1]");
    refuses("{ nodes = { { id = \"a@127.0.0.1:9\" }, { id = \"b@127.0.0.1:9\" } } }", ERR_CONFIG, "nodes[2]",
            "the address of 'b@127.0.0.1:9' is already used by nodes[1]");
}

static void unknown_keys_are_reported_with_their_path(void **state)
{
    (void)state;
    refuses("{ node = {} }", ERR_CONFIG, "node", "did you mean 'nodes'?");
    refuses("{ nodes = { { id = \"a@127.0.0.1:9\", scirpt = \"m\" } } }", ERR_CONFIG, "nodes[1].scirpt",
            "did you mean 'script'?");
    refuses("{ host = { worker = 1 } }", ERR_CONFIG, "host.worker", "did you mean 'workers'?");
    refuses("{ cluster = { seed = {} } }", ERR_CONFIG, "cluster.seed", "did you mean 'seeds'?");
}

static void wrong_types_are_reported_with_their_path(void **state)
{
    (void)state;
    refuses("{ nodes = { { id = \"a@127.0.0.1:9\", restart = \"yes\" } } }", ERR_CONFIG, "nodes[1].restart",
            "true or false");
    refuses("{ nodes = { { id = \"a@127.0.0.1:9\", attributes = { 1 } } } }", ERR_CONFIG,
            "nodes[1].attributes", "named fields");
    refuses("{ nodes = { { id = \"a@127.0.0.1:9\", args = { 1 } } } }", ERR_CONFIG, "nodes[1].args[1]",
            "a string");
    refuses("{ supervisors = { x = 1 } }", ERR_CONFIG, "supervisors", "a list of supervisor specs");
    refuses("{ host = { workers = -1 } }", ERR_CONFIG, "host.workers", "an integer");
}

static void host_of_a_node_and_secret_file_are_validated(void **state)
{
    (void)state;
    refuses("{ nodes = { { id = \"a@127.0.0.1:9\", host = { worker = 1 } } } }", ERR_CONFIG,
            "nodes[1].host.worker", "did you mean 'workers'?");
    refuses("{ cluster = { secret = \"s\", secret_file = \"f\" } }", ERR_CONFIG, "cluster", "set only one");
}

static void at_most_sixty_four_nodes_are_launched(void **state)
{
    char text[8192];
    (void)state;
    for (int count = 64; count <= 65; count++) {
        size_t at = (size_t)snprintf(text, sizeof text, "{ nodes = {");
        for (int i = 0; i < count; i++)
            at +=
                (size_t)snprintf(text + at, sizeof text - at, "{ id = \"n%d@127.0.0.1:%d\" },", i, 1000 + i);
        snprintf(text + at, sizeof text - at, "} }");
        assert_int_equal(read_up(text), count == 64 ? 0 : ERR_CONFIG);
        up_settings_fini(&up);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(full_config_gives_each_node_its_own_settings),
        cmocka_unit_test(check_reports_each_problem_once),
        cmocka_unit_test(config_without_nodes_is_rejected),
        cmocka_unit_test(each_node_needs_a_unique_id_with_a_port),
        cmocka_unit_test(unknown_keys_are_reported_with_their_path),
        cmocka_unit_test(wrong_types_are_reported_with_their_path),
        cmocka_unit_test(host_of_a_node_and_secret_file_are_validated),
        cmocka_unit_test(at_most_sixty_four_nodes_are_launched),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
