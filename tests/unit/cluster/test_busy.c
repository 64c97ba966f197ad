/* test_busy.c - when senders pause for a mailbox or a vacant name. */
#include "cluster/busy.h"

#include "proc/vacancy.h"
#include "../proc/stepped_runtime.h"

#define LIMIT       4000u
#define HALF_FULL   (LIMIT / 2 + 1)
#define NEARLY_FULL (LIMIT / 4 * 3 + 1)

/* The tests fill the mailbox of 'a' by reserving room in it, without sending any messages. */
struct fixture {
    struct stepped_runtime runtime;
    struct actor *a;
    uint32_t reserved;
};

static void set_length(struct fixture *s, uint32_t length)
{
    for (; s->reserved < length; s->reserved++)
        assert_true(table_reserve_room(s->a->proc.slot, s->a->proc.pid.gen, 1));
    for (; s->reserved > length; s->reserved--)
        table_give_back(s->a->proc.slot, 1);
}

static int set_up(void **state)
{
    struct fixture *s = *state = zalloc_must(1, sizeof *s);
    stepped_init(&s->runtime);
    s->a = stepped_actor(&s->runtime, 1, 'a');
    table_set_limits(s->a->proc.slot, LIMIT, 0);
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *s = *state;
    set_length(s, 0);
    stepped_fini(&s->runtime);
    mem_free(s);
    return 0;
}

static struct busy examine(struct fixture *s)
{
    return busy_examine(&s->runtime.rt, s->a->proc.pid, 0);
}

/* Advances the clock by `ms`. The receiver then takes one message, and a sender adds a new one. Returns the
 * length that the sender saw just before the message was taken. */
static uint32_t take_after(struct fixture *s, uint64_t ms)
{
    stepped_pass_ms(&s->runtime, ms);
    uint32_t length = examine(s).length;

    set_length(s, s->reserved - 1);
    set_length(s, s->reserved + 1);
    (void)examine(s);
    return length;
}

static void a_mailbox_is_busy_if_it_is_long_and_more_than_half_full(void **state)
{
    struct fixture *s = *state;
    set_length(s, HALF_FULL - 1);
    assert_int_equal(examine(s).length, 0);

    set_length(s, NEARLY_FULL - 1);
    assert_int_equal(examine(s).length, NEARLY_FULL - 1);
    assert_true(pid_eq(examine(s).receiver, s->a->proc.pid));
    assert_false(examine(s).is_nearly_full);

    set_length(s, NEARLY_FULL);
    assert_true(examine(s).is_nearly_full);

    set_length(s, MAILBOX_LONG_MESSAGES);
    table_set_limits(s->a->proc.slot, MAILBOX_LONG_MESSAGES, 0);
    assert_int_equal(examine(s).length, 0);
}

static void a_slow_receiver_is_not_busy_at_half_until_it_has_caught_up(void **state)
{
    struct fixture *s = *state;
    set_length(s, HALF_FULL);
    for (int i = 0; i < 20; i++)
        assert_int_equal(take_after(s, 400), HALF_FULL);

    for (int i = 0; i < 20; i++) {
        uint32_t length = take_after(s, 1000);
        assert_true(i < 8 || length == 0);
    }

    for (uint32_t i = 0; i < MAILBOX_LONG_MESSAGES; i++)
        assert_true(take_after(s, 1) == 0 || i > MAILBOX_LONG_MESSAGES - 20);
    assert_int_equal(examine(s).length, HALF_FULL);
}

static void a_nearly_full_mailbox_stays_busy_at_any_rate_that_is_not_stuck(void **state)
{
    struct fixture *s = *state;
    set_length(s, NEARLY_FULL);
    for (uint64_t ms = 1; ms < BUSY_STUCK_MS; ms += 499)
        for (int i = 0; i < 10; i++) {
            assert_int_equal(take_after(s, ms), NEARLY_FULL);
            assert_int_equal(take_after(s, BUSY_STUCK_MS - ms), NEARLY_FULL);
        }
}

static void a_stuck_receiver_is_not_busy_until_it_takes_two_messages(void **state)
{
    struct fixture *s = *state;
    set_length(s, NEARLY_FULL);
    assert_int_equal(examine(s).length, NEARLY_FULL);
    stepped_pass_ms(&s->runtime, BUSY_STUCK_MS - 1);
    assert_int_equal(examine(s).length, NEARLY_FULL);

    assert_int_equal(take_after(s, 1), 0);
    assert_int_equal(take_after(s, 1), 0);
    assert_int_equal(examine(s).length, NEARLY_FULL);
}

static void a_receiver_that_waits_long_in_a_call_is_blocked_until_it_has_caught_up(void **state)
{
    struct fixture *s = *state;
    set_length(s, NEARLY_FULL);
    table_set_awaited(s->a->proc.slot, AWAITED_IN_CALL);
    assert_false(examine(s).is_blocked);

    (void)take_after(s, BUSY_SLOW_MS);
    table_set_awaited(s->a->proc.slot, 0);
    for (uint32_t i = 1; i < MAILBOX_LONG_MESSAGES; i++) {
        assert_true(examine(s).is_blocked);
        (void)take_after(s, 1);
    }
    assert_false(examine(s).is_blocked);
}

static void a_blocked_receiver_releases_its_senders_only_while_it_has_room(void **state)
{
    struct fixture *s = *state;
    set_length(s, LIMIT * 15 / 16);
    table_set_awaited(s->a->proc.slot, AWAITED_IN_CALL);
    assert_false(examine(s).is_blocked);
    (void)take_after(s, BUSY_SLOW_MS);
    assert_true(examine(s).is_blocked);

    set_length(s, LIMIT * 15 / 16 + 1);
    assert_false(examine(s).is_blocked);
    assert_int_equal(examine(s).length, LIMIT * 15 / 16 + 1);
}

static void a_slow_receiver_with_a_low_limit_is_not_busy_even_with_large_messages(void **state)
{
    struct fixture *s = *state;
    struct slot *slot = s->a->proc.slot;
    table_set_limits(slot, MAILBOX_LONG_MESSAGES, 0);
    assert_true(table_reserve_room(slot, s->a->proc.pid.gen, MAILBOX_MAX_BYTES - 1));
    assert_true(examine(s).is_nearly_full);

    stepped_pass_ms(&s->runtime, BUSY_SLOW_MS);
    assert_int_equal(examine(s).length, 0);
    table_give_back(slot, MAILBOX_MAX_BYTES - 1);
}

static void cast_by_name(struct fixture *s, uint32_t count, uint8_t flags, uint32_t *name_id)
{
    for (uint32_t i = 0; i < count; i++) {
        struct msg *m = actor_msg(MSG_CAST, PID_NONE, PID_NONE, 0, 1);
        m->to = names_route(&s->runtime.rt.names, "n", 1, true, &m->name_id);
        m->flags |= flags;
        *name_id = m->name_id;
        assert_int_equal(proc_send(&s->runtime.threads[2], &m), 0);
    }
}

static void a_name_stays_busy_from_its_vacancy_to_its_next_owner(void **state)
{
    struct fixture *s = *state;
    struct rt *rt = &s->runtime.rt;
    struct thread *t = &s->runtime.threads[1];
    struct pid former = s->a->proc.pid;
    assert_int_equal(vacancy_register(t, "n", 1, former, NULL), 0);
    s->a->proc.flags |= PROC_NAMES_WAIT;
    process_begin_exit(t, &s->a->proc, rt->reasons[REASON_KILLED], PROC_NO_TERMINATE);
    assert_true(stepped_run_process(t));

    uint32_t name_id;
    cast_by_name(s, HALF_FULL, 0, &name_id);
    assert_int_equal(busy_examine(rt, former, name_id).length, HALF_FULL);
    assert_true(pid_is_none(busy_examine(rt, former, name_id).receiver));
    assert_int_equal(busy_examine(rt, former, 0).length, 0);

    /* The casts of another node may exceed the limit, and the next owner takes them all. */
    cast_by_name(s, LIMIT, MSG_WIRE, &name_id);
    struct actor *b = stepped_actor(&s->runtime, 2, 'b');
    table_set_limits(b->proc.slot, LIMIT, 0);
    assert_int_equal(vacancy_register(t, "n", 1, b->proc.pid, NULL), 0);
    stepped_drain(&s->runtime, 1);
    stepped_drain(&s->runtime, 2);

    struct busy busy = busy_examine(rt, former, name_id);
    assert_int_equal(busy.length, HALF_FULL + LIMIT);
    assert_true(pid_eq(busy.receiver, b->proc.pid));

    process_begin_exit(&s->runtime.threads[2], &b->proc, rt->reasons[REASON_KILLED], PROC_NO_TERMINATE);
    assert_true(stepped_run_process(&s->runtime.threads[2]));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_mailbox_is_busy_if_it_is_long_and_more_than_half_full),
        TEST(a_slow_receiver_is_not_busy_at_half_until_it_has_caught_up),
        TEST(a_nearly_full_mailbox_stays_busy_at_any_rate_that_is_not_stuck),
        TEST(a_stuck_receiver_is_not_busy_until_it_takes_two_messages),
        TEST(a_receiver_that_waits_long_in_a_call_is_blocked_until_it_has_caught_up),
        TEST(a_blocked_receiver_releases_its_senders_only_while_it_has_room),
        TEST(a_slow_receiver_with_a_low_limit_is_not_busy_even_with_large_messages),
        TEST(a_name_stays_busy_from_its_vacancy_to_its_next_owner),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
