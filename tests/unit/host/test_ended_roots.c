/* test_ended_roots.c - which exits of root supervisors are remembered, and for how long. */
#include "host/ended_roots.h"

#include <stdio.h>
#include "../supervisor/machine/literal.h"
#include "base/err.h"
#include "term/term.h"

static void put(struct ended_roots *t, const char *path, const char *fields, int spec)
{
    char text[256];
    snprintf(text, sizeof text, "{ { path = \"%s\"%s }, %d }", path, fields, spec);
    struct buf term = literal(text);
    ended_roots_put(t, term.data, term.len);
    buf_fini(&term);
}

/* Compares the spec of `path`, or without a path the list of records. */
static void expect(const struct ended_roots *t, const char *path, const char *text)
{
    struct buf buf;
    struct build b;
    char got[256];
    buf_init(&buf);
    build_init(&b, &buf);
    if (path)
        ended_roots_build_spec(t, &b, path, strlen(path));
    else
        ended_roots_build(t, &b);
    assert_int_equal(build_done(&b), OK);
    term_print(buf.data, buf.len, got, sizeof got);
    assert_string_equal(got, text);
    buf_fini(&buf);
}

static void root_is_listed_with_its_last_exit_until_it_restarts(void **state)
{
    struct ended_roots t;
    (void)state;
    ended_roots_init(&t);
    put(&t, "a", ", at = 1", 1);
    put(&t, "a", ", at = 2", 2);
    expect(&t, NULL, "{{path = \"a\", at = 2}}");
    expect(&t, "a", "2");
    ended_roots_remove(&t, "a", 1);
    expect(&t, NULL, "{}");
    expect(&t, "a", "nil");
    assert_int_equal(t.bytes, 0);
    ended_roots_fini(&t);
}

static void unnamed_roots_never_evict_a_named_root(void **state)
{
    struct ended_roots t;
    char path[16];
    (void)state;
    ended_roots_init(&t);
    put(&t, "shop", ", named = true", 7);
    for (unsigned i = 1; i <= ENDED_ROOTS_MAX; i++) {
        snprintf(path, sizeof path, "sup_%u", i);
        put(&t, path, "", 1);
    }
    expect(&t, "shop", "7");
    expect(&t, "sup_1", "nil");
    expect(&t, "sup_2", "1");
    ended_roots_fini(&t);
}

static void only_a_later_exit_on_another_node_removes_a_record(void **state)
{
    struct ended_roots t;
    struct buf other = literal("{ path = \"a\", at = 2 }");
    (void)state;
    ended_roots_init(&t);
    put(&t, "a", ", at = 2", 7);
    ended_roots_remove_earlier(&t, other.data, other.len);
    expect(&t, "a", "7");
    put(&t, "a", ", at = 1", 7);
    ended_roots_remove_earlier(&t, other.data, other.len);
    expect(&t, NULL, "{}");
    buf_fini(&other);
    ended_roots_fini(&t);
}

static void normal_exits_never_evict_a_root_that_is_missed(void **state)
{
    struct ended_roots t;
    char path[16];
    (void)state;
    ended_roots_init(&t);
    put(&t, "sup_1", ", is_missed = true", 7);
    put(&t, "killed", ", named = true, is_missed = true", 8);
    put(&t, "stopped", ", named = true, is_missed = true", 9);
    for (unsigned i = 1; i <= ENDED_ROOTS_MAX; i++) {
        snprintf(path, sizeof path, "job_%u", i);
        put(&t, path, ", named = true, is_missed = false", 1);
    }
    expect(&t, "sup_1", "7");
    expect(&t, "killed", "8");
    expect(&t, "stopped", "9");
    expect(&t, "job_3", "nil");
    ended_roots_fini(&t);
}

static void nested_supervisors_are_bounded_and_never_evict_a_root_that_is_missed(void **state)
{
    struct ended_roots t;
    char path[24];
    (void)state;
    ended_roots_init(&t);
    put(&t, "sup_1", ", is_missed = true", 7);
    for (unsigned i = 1; i <= 2 * ENDED_ROOTS_MAX; i++) {
        snprintf(path, sizeof path, "jobs/%u", i);
        put(&t, path, ", is_missed = true, parent = 1", 1);
    }
    assert_int_equal(t.ends.count, ENDED_ROOTS_MAX);
    expect(&t, "sup_1", "7");
    expect(&t, path, "1");

    put(&t, path, ", is_running = true", 2);
    expect(&t, path, "nil");
    ended_roots_fini(&t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(root_is_listed_with_its_last_exit_until_it_restarts),
        cmocka_unit_test(normal_exits_never_evict_a_root_that_is_missed),
        cmocka_unit_test(nested_supervisors_are_bounded_and_never_evict_a_root_that_is_missed),
        cmocka_unit_test(unnamed_roots_never_evict_a_named_root),
        cmocka_unit_test(only_a_later_exit_on_another_node_removes_a_record),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
