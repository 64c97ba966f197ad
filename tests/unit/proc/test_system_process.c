#include "proc/system_process.h"

#include "proc/loss.h"
#include "stepped_runtime.h"

/* --- a system process that records the messages it receives --- */

struct clerk {
    struct stepped_runtime *runtime;
    struct system_process *n;
    struct pid pid;
    uint64_t drops; /* a monitor that is removed when an EXIT arrives */
};

static void clerk_handle(struct thread *t, struct system_process *n, struct msg *m)
{
    struct clerk *c = n->data;
    char text[128];
    stepped_note(c->runtime, "system %d %s", m->kind, stepped_payload(m, text, sizeof text));
    assert_int_equal(t->index, THREAD_SYSTEM);
    if (m->kind == MSG_EXIT && c->drops)
        process_demonitor(t, &n->proc, c->drops);
    if (m->kind == MSG_CALL)
        proc_send_reply(t, n->proc.pid, m->from, m->ref, m->data, m->len);
    if (m->kind == MSG_STOP) {
        calls_add(&n->proc.calls, m);
        system_process_finish(t, n, t->rt->reasons[REASON_SHUTDOWN]);
        return;
    }
    msg_free(m);
}

static void clerk_end(struct thread *t, struct system_process *n)
{
    (void)t;
    struct clerk *c = n->data;
    stepped_note(c->runtime, "system end");
}

static const struct system_process_ops clerk_ops = {
    .name = "clerk", .handle = clerk_handle, .end = clerk_end};

static void hire(struct stepped_runtime *runtime, struct clerk *c)
{
    *c = (struct clerk){.runtime = runtime};
    assert_int_equal(
        system_process_new(&runtime->threads[1], &clerk_ops, c, RANK_USER, NULL, &c->pid, NULL, &c->n), 0);
}

static void system_process_handles_messages_in_order(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct clerk c;
    stepped_init(&runtime);
    hire(&runtime, &c);
    for (int i = 1; i <= 3; i++)
        actor_send(&runtime.threads[2], MSG_CAST, PID_NONE, c.pid, 0, i);
    stepped_expect(&runtime, "");
    stepped_turn(&runtime);
    stepped_expect(&runtime, "system 2 1;system 2 2;system 2 3;");
    assert_int_equal(table_messages(c.n->proc.slot), 0);
    stepped_fini(&runtime);
}

static void system_process_replies_and_waits_for_its_next_turn(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct clerk c;
    stepped_init(&runtime);
    hire(&runtime, &c);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    stepped_enter(a);
    actor_call(&runtime.threads[1], a, c.pid, 6, TIME_FOREVER);
    stepped_leave(&runtime, 1, a);
    stepped_expect(&runtime, "system 3 6;a reply 6;");
    assert_int_equal(c.n->proc.state, PROC_IDLE);
    stepped_fini(&runtime);
}

static void system_process_exit_notifies_all_watchers(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct clerk c;
    uint64_t ref;
    stepped_init(&runtime);
    hire(&runtime, &c);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    stepped_enter(a);
    process_monitor(&runtime.threads[1], &a->proc, c.pid, &ref);
    stepped_leave(&runtime, 1, a);
    stepped_enter(b);
    b->wait = (struct wait){.kind = WAIT_REPLY, .ref = 70, .target = c.pid};
    process_wait(&runtime.threads[2], &b->proc, &b->wait, TIME_FOREVER);
    proc_send_signal(&runtime.threads[2], MSG_STOP, b->proc.pid, c.pid, 70, NULL);
    actor_send(&runtime.threads[2], MSG_CAST, PID_NONE, c.pid, 0, 1); /* after the stop, so never handled */
    stepped_leave(&runtime, 2, b);
    stepped_expect(&runtime, "system 5 -;system end;a down shutdown;b reply nil;");
    assert_null(table_find(&runtime.rt.table, c.pid));
    stepped_fini(&runtime);
}

static void killed_system_process_exits_without_handling_the_signal(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct clerk c;
    stepped_init(&runtime);
    hire(&runtime, &c);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    stepped_enter(a);
    process_link(&runtime.threads[1], &a->proc, c.pid);
    stepped_leave(&runtime, 1, a);
    stepped_signal(&runtime, MSG_KILL, PID_NONE, c.pid, 0);
    stepped_expect(&runtime, "system end;a terminate killed;a gone;");
    stepped_fini(&runtime);
}

static void system_process_replies_to_the_spawn_after_starting(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct clerk c = {.runtime = &runtime};
    struct slot *slot;
    struct pid pid;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    assert_int_equal(table_reserve(&runtime.rt.table, THREAD_SYSTEM, RANK_USER, 0, &slot, &pid), 0);
    stepped_enter(a);
    a->wait = (struct wait){.kind = WAIT_REPLY, .ref = 70};
    process_wait(&runtime.threads[1], &a->proc, &a->wait, TIME_FOREVER);
    struct msg *spawn = actor_msg(MSG_SPAWN, a->proc.pid, pid, 70, 0);
    assert_int_equal(
        system_process_new(&runtime.threads[0], &clerk_ops, &c, RANK_USER, slot, &pid, &spawn, &c.n), 0);
    assert_null(spawn);
    stepped_leave(&runtime, 1, a);
    stepped_expect(&runtime, "");
    process_started(&runtime.threads[0], &c.n->proc);
    stepped_turn(&runtime);
    assert_memory_equal(runtime.journal, "a reply <local@", 15);
    stepped_fini(&runtime);
}

/* --- lost nodes --- */

static void system_process_is_notified_of_a_lost_node_and_its_links(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct clerk c;
    uint64_t ref;
    stepped_init(&runtime);
    hire(&runtime, &c);
    assert_int_equal(process_link(&runtime.threads[0], &c.n->proc, stepped_remote_pid(&runtime)), 0);
    assert_int_equal(process_monitor(&runtime.threads[0], &c.n->proc, stepped_remote_pid(&runtime), &ref), 0);
    runtime.len = 0;
    stepped_lose_remote(&runtime);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "system 10 noconnection;system 9 noconnection;system 22 -;");
    assert_null(c.n->proc.links);
    stepped_fini(&runtime);
}

static void system_process_may_unlink_while_handling_lost_links(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct clerk c;
    uint64_t ref;
    stepped_init(&runtime);
    hire(&runtime, &c);
    struct actor *a = stepped_actor(&runtime, 2, 'a');
    assert_int_equal(process_link(&runtime.threads[0], &c.n->proc, stepped_remote_pid(&runtime)), 0);
    assert_int_equal(process_monitor(&runtime.threads[0], &c.n->proc, a->proc.pid, &c.drops), 0);
    assert_int_equal(process_monitor(&runtime.threads[0], &c.n->proc, stepped_remote_pid(&runtime), &ref), 0);
    stepped_turn(&runtime);
    runtime.len = 0;
    stepped_lose_remote(&runtime);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "system 10 noconnection;system 9 noconnection;system 22 -;");
    assert_null(c.n->proc.links);
    assert_null(a->proc.links);
    stepped_fini(&runtime);
}

static void broadcast_notice_reaches_every_system_process(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct clerk c[3];
    stepped_init(&runtime);
    for (int i = 0; i < 3; i++)
        hire(&runtime, &c[i]);
    system_process_notify_all(&runtime.threads[0], 97, 1, (const uint8_t *)"\xa1x", 2);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "system 7 x;system 7 x;system 7 x;");
    stepped_fini(&runtime);
}

static void exiting_system_process_drops_its_links_to_a_lost_node(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct clerk c;
    uint64_t ref;
    stepped_init(&runtime);
    hire(&runtime, &c);
    struct thread *t = &runtime.threads[0];
    struct pid remote = stepped_remote_pid(&runtime);
    assert_int_equal(process_link(t, &c.n->proc, remote), 0);
    assert_int_equal(process_monitor(t, &c.n->proc, remote, &ref), 0);

    system_process_finish(t, c.n, runtime.rt.reasons[REASON_SHUTDOWN]);
    loss_of_links(t, remote.node, false);
    assert_null(c.n->proc.links);

    stepped_turn(&runtime);
    assert_null(table_find(&runtime.rt.table, c.pid));
    stepped_fini(&runtime);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(system_process_handles_messages_in_order),
        cmocka_unit_test(system_process_replies_and_waits_for_its_next_turn),
        cmocka_unit_test(system_process_exit_notifies_all_watchers),
        cmocka_unit_test(killed_system_process_exits_without_handling_the_signal),
        cmocka_unit_test(system_process_replies_to_the_spawn_after_starting),
        cmocka_unit_test(system_process_is_notified_of_a_lost_node_and_its_links),
        cmocka_unit_test(system_process_may_unlink_while_handling_lost_links),
        cmocka_unit_test(broadcast_notice_reaches_every_system_process),
        cmocka_unit_test(exiting_system_process_drops_its_links_to_a_lost_node),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
