/* test_sim_run.c - complete runs. Each run has its own OS process, because crashed hosts are never freed. */
#include "simulated.h"

#include <sys/wait.h>

struct outcome {
    int failed;
    uint64_t hash;
};

/* Performs one run, and stores its output in s->captured.out. */
static struct outcome play(struct simulated *s)
{
    struct outcome o = {-1, 0};
    int ends[2], status = 0;
    assert_int_equal(pipe(ends), 0);
    capture_begin(&s->captured);
    pid_t pid = fork();
    if (pid == 0) {
        o.failed = sim_run_once(&s->options, &o.hash);
        fflush(stdout);
        _exit(write(ends[1], &o, sizeof o) != sizeof o);
    }
    close(ends[1]);
    ssize_t got = read(ends[0], &o, sizeof o);
    close(ends[0]);
    waitpid(pid, &status, 0);
    capture_end(&s->captured);
    if (got != sizeof o || status)
        fail_msg("the run ended with status %d:\n%s%s", status, s->captured.out, s->captured.err);
    return o;
}

static void run_lasts_for_the_fault_phase_plus_the_settling_time(void **state)
{
    (void)state;
    struct sim_options some = {.storm_ms = 1, .calm_ms = 60000}, more = {.storm_ms = 30000, .calm_ms = 60000};
    assert_int_equal(sim_run_ms(&some), 80001);
    assert_int_equal(sim_run_ms(&more), 110000);
}

static void idle_nodes_join_and_stop(void **state)
{
    struct simulated *s = *state;
    simulated_cluster(s, 2, NULL);
    s->options.trace = true;
    assert_int_equal(play(s).failed, 0);
    expect_text(s->captured.out, SIMULATED_A " starting, clock drift ");
    expect_text(s->captured.out, SIMULATED_B " joined the cluster");
    const char *calm = strstr(s->captured.out, "calm"), *settled = strstr(s->captured.out, "settled");
    assert_true(calm && settled && calm < settled);
    assert_null(strstr(s->captured.out, "FAILED"));
}

static void seed_determines_the_run(void **state)
{
    struct simulated *s = *state;
    simulated_cluster(s, 2, NULL);
    s->options.calm_ms = SIM_CALM_MS;
    s->options.kinds = SIM_ALL_FAULTS;
    uint64_t one = play(s).hash, again = play(s).hash;
    assert_true(one == again);
    s->options.seed = 2;
    assert_true(play(s).hash != one);
    assert_string_equal(s->captured.out, "");
}

static void failing_check_fails_the_run_with_a_message(void **state)
{
    struct simulated *s = *state;
    simulated_cluster(
        s, 1, "require('dozor').sim.check('two is three', function() return 2 == 3, 'it is not' end)\n");
    assert_int_equal(play(s).failed, 1);
    expect_text(s->captured.out, "seed 1 at ");
    expect_text(s->captured.out, "ms: " SIMULATED_A ": two is three: it is not\n");
    /* The failure is printed only once, because it ends the run. */
    assert_null(strchr(strchr(s->captured.out, '\n') + 1, '\n'));
}

static void check_is_evaluated_only_after_settling(void **state)
{
    struct simulated *s = *state;
    simulated_cluster(s, 1,
                      "local d = require 'dozor'\n"
                      "d.sim.check('settled', function() return d.sim.phase() == 'settled' end)\n"
                      "d.sim.check('seed', function() return d.sim.seed() == 1 end, { always = true })\n");
    assert_int_equal(play(s).failed, 0);
    assert_string_equal(s->captured.out, "");
}

static void check_that_never_returns_is_reported(void **state)
{
    struct simulated *s = *state;
    simulated_cluster(s, 1, "local d = require 'dozor' d.sim.check('x', function() d.sleep('infinity') end)");
    assert_int_equal(play(s).failed, 1);
    expect_text(s->captured.out, SIMULATED_A ": x: the check function did not return within 20 s\n");
}

static void failed_node_restarts_only_during_the_fault_phase(void **state)
{
    struct simulated *s = *state;
    simulated_cluster(
        s, 1, "local d = require 'dozor' if d.sim.phase() == 'storm' then d.sleep(500) d.shutdown(3) end");
    s->options.trace = true;
    play(s);
    const char *first = strstr(s->captured.out, SIMULATED_A " starting");
    assert_non_null(first);
    assert_non_null(strstr(first + 1, SIMULATED_A " starting"));
    expect_text(s->captured.out, SIMULATED_A " exited with code 3");

    up_settings_fini(&s->up);
    simulated_cluster(s, 1, "local d = require 'dozor' d.sleep(10000) d.shutdown(3)");
    assert_int_equal(play(s).failed, 1);
    expect_text(s->captured.out, SIMULATED_A " exited with code 3\n");
}

static void node_that_exits_with_zero_need_not_restart(void **state)
{
    struct simulated *s = *state;
    simulated_cluster(s, 1, "require('dozor').shutdown(0)");
    assert_int_equal(play(s).failed, 0);
}

static void crashed_nodes_restart(void **state)
{
    struct simulated *s = *state;
    unsigned crash = 0;
    while (strcmp(sim_fault_name(crash), "crash") != 0)
        crash++;
    simulated_cluster(s, 2, NULL);
    s->options.kinds = 1u << crash;
    s->options.storm_ms = 60000;
    s->options.trace = true;
    assert_int_equal(play(s).failed, 0);
    int lives = 0;
    for (const char *at = s->captured.out; (at = strstr(at, " starting, clock drift ")) != NULL; at++)
        lives++;
    assert_true(lives > 2);
}

/* A child that counts while its host crashes repeatedly. Every count that it has acknowledged must survive. */
static const char counter[] =
    "local d = require 'dozor'\n"
    "d.behaviors.register('counter_kept', { durable = { 'n' }, init = function() return { n = 0 } end,\n"
    "  handle_call = function(by, s) s.n = s.n + by return s.n end })\n"
    "d.supervisor.start { name = 'counters', children = { { id = 'c', behavior = 'counter_kept', name = 'c' "
    "} } }\n"
    "d.spawn(function()\n"
    "  local known = d.sim.remembered()\n"
    "  local lost = (known.n or 0) - d.call('c', 0, 'infinity')\n"
    "  if lost > (known.lost or 0) then d.sim.remember('lost', lost) end\n"
    "  while d.sim.phase() == 'storm' do\n"
    "    local ok, n = pcall(d.call, 'c', 1, 'infinity')\n"
    "    if ok then d.sim.remember('n', n) end\n"
    "    d.sleep(20)\n"
    "  end\n"
    "end)\n"
    "d.sim.check('no answer is lost', function()\n"
    "  local known = d.sim.remembered()\n"
    "  assert(known.n > 50, 'it has hardly run')\n"
    "  return not known.lost, (known.lost or 0) <= 60 and 'those of a second are' or 'more than those of a "
    "second are'\n"
    "end)\n";

static void saved_state_survives_a_power_cut_unless_store_flush_is_off(void **state)
{
    struct simulated *s = *state;
    simulated_cluster(s, 1, counter);
    s->options.storm_ms = 20000;
    s->options.kinds = 1u << SIM_CRASH | 1u << SIM_POWER | 1u << SIM_STORE;
    assert_int_equal(play(s).failed, 0); /* with a database as the store */
    strcpy(s->up.host.store, "a directory");
    for (s->options.seed = 1; s->options.seed < 4; s->options.seed++)
        assert_int_equal(play(s).failed, 0);
    s->up.host.store_flush = false;
    for (s->options.seed = 1; s->options.seed < 4; s->options.seed++) {
        s->options.kinds = 1u << SIM_CRASH;
        assert_int_equal(play(s).failed, 0);
        s->options.kinds = 1u << SIM_POWER;
        assert_int_equal(play(s).failed, 1);
        expect_text(s->captured.out, "no answer is lost: those of a second are");
    }
}

#define simulated_test(name) cmocka_unit_test_setup_teardown(name, simulated_setup, simulated_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        simulated_test(run_lasts_for_the_fault_phase_plus_the_settling_time),
        simulated_test(idle_nodes_join_and_stop),
        simulated_test(seed_determines_the_run),
        simulated_test(failing_check_fails_the_run_with_a_message),
        simulated_test(check_is_evaluated_only_after_settling),
        simulated_test(check_that_never_returns_is_reported),
        simulated_test(failed_node_restarts_only_during_the_fault_phase),
        simulated_test(node_that_exits_with_zero_need_not_restart),
        simulated_test(crashed_nodes_restart),
        simulated_test(saved_state_survives_a_power_cut_unless_store_flush_is_off),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
