/* test_api.c - the registry in which a program stores entries by name, and the older public names. */
#include "base/alloc.h"
#include "hosted.h"

static int put(struct hosted *f, const char *name, int value)
{
    int *entry = mem_zalloc(2, sizeof *entry);
    entry[0] = value;
    entry[1] = rand(); /* not compared */
    return api_register(f->host, &f->host->modules, name, entry, sizeof *entry);
}

static void registering_a_name_again_succeeds_only_with_the_same_value(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(put(f, "a", 1), 0);
    assert_int_equal(put(f, "a", 1), 0);
    assert_int_equal(put(f, "a", 2), ERR_EXIST);
    assert_int_equal(put(f, "b", 2), 0);
    assert_int_equal(*(int *)smap_get(&f->host->modules, "a", 1), 1);
}

static void names_have_from_1_to_255_bytes(void **state)
{
    char name[257];
    (void)state;
    memset(name, 'x', sizeof name);
    name[256] = 0;
    assert_true(api_is_name("a") && api_is_name(name + 1));
    assert_false(api_is_name(name) || api_is_name("") || api_is_name(NULL));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        HOSTED_NEW(registering_a_name_again_succeeds_only_with_the_same_value),
        cmocka_unit_test(names_have_from_1_to_255_bytes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
