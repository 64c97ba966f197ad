/* test_sim_faults.c - the schedule of faults. Each kind of fault has its documented effect, and healing ends all faults. */
#include "../base/check.h"
#include <string.h>
#include "sim/sim_faults.h"

struct fixture {
    uint64_t now;
    struct sim_rand rand;
    struct sim_net *net;
    struct sim_trace trace;
    struct sim_faults faults;
    bool up[SIM_HOSTS_MAX];
    unsigned freezes, crashes, power_cuts, starts, breaks, stops, troubles, hung_connections, hung_stores;
};

static bool is_up(void *ctx, int host)
{
    return ((struct fixture *)ctx)->up[host];
}

static void freeze(void *ctx, int host, uint64_t until_ns)
{
    struct fixture *s = ctx;
    s->freezes += until_ns > s->now; /* otherwise the call ends a freeze */
    assert_true(s->up[host] || until_ns <= s->now);
}

static void crash(void *ctx, int host, bool power_cut)
{
    struct fixture *s = ctx;
    assert_true(s->up[host]);
    s->up[host] = false;
    s->crashes++;
    s->power_cuts += power_cut;
}

static void break_store(void *ctx, int host, uint64_t until_ns)
{
    struct fixture *s = ctx;
    s->breaks += until_ns > s->now; /* otherwise the call ends the fault */
    assert_in_range(host, 0, 3);
}

static void hang_connection(void *ctx, int host)
{
    ((struct fixture *)ctx)->hung_connections++;
    assert_in_range(host, 0, 3);
}

static void hang_store(void *ctx, int host, uint64_t until_ns)
{
    struct fixture *s = ctx;
    s->hung_stores += until_ns > s->now; /* otherwise the call ends the fault */
    assert_in_range(host, 0, 3);
}

static void start(void *ctx, int host)
{
    struct fixture *s = ctx;
    assert_false(s->up[host]);
    s->up[host] = true;
    s->starts++;
}

static void stop(void *ctx, int host)
{
    struct fixture *s = ctx;
    assert_true(s->up[host]);
    s->stops++;
}

static void troubled(void *ctx)
{
    ((struct fixture *)ctx)->troubles++;
}

static void fixture_init(struct fixture *s, unsigned kinds, uint64_t seed)
{
    memset(s, 0, sizeof *s);
    s->now = SIM_MS;
    s->rand.state = seed;
    s->net = sim_net_new(&s->rand, &s->now);
    sim_trace_init(&s->trace, false, &s->now);
    for (int i = 0; i < 4; i++)
        s->up[i] = true;
    struct sim_world world = {.ctx = s,
                              .hosts = 4,
                              .kinds = kinds,
                              .now_ns = &s->now,
                              .rand = &s->rand,
                              .net = s->net,
                              .trace = &s->trace,
                              .is_up = is_up,
                              .freeze = freeze,
                              .crash = crash,
                              .start = start,
                              .break_store = break_store,
                              .hang_connection = hang_connection,
                              .hang_store = hang_store,
                              .stop = stop,
                              .troubled = troubled};
    sim_faults_init(&s->faults, &world);
}

static void fixture_run(struct fixture *s, unsigned steps)
{
    for (unsigned i = 0; i < steps && sim_faults_next(&s->faults) != SIM_NEVER; i++) {
        uint64_t next = sim_faults_next(&s->faults);
        assert_true(next >= s->now);
        s->now = next;
        sim_faults_step(&s->faults);
        assert_true(sim_faults_next(&s->faults) > s->now);
    }
}

static unsigned blocked(struct fixture *s)
{
    unsigned n = 0;
    for (int a = 0; a < 4; a++)
        for (int b = 0; b < 4; b++)
            n += sim_net_way(s->net, a, b)->blocked;
    return n;
}

static void fixture_fini(struct fixture *s)
{
    sim_faults_heal(&s->faults);
    assert_int_equal(blocked(s), 0);
    for (int i = 0; i < 4; i++)
        assert_true(s->up[i]);
    assert_true(sim_faults_next(&s->faults) == SIM_NEVER);
    sim_net_delete(s->net);
}

static void every_kind_has_a_name(void **state)
{
    (void)state;
    for (unsigned i = 0; i < SIM_FAULTS; i++) {
        assert_non_null(sim_fault_name(i));
        for (unsigned k = 0; k < i; k++)
            assert_string_not_equal(sim_fault_name(i), sim_fault_name(k));
    }
    assert_string_equal(sim_fault_name(SIM_CRASH), "crash");
    assert_null(sim_fault_name(SIM_FAULTS));
}

static void no_faults_occur_if_no_kinds_are_enabled(void **state)
{
    (void)state;
    struct fixture s;
    fixture_init(&s, 0, 1);
    assert_true(sim_faults_next(&s.faults) == SIM_NEVER);
    assert_int_equal(s.troubles, 0);
    fixture_fini(&s);
}

static void each_fault_kind_has_only_its_own_effect(void **state)
{
    (void)state;
    struct fixture s;
    fixture_init(&s, 1u << SIM_FREEZE, 3);
    fixture_run(&s, 40);
    assert_true(s.freezes > 20);
    assert_int_equal(s.crashes, 0);
    assert_int_equal(blocked(&s), 0);
    fixture_fini(&s);
    fixture_init(&s, 1u << SIM_CRASH, 3);
    fixture_run(&s, 60);
    assert_true(s.crashes > 10);
    assert_true(s.starts > 5 && s.starts <= s.crashes);
    assert_int_equal(s.freezes, 0);
    assert_int_equal(s.power_cuts, 0);
    fixture_fini(&s);
    assert_int_equal(s.starts, s.crashes);
    fixture_init(&s, 1u << SIM_SLOW, 3);
    fixture_run(&s, 40);
    uint64_t slowest = 0;
    for (int a = 0; a < 4; a++)
        for (int b = 0; b < 4; b++)
            slowest =
                sim_net_way(s.net, a, b)->delay_ns > slowest ? sim_net_way(s.net, a, b)->delay_ns : slowest;
    assert_true(slowest > 20 * SIM_MS);
    fixture_fini(&s);
    fixture_init(&s, 1u << SIM_STORE, 3);
    fixture_run(&s, 40);
    assert_true(s.breaks > 20);
    assert_int_equal(s.crashes, 0);
    fixture_fini(&s);
}

static void power_is_cut_for_one_host_or_for_all(void **state)
{
    (void)state;
    struct fixture s;
    unsigned ones = 0, alls = 0;
    fixture_init(&s, 1u << SIM_POWER, 3);
    for (int i = 0; i < 200; i++) {
        unsigned before = s.power_cuts;
        fixture_run(&s, 1);
        ones += s.power_cuts == before + 1;
        alls += s.power_cuts == before + 4;
    }
    assert_true(ones > 10 && alls > 5);
    assert_int_equal(s.power_cuts, s.crashes);
    fixture_fini(&s);
}

static void hosts_are_stopped_one_at_a_time(void **state)
{
    (void)state;
    struct fixture s;
    fixture_init(&s, 1u << SIM_STOP, 3);
    fixture_run(&s, 20);
    assert_int_equal(s.stops, 1);
    int host = s.faults.stopping;
    assert_false(sim_faults_stopped(&s.faults, (host + 1) % 4));
    s.up[host] = false;
    assert_true(sim_faults_stopped(&s.faults, host));
    fixture_run(&s, 20);
    assert_int_equal(s.starts, 1);
    assert_int_equal(s.stops, 2);
    fixture_fini(&s);
}

static void blocked_paths_reopen_after_their_duration(void **state)
{
    (void)state;
    static const enum sim_fault kinds[] = {SIM_STALL, SIM_PARTITION, SIM_TANGLE};
    for (unsigned kind = 0; kind < 3; kind++) {
        struct fixture s;
        unsigned most = 0, opened = 0;
        fixture_init(&s, 1u << kinds[kind], 5);
        for (int i = 0; i < 200; i++) {
            unsigned before = blocked(&s);
            fixture_run(&s, 1);
            most = blocked(&s) > most ? blocked(&s) : most;
            opened += blocked(&s) < before;
        }
        assert_true(most > 0);
        assert_true(opened > 0);
        fixture_fini(&s);
    }
}

static void same_seed_produces_the_same_faults(void **state)
{
    (void)state;
    uint64_t hashes[3];
    for (int i = 0; i < 3; i++) {
        struct fixture s;
        fixture_init(&s, SIM_ALL_FAULTS, i < 2 ? 11 : 12);
        fixture_run(&s, 300);
        hashes[i] = s.trace.hash;
        assert_true(s.trace.lines > 100);
        fixture_fini(&s);
    }
    assert_true(hashes[0] == hashes[1]);
    assert_true(hashes[0] != hashes[2]);
}

static void one_connection_hangs_or_all_of_a_host(void **state)
{
    (void)state;
    struct fixture s;
    fixture_init(&s, 1u << SIM_HANG, 5);
    fixture_run(&s, 40);
    assert_true(s.hung_connections > 5 && s.hung_stores > 5);
    assert_int_equal(s.breaks + s.crashes + blocked(&s), 0);
    fixture_fini(&s);
}

static void a_swarm_has_graceful_runs_and_runs_with_and_without_each_fault(void **state)
{
    (void)state;
    unsigned graceful = 1u << SIM_STOP | 1u << SIM_SLOW | 1u << SIM_DRIFT, some = 0, all = SIM_ALL_FAULTS;
    for (uint64_t seed = 1; seed <= 30; seed++) {
        unsigned kinds = sim_faults_subset(SIM_ALL_FAULTS, seed);
        some |= kinds;
        all &= kinds;
        assert_true(seed % 3 != 1 || (kinds & ~graceful) == 0);
        assert_int_equal(sim_faults_subset(1u << SIM_CUT, seed), kinds & 1u << SIM_CUT);
    }
    assert_int_equal(some, SIM_ALL_FAULTS);
    assert_int_equal(all, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_kind_has_a_name),
        cmocka_unit_test(no_faults_occur_if_no_kinds_are_enabled),
        cmocka_unit_test(each_fault_kind_has_only_its_own_effect),
        cmocka_unit_test(power_is_cut_for_one_host_or_for_all),
        cmocka_unit_test(hosts_are_stopped_one_at_a_time),
        cmocka_unit_test(blocked_paths_reopen_after_their_duration),
        cmocka_unit_test(one_connection_hangs_or_all_of_a_host),
        cmocka_unit_test(a_swarm_has_graceful_runs_and_runs_with_and_without_each_fault),
        cmocka_unit_test(same_seed_produces_the_same_faults),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
