/* test_check_config.c - the child process that checks a config's supervisors. integration/check.sh has the names. */
#include "command.h"

static int setup(void **state)
{
    *state = command_new(&cli_check);
    return 0;
}

static void check_spec_file(struct command *c, const char *spec, int code)
{
    files_write(&c->files, "top.lua", spec);
    files_write(&c->files, "cluster.lua",
                "return { nodes = { { id = 'a@127.0.0.1:1' } }, behaviors = { '.' }, shared_supervisors = { "
                "'top' } }");
    expect_run(c, "~/cluster.lua", code);
}

static void a_spec_is_validated_for_its_kind_of_supervisor(void **state)
{
    struct command *c = *state;
    check_spec_file(
        c, "return { name = 't', strategy = 'one_for_all', node_selector = 'local', children = {} }", 0);
    check_spec_file(c, "return { name = 't', node_selector = 'local', children = {} }", EXIT_FAILED);
    expect_text(c->captured.err, "top.lua): invalid_spec: node_selector: ");
}

static void a_file_cannot_change_the_process_of_the_command(void **state)
{
    struct command *c = *state;
    check_spec_file(c,
                    "local ffi = require 'ffi' ffi.cdef 'int setenv(const char *, const char *, int);'"
                    "assert(ffi.C.setenv('SET_BY_SPEC', '1', 1) == 0) return { name = 't', children = {} }",
                    0);
    assert_null(getenv("SET_BY_SPEC"));
}

static void a_file_that_ends_the_check_fails_it(void **state)
{
    struct command *c = *state;
    check_spec_file(c, "os.exit(0)", EXIT_FAILED);
    expect_text(c->captured.err, "top.lua:1: os.exit was called");
    check_spec_file(c, "local ffi = require 'ffi' ffi.cdef 'int raise(int);' ffi.C.raise(9)", EXIT_FAILED);
    expect_text(c->captured.err, "a plug-in or a file has crashed the check");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_spec_is_validated_for_its_kind_of_supervisor, setup,
                                        command_teardown),
        cmocka_unit_test_setup_teardown(a_file_cannot_change_the_process_of_the_command, setup,
                                        command_teardown),
        cmocka_unit_test_setup_teardown(a_file_that_ends_the_check_fails_it, setup, command_teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
