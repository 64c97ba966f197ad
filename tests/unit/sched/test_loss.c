/* test_loss.c - when a worker is lost, its processes exit, their supervisors are notified once, and a new worker replaces it. */
#include "stuck_worker.h"

static void stuck_worker_loses_its_processes_and_a_new_worker_takes_its_inbox(void **state)
{
    (void)state;
    struct stuck_worker *s = stuck_worker_new(LIMIT_MS);
    stuck_worker_block(s);
    thread_post_must(&s->world.foreign, 1, count_task, s); /* queued after the stuck turn */
    assert_true(world_reaches(&s->fresh, 1));
    assert_true(world_reaches(&s->tasks, 2));
    assert_true(world_reaches(&s->downs, 1));
    assert_true(world_reaches(&s->exits, 1));
    assert_int_equal(atomic_load(&s->reports), 0); /* the worker was blocked, not computing */
    assert_true(atomic_load(&s->ends) > 1);
    assert_int_equal(atomic_load(&s->taken), 1);
    assert_int_equal(atomic_load(&s->how_stuck), EXIT_WORKER_STUCK);
    assert_int_equal(atomic_load(&s->how_neighbour), EXIT_WORKER_LOST);
    assert_int_equal(atomic_load(&s->failed), 0);
    stuck_worker_delete(s);
}

static void supervisor_gets_one_notice_for_all_lost_children(void **state)
{
    (void)state;
    struct stuck_worker *s = stuck_worker_new(LIMIT_MS);
    stuck_worker_block(s);
    assert_true(world_reaches(&s->notices, 1));
    assert_int_equal(atomic_load(&s->told_pids), 2);
    assert_int_equal(atomic_load(&s->running_slot), s->stuck.slot);
    assert_true(world_reaches(&s->fresh, 1));
    stuck_worker_delete(s);
}

static void lost_worker_without_supervised_processes_is_replaced(void **state)
{
    (void)state;
    struct stuck_worker *s = stuck_worker_new(LIMIT_MS);
    struct worker *before = sched_worker(&s->world.sched, 1);
    stuck_worker_block(s);
    assert_true(world_reaches(&s->fresh, 1));
    struct worker *after = sched_worker(&s->world.sched, 1);
    assert_ptr_not_equal(before, after);
    assert_true(after->replaces);
    assert_ptr_equal(before->inbox, after->inbox);
    assert_true(world_reaches(&s->downs, 1));
    assert_null(table_find(&s->world.rt.table, s->stuck));
    assert_null(table_find(&s->world.rt.table, s->neighbour));
    stuck_worker_delete(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(stuck_worker_loses_its_processes_and_a_new_worker_takes_its_inbox),
        cmocka_unit_test(supervisor_gets_one_notice_for_all_lost_children),
        cmocka_unit_test(lost_worker_without_supervised_processes_is_replaced),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
