/* test_headroom.c - reading a node's memory and its limit from files in the kernel's format. The made-up sizes are
 * in GiB, so that this program's own memory does not matter. */
#include "../base/check.h"

#include "cgroup_tree.h"
#include "sched/headroom.h"

#define GB(n)   ((uint64_t)(n) << 30)
#define MACHINE GB(4000)

static void put_gb(const struct tree *t, const char *name, const char *key, unsigned gb)
{
    char text[128];
    snprintf(text, sizeof text, "%s%llu\n", key, (unsigned long long)GB(gb));
    put(t, name, text);
}

static struct headroom_reading read_once(const struct tree *t, uint64_t swap_bytes)
{
    struct headroom h = {};
    headroom_open_sized(&h, t->groups, t->root, MACHINE, swap_bytes);
    struct headroom_reading node = headroom_read(&h);
    headroom_close(&h);
    return node;
}

static void tightest_of_all_ancestor_cgroups_applies(void **state)
{
    const struct tree *t = *state;
    put(t, "groups", "0::/a/b\n");
    put(t, "a/b/memory.max", "max\n");
    put_gb(t, "a/memory.stat", "anon ", 150);
    put_gb(t, "a/b/memory.stat", "anon ", 50);
    assert_int_equal(read_once(t, 0).limit, MACHINE);

    put_gb(t, "a/memory.max", "", 200);
    assert_int_equal(read_once(t, 0).limit, GB(200));
    assert_int_equal(read_once(t, 0).used, GB(150));

    put_gb(t, "a/b/memory.max", "", 100);
    assert_int_equal(read_once(t, 0).limit, GB(100));
    assert_int_equal(read_once(t, 0).used, GB(50));
}

static void host_cgroup_path_falls_back_to_the_container_root(void **state)
{
    const struct tree *t = *state;
    put(t, "groups", "12:memory:/docker/0123\n3:cpu:/x\n0::/\n");
    put(t, "memory/x/memory.limit_in_bytes", "1000000\n"); /* not this program's memory group */
    put_gb(t, "memory/memory.limit_in_bytes", "", 300);
    put_gb(t, "memory/memory.stat", "active_anon 1\ntotal_cache 7\ntotal_active_anon 0\ntotal_inactive_anon ",
           70);
    assert_int_equal(read_once(t, 0).limit, GB(300));
    assert_int_equal(read_once(t, 0).used, GB(70));

    put(t, "memory/memory.limit_in_bytes", "9223372036854771712\n");
    assert_int_equal(read_once(t, 0).limit, MACHINE);
}

static void without_a_limit_only_this_program_counts(void **state)
{
    const struct tree *t = *state;
    assert_int_equal(read_once(t, 0).limit, MACHINE); /* no list of groups */

    put(t, "groups", "nonsense\n0::/\n");
    put(t, "memory.max", "nonsense\n");
    put_gb(t, "memory.stat", "anon ", 50);
    assert_int_equal(read_once(t, 0).limit, MACHINE);
    assert_in_range(read_once(t, 0).used, 4096, GB(1));
}

static void memory_that_the_kernel_can_drop_is_not_used(void **state)
{
    const struct tree *t = *state;
    put(t, "groups", "0::/\n");
    put_gb(t, "memory.max", "", 100);
    put(t, "memory.stat",
        "anon 90000000000\nfile 9000000000\nkernel_stack 1\npagetables 20\nsock 300\nshmem 7\n"
        "inactive_anon 20000000000\nactive_anon 10000000000\ninactive_file 69000000000\nunevictable 4000\n"
        "slab_reclaimable 7\nslab_unreclaimable 50000\n");

    struct headroom h = {};
    headroom_open_sized(&h, t->groups, t->root, MACHINE, 0);
    assert_int_equal(headroom_read(&h).used, 30000054321);
    assert_int_equal(h.socket_bytes, 300);
    headroom_close(&h);
}

static void permitted_swap_adds_to_the_limit_and_to_the_use(void **state)
{
    const struct tree *t = *state;
    put(t, "groups", "0::/a\n");
    put_gb(t, "a/memory.max", "", 100);
    put(t, "a/memory.swap.max", "max\n");
    put_gb(t, "a/memory.swap.current", "", 8);
    put_gb(t, "a/memory.stat", "active_anon 96636764160\nswapcached ", 1); /* 90 GiB */
    assert_int_equal(read_once(t, GB(50)).limit, GB(150));
    assert_int_equal(read_once(t, GB(50)).used, GB(97));

    put_gb(t, "memory.swap.max", "", 10);
    assert_int_equal(read_once(t, GB(50)).limit, GB(110));
    assert_int_equal(read_once(t, 0).limit, GB(100));
}

static void cgroup_v1_limits_the_sum_of_memory_and_swap(void **state)
{
    const struct tree *t = *state;
    put(t, "groups", "4:memory:/a\n");
    put(t, "memory/memory.limit_in_bytes", "9223372036854771712\n");
    put(t, "memory/memory.memsw.limit_in_bytes", "9223372036854771712\n");
    put_gb(t, "memory/a/memory.limit_in_bytes", "", 100);
    put_gb(t, "memory/a/memory.memsw.limit_in_bytes", "", 120);
    assert_int_equal(read_once(t, GB(50)).limit, GB(120));
}

static void a_resized_container_is_noticed(void **state)
{
    const struct tree *t = *state;
    struct headroom h = {};
    put(t, "groups", "0::/\n");
    put(t, "memory.max", "max\n");
    headroom_open_sized(&h, t->groups, t->root, MACHINE, 0);

    put_gb(t, "memory.max", "", 100);
    headroom_forget(&h);
    assert_int_equal(headroom_read(&h).limit, GB(100));
    headroom_close(&h);
}

static void set_use(const struct tree *t, struct headroom *h, unsigned gb)
{
    put_gb(t, "memory.stat", "anon ", gb);
    headroom_forget(h);
}

static void a_server_acts_only_if_its_buffers_could_fill_the_node(void **state)
{
    const struct tree *t = *state;
    struct headroom h = {};
    assert_false(headroom_is_tight(&h, GB(900), 0) || headroom_refuses(&h, GB(1), GB(900), 0)); /* not open */

    put(t, "groups", "0::/\n");
    put_gb(t, "memory.max", "", 1000);
    set_use(t, &h, 840);
    headroom_open_sized(&h, t->groups, t->root, MACHINE, 0);
    assert_false(headroom_is_tight(&h, GB(800), 0));

    set_use(t, &h, 860);
    assert_true(headroom_is_tight(&h, GB(120), 0));
    assert_false(headroom_is_tight(&h, GB(100), 0));
    assert_false(headroom_refuses(&h, GB(1), GB(800), 0));

    set_use(t, &h, 960);
    assert_false(headroom_is_tight(&h, GB(30), 0) || headroom_refuses(&h, GB(1), GB(30), 0));
    assert_false(headroom_has_refused(&h));
    assert_true(headroom_refuses(&h, GB(1), GB(40), 0));
    assert_int_equal(h.refusals, 1);

    set_use(t, &h, 700);
    assert_false(headroom_refuses(&h, GB(250), GB(250), 0)); /* one large download */
    assert_true(headroom_refuses(&h, GB(50), GB(250), 0));

    assert_true(headroom_is_tight(&h, GB(100), GB(200)));
    assert_false(headroom_refuses(&h, GB(1), GB(10), GB(200)));
    assert_true(headroom_refuses(&h, GB(1), GB(10), GB(270)));
    headroom_close(&h);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(tightest_of_all_ancestor_cgroups_applies),
        TEST(host_cgroup_path_falls_back_to_the_container_root),
        TEST(without_a_limit_only_this_program_counts),
        TEST(memory_that_the_kernel_can_drop_is_not_used),
        TEST(permitted_swap_adds_to_the_limit_and_to_the_use),
        TEST(cgroup_v1_limits_the_sum_of_memory_and_swap),
        TEST(a_resized_container_is_noticed),
        TEST(a_server_acts_only_if_its_buffers_could_fill_the_node),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
