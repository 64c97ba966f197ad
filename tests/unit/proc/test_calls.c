/* test_calls.c - the table of pending calls. No call is lost, whatever the number of calls and the order of the replies. */
#include "actor.h"
#include "proc/calls.h"

#define MANY 5000u

static const struct pid asker = {0, 7, 1};

static void add(struct calls *c, enum msg_kind kind, struct pid from, uint64_t ref)
{
    calls_add(c, actor_msg(kind, from, PID_NONE, ref, 0));
}

static void take(struct calls *c, struct pid from, uint64_t ref)
{
    struct msg *m = calls_remove(c, from, ref);
    assert_non_null(m);
    assert_int_equal(m->ref, ref);
    assert_true(pid_eq(m->from, from));
    msg_free(m);
    assert_null(calls_remove(c, from, ref));
}

static void pending_calls_are_found_in_any_reply_order(void **state)
{
    (void)state;
    for (uint32_t n = 1; n <= MANY; n = n < 20 ? n + 1 : n * 7) {
        for (int order = 0; order < 3; order++) {
            struct calls c = {.last = NULL};
            for (uint64_t i = 0; i < n; i++)
                add(&c, MSG_CALL, asker, i * 3 + 1);
            assert_int_equal(c.count, n);
            for (uint64_t i = 0; i < n; i++) {
                uint64_t at = order == 0 ? i : order == 1 ? n - 1 - i : (i * 10007 + 3) % n;
                take(&c, asker, at * 3 + 1);
            }
            assert_int_equal(c.count, 0);
            assert_int_equal(c.size, 0); /* the table is freed */
        }
    }
}

static void different_callers_may_use_the_same_ref(void **state)
{
    (void)state;
    struct calls c = {.last = NULL};
    for (uint32_t slot = 1; slot <= 100; slot++)
        add(&c, MSG_CALL, (struct pid){0, slot, 1}, 5);
    assert_null(calls_remove(&c, (struct pid){0, 101, 1}, 5));
    assert_null(calls_find(&c, (struct pid){0, 100, 3}, 5));
    for (uint32_t slot = 1; slot <= 100; slot++) {
        assert_int_equal(calls_find(&c, (struct pid){0, slot, 1}, 5)->from.slot, slot);
        take(&c, (struct pid){0, slot, 1}, 5);
    }
    assert_int_equal(c.count, 0);
}

static void pending_calls_can_be_iterated_and_removed_together(void **state)
{
    (void)state;
    for (uint64_t n = 1; n <= 1000; n *= 10) {
        struct calls c = {.last = NULL};
        uint64_t sum = 0;
        add(&c, MSG_SPAWN, PID_NONE, 0);
        for (uint64_t ref = 0; ref < n; ref++)
            add(&c, ref ? MSG_CALL : MSG_STOP, PID_NONE, ref);
        struct msg *spawn = calls_remove_kind(&c, MSG_SPAWN); /* must not match the STOP with the same ref */
        assert_int_equal(spawn->kind, MSG_SPAWN);
        msg_free(spawn);
        assert_null(calls_find_kind(&c, MSG_SPAWN));
        for (const struct msg *m = calls_next(&c, NULL); m; m = calls_next(&c, m))
            sum += m->ref + 1;
        assert_int_equal(sum, n * (n + 1) / 2);
        struct msg *next;
        for (struct msg *m = calls_take_all(&c); m; m = next) {
            next = msg_next(m);
            sum -= m->ref + 1;
            msg_free(m);
        }
        assert_int_equal(sum, 0);
        assert_null(calls_next(&c, NULL));
    }
}

static void pending_calls_are_removed_in_arrival_order(void **state)
{
    (void)state;
    struct calls c = {.last = NULL};
    for (uint64_t ref = 0; ref < CALLS_LISTED; ref++)
        add(&c, MSG_CALL, asker, ref);
    take(&c, asker, 3);
    take(&c, asker, CALLS_LISTED - 1);
    uint64_t expected = 0;
    for (struct msg *m = calls_take_all(&c), *next; m; m = next) {
        next = msg_next(m);
        expected += expected == 3;
        assert_int_equal(m->ref, expected++);
        msg_free(m);
    }
    assert_int_equal(expected, CALLS_LISTED - 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(pending_calls_are_found_in_any_reply_order),
        cmocka_unit_test(pending_calls_are_removed_in_arrival_order),
        cmocka_unit_test(different_callers_may_use_the_same_ref),
        cmocka_unit_test(pending_calls_can_be_iterated_and_removed_together),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
