#include "copies.h"

static void newer_of_two_copies_survives_a_reconnect(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    world_separate(&w);
    world_forget(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    place(&w, 0, a, "r/c", 2, 1, 5, 0);
    place(&w, 1, b, "r/c", 2, 1, 6, 0);
    world_meet(&w);
    host_expect(&w, 0, "up b healed;A stop superseded;A terminate superseded;A gone;");
    host_expect(&w, 1, "up a healed;");
    world_fini(&w);
}

static void newer_supervisor_stops_remote_children_of_the_older_one(void **state)
{
    struct world w;
    struct cluster_stats stats;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    world_separate(&w);
    world_forget(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    place(&w, 0, a, "r/s/c", 3, 1, 2, 9);
    place(&w, 1, b, "r/s", 2, 1, 3, 0);
    world_meet(&w);
    host_expect(&w, 0, "up b healed;A stop superseded;A terminate superseded;A gone;");
    host_expect(&w, 1, "up a healed;");
    cluster_stats(w.hosts[0].cluster, &stats);
    assert_int_equal(stats.superseded, 1);
    world_fini(&w);
}

/* A root may still find that its name is taken, so it must not stop any process before then. */
static void root_supersedes_nothing_until_it_holds_its_name(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    world_separate(&w);
    world_forget(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 0, 'B'), *c = host_actor(&w, 1, 'C');
    place(&w, 0, a, "r/c", 2, 1, 1, 0);
    place(&w, 1, c, "r/d", 2, 1, 1, 0);
    place(&w, 0, b, "r", 1, 2, 0, 0);
    char epoch[16];
    size_t len = make_epoch(epoch, 2, (uint8_t[]){1, 2});
    assert_int_equal(placed(w.hosts[0].cluster, "r/c", 3, epoch, len, a->proc.pid), 0);
    world_meet(&w);
    host_expect(&w, 1, "up a healed;");
    cluster_global_register(w.hosts[0].cluster, "r", 1, b->proc.pid, PID_NONE, 0, false);
    world_settle(&w);
    assert_int_equal(placed(w.hosts[0].cluster, "r/e", 3, epoch, len, a->proc.pid), ERR_SUPERSEDED);
    world_fini(&w);
}

static void lower_node_id_wins_between_equal_epochs(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    world_separate(&w);
    world_forget(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    place(&w, 0, a, "r/c", 2, 1, 1, 0);
    place(&w, 1, b, "r/c", 2, 1, 1, 0);
    world_meet(&w);
    host_expect(&w, 0, "up b healed;");
    host_expect(&w, 1, "up a healed;B stop superseded;B terminate superseded;B gone;");
    world_fini(&w);
}

static void many_placements_and_names_are_sent_in_batches(void **state)
{
    struct world w;
    char path[32], epoch[16];
    (void)state;
    world_init(&w, 2);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    for (int i = 0; i < 1300; i++) {
        int len = snprintf(path, sizeof path, "r/c%d", i);
        size_t epoch_len = make_epoch(epoch, 2, (uint8_t[]){1, 1});
        struct pid pid = a->proc.pid;
        assert_int_equal(placed(w.hosts[0].cluster, path, (size_t)len, epoch, epoch_len, pid), 0);
        cluster_global_register(w.hosts[0].cluster, path, (size_t)len, pid, PID_NONE, 0, false);
    }
    a->proc.flags |= PROC_GLOBAL;
    place(&w, 1, b, "r/c1299", 2, 1, 0, 0);
    world_mesh(&w);
    assert_int_equal(atomic_load(&w.hosts[1].runtime.rt.table.count), 0);
    assert_false(pid_is_none(globals_whereis(&w.hosts[1].cluster->globals, "r/c1299", 7)));
    assert_false(pid_is_none(globals_whereis(&w.hosts[1].cluster->globals, "r/c0", 4)));
    world_fini(&w);
}

/* Host 0 asks host 2 for a start because host 1 is down. Host 2 must have handled that loss before the request arrives. */
static void node_down_notice_arrives_before_the_messages_it_causes(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 3);
    world_mesh(&w);
    struct actor *s = host_actor(&w, 1, 'S'), *c = host_actor(&w, 2, 'C'), *a = host_actor(&w, 0, 'A');
    c->proc.parent = world_pid(&w, 1, s->proc.pid, 2);
    assert_int_equal(
        links_add(&w.hosts[2].runtime.threads[1], &c->proc, LINK_PARENT, c->proc.parent, 0, NULL), 0);
    place(&w, 2, c, "r/c", 2, 1, 1, 0);
    /* Host 2 itself has only seen the link close. */
    membership_broken(&w.hosts[0].cluster->membership, 0, "x", 0);
    struct node *n = membership_find(&w.hosts[0].cluster->membership, w.hosts[1].id, strlen(w.hosts[1].id));
    mem_net_mute(&w.net, 0, 1, true);
    mem_net_mute(&w.net, 1, 2, true);
    detector_closed(&n->detector, true);
    struct membership *at_2 = &w.hosts[2].cluster->membership;
    detector_closed(&membership_find(at_2, w.hosts[1].id, strlen(w.hosts[1].id))->detector, false);
    membership_tick(&w.hosts[0].cluster->membership, cluster_now(w.hosts[0].cluster));
    cluster_perform(w.hosts[0].cluster);
    char epoch[16];
    struct spawn spawn = {
        .what = SPAWN_BEHAVIOR,
        .name = {"thing", 5},
        .timeout_ms = 1000,
        .path = {"r/c", 3},
        .epoch = {epoch, make_epoch(epoch, 2, (uint8_t[]){1, 2})},
    };
    struct msg *m = spawn_pack(&w.hosts[0].runtime.rt.nodes, &spawn);
    m->from = a->proc.pid;
    m->ref = 77;
    assert_int_equal(cluster_spawn_remote(w.hosts[0].cluster, &w.hosts[0].runtime.threads[1], w.hosts[2].id,
                                          strlen(w.hosts[2].id), &m, NULL),
                     0);
    world_run(&w, 20);
    host_expect(&w, 0, "down b refused;");
    host_expect(&w, 2, "down b reported;C terminate noconnection;C gone;");
    assert_int_equal(atomic_load(&w.hosts[2].runtime.rt.table.count), 1);
    world_fini(&w);
}

static void stale_node_down_notice_does_not_end_a_new_session(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 3);
    world_mesh(&w);
    /* Only host 0 loses host 1 and then reconnects. Host 1 counts that loss. */
    mem_net_mute(&w.net, 0, 1, true);
    world_run(&w, 11000);
    mem_net_mute(&w.net, 0, 1, false);
    world_run(&w, 1000);
    host_expect(&w, 0, "down b unreachable;up b healed;");
    struct membership *m = &w.hosts[0].cluster->membership;
    struct node *n = membership_find(m, w.hosts[1].id, strlen(w.hosts[1].id));
    n->stats.returns = 1;
    membership_verdict(m, n->id, strlen(n->id), n->incarnation, 0, cluster_now(w.hosts[0].cluster));
    cluster_perform(w.hosts[0].cluster);
    host_expect(&w, 0, "");
    world_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(newer_of_two_copies_survives_a_reconnect),
        cmocka_unit_test(newer_supervisor_stops_remote_children_of_the_older_one),
        cmocka_unit_test(root_supersedes_nothing_until_it_holds_its_name),
        cmocka_unit_test(lower_node_id_wins_between_equal_epochs),
        cmocka_unit_test(many_placements_and_names_are_sent_in_batches),
        cmocka_unit_test(node_down_notice_arrives_before_the_messages_it_causes),
        cmocka_unit_test(stale_node_down_notice_does_not_end_a_new_session),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
