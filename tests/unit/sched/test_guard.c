/* A worker that does not come back: found, interrupted, given up. */
#include "scene.h"

static void a_thread_inside_the_core_is_waited_for(void **state)
{
    (void)state;
    struct scene *s = scene_new(LIMIT_MS);
    struct worker *w = sched_worker(&s->world.sched, 1);
    atomic_store(&s->inside, true);
    scene_block(s);
    while (!section_is_closed(&w->section))
        sched_yield();
    assert_int_equal(atomic_load(&s->taken), 0);
    atomic_store(&s->inside, false);
    assert_true(world_reaches(&s->fresh, 1));
    assert_true(world_reaches(&s->downs, 1));
    assert_int_equal(atomic_load(&s->taken), 1);
    scene_delete(s);
}

static void a_thread_that_takes_no_signal_is_lost_as_well(void **state)
{
    (void)state;
    struct scene *s = scene_new(LIMIT_MS);
    atomic_store(&s->deaf, true);
    scene_block(s);
    assert_true(world_reaches(&s->downs, 1));
    assert_true(atomic_load(&s->ends) > 1);
    scene_delete(s);
}

static void an_exhausted_worker_is_given_up_at_once(void **state)
{
    (void)state;
    struct scene *s = scene_new(LIMIT_MS);
    atomic_store(&s->exhausts, true);
    scene_block(s);
    assert_true(world_reaches(&s->fresh, 1));
    assert_int_equal(atomic_load(&s->ends), 0);
    assert_int_equal(atomic_load(&s->downs), 0); /* another reason than worker_stuck */
    scene_delete(s);
}

static void exhaust(struct thread *t, void *arg)
{
    (void)arg;
    guard_exhausted(worker_of_thread(t));
}

static void hold_until_it_sleeps(struct thread *t, void *arg)
{
    struct worker *w = arg;
    (void)t;
    while (!atomic_load(&w->guarded.exhausted) || !atomic_load(&w->asleep))
        sched_yield();
}

static void an_exhausted_worker_that_sleeps_already_is_given_up_as_well(void **state)
{
    (void)state;
    struct scene *s = scene_new(LIMIT_MS);
    struct worker *w = sched_worker(&s->world.sched, 1);
    assert_int_equal(thread_post(&s->world.foreign, THREAD_SYSTEM, hold_until_it_sleeps, w), 0);
    assert_int_equal(thread_post(&s->world.foreign, 1, exhaust, NULL), 0);
    assert_true(world_reaches(&s->fresh, 1));
    assert_int_equal(atomic_load(&s->failed), 0);
    scene_delete(s);
}

static void scene_kill(struct scene *s, struct pid pid)
{
    proc_send_signal(&s->world.foreign, MSG_KILL, PID_NONE, pid, 0, s->world.rt.reasons[REASON_KILLED]);
}

static void a_kill_takes_effect_on_a_turn_without_any_limit(void **state)
{
    (void)state;
    struct scene *s = scene_new(0);
    scene_block(s);
    scene_kill(s, s->stuck);
    assert_true(world_reaches(&s->fresh, 1));
    assert_true(world_reaches(&s->exits, 1));
    assert_true(atomic_load(&s->killed));
    assert_int_equal(atomic_load(&s->downs), 0);
    assert_true(atomic_load(&s->ends) > 1);
    assert_int_equal(atomic_load(&s->how_stuck), EXIT_WORKER_STUCK);
    scene_delete(s);
}

static void a_kill_of_one_who_waits_for_its_turn_leaves_the_present_turn_alone(void **state)
{
    (void)state;
    struct scene *s = scene_new(0);
    scene_block(s);
    scene_kill(s, s->neighbour);
    scene_kill(s, s->stuck);
    assert_true(world_reaches(&s->ends, 1)); /* none before */
    assert_int_equal(atomic_load(&s->taken), 0);
    assert_true(world_reaches(&s->fresh, 1));
    scene_delete(s);
}

static void a_worker_that_gets_stuck_while_all_stop_is_not_waited_for(void **state)
{
    (void)state;
    struct scene *s = scene_new(LIMIT_MS);
    scene_block(s);
    proc_send_signal(&s->world.foreign, MSG_STOP, PID_NONE, s->parent, 0, NULL);
    assert_true(world_reaches(&s->world.done, 1));
    world_stop(&s->world); /* returns once the guard has given it up */
    assert_int_equal(atomic_load(&s->fresh), 0);
    assert_int_equal(atomic_load(&s->how_stuck), EXIT_WORKER_STUCK);
    mem_free(s);
}

static void one_who_owns_a_worker_may_block(void **state)
{
    (void)state;
    struct scene *s = scene_new(LIMIT_MS);
    int index = sched_add_worker(&s->world.sched, false);
    assert_int_equal(index, 3);
    sched_own(&s->world.sched, 3, PID_NONE);
    assert_int_equal(sched_add_worker(&s->world.sched, false), 3); /* nobody's: taken again */
    assert_int_equal(sched_add_worker(&s->world.sched, false), 4);
    sched_own(&s->world.sched, 3, s->stuck); /* while that lives it is not */
    assert_int_equal(sched_add_worker(&s->world.sched, false), 5);
    scene_delete(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_thread_inside_the_core_is_waited_for),
        cmocka_unit_test(a_thread_that_takes_no_signal_is_lost_as_well),
        cmocka_unit_test(an_exhausted_worker_is_given_up_at_once),
        cmocka_unit_test(an_exhausted_worker_that_sleeps_already_is_given_up_as_well),
        cmocka_unit_test(a_kill_takes_effect_on_a_turn_without_any_limit),
        cmocka_unit_test(a_kill_of_one_who_waits_for_its_turn_leaves_the_present_turn_alone),
        cmocka_unit_test(a_worker_that_gets_stuck_while_all_stop_is_not_waited_for),
        cmocka_unit_test(one_who_owns_a_worker_may_block),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
