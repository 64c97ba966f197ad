/* test_start_server.c - starts on behalf of other nodes: replies, cancellations, timeouts, and waiting for older copies. */
#include "cluster/state.h"
#include "remote_spawns.h"

static int spare_thread(void *ctx, const char *name, size_t len, enum rank rank)
{
    assert_int_equal(rank, RANK_USER);
    assert_int_equal(len, 5);
    assert_memory_equal(name, "thing", 5);
    stepped_note(&((struct host *)ctx)->runtime, "add");
    return 2;
}

static void owned(void *ctx, uint32_t thread, struct pid pid)
{
    stepped_note(&((struct host *)ctx)->runtime, "own %u %d", thread, !pid_is_none(pid));
}

static void a_cancelled_start_is_killed_and_answered(void **state)
{
    struct world w;
    struct spawn_options options = {0};
    (void)state;
    begin(&w, 2);
    w.hosts[1].runtime.born = &slow_role;
    struct actor *a = host_actor(&w, 0, 'A');
    struct pid cancel = spawn(&w, a, 1, &options);
    world_run(&w, 20);
    assert_int_equal(atomic_load(&w.hosts[1].runtime.rt.table.count), 1);
    proc_send_signal(&w.hosts[0].runtime.threads[1], MSG_KILL, a->proc.pid, cancel, 0, NULL);
    world_run(&w, 20);
    assert_int_equal(atomic_load(&w.hosts[1].runtime.rt.table.count), 0);
    host_expect(&w, 0, "A failed init_failed;");
    world_fini(&w);
}

static void start_cancelled_after_completion_is_stopped(void **state)
{
    struct world w;
    struct spawn_options options = {0};
    struct cluster_stats stats;
    (void)state;
    begin(&w, 2);
    struct actor *a = host_actor(&w, 0, 'A');
    struct pid cancel = spawn(&w, a, 1, &options);
    world_settle(&w);
    host_expect(&w, 0, "A reply <b@127.0.0.1:4001/1001.1.1>;");
    proc_send_signal(&w.hosts[0].runtime.threads[1], MSG_CALL_ENDED, a->proc.pid, cancel, 0, NULL);
    world_settle(&w);
    host_expect(&w, 1, "n stop shutdown;n terminate shutdown;n gone;");
    cluster_stats(w.hosts[1].cluster, &stats);
    assert_int_equal(stats.late_spawns, 1);
    world_fini(&w);
}

static struct actor *starting;

static void noted_slow_init(struct thread *t, struct actor *a)
{
    starting = a;
    slow_init(t, a);
}

static void start_that_completes_while_its_cancellation_is_in_the_inbox_is_stopped(void **state)
{
    struct world w;
    struct spawn_options options = {0};
    struct actor_role role = slow_role;
    (void)state;
    begin(&w, 2);
    struct host *h = &w.hosts[1];
    role.init = noted_slow_init;
    h->runtime.born = &role;
    struct pid cancel = spawn(&w, host_actor(&w, 0, 'A'), 1, &options);
    world_run(&w, 20);

    struct proc *p = &starting->proc;
    table_set_has_cleanup(p->slot, true);
    uint32_t node = nodes_resolve(&h->runtime.rt.nodes, calls_find_kind(&p->calls, MSG_SPAWN)->from.node);
    const uint8_t frame[] = {0x92, (uint8_t)cancel.gen, MSG_CALL_ENDED};
    assert_int_equal(start_receive_cancel(&h->cluster->served, node, frame, sizeof frame), 0);
    process_started(&h->runtime.threads[p->slot->thread], p);

    world_run(&w, START_STOP_MS);
    assert_int_equal(atomic_load(&h->runtime.rt.table.count), 0);
    world_fini(&w);
}

static void start_that_times_out_is_ended_on_the_target_node(void **state)
{
    struct world w;
    struct spawn_options options = {.timeout_ms = 1000};
    (void)state;
    begin(&w, 2);
    w.hosts[1].runtime.born = &slow_role;
    struct actor *a = host_actor(&w, 0, 'A');
    spawn(&w, a, 1, &options);
    world_run(&w, 900);
    host_expect(&w, 0, "");
    world_run(&w, 200);
    host_expect(&w, 0, "A failed timeout;");
    assert_int_equal(atomic_load(&w.hosts[1].runtime.rt.table.count), 0);
    world_fini(&w);
}

static void starts_requested_by_a_lost_node_are_killed(void **state)
{
    struct world w;
    struct spawn_options options = {0};
    (void)state;
    begin(&w, 2);
    w.hosts[1].runtime.born = &slow_role;
    struct actor *a = host_actor(&w, 0, 'A');
    spawn(&w, a, 1, &options);
    world_run(&w, 20);
    mem_net_kill(&w.net, 0);
    world_run(&w, 20);
    assert_int_equal(atomic_load(&w.hosts[1].runtime.rt.table.count), 0);
    world_fini(&w);
}

static void unconfirmed_process_is_stopped_when_the_session_ends(void **state)
{
    struct world w;
    struct spawn_options options = {0};
    (void)state;
    begin(&w, 2);
    struct actor *a = host_actor(&w, 0, 'A');
    spawn(&w, a, 1, &options);
    mem_net_step(&w.net, w.hosts[0].runtime.now_ns);
    mem_net_mute(&w.net, 0, 1, true);
    world_settle(&w);
    assert_int_equal(atomic_load(&w.hosts[1].runtime.rt.table.count), 1);
    world_run(&w, 4000);
    host_expect(&w, 0, "down b timeout;A failed noconnection;");
    host_expect(&w, 1, "down a timeout;n stop noconnection;n terminate noconnection;n gone;");
    mem_net_mute(&w.net, 0, 1, false);
    world_run(&w, 50);
    assert_int_equal(atomic_load(&w.hosts[1].runtime.rt.table.count), 0);
    world_fini(&w);
}

static void confirmed_process_outlives_the_session(void **state)
{
    struct world w;
    struct spawn_options options = {0};
    (void)state;
    begin(&w, 2);
    struct actor *a = host_actor(&w, 0, 'A');
    spawn(&w, a, 1, &options);
    world_settle(&w);
    host_expect(&w, 0, "A reply <b@127.0.0.1:4001/1001.1.1>;");
    world_run(&w, 2 * START_KEEP_MS);
    mem_net_cut(&w.net, 0, 1, true);
    world_run(&w, 4000);
    host_expect(&w, 1, "down a timeout;");
    assert_int_equal(atomic_load(&w.hosts[1].runtime.rt.table.count), 1);
    world_fini(&w);
}

static void completed_starts_are_cleaned_up_in_a_batch(void **state)
{
    struct world w;
    struct spawn_options options = {0};
    (void)state;
    begin(&w, 2);
    struct actor *a = host_actor(&w, 0, 'A');
    for (int i = 0; i < 6; i++) {
        spawn(&w, a, 1, &options);
        world_run(&w, 20);
    }
    struct start_server *server = &w.hosts[1].cluster->served;
    assert_int_equal(server->served.count, 6);
    unsigned rounds = 0;
    while (server->served.count > 0) {
        size_t before = server->served.count;
        start_server_tick(server, start_server_next(server, 0));
        rounds += server->served.count < before;
    }
    assert_in_range(rounds, 1, 2);
    world_fini(&w);
}

static void remote_process_can_get_a_dedicated_worker(void **state)
{
    struct world w;
    struct spawn_options options = {.own_worker = true};
    (void)state;
    begin(&w, 2);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 0, 'B');
    w.hosts[1].cluster->callbacks.add_thread = spare_thread;
    w.hosts[1].cluster->callbacks.own_thread = owned;
    spawn(&w, a, 1, &options);
    world_settle(&w);
    host_expect(&w, 1, "add;own 2 1;");
    struct slot *slot = table_slot(&w.hosts[1].runtime.rt.table, 1);
    assert_int_equal(atomic_load(&slot->thread), 2);
    w.hosts[1].cluster->callbacks.add_thread = NULL;
    spawn(&w, b, 1, &options);
    world_settle(&w);
    host_expect(&w, 0, "A reply <b@127.0.0.1:4001/1001.1.1>;B failed not_in_simulation;");
    world_fini(&w);
}

static void a_newer_placement_waits_until_the_older_copy_is_gone(void **state)
{
    struct world w;
    struct spawn_options first = {.path = "root/c", .epoch = {1, 1}, .depth = 2};
    struct spawn_options second = {.path = "root/c", .epoch = {1, 2}, .depth = 2};
    (void)state;
    begin(&w, 2);
    w.hosts[1].runtime.born = &lingering_role;
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 0, 'B');
    spawn(&w, a, 1, &first);
    world_settle(&w);
    host_expect(&w, 0, "A reply <b@127.0.0.1:4001/1001.1.1>;");
    spawn(&w, b, 1, &second);
    world_run(&w, 400);
    host_expect(&w, 1, "n stop superseded;n terminate superseded;");
    host_expect(&w, 0, "");
    world_run(&w, 200);
    host_expect(&w, 1, "n gone;");
    host_expect(&w, 0, "B reply <b@127.0.0.1:4001/1001.2.1>;");
    world_fini(&w);
}

static void draining_node_accepts_no_children_and_notifies_its_peers_immediately(void **state)
{
    (void)state;
    struct world w;
    struct spawn_options child = {.path = "root/c", .epoch = {1, 1}, .depth = 2};
    struct candidate seen[2];
    begin(&w, 2);
    struct actor *a = host_actor(&w, 0, 'A');
    cluster_set_draining(w.hosts[1].cluster, &w.hosts[1].runtime.threads[1], true);
    spawn(&w, a, 1, &child);
    world_settle(&w);
    host_expect(&w, 0, "A failed no_available_node;");
    assert_int_equal(view_candidates(&w.hosts[0].cluster->view, seen, 2), 2);
    assert_true(seen[1].draining && seen[1].connected);
    assert_int_equal(view_candidates(&w.hosts[1].cluster->view, seen, 2), 2);
    assert_true(seen[0].draining && !seen[1].draining);
    cluster_set_draining(w.hosts[1].cluster, &w.hosts[1].runtime.threads[1], false);
    world_settle(&w);
    view_candidates(&w.hosts[0].cluster->view, seen, 2);
    assert_false(seen[1].draining);
    world_fini(&w);
}

static void an_older_placement_is_refused(void **state)
{
    struct world w;
    struct spawn_options first = {.path = "root/c", .epoch = {2, 1}, .depth = 2};
    struct spawn_options second = {.path = "root/c", .epoch = {1, 9}, .depth = 2};
    (void)state;
    begin(&w, 2);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 0, 'B');
    spawn(&w, a, 1, &first);
    world_settle(&w);
    spawn(&w, b, 1, &second);
    world_settle(&w);
    host_expect(&w, 0, "A reply <b@127.0.0.1:4001/1001.1.1>;B failed superseded;");
    host_expect(&w, 1, "");
    world_fini(&w);
}

static void local_start_also_waits_for_older_copies(void **state)
{
    struct world w;
    struct spawn_options first = {.path = "root/c", .epoch = {1, 1}, .depth = 2};
    struct spawn_options second = {.path = "root/c", .epoch = {1, 2}, .depth = 2};
    char epoch[24];
    (void)state;
    begin(&w, 1);
    w.hosts[0].runtime.born = &lingering_role;
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 0, 'B');
    spawn(&w, a, 0, &first);
    world_settle(&w);
    size_t len = pack_epoch(&second, epoch);
    assert_true(place_waits(w.hosts[0].cluster, "root/c", 6, epoch, len));
    spawn(&w, b, 0, &second);
    world_run(&w, 600);
    host_expect(&w, 0,
                "A reply <a@127.0.0.1:4000/1000.3.1>;n stop superseded;n terminate superseded;n gone;"
                "B reply <a@127.0.0.1:4000/1000.4.1>;");
    assert_false(place_waits(w.hosts[0].cluster, "root/c", 6, epoch, len));
    world_fini(&w);
}

static void a_different_behaviour_file_does_not_prevent_a_start(void **state)
{
    struct world w;
    struct spawn_options options = {.hashed = true};
    (void)state;
    begin(&w, 2);
    w.hosts[1].has_hash = true;
    w.hosts[1].hash[0] = 1;
    struct actor *a = host_actor(&w, 0, 'A');
    spawn(&w, a, 1, &options);
    world_settle(&w);
    host_expect(&w, 0, "A reply <b@127.0.0.1:4001/1001.1.1>;");
    world_fini(&w);
}

static struct start_server *server_of(struct world *w, int i)
{
    return &w->hosts[i].cluster->served;
}

static void malformed_requests_are_refused_and_start_nothing(void **state)
{
    (void)state;
    struct world w;
    struct envelope_ends ends = {0};
    begin(&w, 2);
    struct start_server *s = server_of(&w, 1);
    assert_int_equal(start_receive_spawn(s, &ends, (const uint8_t *)"abc", 3), ERR_FORMAT);
    assert_int_not_equal(start_receive_spawn(s, &ends, (const uint8_t *)"\xc1", 1), 0);
    static const char *const bad[] = {"\x80", "\x91\x01", "\x92\xa1x\x01",
                                      "\x92\xcf\xff\xff\xff\xff\xff\xff\xff\xff\x01"};
    static const size_t lens[] = {1, 2, 4, 11};
    for (int i = 0; i < 4; i++) {
        assert_int_not_equal(start_receive_cancel(s, 0, (const uint8_t *)bad[i], lens[i]), 0);
    }
    assert_int_equal(start_receive_cancel(s, 7, (const uint8_t *)"\x92\x05\x01", 3), 0);
    assert_int_equal(start_receive_cancel(s, 7, (const uint8_t *)"\x92\x05\x00", 3), 0);
    assert_int_equal(atomic_load(&w.hosts[1].runtime.rt.table.count), 0);
    world_fini(&w);
}

static void cancelled_deferred_start_never_runs(void **state)
{
    (void)state;
    struct world w;
    struct spawn_options first = {.path = "root/c", .epoch = {1, 1}, .depth = 2};
    struct spawn_options second = {.path = "root/c", .epoch = {1, 2}, .depth = 2};
    begin(&w, 2);
    w.hosts[1].runtime.born = &lingering_role;
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 0, 'B');
    spawn(&w, a, 1, &first);
    world_settle(&w);
    host_expect(&w, 0, "A reply <b@127.0.0.1:4001/1001.1.1>;");
    struct pid cancel = spawn(&w, b, 1, &second);
    world_run(&w, 20);
    assert_false(list_empty(&server_of(&w, 1)->held));
    proc_send_signal(&w.hosts[0].runtime.threads[1], MSG_KILL, b->proc.pid, cancel, 0, NULL);
    world_run(&w, 20);
    host_expect(&w, 0, "B failed init_failed;");
    assert_true(list_empty(&server_of(&w, 1)->held));
    world_run(&w, 600);
    assert_int_equal(atomic_load(&w.hosts[1].runtime.rt.table.count), 0);
    world_fini(&w);
}

static void deferred_start_is_refused_if_a_newer_one_has_arrived(void **state)
{
    (void)state;
    struct world w;
    struct spawn_options first = {.path = "root/c", .epoch = {1, 1}, .depth = 2};
    struct spawn_options second = {.path = "root/c", .epoch = {1, 2}, .depth = 2};
    struct spawn_options third = {.path = "root/c", .epoch = {1, 3}, .depth = 2};
    begin(&w, 2);
    w.hosts[1].runtime.born = &lingering_role;
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 0, 'B'), *c = host_actor(&w, 0, 'C');
    spawn(&w, a, 1, &first);
    world_settle(&w);
    spawn(&w, b, 1, &second);
    spawn(&w, c, 1, &third);
    world_run(&w, 400);
    host_expect(&w, 0, "A reply <b@127.0.0.1:4001/1001.1.1>;B failed superseded;");
    world_run(&w, 200);
    host_expect(&w, 0, "C reply <b@127.0.0.1:4001/1001.2.1>;");
    assert_int_equal(atomic_load(&w.hosts[1].runtime.rt.table.count), 1);
    assert_true(list_empty(&server_of(&w, 1)->held));
    world_run(&w, START_STOP_MS); /* until no start can be cancelled any more */
    world_fini(&w);
}

/* A `terminate` callback that never returns. */
static void stubborn_terminate(struct thread *t, struct actor *a)
{
    stepped_terminate(t, a);
    actor_sleep(t, a, TIME_FOREVER);
}

static const struct actor_role stubborn_role = {
    .message = stepped_message, .resume = slow_resume, .terminate = stubborn_terminate, .gone = stepped_gone};

static void process_that_does_not_exit_in_time_is_killed(void **state)
{
    (void)state;
    struct world w;
    begin(&w, 1);
    struct host *h = &w.hosts[0];
    struct actor *a = actor_new(&h->runtime.threads[1], &stubborn_role, 'A', &h->runtime);
    stepped_turn(&h->runtime);
    start_stop(&h->runtime.rt, a->proc.pid, REASON_SHUTDOWN);
    world_settle(&w);
    host_expect(&w, 0, "A stop shutdown;A terminate shutdown;");
    world_run(&w, START_STOP_MS - WORLD_STEP_MS);
    host_expect(&w, 0, "");
    world_run(&w, 2 * WORLD_STEP_MS);
    host_expect(&w, 0, "A gone;");
    world_fini(&w);
}

static void duplicate_start_request_runs_once(void **state)
{
    (void)state;
    struct world w;
    struct spawn spawn = {.what = SPAWN_BEHAVIOR, .name = {"thing", 5}, .timeout_ms = 1000};
    begin(&w, 2);
    struct actor *a = host_actor(&w, 0, 'A');
    struct envelope_ends theirs = {&w.hosts[1].runtime.rt.nodes,
                                   w.hosts[1].cluster->membership.nodes[0]->index};
    struct envelope_ends ends = {&w.hosts[0].runtime.rt.nodes, 0};
    assert_int_equal(
        routes_find(&w.hosts[0].cluster->routes, w.hosts[1].id, strlen(w.hosts[1].id), &ends.peer), 0);
    struct msg *m = spawn_pack(ends.nodes, &spawn);
    struct buf frame;
    buf_init(&frame);
    m->from = a->proc.pid;
    m->ref = START_REF | 9;
    assert_int_equal(envelope_encode(&frame, &ends, m, NULL, 0, 0), 0);
    for (int i = 0; i < 2; i++)
        assert_int_equal(start_receive_spawn(server_of(&w, 1), &theirs, frame.data, frame.len), 0);
    world_settle(&w);
    assert_int_equal(server_of(&w, 1)->served.count, 1);
    assert_int_equal(atomic_load(&w.hosts[1].runtime.rt.table.count), 1);
    m->ref = 9; /* not a valid ref for a remote start */
    buf_clear(&frame);
    assert_int_equal(envelope_encode(&frame, &ends, m, NULL, 0, 0), 0);
    assert_int_equal(start_receive_spawn(server_of(&w, 1), &theirs, frame.data, frame.len), ERR_FORMAT);
    msg_free(m);
    buf_fini(&frame);
    world_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_cancelled_start_is_killed_and_answered),
        cmocka_unit_test(start_that_completes_while_its_cancellation_is_in_the_inbox_is_stopped),
        cmocka_unit_test(start_cancelled_after_completion_is_stopped),
        cmocka_unit_test(start_that_times_out_is_ended_on_the_target_node),
        cmocka_unit_test(starts_requested_by_a_lost_node_are_killed),
        cmocka_unit_test(unconfirmed_process_is_stopped_when_the_session_ends),
        cmocka_unit_test(confirmed_process_outlives_the_session),
        cmocka_unit_test(completed_starts_are_cleaned_up_in_a_batch),
        cmocka_unit_test(remote_process_can_get_a_dedicated_worker),
        cmocka_unit_test(a_newer_placement_waits_until_the_older_copy_is_gone),
        cmocka_unit_test(draining_node_accepts_no_children_and_notifies_its_peers_immediately),
        cmocka_unit_test(an_older_placement_is_refused),
        cmocka_unit_test(local_start_also_waits_for_older_copies),
        cmocka_unit_test(a_different_behaviour_file_does_not_prevent_a_start),
        cmocka_unit_test(malformed_requests_are_refused_and_start_nothing),
        cmocka_unit_test(cancelled_deferred_start_never_runs),
        cmocka_unit_test(deferred_start_is_refused_if_a_newer_one_has_arrived),
        cmocka_unit_test(process_that_does_not_exit_in_time_is_killed),
        cmocka_unit_test(duplicate_start_request_runs_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
