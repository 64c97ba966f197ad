/* test_cgroups.c - finding the folders of a program's control groups. */
#include "../base/check.h"

#include "cgroup_tree.h"
#include "sched/cgroups.h"

#define SEEN_BYTES 256

static void note(void *ctx, const char *dir)
{
    char *seen = ctx;
    snprintf(seen + strlen(seen), SEEN_BYTES - strlen(seen), "%s ", dir);
}

static void groups_with_the_controller_are_visited_with_their_ancestors(void **state)
{
    const struct tree *t = *state;
    char seen[SEEN_BYTES] = "";
    put(t, "groups", "nonsense\n5:cpuset:/x\n3:cpuacct,cpu:/c\n0::/a/b\n");
    cgroups_visit(t->groups, "/r", "cpu", note, seen);
    assert_string_equal(seen, "/r/cpu/c /r/cpu /r/a/b /r/a /r ");
}

int main(void)
{
    const struct CMUnitTest tests[] = {TEST(groups_with_the_controller_are_visited_with_their_ancestors)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
