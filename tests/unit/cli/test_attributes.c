/* test_attributes.c - the type of an attribute that is given on the command line. */
#include "../supervisor/machine/literal.h"

#include "base/alloc.h"
#include "cli/attributes.h"

static void only_booleans_and_shortest_numbers_are_not_strings(void **state)
{
    static const char *const texts[] = {"n=3",     "on=true", "x=-0.5", "v=1.10", "z=007",
                                        "q=\"3\"", "i=inf",   "e=",     "u=a=b"};
    struct term_copy attributes = {0};
    struct buf why;
    char printed[256];
    (void)state;
    buf_init(&why);
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++)
        assert_int_equal(attributes_set(&attributes, texts[i], &why), 0);
    assert_int_not_equal(attributes_set(&attributes, "=1", &why), 0);

    term_print(attributes.data, attributes.len, printed, sizeof printed);
    assert_string_equal(printed,
                        "{n = 3, on = true, x = -0.5, v = \"1.10\", z = \"007\", q = \"3\", i = \"inf\", "
                        "e = \"\", u = \"a=b\"}");
    mem_free(attributes.data);
    buf_fini(&why);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_booleans_and_shortest_numbers_are_not_strings),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
