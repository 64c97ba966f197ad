#include "proc/send.h"

#include "base/hash.h"
#include "stepped_runtime.h"
#include "seed.h"

static void same_thread_send_delivers_before_returning(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    assert_int_equal(actor_send(&runtime.threads[1], MSG_CAST, PID_NONE, a->proc.pid, 0, 1), 0);
    assert_non_null(mailbox_peek(&a->proc.mail));
    assert_int_equal(a->proc.state, PROC_READY);
    stepped_fini(&runtime);
}

static void cross_thread_send_goes_through_the_inbox(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    actor_send(&runtime.threads[2], MSG_CAST, PID_NONE, a->proc.pid, 0, 1);
    actor_send(&runtime.threads[0], MSG_CAST, PID_NONE, a->proc.pid, 0, 2);
    assert_null(mailbox_peek(&a->proc.mail));
    assert_int_equal(table_messages(a->proc.slot), 2); /* already counted against the limit */
    stepped_turn(&runtime);
    stepped_expect(&runtime, "a cast 1;a cast 2;");
    stepped_fini(&runtime);
}

static void full_mailbox_rejects_casts_but_accepts_signals(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    struct thread *t = &runtime.threads[2];
    table_set_limits(a->proc.slot, 2, 0);
    assert_int_equal(actor_send(t, MSG_CAST, PID_NONE, a->proc.pid, 0, 1), 0);
    assert_int_equal(actor_send(t, MSG_SEND, PID_NONE, a->proc.pid, 0, 2), 0);
    assert_int_equal(actor_send(t, MSG_CAST, PID_NONE, a->proc.pid, 0, 3), ERR_OVERLOADED);
    assert_int_equal(actor_send(t, MSG_SEND, PID_NONE, a->proc.pid, 0, 4), ERR_OVERLOADED);
    assert_int_equal(actor_send(t, MSG_CALL, PID_NONE, a->proc.pid, 9, 5), ERR_OVERLOADED);
    assert_int_equal(atomic_load(&a->proc.slot->dropped), 2); /* the rejected call is not counted */
    assert_int_equal(runtime.overflows, 3);
    assert_int_equal(actor_send(t, MSG_INFO, PID_NONE, a->proc.pid, 0, 6), 0);
    proc_send_signal(t, MSG_STOP, PID_NONE, a->proc.pid, 0, runtime.rt.reasons[REASON_SHUTDOWN]);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "a cast 1;a send 2;a info 6;a stop shutdown;a terminate shutdown;a gone;");
    stepped_fini(&runtime);
}

static void drained_mailbox_accepts_messages_again(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    table_set_limits(a->proc.slot, 1, 0);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(actor_send(&runtime.threads[1], MSG_CAST, PID_NONE, a->proc.pid, 0, i), 0);
        stepped_turn(&runtime);
    }
    stepped_expect(&runtime, "a cast 0;a cast 1;a cast 2;");
    stepped_fini(&runtime);
}

static void requests_to_a_dead_process_fail_and_other_messages_are_dropped(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    struct pid dead = {0, 1000, 1};
    assert_int_equal(actor_send(&runtime.threads[1], MSG_CAST, a->proc.pid, dead, 0, 1), 0);
    assert_int_equal(actor_send(&runtime.threads[1], MSG_SEND, a->proc.pid, dead, 0, 1), 0);
    stepped_enter(a);
    actor_call(&runtime.threads[1], a, dead, 1, TIME_FOREVER);
    stepped_leave(&runtime, 1, a);
    stepped_expect(&runtime, "a failed noproc;");
    static const enum msg_kind silent[] = {MSG_KILL,   MSG_UNLINK,      MSG_DEMONITOR, MSG_CALL_ENDED,
                                           MSG_REPLY,  MSG_DOWN,        MSG_EXIT,      MSG_INFO,
                                           MSG_NOTICE, MSG_PARENT_EXIT, MSG_CHILD_EXIT};
    for (size_t i = 0; i < sizeof silent / sizeof silent[0]; i++)
        stepped_signal(&runtime, silent[i], a->proc.pid, dead, 3);
    stepped_expect(&runtime, "");
    stepped_fini(&runtime);
}

static void message_in_transit_to_an_exiting_process_is_bounced(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    struct pid pid = b->proc.pid;
    stepped_enter(a);
    actor_call(&runtime.threads[1], a, pid, 1, TIME_FOREVER); /* in the inbox of thread 2 */
    stepped_enter(b);
    process_begin_exit(&runtime.threads[2], &b->proc, runtime.rt.reasons[REASON_NORMAL], 0);
    process_finish(&runtime.threads[2], &b->proc);
    stepped_leave(&runtime, 1, a);
    stepped_expect(&runtime, "b gone;a failed noproc;");
    stepped_fini(&runtime);
}

static void sending_to_random_pids_is_harmless(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    uint64_t seed = test_seed(7);
    for (int i = 0; i < 2000; i++) {
        struct pid pid = {0, 1 + (uint32_t)hash_random(&seed) % 3000, (uint32_t)hash_random(&seed) % 4};
        if (!pid_eq(pid, a->proc.pid))
            actor_send(&runtime.threads[i % 3], (enum msg_kind)(MSG_SEND + i % 3), PID_NONE, pid, 0, i);
    }
    stepped_turn(&runtime);
    stepped_expect(&runtime, "");
    stepped_fini(&runtime);
}

static void message_to_an_unreachable_node_fails_or_is_bounced(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    struct pid remote = stepped_remote_pid(&runtime);
    assert_int_equal(actor_send(&runtime.threads[1], MSG_CAST, a->proc.pid, remote, 0, 1), 0);
    stepped_expect(&runtime, "wire 2;");
    runtime.wire_error = ERR_OVERLOADED;
    assert_int_equal(actor_send(&runtime.threads[1], MSG_CAST, a->proc.pid, remote, 0, 1), ERR_OVERLOADED);
    runtime.wire_error = ERR_NOCONNECTION;
    assert_int_equal(actor_send(&runtime.threads[1], MSG_CALL, a->proc.pid, remote, 1, 1), ERR_NOCONNECTION);
    runtime.rt.ports.wire = NULL;
    assert_int_equal(actor_send(&runtime.threads[1], MSG_SEND, a->proc.pid, remote, 0, 1), ERR_NOCONNECTION);
    stepped_enter(a);
    a->wait = (struct wait){.kind = WAIT_REPLY, .ref = 77, .target = remote};
    process_wait(&runtime.threads[1], &a->proc, &a->wait, TIME_FOREVER);
    proc_send_signal(&runtime.threads[1], MSG_REQUEST, a->proc.pid, remote, 77, NULL);
    stepped_leave(&runtime, 1, a);
    stepped_expect(&runtime, "a failed noconnection;");
    stepped_fini(&runtime);
}

static void errors_carry_code_and_message(void **state)
{
    (void)state;
    const char *s;
    size_t len;
    struct msg *m = proc_send_make_error(PID_NONE, (struct pid){0, 1, 1}, 5, ERR_TIMEOUT, "too late");
    assert_non_null(m);
    assert_int_equal(m->kind, MSG_REPLY);
    assert_true(m->flags & MSG_FAILED);
    assert_int_equal(m->ref, 5);
    assert_int_equal(term_check(m->data, m->len, 0), 0);
    assert_true(read_find_string(m->data, m->len, "code", &s, &len));
    assert_memory_equal(s, "timeout", len);
    assert_true(read_find_string(m->data, m->len, "message", &s, &len));
    assert_memory_equal(s, "too late", len);
    msg_free(m);
    m = proc_send_make_error(PID_NONE, (struct pid){0, 1, 1}, 5, ERR_TIMEOUT, NULL);
    assert_true(read_find_string(m->data, m->len, "message", &s, &len));
    assert_memory_equal(s, err_text(ERR_TIMEOUT), len);
    msg_free(m);
}

static void reply_without_a_recipient_is_dropped(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    assert_int_equal(proc_send_reply(&runtime.threads[1], PID_NONE, PID_NONE, 1, NULL, 0), 0);
    proc_send_error(&runtime.threads[1], PID_NONE, PID_NONE, 1, ERR_NOPROC, NULL);
    proc_send_failure(&runtime.threads[1], PID_NONE, PID_NONE, 1, NULL, 0);
    proc_send_signal(&runtime.threads[1], MSG_KILL, PID_NONE, PID_NONE, 1, NULL);
    proc_send_pid_reply(&runtime.threads[1], PID_NONE, PID_NONE, 1, PID_NONE);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "");
    stepped_fini(&runtime);
}

static int expect_nil(void *ctx, struct thread *from, struct msg **take)
{
    (void)from;
    assert_int_equal((*take)->len, 1);
    assert_int_equal((*take)->data[0], 0xc0);
    ++*(int *)ctx;
    msg_free(*take);
    *take = NULL;
    return 0;
}

/* The other node would close the session if it received an empty reply. */
static void a_reply_without_a_value_is_sent_as_nil(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    int sent = 0;
    stepped_init(&runtime);
    runtime.rt.ports.wire = expect_nil;
    runtime.rt.ports.remote = &sent;
    proc_send_small_reply(&runtime.threads[1], PID_NONE, stepped_remote_pid(&runtime), 1, NULL, 0);
    assert_int_equal(proc_send_reply(&runtime.threads[1], PID_NONE, stepped_remote_pid(&runtime), 2, NULL, 0),
                     0);
    assert_int_equal(sent, 2);
    runtime.rt.ports.remote = &runtime;
    stepped_fini(&runtime);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(same_thread_send_delivers_before_returning),
        cmocka_unit_test(cross_thread_send_goes_through_the_inbox),
        cmocka_unit_test(full_mailbox_rejects_casts_but_accepts_signals),
        cmocka_unit_test(drained_mailbox_accepts_messages_again),
        cmocka_unit_test(requests_to_a_dead_process_fail_and_other_messages_are_dropped),
        cmocka_unit_test(message_in_transit_to_an_exiting_process_is_bounced),
        cmocka_unit_test(sending_to_random_pids_is_harmless),
        cmocka_unit_test(message_to_an_unreachable_node_fails_or_is_bounced),
        cmocka_unit_test(errors_carry_code_and_message),
        cmocka_unit_test(reply_without_a_recipient_is_dropped),
        cmocka_unit_test(a_reply_without_a_value_is_sent_as_nil),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
