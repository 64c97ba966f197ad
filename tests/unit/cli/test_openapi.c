/* test_openapi.c - the arguments of `dozor openapi`. tests/integration/openapi.sh checks its documents. */
#include "command.h"

static int setup(void **state)
{
    *state = command_new(&cli_openapi);
    return 0;
}

static void wrong_arguments_are_refused(void **state)
{
    struct command *c = *state;
    assert_int_equal(command_run(c, ""), EXIT_USAGE);
    assert_int_equal(command_run(c, "web main.lua more"), EXIT_USAGE);
    assert_int_equal(command_run(c, "web no_such_script.lua"), EXIT_FAILED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(wrong_arguments_are_refused, setup, command_teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
