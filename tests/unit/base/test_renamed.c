/* Renamed options: looking them up, and their warnings. */
#include "base/renamed.h"

#include <string.h>
#include "check.h"

static void only_a_whole_old_name_is_found(void **state)
{
    (void)state;
    assert_string_equal(renamed_find("ensured", 6)->new_name, "shared_supervisors");
    assert_ptr_equal(renamed_find_new("shared_supervisors"), renamed_find("ensure", 6));
    assert_null(renamed_find("ensure", 5));
    assert_null(renamed_find("ensured", 7));
    assert_null(renamed_find_new("ensure"));
}

static void each_entry_of_a_set_has_one_warning(void **state)
{
    char text[RENAMED_TEXT_MAX];
    uint32_t set = renamed_bit(renamed_find_new("shared_supervisors"));
    (void)state;
    assert_non_null(
        strstr(renamed_pop_warning(&set, text), "ensure has been renamed to shared_supervisors;"));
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
