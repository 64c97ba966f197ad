#include "proc/links.h"

#include "stepped_runtime.h"

static void link_two(struct stepped_runtime *runtime, struct actor *a, uint32_t thread, struct pid other)
{
    stepped_enter(a);
    assert_int_equal(process_link(&runtime->threads[thread], &a->proc, other), 0);
    stepped_leave(runtime, thread, a);
}

static uint64_t monitor(struct stepped_runtime *runtime, struct actor *a, uint32_t thread, struct pid other)
{
    uint64_t ref;
    stepped_enter(a);
    assert_int_equal(process_monitor(&runtime->threads[thread], &a->proc, other, &ref), 0);
    stepped_leave(runtime, thread, a);
    return ref;
}

static bool demonitor(struct stepped_runtime *runtime, struct actor *a, uint32_t thread, uint64_t ref)
{
    stepped_enter(a);
    bool was = process_demonitor(&runtime->threads[thread], &a->proc, ref);
    stepped_leave(runtime, thread, a);
    return was;
}

static void end(struct stepped_runtime *runtime, struct actor *a, uint32_t thread, const char *why)
{
    struct blob *reason = blob_new_string(why);
    stepped_enter(a);
    process_begin_exit(&runtime->threads[thread], &a->proc, reason, 0);
    blob_unref(reason);
    stepped_leave(runtime, thread, a);
}

static void abnormal_exit_ends_linked_processes(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b'),
                 *c = stepped_actor(&runtime, 1, 'c');
    link_two(&runtime, a, 1, b->proc.pid);
    link_two(&runtime, b, 2, c->proc.pid);
    assert_int_equal(b->proc.links->link_count, 2);
    end(&runtime, a, 1, "boom");
    stepped_expect(&runtime, "a terminate boom;a gone;b terminate boom;b gone;c terminate boom;c gone;");
    stepped_fini(&runtime);
}

static void a_normal_end_only_unlinks(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    link_two(&runtime, a, 1, b->proc.pid);
    end(&runtime, a, 1, "normal");
    stepped_expect(&runtime, "a terminate normal;a gone;");
    assert_null(b->proc.links);
    assert_int_equal(b->proc.state, PROC_IDLE);
    stepped_fini(&runtime);
}

static void trapping_process_receives_normal_and_abnormal_exits(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b'),
                 *c = stepped_actor(&runtime, 2, 'c');
    c->proc.flags |= PROC_TRAPS;
    link_two(&runtime, c, 2, a->proc.pid);
    link_two(&runtime, c, 2, b->proc.pid);
    end(&runtime, a, 1, "boom");
    end(&runtime, b, 2, "normal");
    stepped_expect(&runtime, "a terminate boom;a gone;c exit boom;b terminate normal;b gone;c exit normal;");
    stepped_fini(&runtime);
}

static void linking_twice_makes_one_link(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    link_two(&runtime, a, 1, b->proc.pid);
    link_two(&runtime, a, 1, b->proc.pid);
    link_two(&runtime, b, 2, a->proc.pid);
    link_two(&runtime, a, 1, a->proc.pid); /* a link to itself has no effect */
    assert_int_equal(a->proc.links->link_count, 1);
    assert_int_equal(b->proc.links->link_count, 1);
    stepped_fini(&runtime);
}

static void unlinked_process_keeps_running(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    link_two(&runtime, a, 1, b->proc.pid);
    stepped_enter(a);
    process_unlink(&runtime.threads[1], &a->proc, b->proc.pid);
    process_unlink(&runtime.threads[1], &a->proc, b->proc.pid);
    stepped_leave(&runtime, 1, a);
    assert_null(a->proc.links);
    assert_null(b->proc.links);
    end(&runtime, a, 1, "boom");
    stepped_expect(&runtime, "a terminate boom;a gone;");
    stepped_fini(&runtime);
}

static void unlink_discards_an_exit_in_transit(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    struct pid gone = a->proc.pid;
    link_two(&runtime, a, 1, b->proc.pid);
    stepped_enter(a);
    process_begin_exit(&runtime.threads[1], &a->proc, runtime.rt.reasons[REASON_RUNAWAY], PROC_NO_TERMINATE);
    process_finish(&runtime.threads[1], &a->proc); /* the EXIT waits in b's inbox */
    stepped_enter(b);
    assert_non_null(b->proc.links);
    process_unlink(&runtime.threads[2], &b->proc, gone);
    stepped_leave(&runtime, 2, b);
    stepped_expect(&runtime, "a gone;");
    stepped_fini(&runtime);
}

static void link_to_a_dead_process_breaks_with_noproc(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    struct pid gone = b->proc.pid;
    end(&runtime, b, 2, "normal");
    stepped_expect(&runtime, "b terminate normal;b gone;");
    link_two(&runtime, a, 1, gone);
    stepped_expect(&runtime, "a terminate noproc;a gone;");
    stepped_fini(&runtime);
}

static void a_monitor_fires_exactly_once(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    uint64_t ref = monitor(&runtime, a, 1, b->proc.pid);
    assert_int_equal(a->proc.links->monitor_count, 1);
    assert_non_null(links_find_monitor(&a->proc, ref));
    end(&runtime, b, 2, "normal");
    stepped_expect(&runtime, "b terminate normal;b gone;a down normal;");
    assert_null(a->proc.links);
    assert_false(demonitor(&runtime, a, 1, ref));
    stepped_fini(&runtime);
}

static void each_monitor_fires_independently(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    uint64_t first = monitor(&runtime, a, 1, b->proc.pid), second = monitor(&runtime, a, 1, b->proc.pid);
    monitor(&runtime, a, 1, b->proc.pid);
    assert_true(first != second);
    assert_true(demonitor(&runtime, a, 1, second));
    end(&runtime, b, 2, "boom");
    stepped_expect(&runtime, "b terminate boom;b gone;a down boom;a down boom;");
    stepped_fini(&runtime);
}

static void monitor_of_a_dead_process_fires_immediately(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    monitor(&runtime, a, 1, (struct pid){0, 1000, 1});
    stepped_expect(&runtime, "a down noproc;");
    assert_null(a->proc.links);
    stepped_fini(&runtime);
}

static void demonitor_discards_a_queued_notification(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 1, 'b');
    uint64_t ref = monitor(&runtime, a, 1, b->proc.pid);
    stepped_enter(a);
    stepped_enter(b);
    process_begin_exit(&runtime.threads[1], &b->proc, runtime.rt.reasons[REASON_NORMAL], 0);
    process_finish(&runtime.threads[1], &b->proc); /* the DOWN waits in a's mailbox */
    assert_non_null(mailbox_peek(&a->proc.mail));
    process_demonitor(&runtime.threads[1], &a->proc, ref);
    stepped_leave(&runtime, 1, a);
    stepped_expect(&runtime, "b gone;");
    stepped_fini(&runtime);
}

static void a_watcher_that_ends_leaves_no_record(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    monitor(&runtime, a, 1, b->proc.pid);
    assert_non_null(b->proc.links);
    end(&runtime, a, 1, "normal");
    assert_null(b->proc.links);
    stepped_fini(&runtime);
}

static void many_links_are_found_and_dropped_in_any_order(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    uint64_t refs[500];
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    for (int i = 0; i < 500; i++)
        refs[i] = monitor(&runtime, a, 1, b->proc.pid);
    link_two(&runtime, a, 1, b->proc.pid);
    assert_int_equal(b->proc.links->index.count, 501);
    for (int i = 0; i < 500; i++)
        assert_int_equal(links_find_monitor(&a->proc, refs[i])->ref, refs[i]);
    for (int i = 0; i < 500; i++)
        assert_true(demonitor(&runtime, a, 1, refs[i * 7 % 500]));
    assert_int_equal(a->proc.links->index.count, 1);
    assert_int_equal(b->proc.links->index.count, 1);
    assert_non_null(links_find(&b->proc, LINK_MUTUAL, a->proc.pid, 0));
    stepped_fini(&runtime);
}

static void links_to_processes_on_different_nodes_are_distinguished(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    struct pid first = stepped_remote_pid(&runtime);
    struct pid second = {0, first.slot, first.gen};
    struct proc_link *b;
    for (uint32_t i = 0; i < 10; i++)
        assert_int_equal(links_add(&runtime.threads[1], &a->proc, LINK_MONITORED, second, i + 1, NULL), 0);
    assert_int_equal(links_add(&runtime.threads[1], &a->proc, LINK_MUTUAL, first, 0, &b), 0);
    assert_int_equal(links_add(&runtime.threads[1], &a->proc, LINK_MUTUAL, second, 0, NULL), 0);
    assert_int_equal(a->proc.links->index.count, 12);
    links_drop(&a->proc, b);
    assert_null(links_find(&a->proc, LINK_MUTUAL, first, 0));
    assert_non_null(links_find(&a->proc, LINK_MUTUAL, second, 0));
    stepped_fini(&runtime);
}

static void supervisor_receives_the_exit_reason_of_its_child(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    b->proc.parent = a->proc.pid;
    end(&runtime, b, 2, "boom");
    stepped_expect(&runtime, "b terminate boom;b gone;a child_exit boom;");
    stepped_fini(&runtime);
}

/* --- another node --- */

static void the_loss_of_a_node_ends_every_link_with_it(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 1, 'b'),
                 *c = stepped_actor(&runtime, 1, 'c');
    struct actor *child = stepped_actor(&runtime, 1, 'd');
    struct pid remote = stepped_remote_pid(&runtime);
    a->proc.flags |= PROC_TRAPS;
    link_two(&runtime, a, 1, remote);
    monitor(&runtime, a, 1, remote);
    link_two(&runtime, b, 1, remote);
    link_two(&runtime, c, 1, a->proc.pid); /* unrelated to the lost node */
    child->proc.parent = remote;
    assert_int_equal(links_add(&runtime.threads[1], &child->proc, LINK_PARENT, remote, 0, NULL), 0);
    runtime.len = 0;
    struct msg *m = msg_new(MSG_NODE_LOST, 0);
    m->ref = runtime.remote;
    runtime.wire_error = ERR_NOCONNECTION;
    stepped_post(&runtime, &runtime.threads[0], 1, m);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "a exit noconnection;a down noconnection;b terminate noconnection;b gone;"
                             "d terminate noconnection;d gone;");
    assert_true(list_empty(&runtime.threads[1].remote));
    assert_int_equal(a->proc.links->link_count, 1);
    stepped_fini(&runtime);
}

static void a_link_with_an_unreachable_node_ends_at_once(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    runtime.wire_error = ERR_NOCONNECTION;
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    monitor(&runtime, a, 1, stepped_remote_pid(&runtime));
    stepped_expect(&runtime, "a down noconnection;");
    link_two(&runtime, a, 1, stepped_remote_pid(&runtime));
    stepped_expect(&runtime, "a terminate noconnection;a gone;");
    stepped_fini(&runtime);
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
