#include "names.h"
#include "cluster/state.h"

static void a_name_is_local_without_a_cluster(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 1);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 0, 'B');
    take_name(&w, 0, a, "n");
    take_name(&w, 0, b, "n");
    host_expect(&w, 0, "A reply nil;B failed name_taken;");
    assert_true(has_name(&w, 0, "n", 0, a));
    stepped_signal(&w.hosts[0].runtime, MSG_KILL, PID_NONE, a->proc.pid, 0);
    assert_true(has_name(&w, 0, "n", 0, NULL));
    world_fini(&w);
}

static void name_is_freed_before_the_exit_of_its_owner_is_visible(void **state)
{
    struct world w;
    uint64_t ref;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    take_name(&w, 1, b, "n");
    stepped_enter(a);
    struct pid pid = world_pid(&w, 1, b->proc.pid, 0);
    assert_int_equal(process_monitor(&w.hosts[0].runtime.threads[1], &a->proc, pid, &ref), 0);
    stepped_leave(&w.hosts[0].runtime, 1, a);
    world_settle(&w);
    assert_true(has_name(&w, 0, "n", 1, b));
    stepped_signal(&w.hosts[1].runtime, MSG_KILL, PID_NONE, b->proc.pid, 0);
    while (w.hosts[0].runtime.len == 0) {
        mem_net_step(&w.net, w.hosts[0].runtime.now_ns);
        stepped_turn(&w.hosts[0].runtime);
    }
    host_expect(&w, 0, "A down killed;");
    assert_true(has_name(&w, 0, "n", 1, NULL));
    take_name(&w, 0, a, "n");
    host_expect(&w, 0, "A reply nil;");
    world_fini(&w);
}

static void names_of_a_lost_node_are_freed(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    take_name(&w, 1, b, "n");
    mem_net_kill(&w.net, 1);
    world_run(&w, 20);
    take_name(&w, 0, a, "n");
    host_expect(&w, 0, "down b refused;A reply nil;");
    world_fini(&w);
}

static void after_a_partition_one_owner_wins_everywhere_and_the_loser_is_notified(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    world_separate(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    take_name(&w, 0, a, "n");
    take_name(&w, 1, b, "n");
    world_meet(&w);
    host_expect(&w, 0, "down b timeout;A reply nil;up b healed;");
    host_expect(&w, 1,
                "down a timeout;B reply nil;up a healed;"
                "B info {type = \"name_conflict\", name = \"n\", winner = <a@127.0.0.1:4000/1000.1.1>};");
    assert_true(has_name(&w, 0, "n", 0, a));
    assert_true(has_name(&w, 1, "n", 0, a));
    world_fini(&w);
}

static void higher_sequence_number_takes_precedence_over_lower_node_id(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    world_separate(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    take_name(&w, 0, a, "n");
    take_name(&w, 1, b, "m");
    take_name(&w, 1, b, "n");
    world_meet(&w);
    assert_true(has_name(&w, 0, "n", 1, b));
    assert_true(has_name(&w, 1, "n", 1, b));
    assert_true(has_name(&w, 0, "m", 1, b));
    world_fini(&w);
}

static void a_newer_placement_of_the_same_path_takes_the_name_over(void **state)
{
    static const char old[16] = {0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1};
    static const char new[16] = {0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2};
    struct world w;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    assert_int_equal(placed(w.hosts[0].cluster, "r/c", 3, old, 16, a->proc.pid), 0);
    assert_int_equal(placed(w.hosts[1].cluster, "r/c", 3, new, 16, b->proc.pid), 0);
    take_name(&w, 0, a, "n");
    take_name(&w, 1, b, "n");
    host_expect(&w, 1, "B reply nil;");
    assert_true(has_name(&w, 0, "n", 1, b));
    world_fini(&w);
}

static void a_second_root_of_a_name_does_not_take_it_over(void **state)
{
    static const char old[8] = {0, 0, 0, 0, 0, 0, 0, 1};
    static const char new[8] = {0, 0, 0, 0, 0, 0, 0, 2};
    struct world w;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    assert_int_equal(placed(w.hosts[0].cluster, "r", 1, old, 8, a->proc.pid), 0);
    assert_int_equal(placed(w.hosts[1].cluster, "r", 1, new, 8, b->proc.pid), 0);
    take_name(&w, 0, a, "r");
    take_name(&w, 1, b, "r");
    host_expect(&w, 1, "B failed name_taken;");
    assert_true(has_name(&w, 1, "r", 0, a));
    world_fini(&w);
}

static void unregister_frees_the_name_everywhere(void **state)
{
    struct world w;
    struct buf buf;
    struct build b;
    char text[128];
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    struct actor *a = host_actor(&w, 0, 'A');
    take_name(&w, 0, a, "n");
    buf_init(&buf);
    build_init(&b, &buf);
    cluster_global_names(w.hosts[1].cluster, &b);
    term_print(buf.data, buf.len, text, sizeof text);
    assert_string_equal(text, "{n = <a@127.0.0.1:4000/1000.1.1>}");
    buf_fini(&buf);
    assert_true(cluster_global_unregister(w.hosts[1].cluster, "n", 1));
    assert_false(cluster_global_unregister(w.hosts[1].cluster, "n", 1));
    world_settle(&w);
    assert_true(has_name(&w, 0, "n", 0, NULL));
    world_fini(&w);
}

static void unregister_reaches_a_node_behind_a_broken_link(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 3);
    world_mesh(&w);
    take_name(&w, 0, host_actor(&w, 0, 'A'), "n");

    mem_net_mute(&w.net, 1, 2, true);
    assert_true(cluster_global_unregister(w.hosts[1].cluster, "n", 1));
    world_settle(&w);
    assert_true(has_name(&w, 2, "n", 0, NULL));
    world_fini(&w);
}

static void pid_of_an_earlier_incarnation_is_treated_as_dead(void **state)
{
    static const char text[] = "<a@127.0.0.1:4000/7.1.1>";
    struct world w;
    struct pid pid;
    (void)state;
    world_init(&w, 1);
    world_mesh(&w);
    struct host *h = &w.hosts[0];
    struct actor *a = host_actor(&w, 0, 'A');
    assert_int_equal(pid_parse(&h->runtime.rt.nodes, text, sizeof text - 1, &pid), 0);
    uint64_t ref = rt_next_ref(&h->runtime.rt);
    stepped_enter(a);
    a->wait = (struct wait){.kind = WAIT_REPLY, .ref = ref};
    process_wait(&h->runtime.threads[1], &a->proc, &a->wait, TIME_FOREVER);
    process_end_turn(&h->runtime.threads[1], &a->proc);
    cluster_global_register(h->cluster, "n", 1, pid, a->proc.pid, ref, false);
    world_settle(&w);
    host_expect(&w, 0, "A failed noproc;");
    world_fini(&w);
}

static void announced_root_name_raises_the_known_root_epoch(void **state)
{
    static const char seventh[8] = {0, 0, 0, 0, 0, 0, 0, 7};
    struct world w;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    struct actor *a = host_actor(&w, 0, 'A');
    assert_int_equal(placed(w.hosts[0].cluster, "r", 1, seventh, 8, a->proc.pid), 0);
    take_name(&w, 0, a, "r");
    assert_true(root_epoch(w.hosts[1].cluster, "r", 1) > 7);
    world_fini(&w);
}

static void when_register_returns_every_node_knows_the_name(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 3);
    world_mesh(&w);
    w.net.delay_ns = 20 * STEPPED_MS;
    struct actor *a = host_actor(&w, 0, 'A');
    ask_name(&w, 0, a, "n");
    for (int i = 0; i < 40 && w.hosts[0].runtime.len == 0; i++)
        world_run(&w, 5);
    host_expect(&w, 0, "A reply nil;");
    for (int i = 0; i < 3; i++)
        assert_true(has_name(&w, i, "n", 0, a));
    world_fini(&w);
}

static void name_conflict_error_identifies_the_remote_owner(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    take_name(&w, 0, a, "n");
    take_name(&w, 1, b, "n");
    host_expect(&w, 1, "B failed name_taken;");
    assert_true(has_name(&w, 1, "n", 0, a));
    world_fini(&w);
}

static void node_that_missed_the_owner_exit_does_not_block_the_name(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 3);
    world_mesh(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    take_name(&w, 1, b, "n");
    struct pid owner = world_pid(&w, 1, b->proc.pid, 2);
    mem_net_mute(&w.net, 1, 2, true);
    stepped_signal(&w.hosts[1].runtime, MSG_KILL, PID_NONE, b->proc.pid, 0);
    world_settle(&w);
    assert_true(pid_eq(globals_whereis(&w.hosts[2].cluster->globals, "n", 1), owner));
    take_name(&w, 0, a, "n");
    host_expect(&w, 0, "A reply nil;");
    mem_net_mute(&w.net, 1, 2, false);
    world_run(&w, 50);
    for (int i = 0; i < 3; i++)
        assert_true(has_name(&w, i, "n", 0, a));
    world_fini(&w);
}

static void name_of_a_lost_node_is_free_once_all_nodes_declare_it_down(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 3);
    world_mesh(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B'), *c = host_actor(&w, 0, 'C');
    take_name(&w, 1, b, "n");
    mem_net_cut(&w.net, 0, 1, true);
    world_run(&w, 11000);
    host_expect(&w, 0, "down b unreachable;");
    ask_name(&w, 0, c, "n"); /* host 2 can still reach the owner */
    world_run(&w, 1100);
    host_expect(&w, 0, "C failed name_taken;");
    ask_name(&w, 0, a, "n");
    world_run(&w, 200);
    host_expect(&w, 0, "");
    mem_net_kill(&w.net, 1);
    world_run(&w, 200);
    host_expect(&w, 0, "A reply nil;");
    world_fini(&w);
}

static void leaving_the_cluster_fails_a_pending_registration(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    struct actor *a = host_actor(&w, 0, 'A');
    mem_net_mute(&w.net, 0, 1, true);
    ask_name(&w, 0, a, "n");
    cluster_stop(w.hosts[0].cluster, world_stopped, &w.hosts[0]);
    world_settle(&w);
    host_expect(&w, 0, "down b stopped;A failed noconnection;");
    assert_true(has_name(&w, 0, "n", 0, NULL));
    world_fini(&w);
}

static void lower_node_id_wins_simultaneous_registrations(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 3);
    world_mesh(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    ask_name(&w, 1, b, "n");
    ask_name(&w, 0, a, "n");
    world_settle(&w);
    host_expect(&w, 0, "A reply nil;");
    host_expect(&w, 1, "B failed name_taken;");
    for (int i = 0; i < 3; i++)
        assert_true(has_name(&w, i, "n", 0, a));
    world_fini(&w);
}

static void unresponsive_node_delays_a_registration_by_one_second(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    struct actor *a = host_actor(&w, 0, 'A');
    mem_net_mute(&w.net, 0, 1, true);
    ask_name(&w, 0, a, "n");
    world_run(&w, 950);
    host_expect(&w, 0, "");
    world_run(&w, 100);
    host_expect(&w, 0, "A reply nil;");
    mem_net_mute(&w.net, 0, 1, false);
    world_run(&w, 50);
    assert_true(has_name(&w, 1, "n", 0, a));
    world_fini(&w);
}

static void registrations_stop_waiting_for_a_lost_node_in_either_round(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 0, 'B');

    /* A's name is recorded and waits for the confirmation. B's name waits for the first reply. */
    w.net.delay_ns = 20 * STEPPED_MS;
    ask_name(&w, 0, a, "m");
    world_run(&w, 50);
    mem_net_mute(&w.net, 0, 1, true);
    w.net.delay_ns = 0;
    ask_name(&w, 0, b, "n");
    world_run(&w, 100);
    assert_true(has_name(&w, 0, "m", 0, a));
    assert_true(has_name(&w, 0, "n", 0, NULL));
    host_expect(&w, 0, "");

    mem_net_kill(&w.net, 1);
    mem_net_mute(&w.net, 0, 1, false);
    world_run(&w, 20);
    host_expect(&w, 0, "down b refused;A reply nil;B reply nil;");
    assert_true(has_name(&w, 0, "n", 0, b));
    world_fini(&w);
}

static void registration_still_waits_for_the_other_nodes_when_one_is_lost(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 3);
    world_mesh(&w);
    struct actor *a = host_actor(&w, 0, 'A');
    mem_net_mute(&w.net, 0, 2, true);
    mem_net_kill(&w.net, 1);
    ask_name(&w, 0, a, "n"); /* host 0 has not noticed the loss yet */
    world_run(&w, 100);
    host_expect(&w, 0, "down b refused;");
    assert_true(has_name(&w, 0, "n", 0, NULL));

    mem_net_mute(&w.net, 0, 2, false);
    world_run(&w, 20);
    host_expect(&w, 0, "A reply nil;");
    assert_true(has_name(&w, 2, "n", 0, a));
    world_fini(&w);
}

static void registration_that_loses_before_it_is_recorded_fails(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 3);
    world_mesh(&w);
    mem_net_cut(&w.net, 1, 2, true);
    world_separate(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    take_name(&w, 1, b, "l");
    take_name(&w, 1, b, "m");
    take_name(&w, 1, b, "n");
    w.hosts[0].runtime.len = 0;
    mem_net_mute(&w.net, 0, 2, true);
    ask_name(&w, 0, a, "n");
    mem_net_cut(&w.net, 0, 1, false);
    world_run(&w, 1100);
    host_expect(&w, 0, "up b healed;A failed name_taken;");
    mem_net_mute(&w.net, 0, 2, false);
    mem_net_cut(&w.net, 1, 2, false);
    world_run(&w, 3000);
    stepped_signal(&w.hosts[1].runtime, MSG_KILL, PID_NONE, b->proc.pid, 0);
    world_settle(&w);
    for (int i = 0; i < 3; i++)
        assert_true(has_name(&w, i, "n", 0, NULL));
    world_fini(&w);
}

static void registration_that_loses_before_its_reply_fails(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 3);
    world_mesh(&w);
    mem_net_cut(&w.net, 1, 2, true);
    world_separate(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    take_name(&w, 1, b, "l");
    take_name(&w, 1, b, "m");
    take_name(&w, 1, b, "n");
    world_forget(&w);
    w.net.delay_ns = 100 * STEPPED_MS;
    ask_name(&w, 0, a, "n");
    world_run(&w, 250); /* registered here, but the third node has not confirmed it yet */
    assert_true(has_name(&w, 0, "n", 0, a));
    mem_net_cut(&w.net, 0, 1, false);
    world_run(&w, 130);
    assert_true(has_name(&w, 0, "n", 1, b));
    world_run(&w, 100);
    assert_null(strstr(w.hosts[0].runtime.journal, "name_conflict"));
    assert_non_null(strstr(w.hosts[0].runtime.journal, "A failed name_taken"));
    world_fini(&w);
}

static void registration_succeeds_if_the_rival_owner_has_since_exited(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 3);
    world_mesh(&w);
    mem_net_cut(&w.net, 1, 2, true);
    world_separate(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    take_name(&w, 1, b, "m");
    take_name(&w, 1, b, "n");
    world_forget(&w);
    w.net.delay_ns = 100 * STEPPED_MS;
    ask_name(&w, 0, a, "n");
    world_run(&w, 250);
    assert_true(has_name(&w, 0, "n", 0, a));
    mem_net_mute(&w.net, 0, 2, true); /* host 2 has seen the name, but its confirmation is lost */
    w.net.delay_ns = STEPPED_MS;
    mem_net_cut(&w.net, 0, 1, false);
    world_run(&w, 50);
    assert_true(has_name(&w, 0, "n", 1, b));
    stepped_signal(&w.hosts[1].runtime, MSG_KILL, PID_NONE, b->proc.pid, 0);
    world_run(&w, 50);
    assert_true(has_name(&w, 0, "n", 0, NULL));
    assert_null(strstr(w.hosts[0].runtime.journal, "A "));
    mem_net_mute(&w.net, 0, 2, false);
    world_run(&w, 1500);
    assert_non_null(strstr(w.hosts[0].runtime.journal, "A reply nil"));
    for (int i = 0; i < 2; i++)
        assert_true(has_name(&w, i, "n", 0, a));
    world_fini(&w);
}

static void a_name_has_1_to_255_bytes_and_belongs_to_a_process_of_this_node(void **state)
{
    (void)state;
    struct world w;
    char name[300];
    memset(name, 'n', sizeof name);
    world_init(&w, 2);
    world_mesh(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    struct globals *g = &w.hosts[0].cluster->globals;
    struct pid remote = world_pid(&w, 1, b->proc.pid, 0);
    name[256] = '\0';
    take_name(&w, 0, a, name);
    name[255] = '\0';
    take_name(&w, 0, a, name);
    take_name(&w, 0, a, "");
    host_expect(&w, 0, "A failed bad_argument;A reply nil;A failed bad_argument;");
    globals_register(g, "far", 3, remote, PID_NONE, 0, false);
    world_settle(&w);
    assert_true(has_name(&w, 0, "far", 1, NULL));
    assert_true(list_empty(&g->requests));
    world_fini(&w);
}

static void same_process_may_register_a_name_again(void **state)
{
    (void)state;
    struct world w;
    world_init(&w, 2);
    world_mesh(&w);
    struct actor *a = host_actor(&w, 0, 'A');
    take_name(&w, 0, a, "n");
    take_name(&w, 0, a, "n");
    host_expect(&w, 0, "A reply nil;A reply nil;");
    assert_true(has_name(&w, 1, "n", 0, a));
    world_fini(&w);
}

static void process_that_exits_during_registration_leaves_no_name(void **state)
{
    (void)state;
    struct world w;
    world_init(&w, 2);
    world_mesh(&w);
    w.net.delay_ns = 20 * STEPPED_MS;
    struct actor *a = host_actor(&w, 0, 'A');
    ask_name(&w, 0, a, "n");
    stepped_signal(&w.hosts[0].runtime, MSG_KILL, PID_NONE, a->proc.pid, 0);
    world_run(&w, 1500);
    for (int i = 0; i < 2; i++)
        assert_true(has_name(&w, i, "n", 0, NULL));
    assert_true(list_empty(&w.hosts[0].cluster->globals.requests));
    world_fini(&w);
}

static void pending_registration_has_a_one_second_deadline_and_is_freed_with_the_host(void **state)
{
    (void)state;
    struct world w;
    world_init(&w, 2);
    world_mesh(&w);
    struct globals *g = &w.hosts[0].cluster->globals;
    assert_true(globals_next(g) == TIME_FOREVER);
    mem_net_mute(&w.net, 0, 1, true);
    struct actor *a = host_actor(&w, 0, 'A');
    ask_name(&w, 0, a, "n");
    world_settle(&w);
    assert_int_equal(globals_next(g), cluster_now(w.hosts[0].cluster) + GLOBALS_REGISTER_MS);
    host_expect(&w, 0, "");
    mem_net_mute(&w.net, 0, 1, false);
    stepped_signal(&w.hosts[0].runtime, MSG_KILL, PID_NONE, a->proc.pid, 0);
    world_fini(&w);
}

/* Each of these payloads is malformed for every type of frame. */
static const struct {
    const char *bytes;
    size_t len;
} malformed[] = {
    {"", 0},
    {"\x80", 1},
    {"\x90", 1},
    {"\x92\xa1x\xc0", 4},
    {"\x92\x01", 2},
    {"\x92\x01\x05", 3},
    {"\x93\x01\x02\x03", 4},
    {"\x91\xa1x", 3},
};

static void malformed_frames_are_refused_and_change_nothing(void **state)
{
    (void)state;
    struct world w;
    world_init(&w, 2);
    world_mesh(&w);
    struct globals *g = &w.hosts[0].cluster->globals;
    uint64_t peer = mem_net_peer(&w.net, 0, 1);
    for (size_t i = 0; i < sizeof malformed / sizeof malformed[0]; i++) {
        const uint8_t *data = (const uint8_t *)malformed[i].bytes;
        assert_int_not_equal(globals_receive(g, CLUSTER_GLOBAL_REQUEST, peer, data, malformed[i].len), 0);
        assert_int_not_equal(globals_receive(g, CLUSTER_GLOBAL_REPLY, peer, data, malformed[i].len), 0);
        assert_int_not_equal(globals_receive(g, CLUSTER_GLOBAL_SET, peer, data, malformed[i].len), 0);
        assert_int_not_equal(globals_receive(g, CLUSTER_GLOBAL_SEEN, peer, data, malformed[i].len), 0);
    }
    assert_int_equal(atomic_load(&g->count), 0);
    world_fini(&w);
}

static void unsolicited_replies_are_ignored(void **state)
{
    (void)state;
    struct world w;
    world_init(&w, 2);
    world_mesh(&w);
    struct globals *g = &w.hosts[0].cluster->globals;
    uint64_t peer = mem_net_peer(&w.net, 0, 1);
    assert_int_equal(globals_receive(g, CLUSTER_GLOBAL_REPLY, peer, (const uint8_t *)"\x92\x63\xc0", 3), 0);
    assert_int_equal(globals_receive(g, CLUSTER_GLOBAL_SEEN, peer, (const uint8_t *)"\x91\x63", 2), 0);
    mem_net_mute(&w.net, 0, 1, true);
    struct actor *a = host_actor(&w, 0, 'A');
    ask_name(&w, 0, a, "n");
    /* A reply from a peer that was not queried is ignored, and so is a confirmation that arrives before the registration. */
    assert_int_equal(globals_receive(g, CLUSTER_GLOBAL_REPLY, peer + 99, (const uint8_t *)"\x92\x01\xc0", 3),
                     0);
    assert_int_equal(globals_receive(g, CLUSTER_GLOBAL_SEEN, peer, (const uint8_t *)"\x91\x01", 2), 0);
    world_settle(&w);
    host_expect(&w, 0, "");
    assert_int_equal(globals_receive(g, CLUSTER_GLOBAL_REPLY, peer, (const uint8_t *)"\x92\x01\xc0", 3), 0);
    assert_int_equal(globals_receive(g, CLUSTER_GLOBAL_REPLY, peer, (const uint8_t *)"\x92\x01\xc0", 3), 0);
    host_expect(&w, 0, "");
    assert_int_equal(globals_receive(g, CLUSTER_GLOBAL_SEEN, peer, (const uint8_t *)"\x91\x01", 2), 0);
    world_settle(&w);
    host_expect(&w, 0, "A reply nil;");
    mem_net_mute(&w.net, 0, 1, false);
    world_fini(&w);
}

static void a_root_with_a_fencing_token_takes_the_name_from_an_older_root_only(void **state)
{
    static const char epochs[3][8] = {{0, 0, 0, 0, 0, 2}, {0, 0, 0, 0, 0, 3}, {0, 0, 0, 0, 0, 1}};
    struct world w;
    struct actor *roots[3];
    (void)state;
    world_init(&w, 3);
    world_mesh(&w);
    for (int i = 0; i < 3; i++) {
        struct place_key key = {"r", 1, epochs[i], 8};
        roots[i] = host_actor(&w, i, (char)('A' + i));
        assert_int_equal(placement_add(&w.hosts[i].cluster->placement, &key, roots[i]->proc.pid, 0), 0);
        take_name(&w, i, roots[i], "r");
    }
    host_expect(&w, 1, "B reply nil;");
    host_expect(&w, 2, "C failed name_taken;");
    for (int i = 0; i < 3; i++)
        assert_true(has_name(&w, i, "r", 1, roots[1]));
    world_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_name_is_local_without_a_cluster),
        cmocka_unit_test(name_is_freed_before_the_exit_of_its_owner_is_visible),
        cmocka_unit_test(names_of_a_lost_node_are_freed),
        cmocka_unit_test(after_a_partition_one_owner_wins_everywhere_and_the_loser_is_notified),
        cmocka_unit_test(higher_sequence_number_takes_precedence_over_lower_node_id),
        cmocka_unit_test(a_newer_placement_of_the_same_path_takes_the_name_over),
        cmocka_unit_test(a_second_root_of_a_name_does_not_take_it_over),
        cmocka_unit_test(unregister_frees_the_name_everywhere),
        cmocka_unit_test(unregister_reaches_a_node_behind_a_broken_link),
        cmocka_unit_test(pid_of_an_earlier_incarnation_is_treated_as_dead),
        cmocka_unit_test(announced_root_name_raises_the_known_root_epoch),
        cmocka_unit_test(when_register_returns_every_node_knows_the_name),
        cmocka_unit_test(name_conflict_error_identifies_the_remote_owner),
        cmocka_unit_test(node_that_missed_the_owner_exit_does_not_block_the_name),
        cmocka_unit_test(name_of_a_lost_node_is_free_once_all_nodes_declare_it_down),
        cmocka_unit_test(leaving_the_cluster_fails_a_pending_registration),
        cmocka_unit_test(lower_node_id_wins_simultaneous_registrations),
        cmocka_unit_test(unresponsive_node_delays_a_registration_by_one_second),
        cmocka_unit_test(registrations_stop_waiting_for_a_lost_node_in_either_round),
        cmocka_unit_test(registration_still_waits_for_the_other_nodes_when_one_is_lost),
        cmocka_unit_test(registration_that_loses_before_it_is_recorded_fails),
        cmocka_unit_test(registration_that_loses_before_its_reply_fails),
        cmocka_unit_test(registration_succeeds_if_the_rival_owner_has_since_exited),
        cmocka_unit_test(a_name_has_1_to_255_bytes_and_belongs_to_a_process_of_this_node),
        cmocka_unit_test(same_process_may_register_a_name_again),
        cmocka_unit_test(process_that_exits_during_registration_leaves_no_name),
        cmocka_unit_test(pending_registration_has_a_one_second_deadline_and_is_freed_with_the_host),
        cmocka_unit_test(malformed_frames_are_refused_and_change_nothing),
        cmocka_unit_test(unsolicited_replies_are_ignored),
        cmocka_unit_test(a_root_with_a_fencing_token_takes_the_name_from_an_older_root_only),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
