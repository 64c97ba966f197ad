#include "proc/names.h"

#include <string.h>

#include "../base/check.h"
#include "base/err.h"

struct fixture {
    struct table t;
    struct names n;
};

static void init(struct fixture *f)
{
    assert_int_equal(table_init(&f->t), 0);
    assert_int_equal(names_init(&f->n), 0);
}

static void fini(struct fixture *f)
{
    names_fini(&f->n);
    table_fini(&f->t);
}

static struct slot *born(struct fixture *f, struct pid *pid)
{
    struct slot *s;
    assert_int_equal(table_reserve(&f->t, 1, RANK_USER, 0, &s, pid), 0);
    return s;
}

static int take(struct fixture *f, const char *name, struct pid pid, struct pid *owner)
{
    return names_register(&f->n, &f->t, name, strlen(name), pid, owner);
}

static struct pid whereis(struct fixture *f, const char *name)
{
    return names_whereis(&f->n, name, strlen(name));
}

static void a_name_finds_its_process(void **state)
{
    (void)state;
    struct fixture f;
    struct pid pid;
    char name[NAME_BYTES_MAX + 1];
    init(&f);
    born(&f, &pid);
    assert_true(pid_is_none(whereis(&f, "db")));
    assert_false(names_find_by_pid(&f.n, pid, name));
    assert_int_equal(take(&f, "db", pid, NULL), 0);
    assert_true(pid_eq(whereis(&f, "db"), pid));
    assert_true(names_find_by_pid(&f.n, pid, name));
    assert_string_equal(name, "db");
    fini(&f);
}

static void name_conflict_identifies_the_owner(void **state)
{
    (void)state;
    struct fixture f;
    struct pid a, b, owner = PID_NONE;
    init(&f);
    born(&f, &a);
    born(&f, &b);
    assert_int_equal(take(&f, "db", a, NULL), 0);
    assert_int_equal(take(&f, "db", b, &owner), ERR_NAMETAKEN);
    assert_true(pid_eq(owner, a));
    assert_int_equal(take(&f, "db", a, &owner), ERR_NAMETAKEN);
    fini(&f);
}

static void dead_process_cannot_be_registered(void **state)
{
    (void)state;
    struct fixture f;
    struct pid pid;
    init(&f);
    names_end(&f.n, &f.t, born(&f, &pid));
    assert_int_equal(take(&f, "db", pid, NULL), ERR_NOPROC);
    assert_true(pid_is_none(whereis(&f, "db")));
    fini(&f);
}

static void a_process_and_its_names_end_in_one_step(void **state)
{
    (void)state;
    struct fixture f;
    struct pid a, b;
    init(&f);
    struct slot *s = born(&f, &a);
    born(&f, &b);
    assert_int_equal(take(&f, "one", a, NULL), 0);
    assert_int_equal(take(&f, "two", a, NULL), 0);
    assert_int_equal(take(&f, "other", b, NULL), 0);
    names_end(&f.n, &f.t, s);
    assert_null(table_find(&f.t, a));
    assert_true(pid_is_none(whereis(&f, "one")) && pid_is_none(whereis(&f, "two")));
    assert_true(pid_eq(whereis(&f, "other"), b));
    assert_int_equal(take(&f, "one", b, NULL), 0);
    fini(&f);
}

static void first_of_several_names_is_shown(void **state)
{
    (void)state;
    struct fixture f;
    struct pid pid;
    char name[NAME_BYTES_MAX + 1];
    init(&f);
    struct slot *s = born(&f, &pid);
    assert_int_equal(take(&f, "first", pid, NULL), 0);
    assert_int_equal(take(&f, "second", pid, NULL), 0);
    assert_int_equal(take(&f, "third", pid, NULL), 0);
    assert_true(names_find_by_pid(&f.n, pid, name));
    assert_string_equal(name, "first");
    assert_true(names_unregister(&f.n, "second", 6));
    assert_true(names_unregister(&f.n, "first", 5));
    assert_true(names_find_by_pid(&f.n, pid, name));
    assert_string_equal(name, "third");
    assert_true(names_unregister(&f.n, "third", 5));
    assert_false(names_unregister(&f.n, "third", 5));
    assert_false(names_find_by_pid(&f.n, pid, name));
    names_end(&f.n, &f.t, s);
    fini(&f);
}

static void a_stale_pid_has_no_name(void **state)
{
    (void)state;
    struct fixture f;
    struct pid pid;
    char name[NAME_BYTES_MAX + 1];
    init(&f);
    born(&f, &pid);
    assert_int_equal(take(&f, "db", pid, NULL), 0);
    pid.gen += 2;
    assert_false(names_find_by_pid(&f.n, pid, name));
    fini(&f);
}

static void visit(void *ctx, const char *name, size_t len, struct pid pid)
{
    assert_false(pid_is_none(pid));
    assert_true(len == 1 && name[0] >= 'a' && name[0] <= 'c');
    *(unsigned *)ctx |= 1u << (name[0] - 'a');
}

static void each_name_is_visited(void **state)
{
    (void)state;
    struct fixture f;
    struct pid pid;
    unsigned seen = 0;
    init(&f);
    born(&f, &pid);
    assert_int_equal(take(&f, "a", pid, NULL), 0);
    assert_int_equal(take(&f, "b", pid, NULL), 0);
    assert_int_equal(take(&f, "c", pid, NULL), 0);
    names_each(&f.n, visit, &seen);
    assert_int_equal(seen, 7);
    fini(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_name_finds_its_process),
        cmocka_unit_test(name_conflict_identifies_the_owner),
        cmocka_unit_test(dead_process_cannot_be_registered),
        cmocka_unit_test(a_process_and_its_names_end_in_one_step),
        cmocka_unit_test(first_of_several_names_is_shown),
        cmocka_unit_test(a_stale_pid_has_no_name),
        cmocka_unit_test(each_name_is_visited),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
