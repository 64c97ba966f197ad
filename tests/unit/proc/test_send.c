#include "proc/send.h"

#include "rig.h"

static void same_thread_send_delivers_before_returning(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    assert_int_equal(actor_send(&rig.threads[1], MSG_CAST, PID_NONE, a->proc.pid, 0, 1), 0);
    assert_non_null(mailbox_peek(&a->proc.mail));
    assert_int_equal(a->proc.state, PROC_READY);
    rig_fini(&rig);
}

static void cross_thread_send_goes_through_the_inbox(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    actor_send(&rig.threads[2], MSG_CAST, PID_NONE, a->proc.pid, 0, 1);
    actor_send(&rig.threads[0], MSG_CAST, PID_NONE, a->proc.pid, 0, 2);
    assert_null(mailbox_peek(&a->proc.mail));
    assert_int_equal(table_messages(a->proc.slot), 2); /* the room is taken already */
    rig_turn(&rig);
    rig_expect(&rig, "a cast 1;a cast 2;");
    rig_fini(&rig);
}

static void full_mailbox_rejects_casts_but_accepts_signals(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    struct thread *t = &rig.threads[2];
    table_set_limits(a->proc.slot, 2, 0);
    assert_int_equal(actor_send(t, MSG_CAST, PID_NONE, a->proc.pid, 0, 1), 0);
    assert_int_equal(actor_send(t, MSG_SEND, PID_NONE, a->proc.pid, 0, 2), 0);
    assert_int_equal(actor_send(t, MSG_CAST, PID_NONE, a->proc.pid, 0, 3), ERR_OVERLOADED);
    assert_int_equal(actor_send(t, MSG_SEND, PID_NONE, a->proc.pid, 0, 4), ERR_OVERLOADED);
    assert_int_equal(actor_send(t, MSG_CALL, PID_NONE, a->proc.pid, 9, 5), ERR_OVERLOADED);
    assert_int_equal(atomic_load(&a->proc.slot->dropped), 2); /* the call was told, the others dropped */
    assert_int_equal(rig.overflows, 3);
    assert_int_equal(actor_send(t, MSG_INFO, PID_NONE, a->proc.pid, 0, 6), 0);
    proc_send_signal(t, MSG_STOP, PID_NONE, a->proc.pid, 0, rig.rt.reasons[REASON_SHUTDOWN]);
    rig_turn(&rig);
    rig_expect(&rig, "a cast 1;a send 2;a info 6;a stop shutdown;a terminate shutdown;a gone;");
    rig_fini(&rig);
}

static void drained_mailbox_accepts_messages_again(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    table_set_limits(a->proc.slot, 1, 0);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(actor_send(&rig.threads[1], MSG_CAST, PID_NONE, a->proc.pid, 0, i), 0);
        rig_turn(&rig);
    }
    rig_expect(&rig, "a cast 0;a cast 1;a cast 2;");
    rig_fini(&rig);
}

static void requests_to_a_dead_process_fail_and_other_messages_are_dropped(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    struct pid dead = {0, 1000, 1};
    assert_int_equal(actor_send(&rig.threads[1], MSG_CAST, a->proc.pid, dead, 0, 1), 0);
    assert_int_equal(actor_send(&rig.threads[1], MSG_SEND, a->proc.pid, dead, 0, 1), 0);
    rig_enter(a);
    actor_call(&rig.threads[1], a, dead, 1, TIME_FOREVER);
    rig_leave(&rig, 1, a);
    rig_expect(&rig, "a failed noproc;");
    static const enum msg_kind silent[] = {MSG_KILL,   MSG_UNLINK,      MSG_DEMONITOR, MSG_CALL_ENDED,
                                           MSG_REPLY,  MSG_DOWN,        MSG_EXIT,      MSG_INFO,
                                           MSG_NOTICE, MSG_PARENT_EXIT, MSG_CHILD_EXIT};
    for (size_t i = 0; i < sizeof silent / sizeof silent[0]; i++)
        rig_signal(&rig, silent[i], a->proc.pid, dead, 3);
    rig_expect(&rig, "");
    rig_fini(&rig);
}

static void message_in_transit_to_an_exiting_process_is_bounced(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b');
    struct pid pid = b->proc.pid;
    rig_enter(a);
    actor_call(&rig.threads[1], a, pid, 1, TIME_FOREVER); /* in the inbox of thread 2 */
    rig_enter(b);
    process_begin_exit(&rig.threads[2], &b->proc, rig.rt.reasons[REASON_NORMAL], 0);
    process_finish(&rig.threads[2], &b->proc);
    rig_leave(&rig, 1, a);
    rig_expect(&rig, "b gone;a failed noproc;");
    rig_fini(&rig);
}

static void sending_to_random_pids_is_harmless(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    uint64_t seed = 7;
    for (int i = 0; i < 2000; i++) {
        struct pid pid = {0, 1 + (uint32_t)check_random(&seed) % 3000, (uint32_t)check_random(&seed) % 4};
        if (!pid_eq(pid, a->proc.pid))
            actor_send(&rig.threads[i % 3], (enum msg_kind)(MSG_SEND + i % 3), PID_NONE, pid, 0, i);
    }
    rig_turn(&rig);
    rig_expect(&rig, "");
    rig_fini(&rig);
}

static void message_to_an_unreachable_node_fails_or_is_bounced(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    struct pid remote = rig_remote_pid(&rig);
    assert_int_equal(actor_send(&rig.threads[1], MSG_CAST, a->proc.pid, remote, 0, 1), 0);
    rig_expect(&rig, "wire 2;");
    rig.wire_error = ERR_OVERLOADED;
    assert_int_equal(actor_send(&rig.threads[1], MSG_CAST, a->proc.pid, remote, 0, 1), ERR_OVERLOADED);
    rig.wire_error = ERR_NOCONNECTION;
    assert_int_equal(actor_send(&rig.threads[1], MSG_CALL, a->proc.pid, remote, 1, 1), ERR_NOCONNECTION);
    rig.rt.ports.wire = NULL;
    assert_int_equal(actor_send(&rig.threads[1], MSG_SEND, a->proc.pid, remote, 0, 1), ERR_NOCONNECTION);
    rig_enter(a);
    a->wait = (struct wait){.kind = WAIT_REPLY, .ref = 77, .target = remote};
    process_wait(&rig.threads[1], &a->proc, &a->wait, TIME_FOREVER);
    proc_send_signal(&rig.threads[1], MSG_REQUEST, a->proc.pid, remote, 77, NULL);
    rig_leave(&rig, 1, a);
    rig_expect(&rig, "a failed noconnection;");
    rig_fini(&rig);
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
    struct rig rig;
    rig_init(&rig);
    assert_int_equal(proc_send_reply(&rig.threads[1], PID_NONE, PID_NONE, 1, NULL, 0), 0);
    proc_send_error(&rig.threads[1], PID_NONE, PID_NONE, 1, ERR_NOPROC, NULL);
    proc_send_failure(&rig.threads[1], PID_NONE, PID_NONE, 1, NULL, 0);
    proc_send_signal(&rig.threads[1], MSG_KILL, PID_NONE, PID_NONE, 1, NULL);
    proc_send_pid_reply(&rig.threads[1], PID_NONE, PID_NONE, 1, PID_NONE);
    rig_turn(&rig);
    rig_expect(&rig, "");
    rig_fini(&rig);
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

/* The other node would end the session for an empty reply. */
static void a_reply_without_a_value_is_sent_as_nil(void **state)
{
    (void)state;
    struct rig rig;
    int sent = 0;
    rig_init(&rig);
    rig.rt.ports.wire = expect_nil;
    rig.rt.ports.remote = &sent;
    proc_send_small_reply(&rig.threads[1], PID_NONE, rig_remote_pid(&rig), 1, NULL, 0);
    assert_int_equal(proc_send_reply(&rig.threads[1], PID_NONE, rig_remote_pid(&rig), 2, NULL, 0), 0);
    assert_int_equal(sent, 2);
    rig.rt.ports.remote = &rig;
    rig_fini(&rig);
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
