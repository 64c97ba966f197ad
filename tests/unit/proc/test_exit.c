/* test_exit.c - how a process ends, who hears of it, and what is said of one that has ended. */
#include "rig.h"

static void first_exit_reason_wins(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    rig_enter(a);
    process_begin_exit(&rig.threads[1], &a->proc, rig.rt.reasons[REASON_SUPERSEDED], 0);
    process_begin_exit(&rig.threads[1], &a->proc, rig.rt.reasons[REASON_RUNAWAY], 0);
    rig_leave(&rig, 1, a);
    rig_expect(&rig, "a terminate superseded;a gone;");
    assert_int_equal(rig.crashes, 1);
    rig_fini(&rig);
}

static void down_checks_the_name(struct thread *t, struct actor *a, struct msg *m)
{
    if (m->kind == MSG_DOWN) {
        struct pid owner;
        assert_int_equal(names_register(&t->rt->names, &t->rt->table, "db", 2, a->proc.pid, &owner), 0);
        assert_null(table_find(&t->rt->table, m->from));
    }
    rig_message(t, a, m);
}

static void name_is_freed_before_the_exit_is_visible(void **state)
{
    (void)state;
    struct rig rig;
    static const struct actor_role role = {.message = down_checks_the_name, .gone = rig_gone};
    uint64_t ref;
    rig_init(&rig);
    struct actor *a = rig_actor_as(&rig, 1, 'a', &role), *b = rig_actor(&rig, 1, 'b');
    assert_int_equal(names_register(&rig.rt.names, &rig.rt.table, "db", 2, b->proc.pid, NULL), 0);
    rig_enter(a);
    process_monitor(&rig.threads[1], &a->proc, b->proc.pid, &ref);
    rig_leave(&rig, 1, a);
    rig_signal(&rig, MSG_KILL, PID_NONE, b->proc.pid, 0);
    rig_expect(&rig, "b gone;a down killed;");
    assert_true(pid_eq(names_whereis(&rig.rt.names, "db", 2), a->proc.pid));
    rig_fini(&rig);
}

/* A question of this kind to the actor: what it is owed, or what waits. */
static void question(struct rig *rig, struct actor *to, enum msg_kind kind, struct pid from, uint64_t ref)
{
    struct msg *m = actor_msg(kind, from, to->proc.pid, ref, -1);
    calls_add(&to->proc.calls, m);
    (void)rig;
}

/* The answer `a` waits for. */
static void await(struct rig *rig, struct actor *a, uint64_t ref)
{
    rig_enter(a);
    a->wait = (struct wait){.kind = WAIT_REPLY, .ref = ref};
    process_wait(&rig->threads[1], &a->proc, &a->wait, TIME_FOREVER);
    process_end_turn(&rig->threads[1], &a->proc);
}

static void each_pending_request_gets_the_reply_for_its_kind(void **state)
{
    (void)state;
    static const enum msg_kind kinds[] = {MSG_CALL, MSG_REQUEST, MSG_SPAWN, MSG_STOP};
    static const char *const answers[] = {"b gone;a failed call_failed;", "b gone;a failed call_failed;",
                                          "b gone;a failed init_failed;", "b gone;a reply nil;"};
    for (int i = 0; i < 4; i++) {
        struct rig rig;
        rig_init(&rig);
        struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b');
        await(&rig, a, 77);
        question(&rig, b, kinds[i], a->proc.pid, 77);
        rig_signal(&rig, MSG_KILL, PID_NONE, b->proc.pid, 0);
        rig_expect(&rig, answers[i]);
        rig_fini(&rig);
    }
}

static void error_reply_carries_the_exit_reason(void **state)
{
    (void)state;
    struct rig rig;
    struct read reason;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b');
    await(&rig, a, 77);
    question(&rig, b, MSG_CALL, a->proc.pid, 77);
    rig_enter(b);
    process_begin_exit(&rig.threads[2], &b->proc, rig.rt.reasons[REASON_RUNAWAY], PROC_NO_TERMINATE);
    process_finish(&rig.threads[2], &b->proc);
    rig_drain(&rig, 1);
    assert_non_null(a->wait.reply);
    assert_true(a->wait.reply->flags & MSG_FAILED);
    assert_true(read_find(a->wait.reply->data, a->wait.reply->len, "reason", &reason));
    const struct blob *runaway = rig.rt.reasons[REASON_RUNAWAY];
    assert_memory_equal(reason.at, runaway->data, runaway->len);
    rig_turn(&rig);
    rig_expect(&rig, "b gone;a failed call_failed;");
    rig_fini(&rig);
}

static void bounce_from_a_dead_process_depends_on_the_message_kind(void **state)
{
    (void)state;
    struct rig rig;
    static const struct {
        enum msg_kind kind;
        const char *heard;
    } cases[] = {
        {MSG_CALL, "a failed noproc;"},
        {MSG_REQUEST, "a failed noproc;"},
        {MSG_STOP, "a reply nil;"},
        {MSG_GET_INFO, "a reply nil;"},
        {MSG_CAST, ""},
        {MSG_SEND, ""},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        rig_init(&rig);
        struct actor *a = rig_actor(&rig, 1, 'a');
        await(&rig, a, 9);
        struct msg *m = actor_msg(cases[i].kind, a->proc.pid, (struct pid){0, 4000, 1}, 9, 1);
        process_bounce(&rig.threads[1], m);
        rig_turn(&rig);
        rig_expect(&rig, cases[i].heard);
        rig_fini(&rig);
    }
}

static int gone_how;

static void note_how(struct thread *t, struct actor *a)
{
    (void)t;
    gone_how = a->proc.exit_how;
}

static const struct actor_role how_role = {.message = rig_message, .gone = note_how};

static void exit_cause_distinguishes_superseded_and_unsaved_exits_from_crashes(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    rig_enter(a);
    process_begin_exit(&rig.threads[1], &a->proc, rig.rt.reasons[REASON_SUPERSEDED], PROC_NO_TERMINATE);
    a->role = &how_role;
    rig_leave(&rig, 1, a);
    assert_int_equal(gone_how, EXIT_SUPERSEDED);
    a = rig_actor(&rig, 1, 'a');
    a->role = &how_role;
    rig_signal(&rig, MSG_KILL, PID_NONE, a->proc.pid, 0);
    assert_int_equal(gone_how, EXIT_BY_ITSELF);
    a = rig_actor(&rig, 1, 'a');
    a->role = &how_role;
    a->proc.exit_how = EXIT_BY_MESSAGE; /* a kill during terminate is not the message's fault */
    rig_signal(&rig, MSG_KILL, PID_NONE, a->proc.pid, 0);
    assert_int_equal(gone_how, EXIT_BY_ITSELF);
    rig_fini(&rig);
}

static void a_process_that_is_ending_is_shown_as_stopping(void **state)
{
    (void)state;
    struct rig rig;
    const char *s;
    size_t len;
    struct buf buf;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    rig_enter(a);
    process_begin_exit(&rig.threads[1], &a->proc, rig.rt.reasons[REASON_SHUTDOWN], 0);
    buf_init(&buf);
    assert_int_equal(process_info(&rig.threads[1], &a->proc, &buf), 0);
    assert_true(read_find_string(buf.data, buf.len, "status", &s, &len));
    assert_memory_equal(s, "stopping", len);
    buf_fini(&buf);
    rig_leave(&rig, 1, a);
    rig_expect(&rig, "a terminate shutdown;a gone;");
    rig_fini(&rig);
}

static void a_refused_start_frees_its_slot_and_answers(void **state)
{
    (void)state;
    struct rig rig;
    struct slot *slot;
    struct pid pid;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    assert_int_equal(table_reserve(&rig.rt.table, 1, false, 0, &slot, &pid), 0);
    assert_int_equal(names_register(&rig.rt.names, &rig.rt.table, "n", 1, pid, NULL), 0);
    await(&rig, a, 5);
    struct msg *spawn = actor_msg(MSG_SPAWN, a->proc.pid, pid, 5, 1);
    process_refuse(&rig.threads[1], slot, spawn, (const uint8_t *)"\xa2no", 3);
    rig_turn(&rig);
    rig_expect(&rig, "a failed no;");
    assert_null(table_find(&rig.rt.table, pid));
    assert_true(pid_is_none(names_whereis(&rig.rt.names, "n", 1)));
    rig_fini(&rig);
}

static void send_by_address(struct rig *rig, enum msg_kind kind, struct pid from, struct pid to, uint64_t ref,
                            int64_t n)
{
    struct msg *m = actor_msg(kind, from, to, ref, n);
    m->flags |= MSG_ADDRESSED;
    m->code = ref ? 0 : 2;
    assert_int_equal(proc_send(&rig->threads[1], &m), 0);
}

static uint32_t three_threads(const void *sched)
{
    (void)sched;
    return RIG_THREADS;
}

static void addressed_messages_in_the_mailbox_are_returned_and_others_dropped(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *router = rig_actor(&rig, 1, 'r'), *a = rig_actor(&rig, 1, 'a');
    send_by_address(&rig, MSG_CAST, router->proc.pid, a->proc.pid, 7, 1);
    assert_int_equal(actor_send(&rig.threads[1], MSG_CAST, router->proc.pid, a->proc.pid, 0, 2), 0);
    send_by_address(&rig, MSG_SEND, router->proc.pid, a->proc.pid, 8, 3);
    rig_signal(&rig, MSG_KILL, PID_NONE, a->proc.pid, 0);
    rig_turn(&rig);
    rig_expect(&rig, "a gone;r info 1;r info 3;");
    rig_fini(&rig);
}

static void marker_is_returned_after_a_message_still_in_the_inbox(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    rig.rt.ports.thread_count = three_threads;
    struct actor *router = rig_actor(&rig, 1, 'r'), *a = rig_actor(&rig, 2, 'a');
    struct pid pid = a->proc.pid;
    send_by_address(&rig, MSG_CAST, router->proc.pid, pid, 7, 1);
    process_begin_exit(&rig.threads[2], &a->proc, rig.rt.reasons[REASON_KILLED], PROC_NO_TERMINATE);
    assert_true(rig_run_process(&rig.threads[2]));
    send_by_address(&rig, MSG_SEND, router->proc.pid, pid, 0, 99);
    rig_turn(&rig);
    rig_expect(&rig, "a gone;r info 1;r info 99;");
    rig_fini(&rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(addressed_messages_in_the_mailbox_are_returned_and_others_dropped),
        cmocka_unit_test(marker_is_returned_after_a_message_still_in_the_inbox),
        cmocka_unit_test(first_exit_reason_wins),
        cmocka_unit_test(name_is_freed_before_the_exit_is_visible),
        cmocka_unit_test(each_pending_request_gets_the_reply_for_its_kind),
        cmocka_unit_test(error_reply_carries_the_exit_reason),
        cmocka_unit_test(bounce_from_a_dead_process_depends_on_the_message_kind),
        cmocka_unit_test(exit_cause_distinguishes_superseded_and_unsaved_exits_from_crashes),
        cmocka_unit_test(a_process_that_is_ending_is_shown_as_stopping),
        cmocka_unit_test(a_refused_start_frees_its_slot_and_answers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
