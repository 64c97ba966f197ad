/* test_orphan.c - processes whose supervisor is gone: terminate runs, and nobody waits for it for ever. */
#include "rig.h"
#include "proc/process.h"
#include "proc/spawn.h"
#include "term/build.h"

static void sleep_in_terminate(struct thread *t, struct actor *a)
{
    rig_terminate(t, a);
    actor_sleep(t, a, TIME_FOREVER);
}

static void orphan_stuck_in_terminate_is_eventually_killed(void **state)
{
    (void)state;
    struct rig rig;
    struct actor_role stubborn = rig_role;
    stubborn.terminate = sleep_in_terminate;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 1, 'b'), *c = rig_actor(&rig, 1, 'c');
    a->role = b->role = &stubborn;
    proc_send_signal(&rig.threads[2], MSG_PARENT_EXIT, PID_NONE, a->proc.pid, 0,
                     rig.rt.reasons[REASON_KILLED]);
    proc_send_signal(&rig.threads[2], MSG_PARENT_EXIT, PID_NONE, c->proc.pid, 0,
                     rig.rt.reasons[REASON_KILLED]);
    rig_turn(&rig);
    rig_pass_ms(&rig, 1000);
    proc_send_signal(&rig.threads[2], MSG_PARENT_EXIT, PID_NONE, b->proc.pid, 0,
                     rig.rt.reasons[REASON_KILLED]);
    rig_turn(&rig);
    rig_pass_ms(&rig, 3999);
    rig_expect(&rig, "a terminate killed;c terminate killed;c gone;b terminate killed;");
    rig_pass_ms(&rig, 1);
    rig_expect(&rig, "a gone;");
    rig_pass_ms(&rig, 1000);
    rig_expect(&rig, "b gone;");
    rig_fini(&rig);
}

static void orphan_gets_its_configured_shutdown_timeout(void **state)
{
    (void)state;
    struct rig rig;
    struct actor_role stubborn = rig_role;
    static const uint64_t allowed_ms[] = {9000, 100, TIME_FOREVER};
    struct actor *actors[3];
    stubborn.terminate = sleep_in_terminate;
    rig_init(&rig);
    for (int i = 0; i < 3; i++) {
        actors[i] = rig_actor(&rig, 1, (char)('a' + i));
        actors[i]->role = &stubborn;
        proc_send_signal(&rig.threads[2], MSG_PARENT_EXIT, PID_NONE, actors[i]->proc.pid, allowed_ms[i],
                         rig.rt.reasons[REASON_KILLED]);
    }
    rig_turn(&rig);
    rig_pass_ms(&rig, 99);
    rig_expect(&rig, "a terminate killed;b terminate killed;c terminate killed;");
    rig_pass_ms(&rig, 1);
    rig_expect(&rig, "b gone;");
    rig_pass_ms(&rig, 8899);
    rig_expect(&rig, "");
    rig_pass_ms(&rig, 1);
    rig_expect(&rig, "a gone;");
    rig_pass_ms(&rig, 100000);
    rig_expect(&rig, "");
    rig_signal(&rig, MSG_KILL, PID_NONE, actors[2]->proc.pid, 0);
    rig_expect(&rig, "c gone;");
    rig_fini(&rig);
}

/* What the supervisor on the far node sends when its start function has returned the process. */
static struct msg *adoption(struct rig *rig, const struct actor *a, uint64_t shutdown_ms)
{
    struct buf buf;
    struct build b;
    buf_init(&buf);
    build_init(&b, &buf);
    build_uint(&b, shutdown_ms);
    assert_int_equal(build_done(&b), 0);
    struct msg *m = msg_new_copy(MSG_MONITOR, buf.data, buf.len);
    buf_fini(&buf);
    m->code = 1;
    m->from = rig_remote_pid(rig);
    m->to = a->proc.pid;
    m->ref = 7 + shutdown_ms;
    return m;
}

/* One was spawned for its supervisor, the others were made by a start function and adopted. */
static void shutdown_timeout_applies_when_the_supervisor_node_is_lost(void **state)
{
    (void)state;
    struct rig rig;
    struct actor_role stubborn = rig_role;
    struct spawn s = {.what = SPAWN_BEHAVIOR, .shutdown_ms = 9000};
    struct pid owner;
    stubborn.terminate = sleep_in_terminate;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 1, 'b'), *c = rig_actor(&rig, 1, 'c');
    a->role = b->role = c->role = &stubborn;
    s.parent = rig_remote_pid(&rig);
    rig_enter(a);
    assert_int_equal(spawn_apply(&rig.threads[1], &a->proc, &s, PID_NONE, &owner), 0);
    rig_leave(&rig, 1, a);
    rig_post(&rig, &rig.threads[0], 1, adoption(&rig, b, 100));
    rig_post(&rig, &rig.threads[0], 1, adoption(&rig, c, 7000));
    rig_turn(&rig);
    struct msg *m = msg_new(MSG_NODE_LOST, 0);
    m->ref = rig.remote;
    rig.wire_error = ERR_NOCONNECTION;
    rig_post(&rig, &rig.threads[0], 1, m);
    rig_turn(&rig);
    rig_pass_ms(&rig, 99);
    rig_expect(&rig, "a terminate noconnection;b terminate noconnection;c terminate noconnection;");
    rig_pass_ms(&rig, 1);
    rig_expect(&rig, "b gone;");
    rig_pass_ms(&rig, 6899);
    rig_expect(&rig, "");
    rig_pass_ms(&rig, 1);
    rig_expect(&rig, "c gone;");
    rig_pass_ms(&rig, 2000);
    rig_expect(&rig, "a gone;");
    rig_fini(&rig);
}

static void orphan(struct rig *rig, const struct actor *a)
{
    proc_send_signal(&rig->threads[2], MSG_PARENT_EXIT, PID_NONE, a->proc.pid, 0,
                     rig->rt.reasons[REASON_NOCONNECTION]);
    rig_turn(rig);
}

static void orphan_that_exits_in_time_is_not_killed(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    orphan(&rig, a);
    rig_expect(&rig, "a terminate noconnection;a gone;");
    rig_pass_ms(&rig, 2 * ORPHAN_LIMIT_MS);
    rig_expect(&rig, "");
    rig_fini(&rig);
}

static void orphaning_twice_keeps_the_first_deadline_and_reason(void **state)
{
    (void)state;
    struct rig rig;
    struct actor_role stubborn = rig_role;
    stubborn.terminate = sleep_in_terminate;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    a->role = &stubborn;
    orphan(&rig, a);
    rig_pass_ms(&rig, ORPHAN_LIMIT_MS - 1);
    process_end_orphan(&rig.threads[1], &a->proc, rig.rt.reasons[REASON_KILLED], 0);
    rig_pass_ms(&rig, 1);
    rig_expect(&rig, "a terminate noconnection;a gone;");
    rig_fini(&rig);
}

static void deadline_of_an_already_killed_orphan_is_harmless(void **state)
{
    (void)state;
    struct rig rig;
    struct actor_role stubborn = rig_role;
    stubborn.terminate = sleep_in_terminate;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 1, 'b');
    a->role = b->role = &stubborn;
    orphan(&rig, a);
    orphan(&rig, b);
    rig_signal(&rig, MSG_KILL, PID_NONE, a->proc.pid, 0);
    rig_expect(&rig, "a terminate noconnection;b terminate noconnection;a gone;");
    rig_pass_ms(&rig, ORPHAN_LIMIT_MS);
    rig_expect(&rig, "b gone;");
    rig_fini(&rig);
}

static void orphan_that_has_not_started_exits_immediately(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    a->proc.flags &= (uint16_t)~PROC_STARTED;
    orphan(&rig, a);
    assert_int_equal(atomic_load(&rig.rt.table.count), 0);
    rig_fini(&rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(orphan_stuck_in_terminate_is_eventually_killed),
        cmocka_unit_test(orphan_gets_its_configured_shutdown_timeout),
        cmocka_unit_test(shutdown_timeout_applies_when_the_supervisor_node_is_lost),
        cmocka_unit_test(orphan_that_exits_in_time_is_not_killed),
        cmocka_unit_test(orphaning_twice_keeps_the_first_deadline_and_reason),
        cmocka_unit_test(deadline_of_an_already_killed_orphan_is_harmless),
        cmocka_unit_test(orphan_that_has_not_started_exits_immediately),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
