/* test_inbox.c - delivery of a thread's messages to a process, a reserved slot, a missing process, or the thread itself. */
#include "proc/inbox.h"

#include "stepped_runtime.h"

static void message_is_delivered_or_bounced(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    struct pid gone = {a->proc.pid.node, a->proc.pid.slot, a->proc.pid.gen + 2};
    inbox_deliver(&runtime.threads[1], actor_msg(MSG_CAST, PID_NONE, a->proc.pid, 0, 7));
    stepped_turn(&runtime);
    stepped_expect(&runtime, "a cast 7;");
    stepped_enter(b);
    b->wait = (struct wait){.kind = WAIT_REPLY, .ref = 70, .target = gone};
    process_wait(&runtime.threads[2], &b->proc, &b->wait, TIME_FOREVER);
    stepped_leave(&runtime, 2, b);
    inbox_deliver(&runtime.threads[1], actor_msg(MSG_CALL, b->proc.pid, gone, 70, 1));
    stepped_turn(&runtime);
    stepped_expect(&runtime, "b failed noproc;");
    stepped_fini(&runtime);
}

static void abandoned_start_frees_its_slot(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct slot *slot;
    struct pid pid;
    stepped_init(&runtime);
    assert_int_equal(table_reserve(&runtime.rt.table, 1, RANK_USER, 0, &slot, &pid), 0);
    inbox_deliver(&runtime.threads[1],
                  actor_msg(MSG_CAST, PID_NONE, pid, 0, 1)); /* too early: the process does not exist yet */
    assert_non_null(table_find(&runtime.rt.table, pid));
    inbox_deliver(&runtime.threads[1], actor_msg(MSG_KILL, PID_NONE, pid, 0, 0));
    assert_null(table_find(&runtime.rt.table, pid));
    stepped_fini(&runtime);
}

static void message_before_the_start_does_not_leak_mailbox_capacity(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct slot *slot;
    struct pid pid;
    stepped_init(&runtime);
    assert_int_equal(table_reserve(&runtime.rt.table, 1, RANK_USER, 0, &slot, &pid), 0);
    assert_int_equal(actor_send(&runtime.threads[1], MSG_CAST, PID_NONE, pid, 0, 1), 0);
    assert_int_equal(actor_send(&runtime.threads[2], MSG_CAST, PID_NONE, pid, 0, 1), 0);
    assert_int_equal(table_messages(slot), 2); /* still in transit */
    stepped_turn(&runtime);
    assert_int_equal(table_load(slot), 0);
    table_release(&runtime.rt.table, slot);
    stepped_fini(&runtime);
}

static void count(struct thread *t, void *arg)
{
    *(uint32_t *)arg += t->index;
}

static void a_task_runs_on_the_thread_it_was_posted_to(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    uint32_t sum = 0;
    stepped_init(&runtime);
    thread_post_must(&runtime.threads[0], 2, count, &sum);
    stepped_turn(&runtime);
    assert_int_equal(sum, 2);
    stepped_fini(&runtime);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(message_is_delivered_or_bounced),
        cmocka_unit_test(abandoned_start_frees_its_slot),
        cmocka_unit_test(message_before_the_start_does_not_leak_mailbox_capacity),
        cmocka_unit_test(a_task_runs_on_the_thread_it_was_posted_to),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
