/* test_lease.c - guarded processes run only while the host's lease is valid. */
#include "proc/lease.h"

#include "rig.h"

static uint32_t three_threads(const void *sched)
{
    (void)sched;
    return RIG_THREADS;
}

/* A guarded actor on thread 1 that has a message, and was paused when its turn began. */
static struct actor *paused_actor(struct rig *rig)
{
    struct actor *a = rig_actor(rig, 1, 'a');
    rig->rt.ports.thread_count = three_threads;
    a->proc.role |= ROLE_GUARDED;
    lease_set(&rig->threads[2], 0);
    assert_int_equal(actor_send(&rig->threads[1], MSG_CAST, PID_NONE, a->proc.pid, 0, 1), 0);
    rig_enter(a);
    assert_false(lease_allows(&rig->rt, &a->proc));
    lease_pause(&rig->threads[1], &a->proc);
    rig_turn(rig);
    rig_expect(rig, "");
    return a;
}

static void lease_is_valid_until_its_deadline_and_affects_only_guarded_processes(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 1, 'b');
    a->proc.role |= ROLE_GUARDED;
    assert_true(lease_allows(&rig.rt, &a->proc));
    lease_set(&rig.threads[1], rig.now_ns + 10 * RIG_MS);
    rig_pass_ms(&rig, 9);
    assert_true(lease_allows(&rig.rt, &a->proc));
    rig_pass_ms(&rig, 1);
    assert_false(lease_allows(&rig.rt, &a->proc));
    assert_true(lease_allows(&rig.rt, &b->proc));
    rig_fini(&rig);
}

static void a_renewal_resumes_paused_processes_unless_it_comes_too_late(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    paused_actor(&rig);
    lease_set(&rig.threads[2], rig.now_ns);
    rig_turn(&rig);
    rig_expect(&rig, "");
    lease_set(&rig.threads[2], rig.now_ns + RIG_MS);
    rig_turn(&rig);
    rig_expect(&rig, "a cast 1;");
    rig_fini(&rig);
}

static void a_paused_process_stops_without_handling_its_messages(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = paused_actor(&rig);
    proc_send_stop(&rig.threads[2], PID_NONE, a->proc.pid, rig.rt.reasons[REASON_SHUTDOWN], TIME_FOREVER);
    rig_turn(&rig);
    rig_expect(&rig, "a terminate shutdown;a gone;");
    rig_fini(&rig);
}

static void a_new_lease_does_not_resume_the_processes_of_a_lost_one(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = paused_actor(&rig), *b = rig_actor(&rig, 1, 'b');
    lease_fence(&rig.threads[2]);
    b->proc.role |= ROLE_GUARDED;
    b->proc.lease_generation = lease_generation(&rig.rt);
    lease_set(&rig.threads[2], rig.now_ns + RIG_MS);
    assert_false(lease_allows(&rig.rt, &a->proc));
    assert_true(lease_allows(&rig.rt, &b->proc));
    rig_turn(&rig);
    rig_fini(&rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lease_is_valid_until_its_deadline_and_affects_only_guarded_processes),
        cmocka_unit_test(a_renewal_resumes_paused_processes_unless_it_comes_too_late),
        cmocka_unit_test(a_paused_process_stops_without_handling_its_messages),
        cmocka_unit_test(a_new_lease_does_not_resume_the_processes_of_a_lost_one),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
