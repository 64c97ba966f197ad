/* test_named_dest.c - a name on a node: copied, recognised, written to. */
#include "../machine.h"

static struct named_dest there(const char *name, const char *node)
{
    return (struct named_dest){name, node, strlen(name), strlen(node)};
}

static void copy_outlives_its_source_strings(void **state)
{
    char name[] = "till", node[] = "b@127.0.0.1:4000", room[64];
    (void)state;
    struct named_dest n = there(name, node), copy = named_dest_copy(&n, room);
    memset(name, 'x', sizeof name - 1);
    memset(node, 'x', sizeof node - 1);
    assert_int_equal(copy.name_len, 4);
    assert_memory_equal(copy.name, "till", 4);
    assert_memory_equal(copy.node, "b@127.0.0.1:4000", copy.node_len);
}

static void name_on_this_node_is_local(void **state)
{
    struct machine *m = machine_new();
    struct named_dest here = there("till", nodes_self_id(&m->rt.nodes)),
                      away = there("till", "b@127.0.0.1:4000");
    (void)state;
    assert_true(named_dest_is_local(&here, &m->rt));
    assert_false(named_dest_is_local(&away, &m->rt));
    assert_false(nodes_is_self(&m->rt.nodes, named_dest_placeholder(&away, &m->rt.nodes).node));
    machine_delete(m);
}

static void remote_name_is_unreachable_without_a_cluster(void **state)
{
    struct machine *m = machine_new();
    struct named_dest away = there("till", "b@127.0.0.1:4000");
    struct msg *msg = msg_new_must(MSG_SEND, NULL, 0);
    (void)state;
    assert_int_equal(named_dest_send(&away, &m->sched.workers[1]->thread, &msg), ERR_NOCONNECTION);
    assert_non_null(msg);
    msg_free(msg);
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(copy_outlives_its_source_strings),
        cmocka_unit_test(name_on_this_node_is_local),
        cmocka_unit_test(remote_name_is_unreachable_without_a_cluster),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
