/* test_hash.c - the values of FNV-1a and SplitMix64. */
#include "base/hash.h"

#include "check.h"

static void results_match_the_published_vectors(void **state)
{
    uint64_t seed = 0;
    (void)state;
    assert_int_equal(hash_fnv32("foobar", 6), 0xbf9cf968u);
    assert_int_equal(hash_fnv64("foobar", 6), 0x85944171f73967e8u);
    assert_int_equal(hash_random(&seed), 0xe220a8397b1dcdafu);
    assert_int_equal(hash_random(&seed), 0x6e789e6aa1b965f4u);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(results_match_the_published_vectors)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
