/* test_sim_node.c - one simulated host from start to stop, stepped manually. */
#include "simulated.h"

#include "base/alloc.h"
#include "cluster/state.h"
#include "cli/sim_run.h"

static struct sim_run run;

static void begin(struct simulated *s, int nodes, const char *script)
{
    simulated_cluster(s, nodes, script);
    memset(&run, 0, sizeof run);
    run.options = s->options;
    run.rand.state = 7;
    sim_trace_init(&run.trace, false, &run.now_ns);
    run.net = sim_net_new(&run.rand, &run.now_ns);
    for (int i = 0; i < nodes; i++)
        run.nodes[i] = sim_node_new(&run, i);
}

/* Advances the time by `ms`, and runs everything that becomes due, in order. */
static void go_on(uint64_t ms)
{
    uint64_t end = run.now_ns + ms * SIM_MS;
    for (;;) {
        struct sim_node *best = NULL;
        uint32_t thread = 0;
        uint64_t due = sim_net_next(run.net);
        for (size_t i = 0; i < run.options.up->node_count; i++) {
            uint32_t t = 0;
            uint64_t at = run.nodes[i] ? sim_node_next(run.nodes[i], &t) : SIM_NEVER;
            if (at < due)
                due = at, thread = t, best = run.nodes[i];
        }
        if (due > end)
            break;
        run.now_ns = due > run.now_ns ? due : run.now_ns;
        if (best)
            sim_node_step(best, thread);
        else
            sim_net_step(run.net);
    }
    run.now_ns = end;
}

/* Stops every node gracefully. */
static void stop_all(void)
{
    for (size_t i = 0; i < run.options.up->node_count; i++)
        if (!run.nodes[i]->finished)
            dz_host_shutdown(run.nodes[i]->host, 0);
    go_on(60000);
    for (size_t i = 0; i < run.options.up->node_count; i++)
        assert_true(run.nodes[i]->finished);
}

/* Only tests free a node. A real run exits its OS process instead. */
static void free_life(struct sim_node *n)
{
    dz_host_free(n->host);
    boot_fini(&n->boot);
    mem_free(n);
}

/* Stops and frees everything. */
static void end(void)
{
    stop_all();
    for (size_t i = 0; i < run.options.up->node_count; i++)
        free_life(run.nodes[i]);
    for (uint32_t i = 0; i < run.checked_count; i++)
        mem_free(run.checked[i].name);
    mem_free(run.checked);
    sim_net_delete(run.net);
}

static void node_joins_the_cluster_and_stops_gracefully(void **state)
{
    uint32_t thread = 0;
    begin(*state, 2, NULL);
    assert_int_equal(run.lives, 2);
    assert_string_equal(run.nodes[1]->config->id, SIMULATED_B);
    assert_true(sim_node_next(run.nodes[0], &thread) != SIM_NEVER);
    go_on(2000);
    for (int i = 0; i < 2; i++) {
        assert_non_null(run.nodes[i]->station);
        assert_int_equal(view_candidates(&run.nodes[i]->host->core.cluster.cluster->view, NULL, 0), 2);
    }
    assert_true(sim_net_carried(run.net) > 0);
    stop_all();
    for (int i = 0; i < 2; i++) {
        assert_int_equal(run.nodes[i]->exit_code, 0);
        assert_true(sim_node_next(run.nodes[i], &thread) == SIM_NEVER);
    }
    assert_false(run.failed);
    end();
}

static void script_determines_the_exit_code_of_the_node(void **state)
{
    begin(*state, 1, "require('dozor').shutdown(9)");
    assert_false(run.nodes[0]->finished);
    go_on(5000);
    assert_true(run.nodes[0]->finished);
    assert_int_equal(run.nodes[0]->exit_code, 9);
    assert_false(run.failed);
    end();
}

static void checks_belong_to_the_run_and_count_only_after_settling(void **state)
{
    begin(*state, 1, "require('dozor').sim.check('true', function() return true end, { always = true })");
    go_on(5000);
    assert_int_equal(run.checked_count, 1);
    assert_string_equal(run.checked[0].name, "true");
    assert_ptr_equal(run.checked[0].node, run.nodes[0]);
    assert_int_equal(run.checked[0].held, 0);
    run.phase = SIM_SETTLED;
    go_on(5000);
    assert_true(run.checked[0].held > 5);
    end();
    assert_false(run.failed);
}

static void failing_check_fails_the_run_except_in_the_final_phase(void **state)
{
    struct simulated *s = *state;
    begin(s, 1, "require('dozor').sim.check('no', function() return false end, { always = true })");
    run.phase = SIM_END;
    go_on(5000);
    assert_false(run.failed);
    run.phase = SIM_CALM;
    capture_begin(&s->captured);
    go_on(2000);
    capture_end(&s->captured);
    assert_true(run.failed);
    expect_text(s->captured.out, SIMULATED_A ": no: the check returned false\n");
    end();
}

static void a_frozen_host_does_nothing_until_it_thaws(void **state)
{
    uint32_t thread = 0;
    begin(*state, 1, NULL);
    go_on(1000);
    run.nodes[0]->own.frozen_until_ns = run.now_ns + 3000 * SIM_MS;
    assert_true(sim_node_next(run.nodes[0], &thread) >= run.nodes[0]->own.frozen_until_ns);
    uint64_t steps = run.trace.steps;
    go_on(2999);
    assert_int_equal(run.trace.steps, steps);
    go_on(5000);
    assert_true(run.trace.steps > steps);
    end();
}

static void a_thread_is_busy_for_a_while_after_each_turn(void **state)
{
    uint32_t thread = 0;
    begin(*state, 1, NULL);
    run.now_ns = sim_node_next(run.nodes[0], &thread);
    sim_node_step(run.nodes[0], thread);
    assert_true(run.nodes[0]->own.busy_until_ns[thread] > run.now_ns);
    end();
}

/* Returns the first node's view of the other node. */
static struct candidate other_node(void)
{
    struct candidate nodes[2];
    assert_int_equal(view_candidates(&run.nodes[0]->host->core.cluster.cluster->view, nodes, 2), 2);
    return nodes[1];
}

static void crashed_node_is_declared_down_and_rejoins_after_restart(void **state)
{
    begin(*state, 2, NULL);
    go_on(2000);
    struct sim_node *crashed = run.nodes[1];
    sim_node_crash(crashed);
    run.nodes[1] = NULL;
    assert_true(crashed->dead);
    go_on(60000);
    assert_true(other_node().down && !other_node().connected);
    run.nodes[1] = sim_node_new(&run, 1);
    go_on(40000);
    assert_int_equal(run.lives, 3);
    assert_true(!other_node().down && other_node().connected);
    assert_false(run.failed);
    stop_all();
    free_life(run.nodes[1]);
    run.nodes[1] = crashed;
    end();
}

static void script_error_stops_the_node_but_not_the_run(void **state)
{
    begin(*state, 1, "error('boom')");
    go_on(5000);
    assert_true(run.nodes[0]->finished);
    assert_int_not_equal(run.nodes[0]->exit_code, 0);
    assert_false(run.failed);
    end();
}

#define simulated_test(name) cmocka_unit_test_setup_teardown(name, simulated_setup, simulated_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        simulated_test(node_joins_the_cluster_and_stops_gracefully),
        simulated_test(script_determines_the_exit_code_of_the_node),
        simulated_test(checks_belong_to_the_run_and_count_only_after_settling),
        simulated_test(failing_check_fails_the_run_except_in_the_final_phase),
        simulated_test(a_frozen_host_does_nothing_until_it_thaws),
        simulated_test(a_thread_is_busy_for_a_while_after_each_turn),
        simulated_test(crashed_node_is_declared_down_and_rejoins_after_restart),
        simulated_test(script_error_stops_the_node_but_not_the_run),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
