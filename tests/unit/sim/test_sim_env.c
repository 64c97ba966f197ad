/* test_sim_env.c - the environment of a simulated host: its clock, random numbers, log and thread scheduling. */
#include "../base/check.h"
#include <string.h>
#include "base/err.h"
#include "sim/sim_env.h"

struct host {
    uint64_t now_ns;
    struct sim_rand run;
    struct sim_trace trace;
    struct sim_env own;
    struct env env;
    struct log log;
    struct rt rt;
    struct sched sched;
    int fired;
};

static void host_init(struct host *h, uint64_t seed)
{
    struct sched_options options = {.workers = 1};
    struct sched_hooks hooks = {0};
    memset(h, 0, sizeof *h);
    h->run.state = seed;
    sim_trace_init(&h->trace, false, &h->now_ns);
    sim_env_init(&h->own, &h->run, &h->trace, "h1");
    h->env = sim_env_of(&h->own);
    h->log = sim_env_log(&h->own, LOG_INFO);
    assert_int_equal(rt_init(&h->rt, &h->env, &h->log), 0);
    assert_int_equal(sched_init(&h->sched, &h->rt, &options, &hooks), 0);
    assert_int_equal(sched_start(&h->sched), 0);
}

static void host_fini(struct host *h)
{
    sched_stop(&h->sched);
    sched_fini(&h->sched);
    rt_fini(&h->rt);
}

static uint64_t next(struct host *h)
{
    return sim_env_next(&h->own, 1, sched_worker(&h->sched, 1), NULL, SIM_NEVER);
}

static void count(struct thread *t, void *arg)
{
    (void)t;
    ((struct host *)arg)->fired++;
}

static void post(struct host *h)
{
    struct thread outside;
    thread_init(&outside, &h->rt, THREAD_FOREIGN);
    thread_post_must(&outside, 1, count, h);
    sim_env_changed(&h->own);
    thread_fini(&outside);
}

static void seed_determines_clocks_and_random_numbers(void **state)
{
    struct host a, b, other;
    (void)state;
    host_init(&a, 7);
    host_init(&b, 7);
    host_init(&other, 8);
    assert_true(env_now_ns(&a.env) == env_now_ns(&b.env));
    assert_true(env_wall_ms(&a.env) == env_wall_ms(&b.env));
    assert_true(env_random(&a.env) == env_random(&b.env));
    assert_true(env_now_ns(&a.env) != env_now_ns(&other.env));
    assert_true(env_random(&a.env) != env_random(&other.env));
    uint64_t before = env_now_ns(&a.env);
    a.now_ns += 1000 * SIM_MS;
    uint64_t passed = env_now_ns(&a.env) - before;
    assert_in_range(passed, 997500000u, 1002500000u);
    host_fini(&a);
    host_fini(&b);
    host_fini(&other);
}

static void log_lines_are_traced_until_the_host_dies(void **state)
{
    struct host h;
    struct log_field field = {.name = "name", .value = "value"};
    (void)state;
    host_init(&h, 7);
    uint64_t lines = h.trace.lines;
    h.log.sink(h.log.ctx, LOG_INFO, "said", &field, 1);
    assert_int_equal(h.trace.lines, lines + 1);
    h.own.silent = true;
    h.log.sink(h.log.ctx, LOG_INFO, "said", &field, 1);
    assert_int_equal(h.trace.lines, lines + 1);
    host_fini(&h);
}

static void idle_thread_has_no_next_turn(void **state)
{
    struct host h;
    (void)state;
    host_init(&h, 7);
    sim_env_step(&h.own, sched_worker(&h.sched, 1), &h.run);
    assert_true(next(&h) == SIM_NEVER);
    host_fini(&h);
}

static void message_is_handled_once_the_thread_is_neither_busy_nor_frozen(void **state)
{
    struct host h;
    (void)state;
    host_init(&h, 7);
    sim_env_step(&h.own, sched_worker(&h.sched, 1), &h.run);
    uint64_t busy_until = h.own.busy_until_ns[1];
    assert_true(busy_until > h.now_ns);
    post(&h);
    assert_true(next(&h) == busy_until);
    h.own.frozen_until_ns = busy_until + 5;
    assert_true(next(&h) == busy_until + 5);
    h.now_ns = busy_until + 9;
    assert_true(next(&h) == h.now_ns);
    sim_env_step(&h.own, sched_worker(&h.sched, 1), &h.run);
    assert_int_equal(h.fired, 1);
    assert_true(next(&h) == SIM_NEVER);
    host_fini(&h);
}

static void next_turn_time_is_exact_only_within_the_limit(void **state)
{
    struct host h;
    (void)state;
    host_init(&h, 7);
    post(&h);
    h.own.frozen_until_ns = 100;
    assert_true(sim_env_next(&h.own, 1, sched_worker(&h.sched, 1), NULL, 50) >= 50);
    assert_true(sim_env_next(&h.own, 1, sched_worker(&h.sched, 1), NULL, 101) == 100);
    host_fini(&h);
}

static void exact_clock_ticks_in_milliseconds_and_pauses_during_work(void **state)
{
    struct host h;
    (void)state;
    host_init(&h, 7);
    sim_env_be_exact(&h.own);
    uint64_t shown = env_now_ns(&h.env);
    assert_true(shown % SIM_MS == 0);
    for (int turn = 0; turn < 1000; turn++) {
        post(&h);
        h.now_ns = next(&h);
        sim_env_step(&h.own, sched_worker(&h.sched, 1), &h.run);
    }
    assert_int_equal(h.fired, 1000);
    assert_true(env_now_ns(&h.env) == shown);
    assert_true(sim_clock_true(&h.own.clock, shown + 3 * SIM_MS) == 3 * SIM_MS);
    assert_true(sim_clock_true(&h.own.clock, shown + 2 * SIM_MS + 1) == 3 * SIM_MS);
    h.now_ns = 3 * SIM_MS;
    assert_true(env_now_ns(&h.env) == shown + 3 * SIM_MS);
    host_fini(&h);
}

static void busy_wait_terminates_under_an_exact_clock(void **state)
{
    struct host h;
    (void)state;
    host_init(&h, 7);
    sim_env_be_exact(&h.own);
    uint64_t ends = env_now_ns(&h.env) + 1000 * SIM_MS;
    while (env_now_ns(&h.env) < ends) {
        post(&h);
        h.now_ns = next(&h);
        sim_env_step(&h.own, sched_worker(&h.sched, 1), &h.run);
        assert_true(h.fired < 100000);
    }
    host_fini(&h);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(seed_determines_clocks_and_random_numbers),
        cmocka_unit_test(log_lines_are_traced_until_the_host_dies),
        cmocka_unit_test(idle_thread_has_no_next_turn),
        cmocka_unit_test(message_is_handled_once_the_thread_is_neither_busy_nor_frozen),
        cmocka_unit_test(next_turn_time_is_exact_only_within_the_limit),
        cmocka_unit_test(exact_clock_ticks_in_milliseconds_and_pauses_during_work),
        cmocka_unit_test(busy_wait_terminates_under_an_exact_clock),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
