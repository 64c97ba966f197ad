/* test_watchdog.c - the watchdog's decisions, with a fake clock. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "sched/watchdog.h"

#define MS 1000000u

struct dog {
    struct watchdog watch;
    struct watchdog_limits limits;
    struct watchdog_sight seen;
    unsigned computes; /* the percentage of time that the worker uses the CPU */
    bool deaf;
    char trace[256]; /* every verdict other than "fine", with its time */
};

static void dog_init(struct dog *d, uint64_t max_turn_ms)
{
    memset(d, 0, sizeof *d);
    d->computes = 100;
    watchdog_set_limits(&d->limits, max_turn_ms);
}

/* Performs one watchdog check. The request to end a turn is repeated at every check, but is traced only once. */
static void look(struct dog *d, uint64_t turn)
{
    static const char *const names[] = {"", "report", "tell", "end", "lose", "prompt"};
    enum watchdog_verdict last = d->watch.last;
    d->seen.turn = turn;
    d->seen.received = !d->deaf && (last == WATCHDOG_REPORT || last == WATCHDOG_END);
    enum watchdog_verdict v = watchdog_look(&d->watch, &d->limits, &d->seen);
    size_t len = strlen(d->trace);
    if (v != WATCHDOG_FINE && v != last)
        snprintf(d->trace + len, sizeof d->trace - len, "%s %llu;", names[v],
                 (unsigned long long)(d->seen.now_ns / MS));
}

static void pass(struct dog *d, uint64_t ns)
{
    d->seen.now_ns += ns;
    d->seen.cpu_ns += ns * d->computes / 100;
}

/* Checks at the watchdog's interval until `until_ms`, while the same turn keeps running. */
static void stay(struct dog *d, uint64_t turn, uint64_t until_ms)
{
    while (d->seen.now_ns < until_ms * MS && d->watch.last != WATCHDOG_LOSE) {
        look(d, turn);
        pass(d, d->watch.last == WATCHDOG_END ? 10 * MS : d->limits.every_ns);
    }
}

static void expect(struct dog *d, const char *trace)
{
    assert_string_equal(d->trace, trace);
    d->trace[0] = '\0';
}

static void long_turn_is_reported_then_ended_then_its_worker_abandoned(void **state)
{
    (void)state;
    struct dog d;
    dog_init(&d, 800);
    assert_int_equal(d.limits.every_ns, 100 * MS);
    stay(&d, 7, 5000);
    expect(&d, "report 400;tell 500;end 800;lose 1810;");
}

static void killed_turn_keeps_its_worker_until_it_has_computed_for_its_overtime(void **state)
{
    (void)state;
    struct dog d;
    for (int is_computing = 0; is_computing <= 1; is_computing++) {
        dog_init(&d, 0);
        d.limits.overtime_ns = 3000 * MS;
        d.seen.killed = true;
        d.seen.is_runnable = is_computing;
        d.computes = is_computing ? 100 : 0;
        stay(&d, 7, 10000);
        expect(&d, is_computing ? "end 250;lose 4260;" : "end 250;");
    }
}

static void by_default_a_shared_worker_is_interrupted_after_3_s_but_abandoned_only_after_10(void **state)
{
    (void)state;
    struct dog d;
    dog_init(&d, WATCHDOG_DEFAULT);
    stay(&d, 7, 12000);
    expect(&d, "report 1000;tell 1250;end 3000;lose 10990;");
}

static void the_default_of_3_s_counts_only_cpu_time_and_only_on_a_shared_worker(void **state)
{
    (void)state;
    struct dog d;
    dog_init(&d, WATCHDOG_DEFAULT);
    d.computes = 50;
    stay(&d, 7, 7000);
    expect(&d, "report 1000;tell 1250;end 6000;");

    dog_init(&d, WATCHDOG_DEFAULT);
    d.computes = 0;
    stay(&d, 7, 12000);
    expect(&d, "tell 2000;end 10000;lose 11010;");

    dog_init(&d, WATCHDOG_DEFAULT);
    d.seen.may_block = true;
    stay(&d, 7, 12000);
    expect(&d, "report 1000;tell 1250;end 10000;lose 11010;");
}

static void an_explicit_limit_replaces_both_default_limits(void **state)
{
    (void)state;
    struct dog d;
    dog_init(&d, 10000);
    stay(&d, 7, 12000);
    expect(&d, "report 1000;tell 1250;end 10000;lose 11010;");
}

static void blocked_turn_is_not_interrupted_before_the_limit(void **state)
{
    (void)state;
    struct dog d;
    dog_init(&d, 10000);
    d.computes = 0;
    stay(&d, 7, 9999);
    expect(&d, "tell 2000;"); /* no report, because that would send a signal */
    stay(&d, 7, 12000);
    expect(&d, "end 10000;lose 11010;");
}

static void turn_that_may_block_is_charged_only_cpu_time(void **state)
{
    (void)state;
    struct dog d;
    dog_init(&d, 800);
    d.seen.may_block = true;
    d.computes = 0;
    stay(&d, 7, 100000);
    expect(&d, "");
    d.computes = 50;
    stay(&d, 7, 101700);
    expect(&d, "report 100800;tell 100900;end 101600;");
}

static void killed_process_is_interrupted_immediately(void **state)
{
    (void)state;
    struct dog d;
    dog_init(&d, 0);
    d.seen.may_block = true;
    d.computes = 0;
    look(&d, 7);
    d.seen.killed = true;
    pass(&d, 10 * MS);
    stay(&d, 7, 5000);
    expect(&d, "end 10;lose 1020;");
}

static void interruptions_are_a_tenth_of_a_second_apart(void **state)
{
    (void)state;
    struct dog d;
    int ends = 0;
    dog_init(&d, 800);
    stay(&d, 7, 801);
    for (int i = 0; i < 50; i++) {
        ends += watchdog_look(&d.watch, &d.limits, &d.seen) == WATCHDOG_END;
        pass(&d, 10 * MS);
    }
    assert_int_equal(ends, 5);
}

static void a_turn_that_ends_in_time_is_forgotten(void **state)
{
    (void)state;
    struct dog d;
    dog_init(&d, 800);
    stay(&d, 7, 900);
    expect(&d, "report 400;tell 500;end 800;");
    stay(&d, 8, 1300);
    expect(&d, "");
    look(&d, 0);
    pass(&d, d.limits.every_ns);
    stay(&d, 9, 1900);
    expect(&d, "report 1800;");
}

static void short_turns_do_not_add_up_to_a_long_turn(void **state)
{
    (void)state;
    struct dog d;
    dog_init(&d, 100);
    for (uint64_t turn = 1; turn < 1000; turn++) {
        look(&d, turn);
        pass(&d, 40 * MS);
        look(&d, turn);
        pass(&d, 2 * MS);
    }
    expect(&d, "");
}

static void gap_between_watchdog_checks_is_capped(void **state)
{
    (void)state;
    struct dog d;
    dog_init(&d, 10000);
    look(&d, 7);
    pass(&d, 3600 * 1000 * (uint64_t)MS); /* the machine was suspended */
    look(&d, 7);
    assert_int_equal(d.watch.age_ns, 4 * d.limits.every_ns);
}

static void thread_that_ignores_signals_gets_three_seconds(void **state)
{
    (void)state;
    struct dog d;
    dog_init(&d, 800);
    d.deaf = true;
    stay(&d, 7, 6000);
    expect(&d, "report 400;tell 800;end 900;lose 3900;");
}

static void watchdog_does_nothing_without_a_limit(void **state)
{
    (void)state;
    struct dog d;
    dog_init(&d, 0);
    assert_int_equal(d.limits.every_ns, WATCHDOG_EVERY_MAX_MS * MS);
    stay(&d, 7, 3600 * 1000);
    expect(&d, "");
}

static void debugger_is_left_alone_at_its_prompt_even_after_a_kill(void **state)
{
    struct dog d;
    (void)state;
    dog_init(&d, 800);
    d.seen.is_in_debugger = true;
    d.seen.killed = true;
    d.computes = 0;
    stay(&d, 7, 60000);
    expect(&d, "prompt 400;");
}

static void hook_that_computes_is_not_taken_for_a_prompt(void **state)
{
    struct dog d;
    (void)state;
    dog_init(&d, 800);
    d.seen.is_in_debugger = true;
    stay(&d, 7, 1100);
    expect(&d, "report 400;tell 500;end 800;");
}

static void waiting_for_a_core_does_not_count_towards_the_turn(void **state)
{
    struct dog d;
    (void)state;
    dog_init(&d, 800);
    d.seen.is_runnable = true;
    d.computes = 0;
    stay(&d, 7, 60000);
    d.seen.is_in_debugger = true;
    stay(&d, 7, 100000);
    expect(&d, "");

    d.seen.is_in_debugger = false;
    d.computes = 10;
    stay(&d, 7, 108001);
    expect(&d, "report 104000;tell 104100;end 108000;");
}

static void waiting_for_a_core_neither_repeats_an_interruption_nor_loses_the_worker(void **state)
{
    (void)state;
    for (int deaf = 0; deaf <= 1; deaf++) {
        struct dog d;
        dog_init(&d, 800);
        d.seen.is_runnable = d.seen.killed = true;
        d.computes = 0;
        stay(&d, 7, 101);
        expect(&d, "end 100;");

        d.seen.received = !deaf;
        for (int i = 0; i < 6000; i++) {
            assert_int_equal(watchdog_look(&d.watch, &d.limits, &d.seen), WATCHDOG_FINE);
            pass(&d, 10 * MS);
        }
    }
}

static void a_gap_counts_as_blocked_only_if_both_checks_saw_that(void **state)
{
    struct dog d;
    (void)state;
    dog_init(&d, 800);
    d.computes = 10;
    const bool is_runnable[] = {true, false, false, true};
    const uint64_t counted_ms[] = {10, 10, 100, 10};
    for (size_t i = 0; i < 4; i++) {
        pass(&d, 100 * MS);
        d.seen.is_runnable = is_runnable[i];
        assert_int_equal(watchdog_count(&d.watch, &d.limits, &d.seen), counted_ms[i] * MS);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(long_turn_is_reported_then_ended_then_its_worker_abandoned),
        cmocka_unit_test(killed_turn_keeps_its_worker_until_it_has_computed_for_its_overtime),
        cmocka_unit_test(by_default_a_shared_worker_is_interrupted_after_3_s_but_abandoned_only_after_10),
        cmocka_unit_test(the_default_of_3_s_counts_only_cpu_time_and_only_on_a_shared_worker),
        cmocka_unit_test(an_explicit_limit_replaces_both_default_limits),
        cmocka_unit_test(blocked_turn_is_not_interrupted_before_the_limit),
        cmocka_unit_test(turn_that_may_block_is_charged_only_cpu_time),
        cmocka_unit_test(debugger_is_left_alone_at_its_prompt_even_after_a_kill),
        cmocka_unit_test(hook_that_computes_is_not_taken_for_a_prompt),
        cmocka_unit_test(killed_process_is_interrupted_immediately),
        cmocka_unit_test(interruptions_are_a_tenth_of_a_second_apart),
        cmocka_unit_test(a_turn_that_ends_in_time_is_forgotten),
        cmocka_unit_test(short_turns_do_not_add_up_to_a_long_turn),
        cmocka_unit_test(gap_between_watchdog_checks_is_capped),
        cmocka_unit_test(thread_that_ignores_signals_gets_three_seconds),
        cmocka_unit_test(watchdog_does_nothing_without_a_limit),
        cmocka_unit_test(waiting_for_a_core_does_not_count_towards_the_turn),
        cmocka_unit_test(waiting_for_a_core_neither_repeats_an_interruption_nor_loses_the_worker),
        cmocka_unit_test(a_gap_counts_as_blocked_only_if_both_checks_saw_that),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
