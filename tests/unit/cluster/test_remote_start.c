#include "remote_spawns.h"

static void a_process_starts_on_another_node(void **state)
{
    struct world w;
    struct spawn_options options = {0};
    (void)state;
    begin(&w, 2);
    struct actor *a = host_actor(&w, 0, 'A');
    spawn(&w, a, 1, &options);
    world_settle(&w);
    assert_int_equal(atomic_load(&w.hosts[1].runtime.rt.table.count), 1);
    host_expect(&w, 0, "A reply <b@127.0.0.1:4001/1001.1.1>;");
    world_fini(&w);
}

static void a_refused_start_names_the_node(void **state)
{
    struct world w;
    struct spawn_options options = {0};
    (void)state;
    begin(&w, 2);
    w.hosts[1].runtime.born = NULL;
    struct actor *a = host_actor(&w, 0, 'A');
    spawn(&w, a, 1, &options);
    /* Inspect the reply itself, because the journal abbreviates errors. */
    while (!a->wait.reply) {
        mem_net_step(&w.net, w.hosts[0].runtime.now_ns);
        stepped_turn(&w.hosts[1].runtime);
        stepped_drain(&w.hosts[0].runtime, 1);
    }
    const char *node;
    size_t len;
    assert_true(read_find_string(a->wait.reply->data, a->wait.reply->len, "node", &node, &len));
    assert_memory_equal(node, w.hosts[1].id, len);
    world_settle(&w);
    host_expect(&w, 0, "A failed behavior_not_found;");
    world_fini(&w);
}

static void a_start_on_a_lost_node_fails_with_noconnection(void **state)
{
    struct world w;
    struct spawn_options options = {0};
    (void)state;
    begin(&w, 2);
    w.hosts[1].runtime.born = &slow_role;
    struct actor *a = host_actor(&w, 0, 'A');
    spawn(&w, a, 1, &options);
    world_run(&w, 20);
    mem_net_kill(&w.net, 1);
    world_run(&w, 20);
    host_expect(&w, 0, "down b refused;A failed noconnection;");
    world_fini(&w);
}

/* The request has already arrived when its node is lost. This can happen to the process that builds a supervisor from a registered
 * spec. */
static void process_does_not_start_if_its_supervisor_node_is_down(void **state)
{
    struct world w;
    (void)state;
    begin(&w, 2);
    struct host *h = &w.hosts[1];
    struct actor *parent = host_actor(&w, 0, 'P'), *a = host_actor(&w, 1, 'A');
    struct pid seen = world_pid(&w, 0, parent->proc.pid, 1), owner;
    struct spawn s = {.what = SPAWN_BEHAVIOR, .parent = seen};
    assert_int_equal(spawn_apply(&h->runtime.threads[1], &a->proc, &s, PID_NONE, &owner), 0);
    mem_net_kill(&w.net, 0);
    world_run(&w, 20);
    host_expect(&w, 1, "down a refused;A terminate noconnection;A gone;");
    struct actor *b = host_actor(&w, 1, 'B');
    assert_int_equal(spawn_apply(&h->runtime.threads[1], &b->proc, &s, PID_NONE, &owner), ERR_NOCONNECTION);
    world_fini(&w);
}

static void unknown_node_fails_with_noconnection(void **state)
{
    struct world w;
    struct spawn s = {.what = SPAWN_BEHAVIOR, .name = {"thing", 5}};
    (void)state;
    begin(&w, 1);
    struct msg *m = spawn_pack(&w.hosts[0].runtime.rt.nodes, &s);
    m->ref = 1;
    assert_int_equal(
        cluster_spawn_remote(w.hosts[0].cluster, &w.hosts[0].runtime.threads[1], "x@h:1", 5, &m, NULL),
        ERR_NOCONNECTION);
    assert_non_null(m);
    msg_free(m);
    world_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_process_starts_on_another_node),
        cmocka_unit_test(a_refused_start_names_the_node),
        cmocka_unit_test(a_start_on_a_lost_node_fails_with_noconnection),
        cmocka_unit_test(process_does_not_start_if_its_supervisor_node_is_down),
        cmocka_unit_test(unknown_node_fails_with_noconnection),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
