/* test_lease.c - guarded processes run only while the host's lease is valid. */
#include "proc/lease.h"

#include "stepped_runtime.h"

static uint32_t three_threads(const void *sched)
{
    (void)sched;
    return STEPPED_THREADS;
}

/* A guarded actor on thread 1 that has a message, and was paused when its turn began. */
static struct actor *paused_actor(struct stepped_runtime *runtime)
{
    struct actor *a = stepped_actor(runtime, 1, 'a');
    runtime->rt.ports.thread_count = three_threads;
    a->proc.role |= ROLE_GUARDED;
    lease_set(&runtime->threads[2], 0);
    assert_int_equal(actor_send(&runtime->threads[1], MSG_CAST, PID_NONE, a->proc.pid, 0, 1), 0);
    stepped_enter(a);
    assert_false(lease_allows(&runtime->rt, &a->proc));
    lease_pause(&runtime->threads[1], &a->proc);
    stepped_turn(runtime);
    stepped_expect(runtime, "");
    return a;
}

static void lease_is_valid_until_its_deadline_and_affects_only_guarded_processes(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 1, 'b');
    a->proc.role |= ROLE_GUARDED;
    assert_true(lease_allows(&runtime.rt, &a->proc));
    lease_set(&runtime.threads[1], runtime.now_ns + 10 * STEPPED_MS);
    stepped_pass_ms(&runtime, 9);
    assert_true(lease_allows(&runtime.rt, &a->proc));
    stepped_pass_ms(&runtime, 1);
    assert_false(lease_allows(&runtime.rt, &a->proc));
    assert_true(lease_allows(&runtime.rt, &b->proc));
    stepped_fini(&runtime);
}

static void a_renewal_resumes_paused_processes_unless_it_comes_too_late(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    paused_actor(&runtime);
    lease_set(&runtime.threads[2], runtime.now_ns);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "");
    lease_set(&runtime.threads[2], runtime.now_ns + STEPPED_MS);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "a cast 1;");
    stepped_fini(&runtime);
}

static void a_paused_process_stops_without_handling_its_messages(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = paused_actor(&runtime);
    proc_send_stop(&runtime.threads[2], PID_NONE, a->proc.pid, runtime.rt.reasons[REASON_SHUTDOWN],
                   TIME_FOREVER);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "a terminate shutdown;a gone;");
    stepped_fini(&runtime);
}

static void a_new_lease_does_not_resume_the_processes_of_a_lost_one(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = paused_actor(&runtime), *b = stepped_actor(&runtime, 1, 'b');
    lease_fence(&runtime.threads[2]);
    b->proc.role |= ROLE_GUARDED;
    b->proc.lease_generation = lease_generation(&runtime.rt);
    lease_set(&runtime.threads[2], runtime.now_ns + STEPPED_MS);
    assert_false(lease_allows(&runtime.rt, &a->proc));
    assert_true(lease_allows(&runtime.rt, &b->proc));
    stepped_turn(&runtime);
    stepped_fini(&runtime);
}

static void only_the_current_lease_can_be_extended(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct thread *t = &runtime.threads[2];
    uint8_t lost = lease_generation(&runtime.rt);
    lease_fence(t);
    lease_extend(t, lost + 1, runtime.now_ns + STEPPED_MS);
    assert_false(lease_is_valid(&runtime.rt));
    lease_set(t, runtime.now_ns);
    lease_extend(t, lost, runtime.now_ns + STEPPED_MS);
    assert_false(lease_is_valid(&runtime.rt));
    lease_extend(t, lost + 1, runtime.now_ns + STEPPED_MS);
    lease_extend(t, lost + 1, runtime.now_ns);
    assert_true(lease_is_valid(&runtime.rt));
    stepped_fini(&runtime);
}

static void a_timeout_stands_still_without_a_lease(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    runtime.rt.ports.thread_count = three_threads;
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    a->proc.role |= ROLE_GUARDED;
    lease_set(&runtime.threads[2], runtime.now_ns + 3 * STEPPED_MS);
    stepped_call(&runtime, a, 1, b->proc.pid, -1, 10);
    stepped_expect(&runtime, "b call -1;");

    stepped_pass_ms(&runtime, 1000);
    assert_true(lease_is_awaited(&a->proc));
    assert_int_equal(timers_next(&runtime.threads[1]), TIME_FOREVER);

    /* The second lapse ends before the timer fires. */
    lease_set(&runtime.threads[2], runtime.now_ns + 2 * STEPPED_MS);
    stepped_turn(&runtime);
    stepped_pass_ms(&runtime, 5);
    lease_set(&runtime.threads[2], TIME_FOREVER);
    stepped_pass_ms(&runtime, 4);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "");

    stepped_pass_ms(&runtime, 1);
    stepped_expect(&runtime, "a timeout;");
    stepped_fini(&runtime);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lease_is_valid_until_its_deadline_and_affects_only_guarded_processes),
        cmocka_unit_test(a_renewal_resumes_paused_processes_unless_it_comes_too_late),
        cmocka_unit_test(a_paused_process_stops_without_handling_its_messages),
        cmocka_unit_test(a_new_lease_does_not_resume_the_processes_of_a_lost_one),
        cmocka_unit_test(only_the_current_lease_can_be_extended),
        cmocka_unit_test(a_timeout_stands_still_without_a_lease),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
