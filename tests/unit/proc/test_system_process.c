#include "proc/system_process.h"

#include "rig.h"

/* --- a system that writes down what it gets --- */

struct clerk {
    struct rig *rig;
    struct system_process *n;
    struct pid pid;
    uint64_t drops; /* a monitor given up when an EXIT comes */
};

static void clerk_handle(struct thread *t, struct system_process *n, struct msg *m)
{
    struct clerk *c = n->data;
    char text[128];
    rig_note(c->rig, "system %d %s", m->kind, rig_payload(m, text, sizeof text));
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
    rig_note(c->rig, "system end");
}

static const struct system_process_ops clerk_ops = {
    .name = "clerk", .handle = clerk_handle, .end = clerk_end};

static void hire(struct rig *rig, struct clerk *c)
{
    *c = (struct clerk){.rig = rig};
    assert_int_equal(system_process_new(&rig->threads[1], &clerk_ops, c, false, NULL, &c->pid, NULL, &c->n),
                     0);
}

static void system_process_handles_messages_in_order(void **state)
{
    (void)state;
    struct rig rig;
    struct clerk c;
    rig_init(&rig);
    hire(&rig, &c);
    for (int i = 1; i <= 3; i++)
        actor_send(&rig.threads[2], MSG_CAST, PID_NONE, c.pid, 0, i);
    rig_expect(&rig, "");
    rig_turn(&rig);
    rig_expect(&rig, "system 2 1;system 2 2;system 2 3;");
    assert_int_equal(table_messages(c.n->proc.slot), 0);
    rig_fini(&rig);
}

static void system_process_replies_and_waits_for_its_next_turn(void **state)
{
    (void)state;
    struct rig rig;
    struct clerk c;
    rig_init(&rig);
    hire(&rig, &c);
    struct actor *a = rig_actor(&rig, 1, 'a');
    rig_enter(a);
    actor_call(&rig.threads[1], a, c.pid, 6, TIME_FOREVER);
    rig_leave(&rig, 1, a);
    rig_expect(&rig, "system 3 6;a reply 6;");
    assert_int_equal(c.n->proc.state, PROC_IDLE);
    rig_fini(&rig);
}

static void system_process_exit_notifies_all_watchers(void **state)
{
    (void)state;
    struct rig rig;
    struct clerk c;
    uint64_t ref;
    rig_init(&rig);
    hire(&rig, &c);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b');
    rig_enter(a);
    process_monitor(&rig.threads[1], &a->proc, c.pid, &ref);
    rig_leave(&rig, 1, a);
    rig_enter(b);
    b->wait = (struct wait){.kind = WAIT_REPLY, .ref = 70, .target = c.pid};
    process_wait(&rig.threads[2], &b->proc, &b->wait, TIME_FOREVER);
    proc_send_signal(&rig.threads[2], MSG_STOP, b->proc.pid, c.pid, 70, NULL);
    actor_send(&rig.threads[2], MSG_CAST, PID_NONE, c.pid, 0, 1); /* behind the stop: too late */
    rig_leave(&rig, 2, b);
    rig_expect(&rig, "system 5 -;system end;a down shutdown;b reply nil;");
    assert_null(table_find(&rig.rt.table, c.pid));
    rig_fini(&rig);
}

static void killed_system_process_exits_without_handling_the_signal(void **state)
{
    (void)state;
    struct rig rig;
    struct clerk c;
    rig_init(&rig);
    hire(&rig, &c);
    struct actor *a = rig_actor(&rig, 1, 'a');
    rig_enter(a);
    process_link(&rig.threads[1], &a->proc, c.pid);
    rig_leave(&rig, 1, a);
    rig_signal(&rig, MSG_KILL, PID_NONE, c.pid, 0);
    rig_expect(&rig, "system end;a terminate killed;a gone;");
    rig_fini(&rig);
}

static void system_process_replies_to_the_spawn_after_starting(void **state)
{
    (void)state;
    struct rig rig;
    struct clerk c = {.rig = &rig};
    struct slot *slot;
    struct pid pid;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    assert_int_equal(table_reserve(&rig.rt.table, THREAD_SYSTEM, false, 0, &slot, &pid), 0);
    rig_enter(a);
    a->wait = (struct wait){.kind = WAIT_REPLY, .ref = 70};
    process_wait(&rig.threads[1], &a->proc, &a->wait, TIME_FOREVER);
    struct msg *spawn = actor_msg(MSG_SPAWN, a->proc.pid, pid, 70, 0);
    assert_int_equal(system_process_new(&rig.threads[0], &clerk_ops, &c, false, slot, &pid, &spawn, &c.n), 0);
    assert_null(spawn);
    rig_leave(&rig, 1, a);
    rig_expect(&rig, "");
    process_started(&rig.threads[0], &c.n->proc);
    rig_turn(&rig);
    assert_memory_equal(rig.journal, "a reply <local@", 15);
    rig_fini(&rig);
}

/* --- lost nodes --- */

static void system_process_is_notified_of_a_lost_node_and_its_links(void **state)
{
    (void)state;
    struct rig rig;
    struct clerk c;
    uint64_t ref;
    rig_init(&rig);
    hire(&rig, &c);
    assert_int_equal(process_link(&rig.threads[0], &c.n->proc, rig_remote_pid(&rig)), 0);
    assert_int_equal(process_monitor(&rig.threads[0], &c.n->proc, rig_remote_pid(&rig), &ref), 0);
    rig.len = 0;
    rig_lose_remote(&rig);
    rig_turn(&rig);
    rig_expect(&rig, "system 10 noconnection;system 9 noconnection;system 22 -;");
    assert_null(c.n->proc.links);
    rig_fini(&rig);
}

static void system_process_may_unlink_while_handling_lost_links(void **state)
{
    (void)state;
    struct rig rig;
    struct clerk c;
    uint64_t ref;
    rig_init(&rig);
    hire(&rig, &c);
    struct actor *a = rig_actor(&rig, 2, 'a');
    assert_int_equal(process_link(&rig.threads[0], &c.n->proc, rig_remote_pid(&rig)), 0);
    assert_int_equal(process_monitor(&rig.threads[0], &c.n->proc, a->proc.pid, &c.drops), 0);
    assert_int_equal(process_monitor(&rig.threads[0], &c.n->proc, rig_remote_pid(&rig), &ref), 0);
    rig_turn(&rig);
    rig.len = 0;
    rig_lose_remote(&rig);
    rig_turn(&rig);
    rig_expect(&rig, "system 10 noconnection;system 9 noconnection;system 22 -;");
    assert_null(c.n->proc.links);
    assert_null(a->proc.links);
    rig_fini(&rig);
}

static void broadcast_notice_reaches_every_system_process(void **state)
{
    (void)state;
    struct rig rig;
    struct clerk c[3];
    rig_init(&rig);
    for (int i = 0; i < 3; i++)
        hire(&rig, &c[i]);
    system_process_notify_all(&rig.threads[0], 97, 1, (const uint8_t *)"\xa1x", 2);
    rig_turn(&rig);
    rig_expect(&rig, "system 7 x;system 7 x;system 7 x;");
    rig_fini(&rig);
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
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
