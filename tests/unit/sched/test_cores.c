/* test_cores.c - reading cgroup CPU limits from files in the kernel's format. */
#include "../base/check.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "sched/cores.h"

struct tree {
    char root[32];
    char groups[64];
};

static void put(const struct tree *t, const char *name, const char *text)
{
    char path[256];
    snprintf(path, sizeof path, "%s/%s", t->root, name);
    for (char *slash = path + strlen(t->root) + 1; (slash = strchr(slash, '/')) != NULL; slash++) {
        *slash = '\0';
        mkdir(path, 0700);
        *slash = '/';
    }
    FILE *f = fopen(path, "w");
    assert_non_null(f);
    fputs(text, f);
    fclose(f);
}

static int make(void **state)
{
    static struct tree t;
    snprintf(t.root, sizeof t.root, "/tmp/dozor-cores-XXXXXX");
    assert_non_null(mkdtemp(t.root));
    snprintf(t.groups, sizeof t.groups, "%s/groups", t.root);
    *state = &t;
    return 0;
}

static int drop(void **state)
{
    const struct tree *t = *state;
    char command[64];
    snprintf(command, sizeof command, "rm -r %s", t->root);
    return system(command);
}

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

#define TEST(name) cmocka_unit_test_setup_teardown(name, make, drop)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(smallest_limit_of_all_ancestor_cgroups_applies),
        TEST(host_cgroup_path_falls_back_to_the_container_root),
        TEST(unreadable_cgroup_imposes_no_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
