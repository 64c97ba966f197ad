/* test_cores.c - reading cgroup CPU limits from files in the kernel's format. */
#include "../base/check.h"

#include "cgroup_tree.h"
#include "sched/cores.h"

static void smallest_limit_of_all_ancestor_cgroups_applies(void **state)
{
    const struct tree *t = *state;
    put(t, "groups", "0::/a/b\n");
    put(t, "a/b/cpu.max", "max 100000\n");
    assert_int_equal(cores_of_groups(t->groups, t->root), UINT32_MAX);
    put(t, "a/cpu.max", "150000 100000\n");
    assert_int_equal(cores_of_groups(t->groups, t->root), 2);
    put(t, "a/b/cpu.max", "20000 100000\n");
    assert_int_equal(cores_of_groups(t->groups, t->root), 1);
}

static void host_cgroup_path_falls_back_to_the_container_root(void **state)
{
    const struct tree *t = *state;
    put(t, "groups", "12:cpu,cpuacct:/docker/0123\n3:cpuset:/x\n0::/\n");
    put(t, "cpu/cpu.cfs_quota_us", "300000\n");
    put(t, "cpu/cpu.cfs_period_us", "100000\n");
    assert_int_equal(cores_of_groups(t->groups, t->root), 3);
    put(t, "cpu/cpu.cfs_quota_us", "-1\n");
    assert_int_equal(cores_of_groups(t->groups, t->root), UINT32_MAX);
}

static void unreadable_cgroup_imposes_no_limit(void **state)
{
    const struct tree *t = *state;
    assert_int_equal(cores_of_groups("/nowhere", t->root), UINT32_MAX);
    put(t, "groups", "nonsense\n0::/../..\n");
    put(t, "cpu.max", "nonsense\n");
    assert_int_equal(cores_of_groups(t->groups, t->root), UINT32_MAX);
    assert_true(usable_cores() >= 1);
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
