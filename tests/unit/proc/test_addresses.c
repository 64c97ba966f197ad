#include "proc/addresses.h"

#include <stdio.h>
#include <string.h>

#include "../base/check.h"

#define PEER "b@127.0.0.1:2"

struct fixture {
    struct nodes nodes;
    struct table table;
    struct addresses a;
    uint32_t peer;
};

static void init(struct fixture *f)
{
    assert_int_equal(nodes_init(&f->nodes, 1), 0);
    assert_int_equal(nodes_learn(&f->nodes, 2, PEER, strlen(PEER), &f->peer), 0);
    assert_int_equal(table_init(&f->table), 0);
    addresses_init(&f->a, &f->nodes, &f->table);
}

static void fini(struct fixture *f)
{
    addresses_fini(&f->a);
    table_fini(&f->table);
    nodes_fini(&f->nodes);
}

static struct pid start(struct fixture *f)
{
    struct slot *slot;
    struct pid pid;
    assert_int_equal(table_reserve(&f->table, 1, RANK_USER, 0, &slot, &pid), 0);
    return pid;
}

static void end(struct fixture *f, struct pid pid)
{
    table_release(&f->table, table_find(&f->table, pid));
}

static bool put(struct fixture *f, const char *address, struct pid pid)
{
    return addresses_put(&f->a, address, strlen(address), (struct address_target){.pid = pid});
}

static struct pid find(struct fixture *f, const char *address)
{
    struct address_target target;
    return addresses_find(&f->a, address, strlen(address), &target) ? target.pid : PID_NONE;
}

static void a_local_entry_ends_with_its_process(void **state)
{
    (void)state;
    struct fixture f;
    init(&f);
    struct pid pid = start(&f);
    assert_true(put(&f, "<@s/a>", pid));
    assert_false(put(&f, "<@s/a>", pid));
    assert_true(pid_eq(find(&f, "<@s/a>"), pid));
    assert_true(pid_is_none(find(&f, "<@s/a")));
    end(&f, pid);
    assert_true(pid_is_none(find(&f, "<@s/a>")));
    fini(&f);
}

static void a_drop_leaves_the_entry_of_a_newer_process(void **state)
{
    (void)state;
    struct fixture f;
    init(&f);
    struct pid older = {f.peer, 1, 1};
    struct pid newer = {f.peer, 1, 3};
    put(&f, "<@s/a>", older);
    assert_true(put(&f, "<@s/a>", newer));
    addresses_drop(&f.a, "<@s/a>", 6, older);
    assert_true(pid_eq(find(&f, "<@s/a>"), newer));
    addresses_drop(&f.a, "<@s/a>", 6, newer);
    assert_true(pid_is_none(find(&f, "<@s/a>")));
    fini(&f);
}

static void dropping_a_node_leaves_the_other_entries(void **state)
{
    (void)state;
    struct fixture f;
    char address[32];
    init(&f);
    struct pid local = start(&f);
    for (uint32_t i = 0; i < 5000; i++) {
        snprintf(address, sizeof address, "<@s/%u>", i);
        put(&f, address, i % 2 ? local : (struct pid){f.peer, i + 1, 1});
    }
    addresses_drop_node(&f.a, PEER);
    for (uint32_t i = 0; i < 5000; i++) {
        snprintf(address, sizeof address, "<@s/%u>", i);
        assert_true(pid_eq(find(&f, address), i % 2 ? local : PID_NONE));
    }
    fini(&f);
}

static void the_entries_of_exited_processes_do_not_accumulate(void **state)
{
    (void)state;
    struct fixture f;
    char address[32];
    init(&f);
    for (uint32_t i = 0; i < 20000; i++) {
        struct pid pid = start(&f);
        snprintf(address, sizeof address, "<@s/%u>", i);
        put(&f, address, pid);
        end(&f, pid);
    }
    for (uint32_t i = 0; i < ADDRESS_SHARDS; i++)
        assert_in_range(f.a.shards[i].count, 1, 8);
    fini(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_local_entry_ends_with_its_process),
        cmocka_unit_test(a_drop_leaves_the_entry_of_a_newer_process),
        cmocka_unit_test(dropping_a_node_leaves_the_other_entries),
        cmocka_unit_test(the_entries_of_exited_processes_do_not_accumulate),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
