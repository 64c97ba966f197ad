#include "world.h"
#include "copies.h"
#include "supervisor/driver.h"

static void a_mesh_forms_from_one_seed(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 4);
    world_mesh(&w);
    struct candidate nodes[4];
    assert_int_equal(view_candidates(&w.hosts[2].cluster->view, nodes, 4), 4);
    assert_true(nodes[0].local && nodes[0].node == 0 && nodes[0].connected);
    assert_string_equal(nodes[0].id, "c@127.0.0.1:4002");
    assert_string_equal(nodes[1].id, "a@127.0.0.1:4000");
    assert_string_equal(nodes[3].id, "d@127.0.0.1:4003");
    assert_true(nodes[3].connected && !nodes[3].local);
    assert_int_equal(cluster_status(w.hosts[0].cluster), CLUSTER_RUNNING);
    world_fini(&w);
}

static void node_up_is_emitted_once_per_node(void **state)
{
    struct world w;
    const char *seeds[] = {"a@127.0.0.1:4000"};
    (void)state;
    world_init(&w, 3);
    host_start(&w.hosts[0], seeds, 1);
    world_run(&w, 20);
    assert_int_equal(w.hosts[0].done, 1);
    host_start(&w.hosts[1], seeds, 1);
    world_run(&w, 20);
    host_start(&w.hosts[2], seeds, 1);
    world_run(&w, 1000);
    host_expect(&w, 0, "up b joined;up c joined;");
    host_expect(&w, 1, "up a joined;up c joined;");
    host_expect(&w, 2, "up a joined;up b joined;");
    world_fini(&w);
}

static void start_waits_two_seconds_for_seeds_that_do_not_answer(void **state)
{
    struct world w;
    const char *seeds[] = {"b@127.0.0.1:4001"};
    (void)state;
    world_init(&w, 2);
    mem_net_start(&w.net, 1, w.hosts[1].id, 1, 1, cluster_events(), w.hosts[1].cluster);
    mem_net_mute(&w.net, 0, 1, true);
    host_start(&w.hosts[0], seeds, 1);
    world_run(&w, 1900);
    assert_int_equal(w.hosts[0].done, 0);
    assert_int_equal(cluster_status(w.hosts[0].cluster), CLUSTER_STARTING);
    world_run(&w, 200);
    assert_int_equal(w.hosts[0].done, 1);
    assert_int_equal(cluster_status(w.hosts[0].cluster), CLUSTER_RUNNING);
    world_fini(&w);
}

/* c remembers an incarnation of b that is higher than b's current one. a has seen only the current incarnation. */
static void node_with_a_stale_incarnation_takes_a_later_one_even_after_joining(void **state)
{
    struct world w;
    const char *to_a[] = {"a@127.0.0.1:4000"}, *to_b[] = {"b@127.0.0.1:4001"};
    (void)state;
    world_init(&w, 3);
    host_start(&w.hosts[0], NULL, 0);
    host_start(&w.hosts[1], to_a, 1);
    world_run(&w, 100);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    uint64_t first = w.hosts[1].cluster->incarnation;
    struct pid seen = world_pid(&w, 1, b->proc.pid, 0);
    uint64_t ref;
    stepped_enter(a);
    assert_int_equal(process_monitor(&w.hosts[0].runtime.threads[1], &a->proc, seen, &ref), 0);
    process_end_turn(&w.hosts[0].runtime.threads[1], &a->proc);
    world_run(&w, 10);
    host_expect(&w, 0, "up b joined;");
    host_expect(&w, 1, "up a joined;");
    host_start(&w.hosts[2], to_b, 1);
    struct membership *m = &w.hosts[2].cluster->membership;
    struct node *remembered = membership_find(m, "b@127.0.0.1:4001", 16);
    remembered->incarnation = first + 1000;
    remembered->host_id = 77;
    world_run(&w, 1000);
    assert_int_equal(w.hosts[1].cluster->incarnation, first + 1001);
    host_expect(&w, 0, "down b replaced;A down noconnection;up b joined;up c joined;");
    host_expect(&w, 1, "down a new_incarnation;up a healed;up c joined;");
    host_expect(&w, 2, "up b joined;up a joined;");
    /* The old pid still refers to the same process. */
    assert_int_equal(actor_send(&w.hosts[0].runtime.threads[1], MSG_SEND, a->proc.pid, seen, 0, 5), 0);
    world_settle(&w);
    host_expect(&w, 1, "B send 5;");
    host_call(&w, 0, a, seen, 6);
    host_expect(&w, 1, "B call 6;");
    host_expect(&w, 0, "A reply 6;");
    world_fini(&w);
}

static void unreachable_seed_does_not_delay_the_start(void **state)
{
    struct world w;
    const char *seeds[] = {"nobody@127.0.0.1:9"};
    (void)state;
    world_init(&w, 1);
    host_start(&w.hosts[0], seeds, 1);
    world_run(&w, 10);
    assert_int_equal(w.hosts[0].done, 1);
    world_fini(&w);
}

static void killed_node_is_immediately_down_on_all_nodes(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 3);
    world_mesh(&w);
    mem_net_kill(&w.net, 2);
    world_run(&w, 10);
    host_expect(&w, 0, "down c refused;");
    host_expect(&w, 1, "down c refused;");
    world_run(&w, 5000);
    host_expect(&w, 0, "");
    world_fini(&w);
}

static void a_silent_node_is_suspect_and_then_down(void **state)
{
    struct world w;
    struct candidate nodes[2];
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    mem_net_mute(&w.net, 0, 1, true);
    world_run(&w, 2200);
    assert_int_equal(view_candidates(&w.hosts[0].cluster->view, nodes, 2), 2);
    assert_false(nodes[1].connected);
    host_expect(&w, 0, "");
    world_run(&w, 1500);
    host_expect(&w, 0, "down b timeout;");
    host_expect(&w, 1, "down a timeout;");
    mem_net_mute(&w.net, 0, 1, false);
    world_run(&w, 100);
    host_expect(&w, 0, "up b healed;");
    host_expect(&w, 1, "up a healed;");
    world_fini(&w);
}

static void node_reachable_only_by_others_is_suspect_then_unreachable_after_ten_seconds(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 3);
    world_mesh(&w);
    mem_net_mute(&w.net, 0, 1, true);
    world_run(&w, 9500);
    host_expect(&w, 0, "");
    world_run(&w, 1000);
    host_expect(&w, 0, "down b unreachable;");
    host_expect(&w, 1, "down a unreachable;");
    host_expect(&w, 2, "");
    world_fini(&w);
}

static void local_pause_does_not_count_as_peer_silence(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    for (int i = 0; i < 2; i++)
        w.hosts[i].runtime.now_ns += 20000 * STEPPED_MS;
    world_run(&w, 2000);
    host_expect(&w, 0, "");
    host_expect(&w, 1, "");
    world_fini(&w);
}

static void a_node_that_leaves_says_goodbye_and_may_come_back(void **state)
{
    struct world w;
    const char *seeds[] = {"a@127.0.0.1:4000"};
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    cluster_stop(w.hosts[1].cluster, world_stopped, &w.hosts[1]);
    world_run(&w, 20);
    assert_int_equal(w.hosts[1].stopped, 1);
    host_expect(&w, 0, "down b goodbye;");
    host_expect(&w, 1, "down a stopped;");
    assert_string_equal(nodes_self_id(&w.hosts[1].runtime.rt.nodes), LOCAL_NODE_ID);
    host_start(&w.hosts[1], seeds, 1);
    world_run(&w, 50);
    host_expect(&w, 0, "up b joined;");
    host_expect(&w, 1, "up a joined;");
    world_fini(&w);
}

static void a_node_that_has_announced_a_failure_is_lost_with_its_goodbye(void **state)
{
    struct world w;
    const char *seeds[] = {"a@127.0.0.1:4000"};
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    cluster_announce_failure(w.hosts[1].cluster);
    world_run(&w, 20); /* unlike the real one, this transport drops the messages in flight at a goodbye */
    cluster_stop(w.hosts[1].cluster, world_stopped, &w.hosts[1]);
    world_run(&w, 20);
    host_expect(&w, 0, "down b failed;");
    host_start(&w.hosts[1], seeds, 1);
    world_run(&w, 50);
    cluster_stop(w.hosts[1].cluster, world_stopped, &w.hosts[1]);
    world_run(&w, 20);
    host_expect(&w, 0, "up b joined;down b goodbye;");
    world_fini(&w);
}

static void node_records_have_all_fields(void **state)
{
    struct world w;
    struct buf buf;
    struct build b;
    char text[512];
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    world_run(&w, 1000);
    buf_init(&buf);
    build_init(&b, &buf);
    cluster_node(w.hosts[0].cluster, &b, w.hosts[1].id, strlen(w.hosts[1].id));
    assert_int_equal(build_done(&b), 0);
    term_print(buf.data, buf.len, text, sizeof text);
    assert_string_equal(
        text, "{id = \"b@127.0.0.1:4001\", name = \"b\", host = \"127.0.0.1\", port = 4001, "
              "status = \"up\", process_count = 0, load = 0, uptime_ms = 1050, last_heartbeat_at = 2000, "
              "incarnation = 1000, attributes = {}}");
    buf_clear(&buf);
    cluster_node(w.hosts[0].cluster, &b, "x@h:1", 5);
    term_print(buf.data, buf.len, text, sizeof text);
    assert_string_equal(text, "nil");
    buf_fini(&buf);
    world_fini(&w);
}

static struct place_ports ports_of(struct world *w, int i)
{
    struct place_ports p;
    cluster_fill_place(w->hosts[i].cluster, &p);
    assert_ptr_equal(p.ctx, w->hosts[i].cluster);
    return p;
}

static void every_port_function_is_set(void **state)
{
    (void)state;
    struct world w;
    world_init(&w, 1);
    struct place_ports p = ports_of(&w, 0);
    assert_true(p.candidates && p.node_record && p.count_placed && p.root_epoch && p.placed &&
                p.place_waits && p.behavior_hash);
    const struct ports *remote = &w.hosts[0].runtime.rt.ports;
    assert_ptr_equal(remote->remote, w.hosts[0].cluster);
    assert_true(remote->wire && remote->wire_named && remote->spawn_remote && remote->flush &&
                remote->reachable && remote->global_whereis && remote->global_end);
    world_fini(&w);
}

static void silent_peer_is_listed_as_a_disconnected_candidate(void **state)
{
    (void)state;
    struct world w;
    struct candidate nodes[3];
    world_init(&w, 3);
    world_mesh(&w);
    struct place_ports p = ports_of(&w, 0);
    mem_net_cut(&w.net, 0, 1, true);
    world_run(&w, 2000);
    p.candidates(p.ctx, nodes, 3);
    assert_false(nodes[1].connected || nodes[1].down);
    assert_true(nodes[0].connected && nodes[2].connected);
    world_fini(&w);
}

static void each_candidate_has_a_record(void **state)
{
    (void)state;
    struct world w;
    struct candidate nodes[3];
    struct buf buf;
    struct build b;
    char text[1200];
    world_init(&w, 3);
    struct place_ports p = ports_of(&w, 0);
    assert_int_equal(p.candidates(p.ctx, nodes, 3), 1);
    world_mesh(&w);
    assert_int_equal(p.candidates(p.ctx, NULL, 0), 3);
    assert_int_equal(p.candidates(p.ctx, nodes, 3), 3);
    assert_true(nodes[0].local);
    buf_init(&buf);
    build_init(&b, &buf);
    build_array(&b, 3);
    for (int i = 0; i < 3; i++)
        assert_true(p.node_record(p.ctx, &b, nodes[i].id));
    assert_false(p.node_record(p.ctx, &b, "unknown@h:1"));
    assert_int_equal(build_done(&b), 0);
    term_print(buf.data, buf.len, text, sizeof text);
    const char *at = text;
    for (int i = 0; i < 3; i++) {
        assert_string_equal(nodes[i].id, w.hosts[i].id);
        at = strstr(at, w.hosts[i].id);
        assert_non_null(at);
    }
    buf_fini(&buf);
    world_fini(&w);
}

static void placed_process_is_counted_on_its_node(void **state)
{
    (void)state;
    struct world w;
    struct candidate nodes[2];
    world_init(&w, 2);
    world_mesh(&w);
    struct place_ports p = ports_of(&w, 0);
    p.candidates(p.ctx, nodes, 2);
    p.count_placed(p.ctx, nodes[1].node);
    p.candidates(p.ctx, nodes, 2);
    assert_int_equal(nodes[0].placed_since, 0);
    assert_int_equal(nodes[1].placed_since, 1);
    world_fini(&w);
}

static void placement_ports_use_the_epochs_and_copies_of_the_host(void **state)
{
    (void)state;
    struct world w;
    char older[24], newer[24];
    world_init(&w, 1);
    struct place_ports p = ports_of(&w, 0);
    struct actor *a = host_actor(&w, 0, 'A');
    size_t len = make_epoch(older, 2, (uint8_t[]){1, 2});
    make_epoch(newer, 2, (uint8_t[]){1, 4});
    uint64_t first = p.root_epoch(p.ctx, "r", 1);
    assert_true(p.root_epoch(p.ctx, "r", 1) > first);
    assert_false(p.place_waits(p.ctx, "r/c", 3, newer, len));
    make_epoch(newer, 2, (uint8_t[]){1, 3});
    assert_int_equal(p.placed(p.ctx, "r/c", 3, newer, len, a->proc.pid), 0);
    assert_int_equal(p.placed(p.ctx, "r/c", 3, older, len, a->proc.pid), ERR_SUPERSEDED);
    assert_int_equal(p.placed(p.ctx, "r//c", 4, older, len, a->proc.pid), ERR_FORMAT);
    make_epoch(newer, 2, (uint8_t[]){1, 4});
    assert_true(p.place_waits(p.ctx, "r/c", 3, newer, len));
    assert_false(p.place_waits(p.ctx, "r/c", 3, older, len));
    world_fini(&w);
}

static void behavior_hash_comes_from_the_host_or_is_absent(void **state)
{
    (void)state;
    struct world w;
    uint8_t hash[32] = {0};
    world_init(&w, 1);
    struct place_ports p = ports_of(&w, 0);
    assert_false(p.behavior_hash(p.ctx, "counter", 7, hash));
    w.hosts[0].has_hash = true;
    memset(w.hosts[0].hash, 0x5a, sizeof w.hosts[0].hash);
    assert_true(p.behavior_hash(p.ctx, "counter", 7, hash));
    assert_memory_equal(hash, w.hosts[0].hash, sizeof hash);
    w.hosts[0].cluster->callbacks.behavior_hash = NULL;
    assert_false(p.behavior_hash(p.ctx, "counter", 7, hash));
    world_fini(&w);
}

static void brief_link_drop_emits_no_event(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    struct pid pid = world_pid(&w, 1, b->proc.pid, 0);
    mem_net_cut(&w.net, 0, 1, true);
    for (int i = 0; i < 3; i++)
        assert_int_equal(actor_send(&w.hosts[0].runtime.threads[1], MSG_SEND, a->proc.pid, pid, 0, i), 0);
    world_run(&w, 300);
    host_expect(&w, 1, "");
    mem_net_cut(&w.net, 0, 1, false);
    world_run(&w, 50);
    host_expect(&w, 1, "B send 0;B send 1;B send 2;");
    host_expect(&w, 0, "");
    world_fini(&w);
}

static void a_host_whose_clock_is_behind_takes_a_later_incarnation(void **state)
{
    struct world w;
    const char *seeds[] = {"a@127.0.0.1:4000"};
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    uint64_t first = w.hosts[1].cluster->incarnation;
    mem_net_kill(&w.net, 1);
    world_run(&w, 20);
    host_expect(&w, 0, "down b refused;");
    host_fini(&w.hosts[1]);
    w.hosts[1].runtime.now_ns = 0;
    host_init(&w, 1);
    uint64_t now = w.hosts[0].runtime.now_ns;
    w.hosts[1].runtime.now_ns = 500 * STEPPED_MS; /* its wall clock is now earlier than at its first start */
    host_start(&w.hosts[1], seeds, 1);
    w.hosts[1].runtime.now_ns = now;
    world_run(&w, 100);
    host_expect(&w, 0, "up b joined;");
    assert_int_equal(w.hosts[1].cluster->incarnation, first + 1);
    world_fini(&w);
}

static void hello_carries_the_node_attributes(void **state)
{
    (void)state;
    struct world w;
    struct buf attributes, known;
    world_init(&w, 1);
    struct host *h = &w.hosts[0];
    static const uint8_t map[] = {0x81, 0xa4, 'z', 'o', 'n', 'e', 0xa2, 'e', 'u'};
    struct cluster_config config = {.node_id = h->id,
                                    .incarnation = cluster_incarnation(h->cluster),
                                    .attributes = map,
                                    .attributes_len = sizeof map};
    struct transport *t =
        mem_net_start(&w.net, 0, h->id, config.incarnation, 1, cluster_events(), h->cluster);
    buf_init(&attributes);
    buf_init(&known);
    cluster_events()->hello(h->cluster, &attributes, &known);
    assert_int_equal(attributes.len, 0);
    assert_int_equal(cluster_start(h->cluster, t, &config, world_done, h), 0);
    buf_clear(&known);
    cluster_events()->hello(h->cluster, &attributes, &known);
    assert_int_equal(attributes.len, sizeof map);
    assert_memory_equal(attributes.data, map, sizeof map);
    char former[8];
    term_print(known.data, known.len, former, sizeof former);
    assert_string_equal(former, "{}"); /* the node has had no other id */
    buf_fini(&attributes);
    buf_fini(&known);
    world_fini(&w);
}

static void malformed_urgent_message_ends_the_session(void **state)
{
    (void)state;
    struct world w;
    struct cluster_stats stats;
    world_init(&w, 2);
    world_mesh(&w);
    const struct transport_events *events = cluster_events();
    uint64_t peer = mem_net_peer(&w.net, 0, 1);
    events->urgent(w.hosts[0].cluster, peer + 99, (const uint8_t *)"\xc1", 1);
    events->urgent(w.hosts[0].cluster, peer, (const uint8_t *)"\xc1", 1);
    world_settle(&w);
    host_expect(&w, 0, "down b protocol;up b healed;");
    cluster_stats(w.hosts[0].cluster, &stats);
    assert_int_equal(stats.malformed, 1);
    world_fini(&w);
}

static void events_for_unknown_sessions_are_ignored(void **state)
{
    (void)state;
    struct world w;
    world_init(&w, 2);
    world_mesh(&w);
    const struct transport_events *events = cluster_events();
    struct cluster *c = w.hosts[0].cluster;
    events->peer_closed(c, 99, PEER_EOF);
    events->message(c, 99, 0, (const uint8_t *)"\xc1", 1, NULL);
    events->handshake_failed(c, NULL, NULL, REFUSAL_SECRET, 0, "");
    events->handshake_failed(c, "x@h:1", "h:1", REFUSAL_CONNECT, 0, "");
    world_settle(&w);
    host_expect(&w, 0, "");
    assert_int_equal(view_candidates(&c->view, NULL, 0), 2);
    world_fini(&w);
}

static void no_events_are_emitted_after_stop(void **state)
{
    (void)state;
    struct world w;
    struct peer_info info = {.id = "b@127.0.0.1:4001", .incarnation = 5, .host_id = 5};
    uint64_t known = 7;
    world_init(&w, 1);
    const struct transport_events *events = cluster_events();
    struct cluster *c = w.hosts[0].cluster;
    assert_int_equal(events->admit(c, &info, &known), REFUSAL_STOPPING);
    assert_int_equal(known, 0);
    events->peer_up(c, 1, &info, false);
    events->peer_closed(c, 1, PEER_EOF);
    events->message(c, 1, 0, (const uint8_t *)"x", 1, NULL);
    events->urgent(c, 1, (const uint8_t *)"x", 1);
    events->handshake_failed(c, "b@127.0.0.1:4001", NULL, REFUSAL_STALE, 9, "");
    host_expect(&w, 0, "");
    world_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_mesh_forms_from_one_seed),
        cmocka_unit_test(node_up_is_emitted_once_per_node),
        cmocka_unit_test(start_waits_two_seconds_for_seeds_that_do_not_answer),
        cmocka_unit_test(node_with_a_stale_incarnation_takes_a_later_one_even_after_joining),
        cmocka_unit_test(unreachable_seed_does_not_delay_the_start),
        cmocka_unit_test(killed_node_is_immediately_down_on_all_nodes),
        cmocka_unit_test(a_silent_node_is_suspect_and_then_down),
        cmocka_unit_test(node_reachable_only_by_others_is_suspect_then_unreachable_after_ten_seconds),
        cmocka_unit_test(local_pause_does_not_count_as_peer_silence),
        cmocka_unit_test(a_node_that_leaves_says_goodbye_and_may_come_back),
        cmocka_unit_test(a_node_that_has_announced_a_failure_is_lost_with_its_goodbye),
        cmocka_unit_test(node_records_have_all_fields),
        cmocka_unit_test(every_port_function_is_set),
        cmocka_unit_test(each_candidate_has_a_record),
        cmocka_unit_test(silent_peer_is_listed_as_a_disconnected_candidate),
        cmocka_unit_test(placed_process_is_counted_on_its_node),
        cmocka_unit_test(placement_ports_use_the_epochs_and_copies_of_the_host),
        cmocka_unit_test(behavior_hash_comes_from_the_host_or_is_absent),
        cmocka_unit_test(brief_link_drop_emits_no_event),
        cmocka_unit_test(a_host_whose_clock_is_behind_takes_a_later_incarnation),
        cmocka_unit_test(hello_carries_the_node_attributes),
        cmocka_unit_test(malformed_urgent_message_ends_the_session),
        cmocka_unit_test(events_for_unknown_sessions_are_ignored),
        cmocka_unit_test(no_events_are_emitted_after_stop),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
