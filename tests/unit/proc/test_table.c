#include "proc/table.h"

#include <pthread.h>

#include "../base/check.h"
#include "base/err.h"

static struct slot *reserve(struct table *t, struct pid *pid)
{
    struct slot *s;
    assert_int_equal(table_reserve(t, 2, RANK_USER, 0, &s, pid), 0);
    return s;
}

static void reserved_pid_is_valid_until_released(void **state)
{
    (void)state;
    struct table t;
    struct pid pid;
    table_init(&t);
    struct slot *s = reserve(&t, &pid);
    assert_ptr_equal(table_find(&t, pid), s);
    assert_int_equal(pid.gen % 2, 1);
    assert_int_equal(atomic_load(&s->thread), 2);
    assert_null(s->proc);
    assert_int_equal(atomic_load(&t.count), 1);
    table_release(&t, s);
    assert_null(table_find(&t, pid));
    assert_int_equal(atomic_load(&t.count), 0);
    table_fini(&t);
}

static void reused_slot_has_a_new_generation(void **state)
{
    (void)state;
    struct table t;
    struct pid first, pid;
    table_init(&t);
    struct slot *s = reserve(&t, &first);
    table_release(&t, s);
    int between = 0;
    do {
        s = reserve(&t, &pid);
        table_release(&t, s);
        between++;
    } while (pid.slot != first.slot);
    assert_true(between > 1000); /* a slot is reused as late as possible */
    assert_int_not_equal(pid.gen, first.gen);
    assert_null(table_find(&t, first));
    table_fini(&t);
}

static void slot_zero_and_unknown_slots_have_no_process(void **state)
{
    (void)state;
    struct table t;
    struct pid pid;
    table_init(&t);
    reserve(&t, &pid);
    assert_null(table_slot(&t, 0));
    assert_null(table_find(&t, (struct pid){0, 0, 1}));
    assert_null(table_find(&t, (struct pid){0, UINT32_MAX, 1}));
    assert_null(table_find(&t, (struct pid){0, TABLE_CHUNK * 9, 1}));
    table_fini(&t);
}

static void forged_pid_of_a_free_slot_finds_no_process(void **state)
{
    (void)state;
    struct table t;
    struct pid pid;
    table_init(&t);
    struct slot *s = reserve(&t, &pid);
    assert_null(table_find(&t, (struct pid){0, pid.slot + 1, 0}));
    table_release(&t, s);
    pid.gen++;
    assert_int_equal(atomic_load(&s->gen), pid.gen);
    assert_null(table_find(&t, pid));
    table_fini(&t);
}

static void pids_stay_unique_as_the_table_grows(void **state)
{
    (void)state;
    struct table t;
    static struct pid pids[3000];
    table_init(&t);
    for (int i = 0; i < 3000; i++)
        reserve(&t, &pids[i]);
    for (int i = 0; i < 3000; i++) {
        struct slot *s = table_find(&t, pids[i]);
        assert_non_null(s);
        assert_int_equal(s->index, pids[i].slot);
        if (i > 0)
            assert_false(pid_eq(pids[i], pids[i - 1]));
    }
    assert_int_equal(atomic_load(&t.count), 3000);
    table_fini(&t);
}

static void iteration_returns_live_visible_processes_in_slot_order(void **state)
{
    (void)state;
    struct table t;
    struct pid a, b, c, hidden, pid;
    struct slot *s;
    uint32_t index = 0;
    table_init(&t);
    reserve(&t, &a);
    struct slot *gone = reserve(&t, &b);
    assert_int_equal(table_reserve(&t, 1, RANK_HELPER, 0, &s, &hidden), 0);
    assert_int_equal(table_reserve(&t, 1, RANK_USER, 4, &s, &c), 0);
    table_release(&t, gone);
    assert_int_equal(atomic_load(&t.count), 2);
    assert_true(table_next(&t, &index, &pid));
    assert_true(pid_eq(pid, a));
    assert_true(table_next(&t, &index, &pid));
    assert_true(pid_eq(pid, c)); /* the pid keeps its original node identity */
    assert_false(table_next(&t, &index, &pid));
    table_fini(&t);
}

static void mailbox_is_bounded_by_message_count_and_bytes(void **state)
{
    (void)state;
    struct table t;
    struct pid pid;
    table_init(&t);
    struct slot *s = reserve(&t, &pid);
    table_set_limits(s, 3, 100);
    assert_true(table_reserve_room(s, s->gen, 40));
    assert_true(table_reserve_room(s, s->gen, 60));
    assert_false(table_reserve_room(s, s->gen, 1));
    assert_true(table_reserve_room(s, s->gen, 0));
    assert_false(table_reserve_room(s, s->gen, 0));
    assert_int_equal(table_messages(s), 3);
    assert_int_equal(table_bytes(s), 100);
    table_give_back(s, 40);
    assert_int_equal(table_messages(s), 2);
    assert_int_equal(table_bytes(s), 60);
    assert_true(table_reserve_room(s, s->gen, 40));
    table_fini(&t);
}

static void limits_of_zero_are_the_defaults(void **state)
{
    (void)state;
    struct table t;
    struct pid pid;
    table_init(&t);
    struct slot *s = reserve(&t, &pid);
    table_set_limits(s, 1, 1);
    table_set_limits(s, 0, 0);
    assert_true(table_reserve_room(s, s->gen, MAILBOX_MAX_BYTES));
    assert_false(table_reserve_room(s, s->gen, 1));
    table_give_back(s, MAILBOX_MAX_BYTES);
    for (uint32_t i = 0; i < MAILBOX_MAX_MESSAGES; i++)
        assert_true(table_reserve_room(s, s->gen, 1));
    assert_false(table_reserve_room(s, s->gen, 1));
    table_fini(&t);
}

static void message_to_a_dead_process_is_not_charged_to_its_successor(void **state)
{
    (void)state;
    struct table t;
    struct pid old, pid;
    table_init(&t);
    struct slot *s = reserve(&t, &old);
    table_release(&t, s);
    while (reserve(&t, &pid) != s) /* slots are reused in rotation */
        ;
    table_set_limits(s, 1, 0);
    assert_true(table_reserve_room(s, old.gen, 5));
    assert_int_equal(table_messages(s), 0);
    assert_true(table_reserve_room(s, pid.gen, 5));
    assert_false(table_reserve_room(s, pid.gen, 5));
    assert_int_equal(table_messages(s), 1);
    table_fini(&t);
}

static void adopting_a_dead_process_does_not_affect_its_successor(void **state)
{
    (void)state;
    struct table t;
    struct pid old, pid, top, other;
    table_init(&t);
    reserve(&t, &top);
    reserve(&t, &other);
    struct slot *s = reserve(&t, &old);
    table_release(&t, s);
    assert_true(table_set_parent_of(&t, old, table_key(top)));
    while (reserve(&t, &pid) != s)
        ;
    assert_true(table_set_parent_of(&t, old, table_key(top)));
    assert_true(pid_is_none(table_branch(&t, pid, top)));
    assert_true(table_set_parent_of(&t, pid, table_key(other)));
    assert_false(table_set_parent_of(&t, pid, table_key(top)));
    assert_true(pid_eq(table_branch(&t, pid, other), pid));
    table_fini(&t);
}

/* --- threads --- */

static void *churn(void *arg)
{
    struct table *t = arg;
    for (int i = 0; i < 5000; i++) {
        struct slot *s;
        struct pid pid;
        if (table_reserve(t, 1, RANK_USER, 0, &s, &pid) || table_find(t, pid) != s ||
            !table_reserve_room(s, s->gen, 10))
            return arg;
        table_give_back(s, 10);
        table_release(t, s);
        if (table_find(t, pid))
            return arg;
    }
    return NULL;
}

static void threads_reserve_and_release_concurrently(void **state)
{
    (void)state;
    struct table t;
    pthread_t ids[4];
    void *failed;
    table_init(&t);
    for (int i = 0; i < 4; i++)
        assert_int_equal(pthread_create(&ids[i], NULL, churn, &t), 0);
    for (int i = 0; i < 4; i++) {
        pthread_join(ids[i], &failed);
        assert_null(failed);
    }
    assert_int_equal(atomic_load(&t.count), 0);
    assert_int_equal(t.chunk_count, 1);
    table_fini(&t);
}

static void branch_returns_the_child_that_is_an_ancestor_of_a_process(void **state)
{
    (void)state;
    struct table t;
    struct pid top, in, leaf, other;
    table_init(&t);
    reserve(&t, &top);
    struct slot *s = reserve(&t, &in), *l = reserve(&t, &leaf), *o = reserve(&t, &other);
    assert_true(table_set_parent(s, table_key(top)));
    assert_true(table_set_parent(l, table_key(in)));
    assert_true(table_set_parent(o, PARENT_REMOTE));
    assert_false(table_set_parent(l, table_key(other)));
    assert_true(pid_eq(table_branch(&t, leaf, top), in));
    assert_true(pid_eq(table_branch(&t, in, top), in));
    assert_true(pid_eq(table_branch(&t, leaf, in), leaf));
    assert_true(pid_is_none(table_branch(&t, top, top)));
    assert_true(pid_is_none(table_branch(&t, other, top)));
    table_release(&t, s); /* this breaks the chain of ancestors */
    assert_true(pid_is_none(table_branch(&t, leaf, top)));
    table_fini(&t);
}

/* --- weights --- */

static struct pid reserve_pid(struct table *t)
{
    struct slot *slot;
    struct pid pid;
    assert_int_equal(table_reserve(t, 2, RANK_USER, 0, &slot, &pid), 0);
    return pid;
}

static void release_pid(struct table *t, struct pid pid)
{
    table_release(t, table_find(t, pid));
}

static void init_with_capacity(struct table *t, int64_t capacity)
{
    table_init(t);
    atomic_store(&t->capacity, capacity);
}

static void processes_and_the_coordinator_share_one_capacity(void **)
{
    struct table t;
    init_with_capacity(&t, 10);
    struct pid first = reserve_pid(&t), second = reserve_pid(&t);
    assert_true(table_set_weight(&t, first, 6, true));
    assert_true(table_add_weight(&t, 3, true));
    assert_false(table_set_weight(&t, second, 2, true));
    assert_false(table_add_weight(&t, 2, true));
    assert_int_equal(table_weights(&t), 9);

    release_pid(&t, second);
    assert_int_equal(table_weights(&t), 9);
    release_pid(&t, first);
    assert_int_equal(table_weights(&t), 3);

    assert_true(table_set_weight(&t, first, 5, true)); /* a dead process gets no weight */
    assert_int_equal(table_weights(&t), 3);
    table_fini(&t);
}

static void forced_weight_may_exceed_the_capacity_and_shrink_again(void **)
{
    struct table t;
    init_with_capacity(&t, 10);
    struct pid pid = reserve_pid(&t);
    assert_true(table_set_weight(&t, pid, 30, false));
    assert_false(table_weight_fits(&t, 1));
    assert_true(table_weight_fits(&t, 0));

    assert_true(table_set_weight(&t, pid, 20, true));
    assert_int_equal(table_weights(&t), 20);
    table_fini(&t);
}

static void successor_keeps_the_weight_after_its_relay_has_ended(void **)
{
    struct table t;
    init_with_capacity(&t, 5);
    struct pid relay = reserve_pid(&t), successor = reserve_pid(&t);
    assert_true(table_set_weight(&t, relay, 5, true));
    table_pass_weight(&t, relay, successor);
    release_pid(&t, relay);
    assert_int_equal(table_weights(&t), 5);

    release_pid(&t, successor);
    assert_int_equal(table_weights(&t), 0);
    table_fini(&t);
}

static void *fill_up(void *table)
{
    while (table_add_weight(table, 3, true)) {
    }
    return nullptr;
}

static void concurrent_starts_never_exceed_the_capacity(void **)
{
    struct table t;
    pthread_t threads[4];
    init_with_capacity(&t, 100000);
    for (size_t i = 0; i < 4; i++)
        assert_int_equal(pthread_create(&threads[i], nullptr, fill_up, &t), 0);
    for (size_t i = 0; i < 4; i++)
        pthread_join(threads[i], nullptr);

    assert_int_equal(table_weights(&t), 99999);
    table_fini(&t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(reserved_pid_is_valid_until_released),
        cmocka_unit_test(reused_slot_has_a_new_generation),
        cmocka_unit_test(slot_zero_and_unknown_slots_have_no_process),
        cmocka_unit_test(forged_pid_of_a_free_slot_finds_no_process),
        cmocka_unit_test(pids_stay_unique_as_the_table_grows),
        cmocka_unit_test(iteration_returns_live_visible_processes_in_slot_order),
        cmocka_unit_test(mailbox_is_bounded_by_message_count_and_bytes),
        cmocka_unit_test(message_to_a_dead_process_is_not_charged_to_its_successor),
        cmocka_unit_test(limits_of_zero_are_the_defaults),
        cmocka_unit_test(branch_returns_the_child_that_is_an_ancestor_of_a_process),
        cmocka_unit_test(adopting_a_dead_process_does_not_affect_its_successor),
        cmocka_unit_test(threads_reserve_and_release_concurrently),
        cmocka_unit_test(processes_and_the_coordinator_share_one_capacity),
        cmocka_unit_test(forced_weight_may_exceed_the_capacity_and_shrink_again),
        cmocka_unit_test(successor_keeps_the_weight_after_its_relay_has_ended),
        cmocka_unit_test(concurrent_starts_never_exceed_the_capacity),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
