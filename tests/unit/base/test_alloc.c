#include "base/alloc.h"

#include <string.h>

#include "check.h"

static void size_zero_gives_a_unique_pointer(void **state)
{
    (void)state;
    void *a = mem_alloc(0);
    void *b = mem_alloc(0);
    void *c = mem_zalloc(0, 8);
    assert_non_null(a);
    assert_non_null(b);
    assert_non_null(c);
    assert_ptr_not_equal(a, b);
    mem_free(a);
    mem_free(b);
    mem_free(c);
}

static void zalloc_zeroes_memory_and_detects_overflow(void **state)
{
    (void)state;
    unsigned char *p = mem_zalloc(16, 4);
    for (size_t i = 0; i < 64; i++)
        assert_int_equal(p[i], 0);
    mem_free(p);
    volatile size_t half = SIZE_MAX / 2;
    assert_null(mem_zalloc(half, 3));
}

static void realloc_preserves_the_contents_and_accepts_null(void **state)
{
    (void)state;
    char *p = mem_realloc(NULL, 4);
    memcpy(p, "abc", 4);
    p = mem_realloc(p, 4096);
    assert_string_equal(p, "abc");
    p = mem_realloc(p, 0);
    assert_non_null(p);
    mem_free(p);
    mem_free(NULL);
}

static void must_variants_return_usable_memory(void **state)
{
    (void)state;
    char *a = alloc_must(10);
    char *b = zalloc_must(10, 1);
    memset(a, 1, 10);
    assert_int_equal(b[9], 0);
    mem_free(a);
    mem_free(b);
}

static void strndup_copies_and_terminates_the_bytes(void **state)
{
    (void)state;
    char *s = mem_strndup("a\0bc", 3);
    assert_memory_equal(s, "a\0b\0", 4);
    char *none = mem_strndup(NULL, 0);
    assert_string_equal(none, "");
    mem_free(s);
    mem_free(none);
    assert_null(mem_strndup("x", SIZE_MAX));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(size_zero_gives_a_unique_pointer),
        cmocka_unit_test(zalloc_zeroes_memory_and_detects_overflow),
        cmocka_unit_test(realloc_preserves_the_contents_and_accepts_null),
        cmocka_unit_test(must_variants_return_usable_memory),
        cmocka_unit_test(strndup_copies_and_terminates_the_bytes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
