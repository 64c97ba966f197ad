/* test_vacancy.c - messages to a name between two of its owners. */
#include "proc/vacancy.h"

#include "stepped_runtime.h"

/* 'a' has the name, on thread 1. Its successor 'b' and the sender 'c' are on thread 2. */
struct fixture {
    struct stepped_runtime runtime;
    struct actor *a, *b, *c;
};

static void take_name(struct fixture *s, struct actor *owner)
{
    assert_int_equal(vacancy_register(&s->runtime.threads[2], "n", 1, owner->proc.pid, NULL), 0);
}

static int set_up(void **state)
{
    struct fixture *s = *state = zalloc_must(1, sizeof *s);
    stepped_init(&s->runtime);
    s->a = stepped_actor(&s->runtime, 1, 'a');
    s->b = stepped_actor(&s->runtime, 2, 'b');
    s->c = stepped_actor(&s->runtime, 2, 'c');
    take_name(s, s->a);
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *s = *state;
    stepped_fini(&s->runtime);
    mem_free(s);
    return 0;
}

/* Ends the process as after a handover, without reading its thread's inbox. */
static void leave(struct fixture *s, struct actor *owner)
{
    struct thread *t = &s->runtime.threads[owner->proc.slot->thread];
    owner->proc.flags |= PROC_NAMES_WAIT;
    process_begin_exit(t, &owner->proc, t->rt->reasons[REASON_KILLED], PROC_NO_TERMINATE);
    assert_true(stepped_run_process(t));
}

static struct msg *routed(struct fixture *s, enum msg_kind kind, int64_t n)
{
    struct msg *m = actor_msg(kind, s->c->proc.pid, PID_NONE, 0, n);
    m->to = names_route(&s->runtime.rt.names, "n", 1, true, &m->name_id);
    return m;
}

static void cast(struct fixture *s, int64_t n)
{
    struct msg *m = routed(s, MSG_CAST, n);
    assert_int_equal(proc_send(&s->runtime.threads[2], &m), 0);
}

static void call(struct fixture *s, int64_t n)
{
    struct msg *m = routed(s, MSG_CALL, n);
    m->ref = rt_next_ref(&s->runtime.rt);
    stepped_enter(s->c);
    s->c->wait = (struct wait){.kind = WAIT_REPLY, .ref = m->ref, .target = m->to};
    process_wait(&s->runtime.threads[2], &s->c->proc, &s->c->wait, 2 * VACANCY_MS * STEPPED_MS);
    assert_int_equal(proc_send(&s->runtime.threads[2], &m), 0);
    stepped_leave(&s->runtime, 2, s->c);
}

static void a_message_in_the_former_inbox_is_not_overtaken(void **state)
{
    struct fixture *s = *state;
    cast(s, 1);
    leave(s, s->a);
    cast(s, 2);
    take_name(s, s->b);
    stepped_drain(&s->runtime, 2);
    cast(s, 3);
    stepped_turn(&s->runtime);
    stepped_expect(&s->runtime, "a gone;b cast 1;b cast 2;b cast 3;");
}

static void a_sender_that_is_preempted_for_the_whole_restart_keeps_its_order(void **state)
{
    struct fixture *s = *state;
    struct msg *m = routed(s, MSG_CAST, 1);
    struct slot *slot = s->a->proc.slot;
    leave(s, s->a);
    take_name(s, s->b);
    stepped_turn(&s->runtime);

    assert_int_equal(proc_send_to_slot(&s->runtime.threads[2], slot, &m), 0);
    cast(s, 2);
    stepped_turn(&s->runtime);
    stepped_expect(&s->runtime, "a gone;b cast 1;b cast 2;");
}

static void each_restart_has_its_own_time_limit_and_then_frees_the_name(void **state)
{
    struct fixture *s = *state;
    leave(s, s->a);
    take_name(s, s->b);
    stepped_turn(&s->runtime);
    stepped_pass_ms(&s->runtime, 1000);
    leave(s, s->b);
    call(s, 1);
    stepped_pass_ms(&s->runtime, VACANCY_MS - 1);
    stepped_expect(&s->runtime, "a gone;b gone;");

    stepped_pass_ms(&s->runtime, 1);
    assert_non_null(strstr(s->runtime.journal, "c failed noproc"));
    assert_int_equal(s->runtime.rt.names.by_id.count, 0);
}

static void the_mailbox_limit_applies_to_waiting_messages(void **state)
{
    struct fixture *s = *state;
    table_set_limits(s->a->proc.slot, 2, 0);
    leave(s, s->a);
    for (int i = 1; i <= 3; i++)
        cast(s, i);
    call(s, 4);
    assert_non_null(strstr(s->runtime.journal, "c failed overloaded"));

    s->runtime.len = 0;
    take_name(s, s->b);
    stepped_turn(&s->runtime);
    stepped_expect(&s->runtime, "b cast 1;b cast 2;");
}

static void the_successor_learns_that_a_call_has_timed_out(void **state)
{
    struct fixture *s = *state;
    leave(s, s->a);
    call(s, -1);
    take_name(s, s->b);
    stepped_turn(&s->runtime);
    stepped_pass_ms(&s->runtime, 2 * VACANCY_MS);
    stepped_expect(&s->runtime, "a gone;b call -1;c timeout;");
    assert_null(calls_next(&s->b->proc.calls, NULL));
}

static void a_vacant_name_is_not_registered_and_is_freed_with_the_host(void **state)
{
    struct fixture *s = *state;
    leave(s, s->a);
    cast(s, 1);
    assert_true(pid_is_none(names_whereis(&s->runtime.rt.names, "n", 1)));
    assert_false(names_unregister(&s->runtime.rt.names, "n", 1));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_message_in_the_former_inbox_is_not_overtaken),
        TEST(a_sender_that_is_preempted_for_the_whole_restart_keeps_its_order),
        TEST(each_restart_has_its_own_time_limit_and_then_frees_the_name),
        TEST(the_mailbox_limit_applies_to_waiting_messages),
        TEST(the_successor_learns_that_a_call_has_timed_out),
        TEST(a_vacant_name_is_not_registered_and_is_freed_with_the_host),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
