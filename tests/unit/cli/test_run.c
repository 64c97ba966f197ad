/* test_run.c - `dozor run`: options, exit codes, signals, joining a cluster, and the launcher's pipe. */
#include "command.h"

#include <sys/wait.h>
#include "term/build.h"

static int setup(void **state)
{
    *state = command_new(&cli_run);
    return 0;
}

static void script(struct command *c, const char *text)
{
    files_write(&c->files, "main.lua", text);
}

static void script_receives_its_arguments_and_sets_the_exit_code(void **state)
{
    struct command *c = *state;
    script(c, "io.stdout:setvbuf('no') print(select('#', ...), arg[1], arg[2])");
    expect_run(c, "~/main.lua one --two", 0);
    expect_text(c->captured.out, "2\tone\t--two\n");
    script(c, "require('dozor').shutdown(7)");
    expect_run(c, "~/main.lua", 7);
    script(c, "error('boom')");
    expect_run(c, "-- ~/main.lua", 1);
    expect_text(c->captured.err, "boom");
}

static void omitted_or_missing_script_is_an_error(void **state)
{
    struct command *c = *state;
    expect_run(c, "", EXIT_USAGE);
    expect_text(c->captured.err, "missing script");
    expect_run(c, "~/nowhere.lua", EXIT_FAILED);
    expect_text(c->captured.err, "nowhere.lua: No such file or directory");
    expect_run(c, "--help", 0);
    expect_text(c->captured.out, "usage: dozor run");
    assert_null(strstr(c->captured.out, "--watcher-fd"));
}

static void invalid_options_are_named_in_the_error(void **state)
{
    struct command *c = *state;
    script(c, "");
    expect_run(c, "--node a@b@c ~/main.lua", EXIT_USAGE);
    expect_text(c->captured.err, "--node: 'a@b@c'");
    expect_text(c->captured.err, "is not a valid node id");
    static const char *const listen[] = {"nonsense", ":80", "h:", "h:x", "h:70000", "h:-1"};
    for (size_t i = 0; i < sizeof listen / sizeof listen[0]; i++) {
        char line[128];
        snprintf(line, sizeof line, "--listen %s ~/main.lua", listen[i]);
        expect_run(c, line, EXIT_USAGE);
        expect_text(c->captured.err, "expected HOST:PORT, got");
    }
    expect_run(c, "--seeds a@127.0.0.1:1,b ~/main.lua", EXIT_USAGE);
    expect_text(c->captured.err, "'b' is not a valid node id");
    expect_run(c, "--seeds a@127.0.0.1:1 ~/main.lua", EXIT_USAGE); /* must not be silently ignored */
    expect_text(c->captured.err, "--seeds is a cluster option and requires --node");
    expect_run(c, "--behaviors ~/main.lua ~/main.lua", EXIT_USAGE);
    expect_text(c->captured.err, "is not a directory");
    expect_run(c, "--plugin ~/no.so ~/main.lua", EXIT_FAILED);
    expect_text(c->captured.err, "no.so");
}

static void unusable_secret_file_is_reported_with_the_reason(void **state)
{
    struct command *c = *state;
    char large[5001];
    script(c, "");
    expect_run(c, "--secret-file ~/none ~/main.lua", EXIT_USAGE);
    expect_text(c->captured.err, "none: No such file or directory");
    expect_run(c, "--secret-file ~ ~/main.lua", EXIT_USAGE);
    expect_text(c->captured.err, "Is a directory");
    files_write(&c->files, "empty", "\n");
    expect_run(c, "--secret-file ~/empty ~/main.lua", EXIT_USAGE);
    expect_text(c->captured.err, "empty: the file is empty");
    memset(large, 's', sizeof large);
    large[sizeof large - 1] = 0;
    files_write(&c->files, "large", large);
    expect_run(c, "--secret-file ~/large ~/main.lua", EXIT_USAGE);
    expect_text(c->captured.err, "large: the secret is longer than 4096 bytes");
    int fd = open(files_path(&c->files, "zero"), O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    assert_int_equal(write(fd, "a\0b", 3), 3);
    close(fd);
    expect_run(c, "--secret-file ~/zero ~/main.lua", EXIT_USAGE);
    expect_text(c->captured.err, "zero: the file contains a NUL byte");
}

static void non_loopback_address_requires_a_secret(void **state)
{
    struct command *c = *state;
    script(c, "print('never')");
    expect_run(c, "--log-level off --node a@127.0.0.1:1001 --listen 0.0.0.0:0 ~/main.lua", EXIT_FAILED);
    expect_text(c->captured.err, "invalid_config: ");
    expect_text(c->captured.err, "requires a secret");
    assert_string_equal(c->captured.out, "");
    files_write(&c->files, "short", "only a few bytes\n");
    expect_run(c,
               "--log-level off --node a@127.0.0.1:1001 --listen 0.0.0.0:0 --secret-file ~/short ~/main.lua",
               EXIT_FAILED);
    expect_text(c->captured.err, "at least 32");
    files_write(&c->files, "long", "0123456789012345678901234567890123456789\n");
    script(c, "require('dozor').shutdown(0)");
    expect_run(
        c, "--log-level off --node a@127.0.0.1:1001 --listen 0.0.0.0:0 --secret-file ~/long ~/main.lua", 0);
}

static void node_joins_the_cluster_before_the_script_runs(void **state)
{
    struct command *c = *state;
    char line[128], said[64];
    unsigned port = reserved_port();
    script(c, "local d = require 'dozor' io.stdout:setvbuf('no') print(d.node(), d.cluster.status()) "
              "d.shutdown(0)");
    snprintf(line, sizeof line, "--log-level off --node me@127.0.0.1:%u ~/main.lua", port);
    expect_run(c, line, 0);
    snprintf(said, sizeof said, "me@127.0.0.1:%u\trunning\n", port);
    assert_string_equal(c->captured.out, said);
}

static void behaviours_beside_the_script_and_in_given_directories_are_found(void **state)
{
    struct command *c = *state;
    files_dir(&c->files, "behaviors");
    files_dir(&c->files, "more");
    files_write(&c->files, "behaviors/beside.lua",
                "return { init = function() end, handle_call = function() return 'beside' end }");
    files_write(&c->files, "more/given.lua",
                "return { init = function() end, handle_call = function() return 'given' end }");
    script(
        c,
        "local d = require 'dozor' io.stdout:setvbuf('no')\n"
        "for _, name in ipairs { 'beside', 'given' } do print(d.call(d.spawn(name), 1)) end d.shutdown(0)");
    expect_run(c, "--behaviors ~/more ~/main.lua", 0);
    assert_string_equal(c->captured.out, "beside\ngiven\n");
}

static void signal_runs_the_hooks_and_exits_with_zero(void **state)
{
    static const char text[] = "local d = require 'dozor' io.stdout:setvbuf('no')\n"
                               "d.on_shutdown(function() print('hook') end)\n"
                               "d.uv.kill(d.uv.os_getpid(), '%s')\n"
                               "d.sleep('infinity')";
    static const char *const signals[] = {"sigterm", "sigint"};
    struct command *c = *state;
    for (size_t i = 0; i < 2; i++) {
        char all[512];
        snprintf(all, sizeof all, text, signals[i]);
        script(c, all);
        expect_run(c, "~/main.lua", 0);
        assert_string_equal(c->captured.out, "hook\n");
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, command_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(script_receives_its_arguments_and_sets_the_exit_code),
        TEST(omitted_or_missing_script_is_an_error),
        TEST(invalid_options_are_named_in_the_error),
        TEST(unusable_secret_file_is_reported_with_the_reason),
        TEST(non_loopback_address_requires_a_secret),
        TEST(node_joins_the_cluster_before_the_script_runs),
        TEST(behaviours_beside_the_script_and_in_given_directories_are_found),
        TEST(signal_runs_the_hooks_and_exits_with_zero),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
