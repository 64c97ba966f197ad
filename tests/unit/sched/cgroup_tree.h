/* cgroup_tree.h - a temporary folder that stands for /sys/fs/cgroup, with a file for /proc/self/cgroup. */
#ifndef TESTS_CGROUP_TREE_H
#define TESTS_CGROUP_TREE_H

#include "../base/check.h"

#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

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

static int remove_entry(const char *path, const struct stat *, int, struct FTW *)
{
    return remove(path);
}

static int drop(void **state)
{
    const struct tree *t = *state;
    return nftw(t->root, remove_entry, 8, FTW_DEPTH | FTW_PHYS);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, make, drop)

#endif
