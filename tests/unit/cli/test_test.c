/* test_test.c - `dozor test`: which files it runs, on which clock, and its exit code. tests/integration/project.sh checks the
 * output for failures. */
#include "command.h"

#include <sys/wait.h>

static int setup(void **state)
{
    *state = command_new(&cli_test);
    return 0;
}

/* Runs the command in a child process, because a simulated run exits its process. */
static int run(struct command *c, const char *line)
{
    int status = 0;
    fflush(stdout);
    struct capture *captured = &c->captured;
    capture_begin(captured);
    pid_t pid = fork();
    if (pid == 0) {
        char words[512], *argv[4] = {NULL}, *save = NULL;
        int argc = 0;
        snprintf(words, sizeof words, "%s", line);
        for (char *word = strtok_r(words, " ", &save); word && argc < 4; word = strtok_r(NULL, " ", &save))
            argv[argc++] = word;
        _exit(chdir(c->files.dir) ? 99 : cli_test.main(argc, argv));
    }
    waitpid(pid, &status, 0);
    capture_end(captured);
    return WIFEXITED(status) ? WEXITSTATUS(status) : -1;
}

static void write_project(struct command *c)
{
    files_dir(&c->files, "tests");
    files_dir(&c->files, "behaviors");
    files_write(&c->files, "behaviors/echo.lua",
                "return { init = function() end, handle_call = function(msg) return msg end }");
    files_write(
        &c->files, "tests/echo.lua",
        "local dozor, test = require 'dozor', require 'dozor.test'\n"
        "test('an echo answers', function() test.equal(dozor.call(dozor.spawn 'echo', 'a'), 'a') end)\n");
    files_write(&c->files, "late_test.lua",
                "local dozor, test = require 'dozor', require 'dozor.test'\n"
                "test('an hour passes', function() dozor.sleep(3600000) end)\n");
}

static void the_tests_of_a_folder_are_found_and_run(void **state)
{
    struct command *c = *state;
    write_project(c);
    assert_int_equal(run(c, ""), 0);
    assert_string_equal(c->captured.out, "late_test.lua\n  ok   an hour passes\n"
                                         "tests/echo.lua\n  ok   an echo answers\n2 passed, 0 failed\n");
    assert_int_equal(run(c, "--filter echo ."), 0);
    expect_text(c->captured.out, "1 passed, 0 failed\n");
    assert_int_equal(run(c, "--real-time tests/echo.lua"), 0);
    expect_text(c->captured.out, "1 passed, 0 failed\n");
}

static void command_fails_if_it_finds_no_tests(void **state)
{
    struct command *c = *state;
    assert_int_equal(run(c, ""), 1);
    expect_text(c->captured.err, "no tests found (looked for tests/*.lua and *_test.lua)");
    write_project(c);
    assert_int_equal(run(c, "--filter nothing"), 1);
    expect_text(c->captured.out, "no test name contains 'nothing'");
    assert_int_equal(run(c, "missing.lua"), 1);
    expect_text(c->captured.err, "missing.lua: No such file or directory");
}

static void a_file_that_cannot_be_loaded_fails(void **state)
{
    struct command *c = *state;
    files_write(&c->files, "bad_test.lua", "local = 1");
    assert_int_equal(run(c, "bad_test.lua"), 1);
    expect_text(c->captured.out, "bad_test.lua:1: ");
    expect_text(c->captured.out, "0 passed, 1 failed");
    assert_int_equal(run(c, "--filter other"), 1);
    expect_text(c->captured.out, "bad_test.lua:1: ");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(the_tests_of_a_folder_are_found_and_run, setup, command_teardown),
        cmocka_unit_test_setup_teardown(command_fails_if_it_finds_no_tests, setup, command_teardown),
        cmocka_unit_test_setup_teardown(a_file_that_cannot_be_loaded_fails, setup, command_teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
