/* test_watchdog_driver.c - a stuck worker is detected, interrupted, and finally abandoned. */
#include "stuck_worker.h"

static void watchdog_waits_for_a_thread_inside_the_core(void **state)
{
    (void)state;
    struct stuck_worker *s = stuck_worker_new(LIMIT_MS);
    struct worker *w = sched_worker(&s->world.sched, 1);
    pthread_mutex_lock(&s->inside);
    stuck_worker_block(s);
    wait_until(section_is_closed(&w->section));
    assert_int_equal(atomic_load(&s->taken), 0);
    pthread_mutex_unlock(&s->inside);
    assert_true(world_reaches(&s->fresh, 1));
    assert_true(world_reaches(&s->downs, 1));
    assert_int_equal(atomic_load(&s->taken), 1);
    stuck_worker_delete(s);
}

static void thread_that_ignores_signals_is_also_abandoned(void **state)
{
    (void)state;
    struct stuck_worker *s = stuck_worker_new(LIMIT_MS);
    atomic_store(&s->deaf, true);
    stuck_worker_block(s);
    assert_true(world_reaches(&s->downs, 1));
    assert_true(atomic_load(&s->ends) > 1);
    stuck_worker_delete(s);
}

static void exhausted_worker_is_abandoned_immediately(void **state)
{
    (void)state;
    struct stuck_worker *s = stuck_worker_new(AN_HOUR_MS);
    atomic_store(&s->exhausts, true);
    stuck_worker_block(s);
    assert_true(world_reaches(&s->fresh, 1));
    assert_int_equal(atomic_load(&s->ends), 0);
    assert_int_equal(atomic_load(&s->downs), 0); /* the exit reason is not worker_stuck */
    stuck_worker_delete(s);
}

static void exhaust(struct thread *t, void *arg)
{
    (void)arg;
    watchdog_driver_exhausted(worker_of_thread(t));
}

static void hold_until_it_sleeps(struct thread *t, void *arg)
{
    struct worker *w = arg;
    (void)t;
    while (!atomic_load(&w->watched.exhausted) || !atomic_load(&w->asleep))
        sched_yield();
}

static void sleeping_exhausted_worker_is_also_abandoned(void **state)
{
    (void)state;
    struct stuck_worker *s = stuck_worker_new(LIMIT_MS);
    struct worker *w = sched_worker(&s->world.sched, 1);
    thread_post_must(&s->world.foreign, THREAD_SYSTEM, hold_until_it_sleeps, w);
    thread_post_must(&s->world.foreign, 1, exhaust, NULL);
    assert_true(world_reaches(&s->fresh, 1));
    assert_int_equal(atomic_load(&s->failed), 0);
    stuck_worker_delete(s);
}

static void kill_interrupts_a_turn_that_has_no_time_limit(void **state)
{
    (void)state;
    struct stuck_worker *s = stuck_worker_new(0);
    stuck_worker_block(s);
    stuck_worker_kill(s, s->stuck);
    assert_true(world_reaches(&s->fresh, 1));
    assert_true(world_reaches(&s->exits, 1));
    assert_true(atomic_load(&s->killed));
    assert_int_equal(atomic_load(&s->downs), 0);
    assert_true(atomic_load(&s->ends) > 1);
    assert_int_equal(atomic_load(&s->how_stuck), EXIT_WORKER_STUCK);
    stuck_worker_delete(s);
}

static void killing_a_queued_process_does_not_interrupt_the_current_turn(void **state)
{
    (void)state;
    struct stuck_worker *s = stuck_worker_new(0);
    stuck_worker_block(s);
    stuck_worker_kill(s, s->neighbour);
    stuck_worker_kill(s, s->stuck);
    assert_true(world_reaches(&s->fresh, 1));
    assert_true(atomic_load(&s->ends_before_taken) > 0); /* only the second kill interrupts the turn */
    stuck_worker_delete(s);
}

static void shutdown_does_not_wait_for_a_stuck_worker(void **state)
{
    (void)state;
    struct stuck_worker *s = stuck_worker_new(LIMIT_MS);
    atomic_store(&s->spared_until_stop, true);
    stuck_worker_block(s);
    proc_send_signal(&s->world.foreign, MSG_STOP, PID_NONE, s->parent, 0, NULL);
    assert_true(world_reaches(&s->world.done, 1));
    world_stop(&s->world); /* returns once the watchdog has abandoned the worker */
    assert_int_equal(atomic_load(&s->fresh), 0);
    assert_int_equal(atomic_load(&s->how_stuck), EXIT_WORKER_STUCK);
    mem_free(s);
}

static void process_with_a_dedicated_worker_may_block(void **state)
{
    (void)state;
    struct stuck_worker *s = stuck_worker_new(LIMIT_MS);
    int index = sched_add_worker(&s->world.sched, RANK_USER);
    assert_int_equal(index, 3);
    sched_own(&s->world.sched, 3, PID_NONE);
    assert_int_equal(sched_add_worker(&s->world.sched, RANK_USER), 3); /* an unowned worker is reused */
    assert_int_equal(sched_add_worker(&s->world.sched, RANK_USER), 4);
    sched_own(&s->world.sched, 3, s->stuck); /* not reused while its owner is alive */
    assert_int_equal(sched_add_worker(&s->world.sched, RANK_USER), 5);
    stuck_worker_delete(s);
}

static void compute_threads_and_dedicated_workers_are_not_interchanged(void **state)
{
    (void)state;
    struct stuck_worker *s = stuck_worker_new(LIMIT_MS);
    struct sched *sched = &s->world.sched;
    assert_int_equal(sched_add_compute_worker(sched), 3);
    sched_own(sched, 3, PID_NONE);
    assert_int_equal(sched_add_worker(sched, RANK_USER), 4);
    sched_own(sched, 4, PID_NONE);

    assert_int_equal(sched_add_compute_worker(sched), 3);
    assert_int_equal(sched_add_compute_worker(sched), 5);
    assert_true(rt_thread_computes(sched->rt, 3));
    assert_false(rt_thread_computes(sched->rt, 4));
    stuck_worker_delete(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(watchdog_waits_for_a_thread_inside_the_core),
        cmocka_unit_test(thread_that_ignores_signals_is_also_abandoned),
        cmocka_unit_test(exhausted_worker_is_abandoned_immediately),
        cmocka_unit_test(sleeping_exhausted_worker_is_also_abandoned),
        cmocka_unit_test(kill_interrupts_a_turn_that_has_no_time_limit),
        cmocka_unit_test(killing_a_queued_process_does_not_interrupt_the_current_turn),
        cmocka_unit_test(shutdown_does_not_wait_for_a_stuck_worker),
        cmocka_unit_test(process_with_a_dedicated_worker_may_block),
        cmocka_unit_test(compute_threads_and_dedicated_workers_are_not_interchanged),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
