/* test_dump.c - the dump of every thread's activity while one thread is stuck. */
#include "stuck_worker.h"

#include "sched/carrier.h"
#include "sched/dump.h"

static void dump_lists_each_thread_and_its_running_process(void **state)
{
    (void)state;
    struct stuck_worker *s = stuck_worker_new(AN_HOUR_MS);
    struct buf text;
    buf_init(&text);
    stuck_worker_block(s);
    /* The dump interrupts every worker that is in a turn, so the watcher's first turn must have ended. */
    wait_until(atomic_load(&sched_worker(&s->world.sched, 2)->turn) == 0);
    sched_dump(&s->world.sched, &text);
    assert_int_equal(buf_append_u8(&text, 0), 0);
    assert_non_null(strstr((char *)text.data, "system 0  "));
    assert_non_null(strstr((char *)text.data, "worker 1  awake"));
    assert_non_null(strstr((char *)text.data, " ms in process <"));
    assert_non_null(strstr((char *)text.data, "dozor worker 1, state "));
    buf_fini(&text);
    stuck_worker_kill(s, s->stuck);
    assert_true(world_reaches(&s->fresh, 1));
    assert_true(world_reaches(&s->exits, 1));
    stuck_worker_delete(s);
}

static bool dump_says(struct stuck_worker *s, const char *part)
{
    struct buf text;
    buf_init(&text);
    sched_dump(&s->world.sched, &text);
    assert_int_equal(buf_append_u8(&text, 0), 0);
    bool is_found = strstr((char *)text.data, part);
    buf_fini(&text);
    return is_found;
}

static void dump_does_not_interrupt_a_blocked_thread(void **state)
{
    (void)state;
    struct stuck_worker *s = stuck_worker_new(AN_HOUR_MS);
    stuck_worker_block(s);
    wait_until(atomic_load(&sched_worker(&s->world.sched, 2)->turn) == 0);
    char asleep[64];
    snprintf(asleep, sizeof asleep, "thread %d  dozor worker 1, state S",
             worker_carrier(sched_worker(&s->world.sched, 1))->thread_id);
    wait_until(dump_says(s, asleep));

    atomic_store(&s->reports, 0);
    assert_true(dump_says(s, " ms in process <"));
    assert_int_equal(atomic_load(&s->reports), 0);

    stuck_worker_kill(s, s->stuck);
    assert_true(world_reaches(&s->fresh, 1));
    assert_true(world_reaches(&s->exits, 1));
    stuck_worker_delete(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(dump_lists_each_thread_and_its_running_process),
        cmocka_unit_test(dump_does_not_interrupt_a_blocked_thread),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
