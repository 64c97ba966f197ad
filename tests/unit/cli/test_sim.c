/* test_sim.c - valid and invalid uses of `dozor sim`. Each run executes this test program as a child process. */
#include "command.h"

static int setup(void **state)
{
    *state = command_new(&cli_sim);
    return 0;
}

static void usage_errors_are_reported(void **state)
{
    struct command *c = *state;
    expect_run(c, "", EXIT_USAGE);
    expect_text(c->captured.err, "missing config or script");
    expect_run(c, "a.lua b.lua", EXIT_USAGE);
    expect_text(c->captured.err, "unexpected argument 'b.lua'; usage: dozor sim");
    expect_run(c, "--replay a.lua", EXIT_USAGE);
    expect_text(c->captured.err, "--replay requires --seed");
    expect_run(c, "--trace a.lua", EXIT_USAGE);
    expect_text(c->captured.err, "--trace requires --seed");
    expect_run(c, "--node 1 a.lua", EXIT_USAGE);
    expect_text(c->captured.err, "unknown option --node");
    expect_run(c, "--help", 0);
    expect_text(c->captured.out, "usage: dozor sim");
    assert_null(strstr(c->captured.out, "--one"));
}

static void numeric_options_are_range_checked(void **state)
{
    struct command *c = *state;
    static const struct {
        const char *line, *why;
    } wrong[] = {
        {"--runs 0 a.lua", "expected a number from 1 to 4294967295, got '0'"},
        {"--seed -1 a.lua", "expected a number from 0 to 18446744073709551615, got '-1'"},
        {"--first 1x a.lua", "got '1x'"},
        {"--first 18446744073709551616 a.lua", "expected a number"},
        {"--time-ms 86400001 a.lua", "from 1 to 86400000, got '86400001'"},
        {"--nodes 9 a.lua", "from 1 to 8, got '9'"},
        {"--jobs 65 a.lua", "from 1 to 64, got '65'"},
        {"--faults cut,crush a.lua",
         "unknown fault 'crush'; expected cut, stall, partition, freeze, crash, slow, power, "
         "store, tangle, stop, drift, hang or none"},
        {"--behaviors ~/nowhere a.lua", "/nowhere is not a directory"},
    };
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        expect_run(c, wrong[i].line, EXIT_USAGE);
        expect_text(c->captured.err, wrong[i].why);
        assert_string_equal(c->captured.out, "");
    }
}

static void file_that_is_not_a_cluster_config_is_rejected(void **state)
{
    struct command *c = *state;
    expect_run(c, "~/nowhere.lua", EXIT_FAILED);
    expect_text(c->captured.err, "nowhere.lua: No such file or directory");
    files_write(&c->files, "main.lua", "return function() end");
    expect_run(c, "~/main.lua", EXIT_FAILED);
    expect_text(
        c->captured.err,
        "main.lua: the file does not return a cluster config; use --nodes N to run a script on N nodes");
    files_write(&c->files, "main.lua", "return { nodes = {} }");
    expect_run(c, "~/main.lua", EXIT_FAILED);
    expect_text(c->captured.err, "main.lua: invalid_config: ");
    files_write(&c->files, "main.lua", "error('boom') return {}");
    expect_run(c, "~/main.lua", EXIT_FAILED);
    expect_text(c->captured.err, "main.lua:1: boom");
    files_write(&c->files, "main.lua",
                "local n = {} for i = 1, 9 do n[i] = { id = 'n' .. i .. '@127.0.0.1:' .. 4600 + i } end "
                "return { nodes = n }");
    expect_run(c, "~/main.lua", EXIT_FAILED);
    expect_text(c->captured.err, "cannot simulate more than 8 nodes");
}

static void single_seed_replays_identically(void **state)
{
    struct command *c = *state;
    files_write(&c->files, "main.lua", "local d = require 'dozor' d.sim.note('seed ' .. d.sim.seed())");
    expect_run(c, "--seed 7 --time-ms 1000 --nodes 2 --replay ~/main.lua", 0);
    expect_text(c->captured.out, "seed 7: ok, hash ");
    expect_run(c, "--first 18446744073709551614 --runs 2 --time-ms 1000 --nodes 1 ~/main.lua", 0);
    expect_text(c->captured.out, "2 seeds, 0 failed");
    expect_run(c, "--seed 7 --time-ms 1000 --nodes 1 --trace ~/main.lua", 0);
    expect_text(c->captured.out, "n1@127.0.0.1:4001: seed 7");
}

static void a_cluster_finds_its_scripts_and_behaviours_beside_it(void **state)
{
    struct command *c = *state;
    files_write(&c->files, "up.lua",
                "return { nodes = { { id = 'a@127.0.0.1:4601', script = 'first.lua' } } }");
    files_write(&c->files, "first.lua",
                "local d = require 'dozor' assert(d.spawn('mine')) d.sim.note('spawned')");
    files_dir(&c->files, "behaviors");
    files_write(&c->files, "behaviors/mine.lua", "return { init = function() return 1 end }");
    expect_run(c, "--seed 1 --time-ms 1000 --trace ~/up.lua", 0);
    expect_text(c->captured.out, "a@127.0.0.1:4601: spawned");
}

static void multiple_seeds_are_counted_and_failures_reported(void **state)
{
    struct command *c = *state;
    files_write(&c->files, "main.lua",
                "local d = require 'dozor' d.sim.check('not six', function() return d.sim.seed() ~= 6, 'it "
                "is six' end)");
    expect_run(c, "--runs 3 --first 5 --jobs 2 --time-ms 1000 --faults none --nodes 1 ~/main.lua",
               EXIT_FAILED);
    expect_text(c->captured.out, "seed 6 at ");
    expect_text(c->captured.out, "n1@127.0.0.1:4001: not six: it is six\n");
    expect_text(c->captured.out,
                "  replay: dozor sim --seed 6 --trace --time-ms 1000 --faults none --nodes 1 ");
    expect_text(c->captured.out, "3 seeds, 1 failed; ");
    expect_run(c, "--runs 30 --first 5 --jobs 1 --stop --time-ms 1000 --faults none --nodes 1 ~/main.lua",
               EXIT_FAILED);
    expect_text(c->captured.out, "2 seeds, 1 failed; ");
    expect_run(c, "--runs 1 --first 5 --time-ms 1000 --faults cut,slow --nodes 1 ~/main.lua", 0);
    expect_text(c->captured.out, "1 seeds, 0 failed; ");
}

static void aborted_run_counts_as_failed(void **state)
{
    struct command *c = *state;
    files_write(&c->files, "main.lua",
                "local ffi = require 'ffi' ffi.cdef 'void _exit(int code);' ffi.C._exit(0)");
    expect_run(c, "--seed 3 --time-ms 1000 --faults none --nodes 1 ~/main.lua", EXIT_FAILED);
    expect_text(c->captured.out, "seed 3: FAILED");
}

/* Each run starts this program again. */
int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(usage_errors_are_reported, setup, command_teardown),
        cmocka_unit_test_setup_teardown(numeric_options_are_range_checked, setup, command_teardown),
        cmocka_unit_test_setup_teardown(file_that_is_not_a_cluster_config_is_rejected, setup,
                                        command_teardown),
        cmocka_unit_test_setup_teardown(single_seed_replays_identically, setup, command_teardown),
        cmocka_unit_test_setup_teardown(a_cluster_finds_its_scripts_and_behaviours_beside_it, setup,
                                        command_teardown),
        cmocka_unit_test_setup_teardown(multiple_seeds_are_counted_and_failures_reported, setup,
                                        command_teardown),
        cmocka_unit_test_setup_teardown(aborted_run_counts_as_failed, setup, command_teardown),
    };
    if (argc > 1 && strcmp(argv[1], cli_sim.name) == 0)
        return cli_sim.main(argc - 2, argv + 2);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
