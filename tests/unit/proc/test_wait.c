#include "proc/wait.h"

#include "stepped_runtime.h"

static void a_call_ends_with_its_reply(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    stepped_call(&runtime, a, 1, b->proc.pid, 5, 1000);
    stepped_expect(&runtime, "b call 5;a reply 5;");
    assert_int_equal(b->proc.calls.count, 0);
    assert_int_equal(a->proc.state, PROC_IDLE);
    stepped_fini(&runtime);
}

static void call_times_out_and_the_late_reply_is_dropped(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    stepped_call(&runtime, a, 1, b->proc.pid, -1, 10);
    stepped_expect(&runtime, "b call -1;");
    assert_int_equal(a->proc.state, PROC_WAITING);
    uint64_t ref = a->wait.ref;
    stepped_pass_ms(&runtime, 9);
    stepped_expect(&runtime, "");
    stepped_pass_ms(&runtime, 1);
    stepped_expect(&runtime, "a timeout;");
    assert_int_equal(b->proc.calls.count, 0); /* the callee was notified of the timeout */
    proc_send_reply(&runtime.threads[2], b->proc.pid, a->proc.pid, ref, NULL, 0);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "");
    stepped_fini(&runtime);
}

static void process_that_starts_after_the_spawn_timeout_is_stopped(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    struct msg *m = msg_new_must(MSG_REPLY, NULL, 0);
    m->reply_type = REPLY_STARTED;
    m->from = b->proc.pid;
    m->to = a->proc.pid;
    m->ref = 77;
    proc_send_must(&runtime.threads[2], m);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "b stop shutdown;b terminate shutdown;b gone;");
    stepped_fini(&runtime);
}

static void reply_with_another_ref_does_not_wake_the_process(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    stepped_call(&runtime, a, 1, b->proc.pid, -1, 0);
    proc_send_reply(&runtime.threads[2], b->proc.pid, a->proc.pid, a->wait.ref + 1, NULL, 0);
    stepped_turn(&runtime);
    assert_int_equal(a->proc.state, PROC_WAITING);
    stepped_expect(&runtime, "b call -1;");
    stepped_fini(&runtime);
}

static void only_the_first_of_two_simultaneous_replies_is_used(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    stepped_call(&runtime, a, 1, b->proc.pid, -1, 0);
    stepped_expect(&runtime, "b call -1;");
    static const uint8_t one[] = {1}, two[] = {2};
    proc_send_reply(&runtime.threads[2], b->proc.pid, a->proc.pid, a->wait.ref, one, 1);
    proc_send_reply(&runtime.threads[2], b->proc.pid, a->proc.pid, a->wait.ref, two, 1);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "a reply 1;");
    stepped_fini(&runtime);
}

static void messages_stay_queued_while_the_process_waits(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    stepped_enter(a);
    actor_sleep(&runtime.threads[1], a, 10 * STEPPED_MS);
    stepped_leave(&runtime, 1, a);
    actor_send(&runtime.threads[2], MSG_CAST, PID_NONE, a->proc.pid, 0, 1);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "");
    stepped_pass_ms(&runtime, 10);
    stepped_expect(&runtime, "a timeout;a cast 1;");
    stepped_fini(&runtime);
}

static void a_behaviour_in_receive_is_woken_by_sends_but_not_by_casts(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    stepped_enter(a);
    a->wait = (struct wait){.kind = WAIT_MESSAGE};
    process_wait(&runtime.threads[1], &a->proc, &a->wait, TIME_FOREVER);
    stepped_leave(&runtime, 1, a);
    actor_send(&runtime.threads[2], MSG_CAST, PID_NONE, a->proc.pid, 0, 1);
    stepped_turn(&runtime);
    assert_int_equal(a->proc.state, PROC_WAITING);
    actor_send(&runtime.threads[2], MSG_SEND, PID_NONE, a->proc.pid, 0, 2);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "a woken;a cast 1;a send 2;");
    stepped_fini(&runtime);
}

static void process_wake_ends_an_event_wait_once(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    process_wake(&runtime.threads[1], &a->proc); /* no effect, because the process is not waiting */
    stepped_enter(a);
    a->wait = (struct wait){.kind = WAIT_EVENT};
    process_wait(&runtime.threads[1], &a->proc, &a->wait, TIME_FOREVER);
    stepped_leave(&runtime, 1, a);
    process_wake(&runtime.threads[1], &a->proc);
    process_wake(&runtime.threads[1], &a->proc);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "a woken;");
    stepped_fini(&runtime);
}

static void a_wait_that_ended_within_the_turn_never_parks(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    stepped_enter(a);
    a->wait = (struct wait){.kind = WAIT_EVENT};
    process_wait(&runtime.threads[1], &a->proc, &a->wait, 5 * STEPPED_MS);
    process_wake(&runtime.threads[1], &a->proc);
    process_end_turn(&runtime.threads[1], &a->proc);
    assert_int_equal(a->proc.state, PROC_READY);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "a woken;");
    stepped_fini(&runtime);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_call_ends_with_its_reply),
        cmocka_unit_test(call_times_out_and_the_late_reply_is_dropped),
        cmocka_unit_test(process_that_starts_after_the_spawn_timeout_is_stopped),
        cmocka_unit_test(reply_with_another_ref_does_not_wake_the_process),
        cmocka_unit_test(only_the_first_of_two_simultaneous_replies_is_used),
        cmocka_unit_test(messages_stay_queued_while_the_process_waits),
        cmocka_unit_test(a_behaviour_in_receive_is_woken_by_sends_but_not_by_casts),
        cmocka_unit_test(process_wake_ends_an_event_wait_once),
        cmocka_unit_test(a_wait_that_ended_within_the_turn_never_parks),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
