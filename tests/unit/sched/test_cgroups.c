/* test_cgroups.c - reading cgroup memory limits from files in the kernel's format. */
#include "../base/check.h"

#include <uv.h>

#include "cgroup_tree.h"
#include "sched/cgroups.h"

static void smallest_limit_of_all_ancestor_cgroups_applies(void **state)
{
    const struct tree *t = *state;
    put(t, "groups", "0::/a/b\n");
    put(t, "a/b/memory.max", "max\n");
    assert_int_equal(cgroups_usable_memory(t->groups, t->root), uv_get_total_memory());
    put(t, "a/memory.max", "2000000\n");
    assert_int_equal(cgroups_usable_memory(t->groups, t->root), 2000000);
    put(t, "a/b/memory.max", "1000000\n");
    assert_int_equal(cgroups_usable_memory(t->groups, t->root), 1000000);
}

static void host_cgroup_path_falls_back_to_the_container_root(void **state)
{
    const struct tree *t = *state;
    put(t, "groups", "12:memory:/docker/0123\n3:cpu:/x\n0::/\n");
    put(t, "memory/x/memory.limit_in_bytes", "1000000\n"); /* not this program's memory group */
    put(t, "memory/memory.limit_in_bytes", "3000000\n");
    assert_int_equal(cgroups_usable_memory(t->groups, t->root), 3000000);
    put(t, "memory/memory.limit_in_bytes", "9223372036854771712\n");
    assert_int_equal(cgroups_usable_memory(t->groups, t->root), uv_get_total_memory());
}

static void unreadable_cgroup_imposes_no_limit(void **state)
{
    const struct tree *t = *state;
    assert_int_equal(cgroups_usable_memory("/nowhere", t->root), uv_get_total_memory());
    put(t, "groups", "nonsense\n0::/\n");
    put(t, "memory.max", "nonsense\n");
    assert_int_equal(cgroups_usable_memory(t->groups, t->root), uv_get_total_memory());
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(smallest_limit_of_all_ancestor_cgroups_applies),
        TEST(host_cgroup_path_falls_back_to_the_container_root),
        TEST(unreadable_cgroup_imposes_no_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
