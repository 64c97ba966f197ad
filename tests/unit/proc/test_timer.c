#include "proc/timer.h"

#include "stepped_runtime.h"

struct alarm {
    struct timer timer;
    struct stepped_runtime *runtime;
    char name;
    uint64_t again_ns;
};

static bool is_started(const struct timer *timer)
{
    return heap_holds(&timer->node) || !list_empty(&timer->lazy);
}

static void fire(struct thread *t, struct timer *timer)
{
    struct alarm *a = container_of(timer, struct alarm, timer);
    assert_false(is_started(timer));
    stepped_note(a->runtime, "%c", a->name);
    if (a->again_ns)
        assert_int_equal(timer_start(t, timer, t->now_ns + a->again_ns), 0);
}

static void make(struct stepped_runtime *runtime, struct alarm *a, char name)
{
    *a = (struct alarm){.runtime = runtime, .name = name};
    timer_init(&a->timer, fire);
    assert_false(is_started(&a->timer));
}

static void timers_fire_in_deadline_order(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct alarm a, b, c;
    stepped_init(&runtime);
    struct thread *t = &runtime.threads[1];
    make(&runtime, &a, 'a');
    make(&runtime, &b, 'b');
    make(&runtime, &c, 'c');
    assert_int_equal(timers_next(t), TIME_FOREVER);
    timer_start(t, &a.timer, runtime.now_ns + 20);
    timer_start(t, &b.timer, runtime.now_ns + 10);
    timer_start(t, &c.timer, runtime.now_ns + 20);
    assert_int_equal(timers_next(t), runtime.now_ns + 10);
    assert_int_equal(timers_run(t, runtime.now_ns + 9), 0);
    assert_int_equal(timers_run(t, runtime.now_ns + 10), 1);
    assert_int_equal(timers_run(t, runtime.now_ns + 50), 2);
    stepped_expect(&runtime, "b;a;c;");
    stepped_fini(&runtime);
}

static void restarted_timer_is_rescheduled_and_stopped_timer_does_not_fire(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct alarm a, b, c;
    stepped_init(&runtime);
    struct thread *t = &runtime.threads[1];
    make(&runtime, &a, 'a');
    make(&runtime, &b, 'b');
    make(&runtime, &c, 'c');
    timer_start(t, &a.timer, 10);
    timer_start(t, &a.timer, 30);
    timer_start(t, &b.timer, 10);
    timer_stop(t, &b.timer);
    timer_stop(t, &b.timer);
    timer_start(t, &c.timer, 10);
    timer_start(t, &c.timer, TIME_FOREVER);
    assert_false(is_started(&b.timer) || is_started(&c.timer));
    assert_int_equal(timers_run(t, 29), 0);
    assert_int_equal(timers_run(t, 30), 1);
    stepped_expect(&runtime, "a;");
    stepped_fini(&runtime);
}

static void a_timer_may_start_itself_again(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct alarm a;
    stepped_init(&runtime);
    make(&runtime, &a, 'a');
    a.again_ns = 2 * STEPPED_MS;
    timer_start(&runtime.threads[1], &a.timer, runtime.now_ns);
    stepped_turn(&runtime);
    stepped_pass_ms(&runtime, 1);
    stepped_expect(&runtime, "a;");
    stepped_pass_ms(&runtime, 1);
    stepped_pass_ms(&runtime, 2);
    stepped_expect(&runtime, "a;a;");
    timer_stop(&runtime.threads[1], &a.timer);
    stepped_fini(&runtime);
}

static void lazy_timer_counts_from_the_next_clock_reading(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct alarm a, b;
    stepped_init(&runtime);
    struct thread *t = &runtime.threads[1];
    make(&runtime, &a, 'a');
    make(&runtime, &b, 'b');
    timer_start_lazy(t, &a.timer, 5 * STEPPED_MS);
    timer_start_lazy(t, &b.timer, TIME_FOREVER);
    assert_true(is_started(&a.timer));
    assert_false(is_started(&b.timer));
    assert_int_equal(timers_next(t), TIME_FOREVER);
    runtime.now_ns += 3 * STEPPED_MS;
    stepped_turn(&runtime);
    assert_int_equal(timers_next(t), runtime.now_ns + 5 * STEPPED_MS);
    stepped_pass_ms(&runtime, 4);
    stepped_expect(&runtime, "");
    stepped_pass_ms(&runtime, 1);
    stepped_expect(&runtime, "a;");
    stepped_fini(&runtime);
}

static void a_lazy_timer_can_be_stopped_before_and_after_it_is_armed(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct alarm a;
    stepped_init(&runtime);
    struct thread *t = &runtime.threads[1];
    make(&runtime, &a, 'a');
    timer_start_lazy(t, &a.timer, STEPPED_MS);
    timer_stop(t, &a.timer);
    stepped_pass_ms(&runtime, 5);
    timer_start_lazy(t, &a.timer, STEPPED_MS);
    stepped_turn(&runtime);
    timer_stop(t, &a.timer);
    assert_false(is_started(&a.timer));
    stepped_pass_ms(&runtime, 5);
    timer_start_lazy(t, &a.timer, UINT64_MAX - 1); /* effectively infinite; must not overflow */
    stepped_pass_ms(&runtime, 5);
    stepped_expect(&runtime, "");
    timer_stop(t, &a.timer);
    stepped_fini(&runtime);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(timers_fire_in_deadline_order),
        cmocka_unit_test(restarted_timer_is_rescheduled_and_stopped_timer_does_not_fire),
        cmocka_unit_test(a_timer_may_start_itself_again),
        cmocka_unit_test(lazy_timer_counts_from_the_next_clock_reading),
        cmocka_unit_test(a_lazy_timer_can_be_stopped_before_and_after_it_is_armed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
