/* test_loss.c - the loss of a node, as the processes of one thread see it. */
#include "proc/loss.h"

#include "stepped_runtime.h"

static void child_exits_when_its_supervisor_node_is_lost(void **state)
{
    (void)state;
    for (int given_up = 0; given_up < 2; given_up++) {
        struct stepped_runtime runtime;
        stepped_init(&runtime);
        struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 1, 'b');
        a->proc.parent = stepped_remote_pid(&runtime);
        assert_int_equal(links_add(&runtime.threads[1], &a->proc, LINK_PARENT, a->proc.parent, 0, NULL), 0);
        loss_of_links(&runtime.threads[1], runtime.remote, given_up);
        stepped_turn(&runtime);
        if (given_up)
            stepped_expect(&runtime, "a terminate superseded;a gone;");
        else
            stepped_expect(&runtime, "a terminate noconnection;a gone;");
        assert_int_equal(b->proc.state, PROC_IDLE);
        stepped_fini(&runtime);
    }
}

static void node_loss_ends_only_waits_for_replies_from_that_node(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 1, 'b');
    stepped_enter(a);
    actor_call(&runtime.threads[1], a, stepped_remote_pid(&runtime), 1, TIME_FOREVER);
    stepped_leave(&runtime, 1, a);
    stepped_enter(b);
    actor_sleep(&runtime.threads[1], b, 1000 * STEPPED_MS);
    stepped_leave(&runtime, 1, b);
    runtime.len = 0;
    loss_of_calls(&runtime.threads[1], runtime.remote + 1);
    stepped_turn(&runtime);
    assert_int_equal(a->proc.state, PROC_WAITING);
    loss_of_calls(&runtime.threads[1], runtime.remote);
    stepped_turn(&runtime);
    assert_non_null(strstr(runtime.journal, "a failed noconnection;"));
    assert_int_equal(b->proc.state, PROC_WAITING);
    stepped_fini(&runtime);
}

static void the_end_of_a_lease_fails_only_calls_by_address(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *actors[] = {stepped_actor(&runtime, 1, 'a'), stepped_actor(&runtime, 1, 'b')};
    for (int i = 0; i < 2; i++) {
        stepped_enter(actors[i]);
        actor_call(&runtime.threads[1], actors[i], stepped_remote_pid(&runtime), 1, TIME_FOREVER);
        actors[i]->proc.wait->addressed = i == 0;
        stepped_leave(&runtime, 1, actors[i]);
    }
    loss_of_addressed_calls(&runtime.threads[1], runtime.remote);
    stepped_turn(&runtime);
    assert_non_null(strstr(runtime.journal, "a failed noconnection;"));
    assert_int_equal(actors[1]->proc.state, PROC_WAITING);
    stepped_fini(&runtime);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_end_of_a_lease_fails_only_calls_by_address),
        cmocka_unit_test(child_exits_when_its_supervisor_node_is_lost),
        cmocka_unit_test(node_loss_ends_only_waits_for_replies_from_that_node),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
