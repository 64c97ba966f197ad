/* test_loss.c - the loss of a node, as the processes of one thread see it. */
#include "proc/loss.h"

#include "rig.h"

static void child_exits_when_its_supervisor_node_is_lost(void **state)
{
    (void)state;
    for (int given_up = 0; given_up < 2; given_up++) {
        struct rig rig;
        rig_init(&rig);
        struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 1, 'b');
        a->proc.parent = rig_remote_pid(&rig);
        assert_int_equal(links_add(&rig.threads[1], &a->proc, LINK_PARENT, a->proc.parent, 0, NULL), 0);
        loss_of_links(&rig.threads[1], rig.remote, given_up);
        rig_turn(&rig);
        if (given_up)
            rig_expect(&rig, "a terminate superseded;a gone;");
        else
            rig_expect(&rig, "a terminate noconnection;a gone;");
        assert_int_equal(b->proc.state, PROC_IDLE);
        rig_fini(&rig);
    }
}

static void node_loss_ends_only_waits_for_replies_from_that_node(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 1, 'b');
    rig_enter(a);
    actor_call(&rig.threads[1], a, rig_remote_pid(&rig), 1, TIME_FOREVER);
    rig_leave(&rig, 1, a);
    rig_enter(b);
    actor_sleep(&rig.threads[1], b, 1000 * RIG_MS);
    rig_leave(&rig, 1, b);
    rig.len = 0;
    loss_of_calls(&rig.threads[1], rig.remote + 1);
    rig_turn(&rig);
    assert_int_equal(a->proc.state, PROC_WAITING);
    loss_of_calls(&rig.threads[1], rig.remote);
    rig_turn(&rig);
    assert_non_null(strstr(rig.journal, "a failed noconnection;"));
    assert_int_equal(b->proc.state, PROC_WAITING);
    rig_fini(&rig);
}

static void the_end_of_a_lease_fails_only_calls_by_address(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *actors[] = {rig_actor(&rig, 1, 'a'), rig_actor(&rig, 1, 'b')};
    for (int i = 0; i < 2; i++) {
        rig_enter(actors[i]);
        actor_call(&rig.threads[1], actors[i], rig_remote_pid(&rig), 1, TIME_FOREVER);
        actors[i]->proc.wait->addressed = i == 0;
        rig_leave(&rig, 1, actors[i]);
    }
    loss_of_addressed_calls(&rig.threads[1], rig.remote);
    rig_turn(&rig);
    assert_non_null(strstr(rig.journal, "a failed noconnection;"));
    assert_int_equal(actors[1]->proc.state, PROC_WAITING);
    rig_fini(&rig);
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
