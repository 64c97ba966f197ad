/* test_up.c - `dozor up`: valid and invalid configs, and a real cluster whose nodes execute this test program. */
#include "command.h"

static int setup(void **state)
{
    *state = command_new(&cli_up);
    return 0;
}

static void usage_errors_are_reported(void **state)
{
    struct command *c = *state;
    expect_run(c, "", EXIT_USAGE);
    expect_text(c->captured.err, "missing config");
    expect_run(c, "a.lua b.lua", EXIT_USAGE);
    expect_text(c->captured.err, "unexpected argument 'b.lua'; usage: dozor up");
    expect_run(c, "--keep a.lua", EXIT_USAGE);
    expect_text(c->captured.err, "--keep is an option of a single node and requires --node NAME");
    expect_run(c, "--help", 0);
    expect_text(c->captured.out, "usage: dozor up");
}

static void invalid_config_starts_nothing(void **state)
{
    struct command *c = *state;
    expect_run(c, "~/nowhere.lua", EXIT_FAILED);
    expect_text(c->captured.err, "nowhere.lua: cannot read the file");
    files_write(&c->files, "up.lua", "return { nodes = { { id = 'a@127.0.0.1:1', skript = 'x' } } }");
    expect_run(c, "~/up.lua", EXIT_FAILED);
    expect_text(c->captured.err, "up.lua: invalid_config: ");
    expect_text(c->captured.err, "did you mean 'script'?");
    files_write(&c->files, "up.lua",
                "return { nodes = { { id = 'a@127.0.0.1:1', script = 'x' }, { id = 'b@127.0.0.1:2', script = "
                "'y' } } }");
    expect_run(c, "~/up.lua", EXIT_FAILED);
    expect_text(c->captured.err, "up.lua: nodes[1].script: ");
    expect_run(c, "--node b ~/up.lua", EXIT_FAILED);
    expect_text(c->captured.err, "up.lua: nodes[2].script: ");
    assert_null(strstr(c->captured.err, "nodes[1]"));
    files_write(&c->files, "up.lua", "error('boom') return {}");
    expect_run(c, "~/up.lua", EXIT_FAILED);
    expect_text(c->captured.err, "up.lua:1: boom");
    files_write(&c->files, "up.lua", "require('dozor').spawn 'worker'");
    expect_run(c, "~/up.lua", EXIT_FAILED);
    expect_text(c->captured.err,
                "up.lua: the file does not return a cluster config; use `dozor run` to run a script");
    files_write(&c->files, "up.lua", "return function() end");
    expect_run(c, "~/up.lua", EXIT_FAILED);
    assert_string_equal(c->captured.out, "");
}

static void a_cluster_runs_until_its_first_node_ends(void **state)
{
    struct command *c = *state;
    char config[1024];
    unsigned a = reserved_port(), b = reserved_port();
    snprintf(config, sizeof config,
             "return { host = { workers = 1, log_level = 'off' }, supervisors = { { name = 'sup', children = "
             "{ { id = 'c', behavior = 'cache', node_selector = 'random' } } } },\n"
             "  nodes = { { id = 'a@127.0.0.1:%u', script = 'first.lua', args = { '6' } }, { id = "
             "'b@127.0.0.1:%u' } } }",
             a, b);
    files_write(&c->files, "up.lua", config);
    files_write(&c->files, "first.lua",
                "local d = require 'dozor'\n"
                "io.stdout:setvbuf('line')\n"
                "while not d.global.whereis('sup') do d.receive(5) end\n"
                "print(#d.cluster.nodes() .. ' nodes, ' .. #d.supervisor.list() .. ' supervisor')\n"
                "d.shutdown(tonumber((...)))");
    expect_run(c, "--log-format=json ~/up.lua", 6);
    expect_text(c->captured.out, "[a] 2 nodes, 1 supervisor\n");
    expect_text(c->captured.err, "exited with code 6");
}

/* The launcher starts this program again for each node. */
int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(usage_errors_are_reported, setup, command_teardown),
        cmocka_unit_test_setup_teardown(invalid_config_starts_nothing, setup, command_teardown),
        cmocka_unit_test_setup_teardown(a_cluster_runs_until_its_first_node_ends, setup, command_teardown),
    };
    if (argc > 1 && strcmp(argv[1], cli_up.name) == 0)
        return cli_up.main(argc - 2, argv + 2);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
