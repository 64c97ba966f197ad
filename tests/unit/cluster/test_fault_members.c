/* Makes each allocation of the membership protocol fail in turn. The nodes must still connect, report each loss exactly once, and
 * reconnect. */
#include "faults.h"

/* --- a node joins --- */

static void stop_last(struct world *w)
{
    struct host *h = &w->hosts[w->count - 1];
    cluster_stop(h->cluster, world_stopped, h);
    world_run(w, 50);
}

static uint64_t clock_behind_ms;

/* A failed start has no partial effect, and can be retried. */
static void start_last(struct world *w)
{
    struct host *h = &w->hosts[w->count - 1];
    const char *seeds[] = {w->hosts[0].id};
    struct cluster_config config = {
        .node_id = h->id,
        .incarnation = cluster_incarnation(h->cluster) - clock_behind_ms,
        .seeds = seeds,
        .seed_count = 1,
        .attributes = (const uint8_t *)"\x81\xa4role\xa5"
                                       "cache",
        .attributes_len = 12,
    };
    uint64_t host_id = nodes_get(&h->runtime.rt.nodes, 0)->host_id;
    struct transport *t =
        mem_net_start(h->net, h->index, h->id, config.incarnation, host_id, cluster_events(), h->cluster);
    int err = cluster_start(h->cluster, t, &config, world_done, h);
    if (err == ERR_NOMEM)
        err = cluster_start(h->cluster, t, &config, world_done, h);
    assert_int_equal(err, 0);
}

static void last_is_known_with_its_attributes(struct world *w)
{
    struct buf buf;
    struct build b;
    const struct host *last = &w->hosts[w->count - 1];
    assert_int_equal(last->done, 2);
    for (int i = 0; i < w->count - 1; i++) {
        buf_init(&buf);
        build_init(&b, &buf);
        cluster_node(w->hosts[i].cluster, &b, last->id, strlen(last->id));
        assert_int_equal(build_done(&b), 0);
        assert_non_null(memmem(buf.data, buf.len, "cache", 5));
        buf_fini(&buf);
    }
}

static void node_joins_despite_an_allocation_failure(void **state)
{
    (void)state;
    faults_each(&(struct faults){3, stop_last, start_last, 300, last_is_known_with_its_attributes});
}

/* --- nodes are lost and come back --- */

/* Returns how often host i has lost the node. The node is up now, so the numbers of ups and downs must match. */
static int losses(struct world *w, int i, char node)
{
    char up[] = "up ?", down[] = "down ?";
    int ups = 0, downs = 0;
    up[3] = down[5] = node;
    for (const char *at = w->hosts[i].runtime.journal; (at = strstr(at, up)) != NULL; at++)
        ups++;
    for (const char *at = w->hosts[i].runtime.journal; (at = strstr(at, down)) != NULL; at++)
        downs++;
    assert_int_equal(ups, downs);
    return downs;
}

static void cut(struct world *w)
{
    mem_net_cut(&w->net, 0, 1, true);
    world_run(w, 4000);
    mem_net_cut(&w->net, 0, 1, false);
}

static void lost_and_found(struct world *w)
{
    assert_true(losses(w, 0, 'b') >= 1);
    assert_true(losses(w, 1, 'a') >= 1);
}

static void nodes_reconnect_despite_an_allocation_failure(void **state)
{
    (void)state;
    faults_each(&(struct faults){2, NULL, cut, 200, lost_and_found});
}

/* The third node still reaches both nodes, so they stay suspect for a long time. Then the session ends on both sides. */
static void mute(struct world *w)
{
    mem_net_mute(&w->net, 0, 1, true);
    world_run(w, 12000);
    mem_net_mute(&w->net, 0, 1, false);
}

static void suspect_is_probed_and_declared_down_despite_an_allocation_failure(void **state)
{
    (void)state;
    faults_each(&(struct faults){3, NULL, mute, 200, lost_and_found});
}

static void kill_last(struct world *w)
{
    struct host *h = &w->hosts[w->count - 1];
    mem_net_kill(&w->net, h->index);
    world_run(w, 200);
}

static void back_again(struct world *w)
{
    struct host *h = &w->hosts[w->count - 1];
    cluster_stop(h->cluster, world_stopped, h);
    world_run(w, 50);
    start_last(w);
}

static void kill_and_start(struct world *w)
{
    kill_last(w);
    back_again(w);
}

static void replaced(struct world *w)
{
    assert_true(losses(w, 0, 'c') >= 1);
    assert_true(losses(w, 1, 'c') >= 1);
}

static void dead_node_is_declared_down_and_rejoins_after_restart(void **state)
{
    (void)state;
    faults_each(&(struct faults){3, NULL, kill_and_start, 200, replaced});
}

/* The other nodes remember a higher incarnation of this node. It must choose an even higher one, and its processes must be
 * reachable. */
static void start_with_an_old_clock(struct world *w)
{
    clock_behind_ms = 500;
    start_last(w);
    clock_behind_ms = 0;
}

static void last_can_be_reached(struct world *w)
{
    int last = w->count - 1;
    struct actor *a = host_actor(w, 0, 'A'), *c = host_actor(w, last, 'C');
    struct pid pid = world_pid(w, last, c->proc.pid, 0);
    assert_int_equal(actor_send(faults_thread(w, 0), MSG_CAST, a->proc.pid, pid, 0, 7), 0);
    world_settle(w);
    assert_int_equal(faults_count(w, last, "C cast 7"), 1);
}

static void host_with_a_slow_clock_joins_with_a_later_incarnation(void **state)
{
    (void)state;
    faults_each(&(struct faults){3, stop_last, start_with_an_old_clock, 300, last_can_be_reached});
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(node_joins_despite_an_allocation_failure),
        cmocka_unit_test(nodes_reconnect_despite_an_allocation_failure),
        cmocka_unit_test(suspect_is_probed_and_declared_down_despite_an_allocation_failure),
        cmocka_unit_test(dead_node_is_declared_down_and_rejoins_after_restart),
        cmocka_unit_test(host_with_a_slow_clock_joins_with_a_later_incarnation),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
