/* test_near.c - finding the known word that is closest to a misspelled word. */
#include "base/near.h"

#include <limits.h>
#include <string.h>
#include "check.h"

static const char *const names[] = {"children", "child_template", "strategy", "name", "names"};

static const char *near(const char *word, unsigned most)
{
    return near_name(word, strlen(word), names, 5, most);
}

static void substitution_insertion_deletion_and_swap_have_distance_one(void **state)
{
    (void)state;
    assert_string_equal(near("children", 0), "children");
    assert_string_equal(near("childern", 1), "children");
    assert_string_equal(near("chldren", 1), "children");
    assert_string_equal(near("strategyy", 1), "strategy");
    assert_null(near("childern", 0));
    assert_null(near("hcildern", 1));
    assert_null(near("xyz", 2));
}

static void first_of_two_equally_close_names_is_chosen(void **state)
{
    (void)state;
    assert_string_equal(near("namex", 1), "name");
    assert_string_equal(near("names", 1), "names");
}

static void unlimited_distance_always_finds_a_match(void **state)
{
    (void)state;
    assert_string_equal(near("", UINT_MAX), "name");
    assert_non_null(near("zzzzzzzzzzzzzzzz", UINT_MAX));
    assert_null(near_name("x", 1, names, 0, UINT_MAX));
}

static void overlong_words_match_nothing(void **state)
{
    char word[NEAR_MAX + 2];
    const char *const one[] = {word};
    (void)state;
    memset(word, 'w', sizeof word);
    word[sizeof word - 1] = 0;
    assert_null(near_name(word, NEAR_MAX + 1, names, 5, UINT_MAX));
    assert_null(near_name("w", 1, one, 1, UINT_MAX));
    word[NEAR_MAX] = 0;
    assert_ptr_equal(near_name(word, NEAR_MAX, one, 1, 0), word);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(substitution_insertion_deletion_and_swap_have_distance_one),
        cmocka_unit_test(first_of_two_equally_close_names_is_chosen),
        cmocka_unit_test(unlimited_distance_always_finds_a_match),
        cmocka_unit_test(overlong_words_match_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
