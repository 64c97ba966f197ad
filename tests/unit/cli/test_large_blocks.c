/* test_large_blocks.c - the program tunes malloc, unless its user has done so. */
#include "cli/large_blocks.h"

#include <malloc.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

static int settings, last_value;

/* Replaces the C library's function in this program. */
int mallopt(int parameter, int value)
{
    (void)parameter;
    last_value = value;
    settings += value == LARGE_BLOCK_BYTES;
    return 1;
}

static int count_settings_with(const char *variable, const char *value)
{
    settings = 0;
    clearenv();
    setenv(variable, value, 1);
    large_blocks_read_environment();
    large_blocks_keep(0);
    return settings;
}

static void both_thresholds_are_set_by_default(void **state)
{
    (void)state;
    assert_int_equal(count_settings_with("MALLOC_ARENA_MAX", "2"), 2);
    assert_int_equal(count_settings_with("GLIBC_TUNABLES", "glibc.malloc.arena_max=2"), 2);
}

static void a_threshold_in_the_environment_is_kept(void **state)
{
    (void)state;
    assert_int_equal(count_settings_with("MALLOC_MMAP_THRESHOLD_", "16384"), 0);
    assert_int_equal(count_settings_with("MALLOC_TRIM_THRESHOLD_", "16384"), 0);
    assert_int_equal(count_settings_with("GLIBC_TUNABLES", "glibc.malloc.mmap_threshold=16384"), 0);
    assert_int_equal(
        count_settings_with("GLIBC_TUNABLES", "glibc.malloc.check=1:glibc.malloc.trim_threshold=1"), 0);
}

static void a_small_share_of_memory_keeps_smaller_blocks(void **)
{
    (void)count_settings_with("MALLOC_ARENA_MAX", "2");
    large_blocks_keep(160 << 20);
    assert_int_equal(last_value, 10 << 20);
    large_blocks_keep(UINT64_C(8) << 30);
    assert_int_equal(last_value, LARGE_BLOCK_BYTES);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(both_thresholds_are_set_by_default),
        cmocka_unit_test(a_threshold_in_the_environment_is_kept),
        cmocka_unit_test(a_small_share_of_memory_keeps_smaller_blocks),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
