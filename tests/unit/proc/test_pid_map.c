#include "proc/pid_map.h"

#include "../base/check.h"

#define MANY 2000

/* Returns distinct pids, many of which have some fields in common. */
static struct pid pid_of(uint32_t i)
{
    return (struct pid){i % 3, i / 3 + 1, i % 5 * 2 + 1};
}

static void records_are_found_by_pid_and_number(void **state)
{
    (void)state;
    struct pid_map m = {0};
    struct pid_node nodes[3];
    struct pid a = {0, 5, 7}, b = {1, 5, 7};
    pid_map_add(&m, &nodes[0], a, 0);
    pid_map_add(&m, &nodes[1], b, 0);
    pid_map_add(&m, &nodes[2], a, 9);
    assert_ptr_equal(pid_map_find(&m, a, 0), &nodes[0]);
    assert_ptr_equal(pid_map_find(&m, b, 0), &nodes[1]);
    assert_ptr_equal(pid_map_find(&m, a, 9), &nodes[2]);
    assert_null(pid_map_find(&m, b, 9));
    pid_map_remove(&m, &nodes[0]);
    assert_null(pid_map_find(&m, a, 0));
    assert_ptr_equal(pid_map_find(&m, a, 9), &nodes[2]);
    pid_map_fini(&m);
}

static void many_records_are_found_and_removed_in_any_order(void **state)
{
    (void)state;
    static struct pid_node nodes[MANY];
    struct pid_map m = {0};
    for (uint32_t i = 0; i < MANY; i++)
        pid_map_add(&m, &nodes[i], pid_of(i), 0);
    assert_true(m.size > 0);
    for (uint32_t i = 0; i < MANY; i++)
        assert_ptr_equal(pid_map_find(&m, pid_of(i), 0), &nodes[i]);
    for (uint32_t i = 0; i < MANY; i++) {
        uint32_t gone = i * 7 % MANY;
        pid_map_remove(&m, &nodes[gone]);
        assert_null(pid_map_find(&m, pid_of(gone), 0));
    }
    assert_int_equal(m.count, 0);
    pid_map_fini(&m);
}

static void the_newest_record_of_a_key_is_found_first(void **state)
{
    (void)state;
    struct pid_node nodes[40];
    struct pid_map m = {0};
    struct pid pid = {0, 1, 1};
    for (uint32_t i = 0; i < 40; i++) {
        pid_map_add(&m, &nodes[i], pid, 0);
        assert_ptr_equal(pid_map_find(&m, pid, 0), &nodes[i]);
    }
    for (uint32_t i = 40; i-- > 0;) {
        assert_ptr_equal(pid_map_find(&m, pid, 0), &nodes[i]);
        pid_map_remove(&m, &nodes[i]);
    }
    pid_map_fini(&m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(records_are_found_by_pid_and_number),
        cmocka_unit_test(many_records_are_found_and_removed_in_any_order),
        cmocka_unit_test(the_newest_record_of_a_key_is_found_first),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
