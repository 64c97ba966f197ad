/* test_deadline.c - a call to an address is refused if the child could not answer it in time. */
#include "proc/deadline.h"

#include "stepped_runtime.h"

struct scene {
    struct stepped_runtime runtime;
    struct thread *thread;
    struct proc *caller;
    struct proc *child;
};

static uint64_t now_ms(const struct scene *s)
{
    return env_now_ms(s->runtime.rt.env);
}

static void begin(struct scene *s)
{
    stepped_init(&s->runtime);
    s->thread = &s->runtime.threads[1];
    s->caller = &stepped_actor(&s->runtime, 1, 'a')->proc;
    s->child = &stepped_actor(&s->runtime, 1, 'b')->proc;
}

/* Queues a message without making the child ready, so that it waits while time passes. */
static void queue(struct scene *s, enum msg_kind kind, uint64_t timeout_ms)
{
    struct msg *m = msg_new_must(kind, NULL, 0);
    m->from = s->caller->pid;
    m->to = s->child->pid;
    m->ref = 1;
    if (kind == MSG_CALL)
        deadline_set(m, now_ms(s), deadline_of_timeout(timeout_ms, timeout_ms));
    mailbox_push(&s->child->mail, m);
}

static bool sheds_next(struct scene *s)
{
    struct msg *m = mailbox_pop(&s->child->mail);
    if (deadline_shed(s->thread, s->child, m))
        return true;
    msg_free(m);
    return false;
}

static void a_late_call_is_refused_only_if_another_call_waits_behind_it(void **state)
{
    (void)state;
    struct scene s;
    begin(&s);
    for (int i = 0; i < 3; i++)
        queue(&s, MSG_CALL, 100);
    queue(&s, MSG_CAST, 0);
    stepped_pass_ms(&s.runtime, 50);
    assert_false(sheds_next(&s));
    stepped_pass_ms(&s.runtime, 1);
    assert_true(sheds_next(&s));
    assert_false(sheds_next(&s));
    stepped_fini(&s.runtime);
}

static void a_call_is_not_started_after_its_deadline_or_without_its_caller(void **state)
{
    (void)state;
    struct scene s;
    begin(&s);
    queue(&s, MSG_CALL, 100);
    stepped_pass_ms(&s.runtime, 101);
    assert_true(sheds_next(&s));
    queue(&s, MSG_CALL, 100);
    mailbox_peek(&s.child->mail)->from.gen += 2;
    assert_true(sheds_next(&s));
    stepped_fini(&s.runtime);
}

static void an_excused_delay_does_not_count_but_the_deadline_stays(void **state)
{
    (void)state;
    struct scene s;
    begin(&s);
    queue(&s, MSG_CALL, 70);
    for (int i = 0; i < 3; i++)
        queue(&s, MSG_CALL, 100);
    stepped_pass_ms(&s.runtime, 80);
    deadline_excuse(s.child);
    assert_true(sheds_next(&s));
    stepped_pass_ms(&s.runtime, 20);
    assert_false(sheds_next(&s));
    stepped_pass_ms(&s.runtime, 1);
    assert_true(sheds_next(&s));
    stepped_fini(&s.runtime);
}

static void the_remaining_time_survives_the_wrap_of_32_bits(void **state)
{
    (void)state;
    struct msg call = {0};
    uint64_t now = UINT32_MAX - 9;
    deadline_set(&call, now, deadline_of_timeout(TIME_FOREVER / 1000000u, TIME_FOREVER / 1000000u));
    assert_int_equal(deadline_get(&call, now).remaining_ms, 0);
    deadline_set(&call, now, deadline_of_timeout(120, 100));
    assert_int_equal(deadline_get(&call, now + 30).remaining_ms, 70);
    assert_int_equal(deadline_get(&call, now + 30).patience_ms, 30);
    assert_int_equal(deadline_get(&call, now + 500).remaining_ms, 1);
    deadline_set(&call, now, deadline_of_timeout(10, 10));
    assert_int_not_equal(deadline_get(&call, now).remaining_ms, 0);
}

/* --- abandoned calls --- */

#define QUEUED 100u

static const struct pid leaver = {0, 7, 1};

static void leave(struct proc *p, uint64_t ref)
{
    deadline_note_abandoned(p, actor_msg(MSG_CALL_ENDED, leaver, PID_NONE, ref, 0), NULL);
}

static bool has_left(const struct proc *p, uint64_t ref)
{
    return deadline_is_abandoned(p, &(struct msg){.kind = MSG_CALL, .from = leaver, .ref = ref});
}

static void queue_call(struct proc *p, uint64_t ref)
{
    mailbox_push(&p->mail, actor_msg(MSG_CALL, leaver, PID_NONE, ref, 0));
}

static void nothing_is_kept_for_an_empty_mailbox(void **state)
{
    (void)state;
    struct proc p = {.state = PROC_IDLE};
    leave(&p, 1);
    assert_null(p.abandoned);
}

static void only_the_abandoned_calls_stop_being_pending(void **state)
{
    (void)state;
    struct proc p = {.state = PROC_READY};
    for (uint64_t ref = 1; ref <= QUEUED; ref++)
        queue_call(&p, ref);
    for (uint64_t ref = 2; ref <= QUEUED; ref += 2)
        leave(&p, ref);

    for (struct msg *m; (m = mailbox_pop(&p.mail)) != NULL; deadline_settle_abandoned(&p, NULL)) {
        assert_int_equal(deadline_is_abandoned(&p, m), m->ref % 2 == 0);
        calls_add(&p.calls, m);
    }

    assert_null(p.abandoned);
    assert_int_equal(p.calls.count, QUEUED / 2);
    for (uint64_t ref = 1; ref <= QUEUED; ref += 2)
        msg_free(calls_remove(&p.calls, leaver, ref));
    assert_int_equal(p.calls.count, 0);
}

static void a_mailbox_that_never_drains_keeps_few_signals_and_calls(void **state)
{
    (void)state;
    const uint64_t total = 100000, stray = 1000000;
    struct proc p = {.state = PROC_READY};
    for (uint64_t ref = 1; ref <= total; ref++) {
        queue_call(&p, ref);
        leave(&p, ref);
        leave(&p, stray + ref);
        if (ref > QUEUED)
            calls_add(&p.calls, mailbox_pop(&p.mail));
        assert_true(has_left(&p, mailbox_peek(&p.mail)->ref));
        assert_true(p.calls.count <= QUEUED + CALLS_LISTED);
    }

    uint32_t kept = 0;
    for (uint64_t ref = 1; ref <= total; ref++)
        kept += has_left(&p, ref) + has_left(&p, stray + ref);
    assert_in_range(kept, QUEUED, 2 * (QUEUED + 1) + CALLS_LISTED);

    while (mailbox_peek(&p.mail))
        calls_add(&p.calls, mailbox_pop(&p.mail));
    deadline_settle_abandoned(&p, NULL);
    assert_null(p.abandoned);
    assert_int_equal(p.calls.count, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_late_call_is_refused_only_if_another_call_waits_behind_it),
        cmocka_unit_test(a_call_is_not_started_after_its_deadline_or_without_its_caller),
        cmocka_unit_test(an_excused_delay_does_not_count_but_the_deadline_stays),
        cmocka_unit_test(the_remaining_time_survives_the_wrap_of_32_bits),
        cmocka_unit_test(nothing_is_kept_for_an_empty_mailbox),
        cmocka_unit_test(only_the_abandoned_calls_stop_being_pending),
        cmocka_unit_test(a_mailbox_that_never_drains_keeps_few_signals_and_calls),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
