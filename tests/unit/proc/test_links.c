#include "proc/links.h"

#include "rig.h"

static void link_two(struct rig *rig, struct actor *a, uint32_t thread, struct pid other)
{
    rig_enter(a);
    assert_int_equal(process_link(&rig->threads[thread], &a->proc, other), 0);
    rig_leave(rig, thread, a);
}

static uint64_t monitor(struct rig *rig, struct actor *a, uint32_t thread, struct pid other)
{
    uint64_t ref;
    rig_enter(a);
    assert_int_equal(process_monitor(&rig->threads[thread], &a->proc, other, &ref), 0);
    rig_leave(rig, thread, a);
    return ref;
}

static bool demonitor(struct rig *rig, struct actor *a, uint32_t thread, uint64_t ref)
{
    rig_enter(a);
    bool was = process_demonitor(&rig->threads[thread], &a->proc, ref);
    rig_leave(rig, thread, a);
    return was;
}

static void end(struct rig *rig, struct actor *a, uint32_t thread, const char *why)
{
    struct blob *reason = blob_new_string(why);
    rig_enter(a);
    process_begin_exit(&rig->threads[thread], &a->proc, reason, 0);
    blob_unref(reason);
    rig_leave(rig, thread, a);
}

static void abnormal_exit_ends_linked_processes(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b'), *c = rig_actor(&rig, 1, 'c');
    link_two(&rig, a, 1, b->proc.pid);
    link_two(&rig, b, 2, c->proc.pid);
    assert_int_equal(b->proc.links->link_count, 2);
    end(&rig, a, 1, "boom");
    rig_expect(&rig, "a terminate boom;a gone;b terminate boom;b gone;c terminate boom;c gone;");
    rig_fini(&rig);
}

static void a_normal_end_only_unlinks(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b');
    link_two(&rig, a, 1, b->proc.pid);
    end(&rig, a, 1, "normal");
    rig_expect(&rig, "a terminate normal;a gone;");
    assert_null(b->proc.links);
    assert_int_equal(b->proc.state, PROC_IDLE);
    rig_fini(&rig);
}

static void trapping_process_receives_normal_and_abnormal_exits(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b'), *c = rig_actor(&rig, 2, 'c');
    c->proc.flags |= PROC_TRAPS;
    link_two(&rig, c, 2, a->proc.pid);
    link_two(&rig, c, 2, b->proc.pid);
    end(&rig, a, 1, "boom");
    end(&rig, b, 2, "normal");
    rig_expect(&rig, "a terminate boom;a gone;c exit boom;b terminate normal;b gone;c exit normal;");
    rig_fini(&rig);
}

static void linking_twice_makes_one_link(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b');
    link_two(&rig, a, 1, b->proc.pid);
    link_two(&rig, a, 1, b->proc.pid);
    link_two(&rig, b, 2, a->proc.pid);
    link_two(&rig, a, 1, a->proc.pid); /* to oneself: nothing */
    assert_int_equal(a->proc.links->link_count, 1);
    assert_int_equal(b->proc.links->link_count, 1);
    rig_fini(&rig);
}

static void unlinked_process_keeps_running(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b');
    link_two(&rig, a, 1, b->proc.pid);
    rig_enter(a);
    process_unlink(&rig.threads[1], &a->proc, b->proc.pid);
    process_unlink(&rig.threads[1], &a->proc, b->proc.pid);
    rig_leave(&rig, 1, a);
    assert_null(a->proc.links);
    assert_null(b->proc.links);
    end(&rig, a, 1, "boom");
    rig_expect(&rig, "a terminate boom;a gone;");
    rig_fini(&rig);
}

static void unlink_discards_an_exit_in_transit(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b');
    struct pid gone = a->proc.pid;
    link_two(&rig, a, 1, b->proc.pid);
    rig_enter(a);
    process_begin_exit(&rig.threads[1], &a->proc, rig.rt.reasons[REASON_RUNAWAY], PROC_NO_TERMINATE);
    process_finish(&rig.threads[1], &a->proc); /* the EXIT waits in b's inbox */
    rig_enter(b);
    assert_non_null(b->proc.links);
    process_unlink(&rig.threads[2], &b->proc, gone);
    rig_leave(&rig, 2, b);
    rig_expect(&rig, "a gone;");
    rig_fini(&rig);
}

static void link_to_a_dead_process_breaks_with_noproc(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b');
    struct pid gone = b->proc.pid;
    end(&rig, b, 2, "normal");
    rig_expect(&rig, "b terminate normal;b gone;");
    link_two(&rig, a, 1, gone);
    rig_expect(&rig, "a terminate noproc;a gone;");
    rig_fini(&rig);
}

static void a_monitor_fires_exactly_once(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b');
    uint64_t ref = monitor(&rig, a, 1, b->proc.pid);
    assert_int_equal(a->proc.links->monitor_count, 1);
    assert_non_null(links_find_monitor(&a->proc, ref));
    end(&rig, b, 2, "normal");
    rig_expect(&rig, "b terminate normal;b gone;a down normal;");
    assert_null(a->proc.links);
    assert_false(demonitor(&rig, a, 1, ref));
    rig_fini(&rig);
}

static void each_monitor_fires_independently(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b');
    uint64_t first = monitor(&rig, a, 1, b->proc.pid), second = monitor(&rig, a, 1, b->proc.pid);
    monitor(&rig, a, 1, b->proc.pid);
    assert_true(first != second);
    assert_true(demonitor(&rig, a, 1, second));
    end(&rig, b, 2, "boom");
    rig_expect(&rig, "b terminate boom;b gone;a down boom;a down boom;");
    rig_fini(&rig);
}

static void monitor_of_a_dead_process_fires_immediately(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    monitor(&rig, a, 1, (struct pid){0, 1000, 1});
    rig_expect(&rig, "a down noproc;");
    assert_null(a->proc.links);
    rig_fini(&rig);
}

static void demonitor_discards_a_queued_notification(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 1, 'b');
    uint64_t ref = monitor(&rig, a, 1, b->proc.pid);
    rig_enter(a);
    rig_enter(b);
    process_begin_exit(&rig.threads[1], &b->proc, rig.rt.reasons[REASON_NORMAL], 0);
    process_finish(&rig.threads[1], &b->proc); /* the DOWN waits in a's mailbox */
    assert_non_null(mailbox_peek(&a->proc.mail));
    process_demonitor(&rig.threads[1], &a->proc, ref);
    rig_leave(&rig, 1, a);
    rig_expect(&rig, "b gone;");
    rig_fini(&rig);
}

static void a_watcher_that_ends_leaves_no_record(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b');
    monitor(&rig, a, 1, b->proc.pid);
    assert_non_null(b->proc.links);
    end(&rig, a, 1, "normal");
    assert_null(b->proc.links);
    rig_fini(&rig);
}

static void many_links_are_found_and_dropped_in_any_order(void **state)
{
    (void)state;
    struct rig rig;
    uint64_t refs[500];
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b');
    for (int i = 0; i < 500; i++)
        refs[i] = monitor(&rig, a, 1, b->proc.pid);
    link_two(&rig, a, 1, b->proc.pid);
    assert_int_equal(b->proc.links->index.count, 501);
    for (int i = 0; i < 500; i++)
        assert_int_equal(links_find_monitor(&a->proc, refs[i])->ref, refs[i]);
    for (int i = 0; i < 500; i++)
        assert_true(demonitor(&rig, a, 1, refs[i * 7 % 500]));
    assert_int_equal(a->proc.links->index.count, 1);
    assert_int_equal(b->proc.links->index.count, 1);
    assert_non_null(links_find(&b->proc, LINK_MUTUAL, a->proc.pid, 0));
    rig_fini(&rig);
}

static void links_to_processes_on_different_nodes_are_distinguished(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    struct pid first = rig_remote_pid(&rig);
    struct pid second = {0, first.slot, first.gen};
    struct proc_link *b;
    for (uint32_t i = 0; i < 10; i++)
        assert_int_equal(links_add(&rig.threads[1], &a->proc, LINK_MONITORED, second, i + 1, NULL), 0);
    assert_int_equal(links_add(&rig.threads[1], &a->proc, LINK_MUTUAL, first, 0, &b), 0);
    assert_int_equal(links_add(&rig.threads[1], &a->proc, LINK_MUTUAL, second, 0, NULL), 0);
    assert_int_equal(a->proc.links->index.count, 12);
    links_drop(&a->proc, b);
    assert_null(links_find(&a->proc, LINK_MUTUAL, first, 0));
    assert_non_null(links_find(&a->proc, LINK_MUTUAL, second, 0));
    rig_fini(&rig);
}

static void supervisor_receives_the_exit_reason_of_its_child(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b');
    b->proc.parent = a->proc.pid;
    end(&rig, b, 2, "boom");
    rig_expect(&rig, "b terminate boom;b gone;a child_exit boom;");
    rig_fini(&rig);
}

/* --- another node --- */

static void the_loss_of_a_node_ends_every_link_with_it(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 1, 'b'), *c = rig_actor(&rig, 1, 'c');
    struct actor *child = rig_actor(&rig, 1, 'd');
    struct pid remote = rig_remote_pid(&rig);
    a->proc.flags |= PROC_TRAPS;
    link_two(&rig, a, 1, remote);
    monitor(&rig, a, 1, remote);
    link_two(&rig, b, 1, remote);
    link_two(&rig, c, 1, a->proc.pid); /* has nothing to do with it */
    child->proc.parent = remote;
    assert_int_equal(links_add(&rig.threads[1], &child->proc, LINK_PARENT, remote, 0, NULL), 0);
    rig.len = 0;
    struct msg *m = msg_new(MSG_NODE_LOST, 0);
    m->ref = rig.remote;
    rig.wire_error = ERR_NOCONNECTION;
    rig_post(&rig, &rig.threads[0], 1, m);
    rig_turn(&rig);
    rig_expect(&rig, "a exit noconnection;a down noconnection;b terminate noconnection;b gone;"
                     "d terminate noconnection;d gone;");
    assert_true(list_empty(&rig.threads[1].remote));
    assert_int_equal(a->proc.links->link_count, 1);
    rig_fini(&rig);
}

static void a_link_with_an_unreachable_node_ends_at_once(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    rig.wire_error = ERR_NOCONNECTION;
    struct actor *a = rig_actor(&rig, 1, 'a');
    monitor(&rig, a, 1, rig_remote_pid(&rig));
    rig_expect(&rig, "a down noconnection;");
    link_two(&rig, a, 1, rig_remote_pid(&rig));
    rig_expect(&rig, "a terminate noconnection;a gone;");
    rig_fini(&rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(abnormal_exit_ends_linked_processes),
        cmocka_unit_test(a_normal_end_only_unlinks),
        cmocka_unit_test(trapping_process_receives_normal_and_abnormal_exits),
        cmocka_unit_test(linking_twice_makes_one_link),
        cmocka_unit_test(unlinked_process_keeps_running),
        cmocka_unit_test(unlink_discards_an_exit_in_transit),
        cmocka_unit_test(link_to_a_dead_process_breaks_with_noproc),
        cmocka_unit_test(a_monitor_fires_exactly_once),
        cmocka_unit_test(each_monitor_fires_independently),
        cmocka_unit_test(monitor_of_a_dead_process_fires_immediately),
        cmocka_unit_test(demonitor_discards_a_queued_notification),
        cmocka_unit_test(a_watcher_that_ends_leaves_no_record),
        cmocka_unit_test(many_links_are_found_and_dropped_in_any_order),
        cmocka_unit_test(links_to_processes_on_different_nodes_are_distinguished),
        cmocka_unit_test(supervisor_receives_the_exit_reason_of_its_child),
        cmocka_unit_test(the_loss_of_a_node_ends_every_link_with_it),
        cmocka_unit_test(a_link_with_an_unreachable_node_ends_at_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
