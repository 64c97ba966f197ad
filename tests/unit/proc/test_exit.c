/* test_exit.c - how a process exits, which processes are notified, and what is reported about a process that has exited. */
#include "stepped_runtime.h"

static void first_exit_reason_wins(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    stepped_enter(a);
    process_begin_exit(&runtime.threads[1], &a->proc, runtime.rt.reasons[REASON_SUPERSEDED], 0);
    process_begin_exit(&runtime.threads[1], &a->proc, runtime.rt.reasons[REASON_RUNAWAY], 0);
    stepped_leave(&runtime, 1, a);
    stepped_expect(&runtime, "a terminate superseded;a gone;");
    assert_int_equal(runtime.crashes, 1);
    stepped_fini(&runtime);
}

static void down_checks_the_name(struct thread *t, struct actor *a, struct msg *m)
{
    if (m->kind == MSG_DOWN) {
        struct pid owner;
        assert_int_equal(names_register(&t->rt->names, &t->rt->table, "db", 2, a->proc.pid, &owner), 0);
        assert_null(table_find(&t->rt->table, m->from));
    }
    stepped_message(t, a, m);
}

static void name_is_freed_before_the_exit_is_visible(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    static const struct actor_role role = {.message = down_checks_the_name, .gone = stepped_gone};
    uint64_t ref;
    stepped_init(&runtime);
    struct actor *a = stepped_actor_as(&runtime, 1, 'a', &role), *b = stepped_actor(&runtime, 1, 'b');
    assert_int_equal(names_register(&runtime.rt.names, &runtime.rt.table, "db", 2, b->proc.pid, NULL), 0);
    stepped_enter(a);
    process_monitor(&runtime.threads[1], &a->proc, b->proc.pid, &ref);
    stepped_leave(&runtime, 1, a);
    stepped_signal(&runtime, MSG_KILL, PID_NONE, b->proc.pid, 0);
    stepped_expect(&runtime, "b gone;a down killed;");
    assert_true(pid_eq(names_whereis(&runtime.rt.names, "db", 2), a->proc.pid));
    stepped_fini(&runtime);
}

/* Adds a pending request of this kind to the actor's table of calls. */
static void question(struct stepped_runtime *runtime, struct actor *to, enum msg_kind kind, struct pid from,
                     uint64_t ref)
{
    struct msg *m = actor_msg(kind, from, to->proc.pid, ref, -1);
    calls_add(&to->proc.calls, m);
    (void)runtime;
}

/* Makes `a` wait for the reply with this ref. */
static void await(struct stepped_runtime *runtime, struct actor *a, uint64_t ref)
{
    stepped_enter(a);
    a->wait = (struct wait){.kind = WAIT_REPLY, .ref = ref};
    process_wait(&runtime->threads[1], &a->proc, &a->wait, TIME_FOREVER);
    process_end_turn(&runtime->threads[1], &a->proc);
}

static void each_pending_request_gets_the_reply_for_its_kind(void **state)
{
    (void)state;
    static const enum msg_kind kinds[] = {MSG_CALL, MSG_REQUEST, MSG_SPAWN, MSG_STOP};
    static const char *const answers[] = {"b gone;a failed call_failed;", "b gone;a failed call_failed;",
                                          "b gone;a failed init_failed;", "b gone;a reply nil;"};
    for (int i = 0; i < 4; i++) {
        struct stepped_runtime runtime;
        stepped_init(&runtime);
        struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
        await(&runtime, a, 77);
        question(&runtime, b, kinds[i], a->proc.pid, 77);
        stepped_signal(&runtime, MSG_KILL, PID_NONE, b->proc.pid, 0);
        stepped_expect(&runtime, answers[i]);
        stepped_fini(&runtime);
    }
}

static void error_reply_carries_the_exit_reason(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct read reason;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    await(&runtime, a, 77);
    question(&runtime, b, MSG_CALL, a->proc.pid, 77);
    stepped_enter(b);
    process_begin_exit(&runtime.threads[2], &b->proc, runtime.rt.reasons[REASON_RUNAWAY], PROC_NO_TERMINATE);
    process_finish(&runtime.threads[2], &b->proc);
    stepped_drain(&runtime, 1);
    assert_non_null(a->wait.reply);
    assert_true(a->wait.reply->flags & MSG_FAILED);
    assert_true(read_find(a->wait.reply->data, a->wait.reply->len, "reason", &reason));
    const struct blob *runaway = runtime.rt.reasons[REASON_RUNAWAY];
    assert_memory_equal(reason.at, runaway->data, runaway->len);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "b gone;a failed call_failed;");
    stepped_fini(&runtime);
}

static void bounce_from_a_dead_process_depends_on_the_message_kind(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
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
        stepped_init(&runtime);
        struct actor *a = stepped_actor(&runtime, 1, 'a');
        await(&runtime, a, 9);
        struct msg *m = actor_msg(cases[i].kind, a->proc.pid, (struct pid){0, 4000, 1}, 9, 1);
        process_bounce(&runtime.threads[1], m);
        stepped_turn(&runtime);
        stepped_expect(&runtime, cases[i].heard);
        stepped_fini(&runtime);
    }
}

static int gone_how;

static void note_how(struct thread *t, struct actor *a)
{
    (void)t;
    gone_how = a->proc.exit_how;
}

static const struct actor_role how_role = {.message = stepped_message, .gone = note_how};

static void exit_cause_distinguishes_superseded_and_unsaved_exits_from_crashes(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    stepped_enter(a);
    process_begin_exit(&runtime.threads[1], &a->proc, runtime.rt.reasons[REASON_SUPERSEDED],
                       PROC_NO_TERMINATE);
    a->role = &how_role;
    stepped_leave(&runtime, 1, a);
    assert_int_equal(gone_how, EXIT_SUPERSEDED);
    a = stepped_actor(&runtime, 1, 'a');
    a->role = &how_role;
    stepped_signal(&runtime, MSG_KILL, PID_NONE, a->proc.pid, 0);
    assert_int_equal(gone_how, EXIT_BY_ITSELF);
    a = stepped_actor(&runtime, 1, 'a');
    a->role = &how_role;
    a->proc.exit_how = EXIT_BY_MESSAGE; /* a kill during terminate is not blamed on the message */
    stepped_signal(&runtime, MSG_KILL, PID_NONE, a->proc.pid, 0);
    assert_int_equal(gone_how, EXIT_BY_ITSELF);
    stepped_fini(&runtime);
}

static void a_process_that_is_ending_is_shown_as_stopping(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    const char *s;
    size_t len;
    struct buf buf;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    stepped_enter(a);
    process_begin_exit(&runtime.threads[1], &a->proc, runtime.rt.reasons[REASON_SHUTDOWN], 0);
    buf_init(&buf);
    assert_int_equal(process_info(&runtime.threads[1], &a->proc, &buf), 0);
    assert_true(read_find_string(buf.data, buf.len, "status", &s, &len));
    assert_memory_equal(s, "stopping", len);
    buf_fini(&buf);
    stepped_leave(&runtime, 1, a);
    stepped_expect(&runtime, "a terminate shutdown;a gone;");
    stepped_fini(&runtime);
}

static void a_refused_start_frees_its_slot_and_answers(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct slot *slot;
    struct pid pid;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    assert_int_equal(table_reserve(&runtime.rt.table, 1, RANK_USER, 0, &slot, &pid), 0);
    assert_int_equal(names_register(&runtime.rt.names, &runtime.rt.table, "n", 1, pid, NULL), 0);
    await(&runtime, a, 5);
    struct msg *spawn = actor_msg(MSG_SPAWN, a->proc.pid, pid, 5, 1);
    process_refuse(&runtime.threads[1], slot, spawn, (const uint8_t *)"\xa2no", 3);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "a failed no;");
    assert_null(table_find(&runtime.rt.table, pid));
    assert_true(pid_is_none(names_whereis(&runtime.rt.names, "n", 1)));
    stepped_fini(&runtime);
}

static void send_by_address(struct stepped_runtime *runtime, enum msg_kind kind, struct pid from,
                            struct pid to, uint64_t ref, int64_t n)
{
    struct msg *m = actor_msg(kind, from, to, ref, n);
    m->flags |= MSG_ADDRESSED;
    m->return_thread = ref ? 0 : 2;
    assert_int_equal(proc_send(&runtime->threads[1], &m), 0);
}

static uint32_t three_threads(const void *sched)
{
    (void)sched;
    return STEPPED_THREADS;
}

static void addressed_messages_in_the_mailbox_are_returned_and_others_dropped(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *router = stepped_actor(&runtime, 1, 'r'), *a = stepped_actor(&runtime, 1, 'a');
    send_by_address(&runtime, MSG_CAST, router->proc.pid, a->proc.pid, 7, 1);
    assert_int_equal(actor_send(&runtime.threads[1], MSG_CAST, router->proc.pid, a->proc.pid, 0, 2), 0);
    send_by_address(&runtime, MSG_SEND, router->proc.pid, a->proc.pid, 8, 3);
    stepped_signal(&runtime, MSG_KILL, PID_NONE, a->proc.pid, 0);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "a gone;r info 1;r info 3;");
    stepped_fini(&runtime);
}

static void messages_are_returned_before_the_exit_signals_when_the_node_leaves(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    uint64_t ref;
    stepped_init(&runtime);
    struct actor *router = stepped_actor(&runtime, 1, 'r'), *a = stepped_actor(&runtime, 1, 'a');
    a->proc.parent = router->proc.pid;
    stepped_enter(router);
    assert_int_equal(process_monitor(&runtime.threads[1], &router->proc, a->proc.pid, &ref), 0);
    stepped_leave(&runtime, 1, router);

    /* The process exits with two messages in its mailbox. */
    stepped_enter(a);
    send_by_address(&runtime, MSG_CAST, router->proc.pid, a->proc.pid, 7, 1);
    send_by_address(&runtime, MSG_SEND, router->proc.pid, a->proc.pid, 8, 2);
    stepped_drain(&runtime, 1);
    a->proc.exit_how = EXIT_NODE_LOST;
    process_begin_exit(&runtime.threads[1], &a->proc, runtime.rt.reasons[REASON_SHUTDOWN], 0);
    stepped_leave(&runtime, 1, a);
    stepped_expect(&runtime,
                   "a terminate shutdown;a gone;r info 1;r info 2;r down shutdown;r child_exit shutdown;");
    stepped_fini(&runtime);
}

static void marker_is_returned_after_a_message_still_in_the_inbox(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    runtime.rt.ports.thread_count = three_threads;
    struct actor *router = stepped_actor(&runtime, 1, 'r'), *a = stepped_actor(&runtime, 2, 'a');
    struct pid pid = a->proc.pid;
    send_by_address(&runtime, MSG_CAST, router->proc.pid, pid, 7, 1);
    process_begin_exit(&runtime.threads[2], &a->proc, runtime.rt.reasons[REASON_KILLED], PROC_NO_TERMINATE);
    assert_true(stepped_run_process(&runtime.threads[2]));
    send_by_address(&runtime, MSG_SEND, router->proc.pid, pid, 0, 99);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "a gone;r info 1;r info 99;");
    stepped_fini(&runtime);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(addressed_messages_in_the_mailbox_are_returned_and_others_dropped),
        cmocka_unit_test(messages_are_returned_before_the_exit_signals_when_the_node_leaves),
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
