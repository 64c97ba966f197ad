/* Renamed options: looking them up, and their warnings. */
#include "base/renamed.h"

#include <string.h>
#include "check.h"

static void only_a_whole_old_name_is_found(void **state)
{
    (void)state;
    assert_string_equal(renamed_find("--time=5", 6)->new_name, "--time-ms");
    assert_ptr_equal(renamed_find_new("--time-ms"), renamed_find("--time", 6));
    assert_null(renamed_find("--time", 5));
    assert_null(renamed_find("--time-ms", 9));
    assert_null(renamed_find_new("--time"));
}

static void each_entry_of_a_set_has_one_warning(void **state)
{
    char text[RENAMED_TEXT_MAX];
    uint32_t set = renamed_bit(renamed_find_new("--runs")) | renamed_bit(renamed_find_new("idle_timeout_ms"));
    (void)state;
    assert_non_null(
        strstr(renamed_pop_warning(&set, text), "idle_timeout has been renamed to idle_timeout_ms;"));
    assert_non_null(strstr(renamed_pop_warning(&set, text), "--seeds has been renamed to --runs;"));
    assert_int_equal(set, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_a_whole_old_name_is_found),
        cmocka_unit_test(each_entry_of_a_set_has_one_warning),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
