#include "world.h"

static void view_contains_only_this_host_without_a_cluster(void **state)
{
    struct world w;
    struct candidate node;
    (void)state;
    world_init(&w, 1);
    host_actor(&w, 0, 'A');
    assert_int_equal(view_candidates(&w.hosts[0].cluster->view, &node, 1), 1);
    assert_string_equal(node.id, LOCAL_NODE_ID);
    assert_true(node.local && node.connected);
    assert_int_equal(node.process_count, 1);
    world_fini(&w);
}

static void placements_since_the_last_load_report_are_counted(void **state)
{
    struct world w;
    struct candidate nodes[2];
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    host_actor(&w, 1, 'B');
    view_candidates(&w.hosts[0].cluster->view, nodes, 2);
    view_count_placed(&w.hosts[0].cluster->view, nodes[1].node);
    view_count_placed(&w.hosts[0].cluster->view, nodes[1].node);
    view_count_placed(&w.hosts[0].cluster->view, 12345);
    view_candidates(&w.hosts[0].cluster->view, nodes, 2);
    assert_int_equal(nodes[1].process_count, 0);
    assert_int_equal(nodes[1].placed_since, 2);
    world_run(&w, 1000);
    view_candidates(&w.hosts[0].cluster->view, nodes, 2);
    assert_int_equal(nodes[1].process_count, 1);
    assert_int_equal(nodes[1].placed_since, 0);
    world_fini(&w);
}

static void choices_of_this_host_count_until_they_start_or_expire(void **state)
{
    struct world w;
    struct candidate self;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    struct view *view = &w.hosts[0].cluster->view;
    view_count_placed(view, 0);
    view_count_placed(view, 0);
    view_candidates(view, &self, 1);
    assert_int_equal(self.placed_since, 2);
    host_actor(&w, 0, 'A');
    view_candidates(view, &self, 1);
    assert_int_equal(self.placed_since, 1);
    world_run(&w, 1000);
    view_candidates(view, &self, 1);
    assert_int_equal(self.placed_since, 0);
    world_fini(&w);
}

static void candidates_include_node_attributes(void **state)
{
    struct world w;
    struct buf buf;
    struct build b;
    char text[600];
    (void)state;
    world_init(&w, 2);
    const char *seeds[] = {w.hosts[1].id};
    static const uint8_t zone[] = {0x81, 0xa4, 'z', 'o', 'n', 'e', 0xa2, 'e', 'u'};
    struct cluster_config config = {
        .node_id = w.hosts[1].id,
        .incarnation = 5,
        .attributes = zone,
        .attributes_len = sizeof zone,
    };
    struct transport *t = mem_net_start(&w.net, 1, w.hosts[1].id, 5, 2, cluster_events(), w.hosts[1].cluster);
    assert_int_equal(cluster_start(w.hosts[1].cluster, t, &config, world_done, &w.hosts[1]), 0);
    assert_int_equal(cluster_start(w.hosts[1].cluster, t, &config, world_done, &w.hosts[1]), ERR_STARTED);
    host_start(&w.hosts[0], seeds, 1);
    world_run(&w, 50);
    buf_init(&buf);
    build_init(&b, &buf);
    cluster_nodes(w.hosts[0].cluster, &b);
    term_print(buf.data, buf.len, text, sizeof text);
    assert_non_null(strstr(text, "{{id = \"a@127.0.0.1:4000\""));
    assert_non_null(strstr(text, "id = \"b@127.0.0.1:4001\""));
    assert_non_null(strstr(text, "attributes = {zone = \"eu\"}}}"));
    buf_fini(&buf);
    world_fini(&w);
}

static void down_node_is_listed_last_until_it_returns(void **state)
{
    struct world w;
    struct candidate nodes[4];
    (void)state;
    world_init(&w, 3);
    world_mesh(&w);
    assert_int_equal(view_candidates(&w.hosts[0].cluster->view, nodes, 4), 3);
    mem_net_cut(&w.net, 0, 1, true);
    mem_net_cut(&w.net, 1, 2, true);
    world_run(&w, 4000);
    assert_int_equal(view_candidates(&w.hosts[0].cluster->view, nodes, 4), 3);
    assert_string_equal(nodes[1].id, w.hosts[2].id);
    assert_true(nodes[1].connected && !nodes[1].down);
    assert_string_equal(nodes[2].id, w.hosts[1].id);
    assert_true(!nodes[2].connected && nodes[2].down);
    mem_net_cut(&w.net, 0, 1, false);
    mem_net_cut(&w.net, 1, 2, false);
    world_run(&w, 5000);
    assert_int_equal(view_candidates(&w.hosts[0].cluster->view, nodes, 4), 3);
    assert_string_equal(nodes[1].id, w.hosts[1].id);
    assert_true(nodes[1].connected && !nodes[1].down);
    world_fini(&w);
}

static void down_node_stays_listed_while_a_new_session_is_opening(void **state)
{
    struct world w;
    struct candidate nodes[4];
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    mem_net_cut(&w.net, 0, 1, true);
    world_run(&w, 10000);
    struct node *n = membership_find(&w.hosts[0].cluster->membership, w.hosts[1].id, strlen(w.hosts[1].id));
    assert_int_equal(n->status, NODE_DOWN);
    n->status = NODE_JOINING;
    n->peer = 99;
    size_t count = view_candidates(&w.hosts[0].cluster->view, nodes, 4);
    n->status = NODE_DOWN;
    n->peer = 0;
    assert_int_equal(count, 2);
    assert_true(nodes[1].down);
    world_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(view_contains_only_this_host_without_a_cluster),
        cmocka_unit_test(placements_since_the_last_load_report_are_counted),
        cmocka_unit_test(choices_of_this_host_count_until_they_start_or_expire),
        cmocka_unit_test(candidates_include_node_attributes),
        cmocka_unit_test(down_node_is_listed_last_until_it_returns),
        cmocka_unit_test(down_node_stays_listed_while_a_new_session_is_opening),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
