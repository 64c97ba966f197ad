/* test_orphan.c - processes whose supervisor is gone. Their terminate runs, with a time limit. */
#include "stepped_runtime.h"
#include "proc/process.h"
#include "proc/spawn.h"
#include "term/build.h"

static void sleep_in_terminate(struct thread *t, struct actor *a)
{
    stepped_terminate(t, a);
    actor_sleep(t, a, TIME_FOREVER);
}

static void orphan_stuck_in_terminate_is_eventually_killed(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct actor_role stubborn = stepped_role;
    stubborn.terminate = sleep_in_terminate;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 1, 'b'),
                 *c = stepped_actor(&runtime, 1, 'c');
    a->role = b->role = &stubborn;
    proc_send_signal(&runtime.threads[2], MSG_PARENT_EXIT, PID_NONE, a->proc.pid, 0,
                     runtime.rt.reasons[REASON_KILLED]);
    proc_send_signal(&runtime.threads[2], MSG_PARENT_EXIT, PID_NONE, c->proc.pid, 0,
                     runtime.rt.reasons[REASON_KILLED]);
    stepped_turn(&runtime);
    stepped_pass_ms(&runtime, 1000);
    proc_send_signal(&runtime.threads[2], MSG_PARENT_EXIT, PID_NONE, b->proc.pid, 0,
                     runtime.rt.reasons[REASON_KILLED]);
    stepped_turn(&runtime);
    stepped_pass_ms(&runtime, 3999);
    stepped_expect(&runtime, "a terminate killed;c terminate killed;c gone;b terminate killed;");
    stepped_pass_ms(&runtime, 1);
    stepped_expect(&runtime, "a gone;");
    stepped_pass_ms(&runtime, 1000);
    stepped_expect(&runtime, "b gone;");
    stepped_fini(&runtime);
}

static void orphan_gets_its_configured_shutdown_timeout(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct actor_role stubborn = stepped_role;
    static const uint64_t allowed_ms[] = {9000, 100, TIME_FOREVER};
    struct actor *actors[3];
    stubborn.terminate = sleep_in_terminate;
    stepped_init(&runtime);
    for (int i = 0; i < 3; i++) {
        actors[i] = stepped_actor(&runtime, 1, (char)('a' + i));
        actors[i]->role = &stubborn;
        proc_send_signal(&runtime.threads[2], MSG_PARENT_EXIT, PID_NONE, actors[i]->proc.pid, allowed_ms[i],
                         runtime.rt.reasons[REASON_KILLED]);
    }
    stepped_turn(&runtime);
    stepped_pass_ms(&runtime, 99);
    stepped_expect(&runtime, "a terminate killed;b terminate killed;c terminate killed;");
    stepped_pass_ms(&runtime, 1);
    stepped_expect(&runtime, "b gone;");
    stepped_pass_ms(&runtime, 8899);
    stepped_expect(&runtime, "");
    stepped_pass_ms(&runtime, 1);
    stepped_expect(&runtime, "a gone;");
    stepped_pass_ms(&runtime, 100000);
    stepped_expect(&runtime, "");
    stepped_signal(&runtime, MSG_KILL, PID_NONE, actors[2]->proc.pid, 0);
    stepped_expect(&runtime, "c gone;");
    stepped_fini(&runtime);
}

/* Builds the message that a remote supervisor sends to adopt a process that its start function has returned. */
static struct msg *adoption(struct stepped_runtime *runtime, const struct actor *a, uint64_t shutdown_ms)
{
    struct buf buf;
    struct build b;
    buf_init(&buf);
    build_init(&b, &buf);
    build_uint(&b, shutdown_ms);
    assert_int_equal(build_done(&b), 0);
    struct msg *m = msg_new_copy(MSG_MONITOR, buf.data, buf.len);
    buf_fini(&buf);
    m->attempt = 1;
    m->from = stepped_remote_pid(runtime);
    m->to = a->proc.pid;
    m->ref = 7 + shutdown_ms;
    return m;
}

/* One child was spawned for its supervisor. The others were created by a start function and then adopted. */
static void shutdown_timeout_applies_when_the_supervisor_node_is_lost(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct actor_role stubborn = stepped_role;
    struct spawn s = {.what = SPAWN_BEHAVIOR, .shutdown_ms = 9000};
    struct pid owner;
    stubborn.terminate = sleep_in_terminate;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 1, 'b'),
                 *c = stepped_actor(&runtime, 1, 'c');
    a->role = b->role = c->role = &stubborn;
    s.parent = stepped_remote_pid(&runtime);
    stepped_enter(a);
    assert_int_equal(spawn_apply(&runtime.threads[1], &a->proc, &s, PID_NONE, &owner), 0);
    stepped_leave(&runtime, 1, a);
    stepped_post(&runtime, &runtime.threads[0], 1, adoption(&runtime, b, 100));
    stepped_post(&runtime, &runtime.threads[0], 1, adoption(&runtime, c, 7000));
    stepped_turn(&runtime);
    struct msg *m = msg_new(MSG_NODE_LOST, 0);
    m->ref = runtime.remote;
    runtime.wire_error = ERR_NOCONNECTION;
    stepped_post(&runtime, &runtime.threads[0], 1, m);
    stepped_turn(&runtime);
    stepped_pass_ms(&runtime, 99);
    stepped_expect(&runtime, "a terminate noconnection;b terminate noconnection;c terminate noconnection;");
    stepped_pass_ms(&runtime, 1);
    stepped_expect(&runtime, "b gone;");
    stepped_pass_ms(&runtime, 6899);
    stepped_expect(&runtime, "");
    stepped_pass_ms(&runtime, 1);
    stepped_expect(&runtime, "c gone;");
    stepped_pass_ms(&runtime, 2000);
    stepped_expect(&runtime, "a gone;");
    stepped_fini(&runtime);
}

static void orphan(struct stepped_runtime *runtime, const struct actor *a)
{
    proc_send_signal(&runtime->threads[2], MSG_PARENT_EXIT, PID_NONE, a->proc.pid, 0,
                     runtime->rt.reasons[REASON_NOCONNECTION]);
    stepped_turn(runtime);
}

static void orphan_that_exits_in_time_is_not_killed(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    orphan(&runtime, a);
    stepped_expect(&runtime, "a terminate noconnection;a gone;");
    stepped_pass_ms(&runtime, 2 * ORPHAN_LIMIT_MS);
    stepped_expect(&runtime, "");
    stepped_fini(&runtime);
}

static void orphaning_twice_keeps_the_first_deadline_and_reason(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct actor_role stubborn = stepped_role;
    stubborn.terminate = sleep_in_terminate;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    a->role = &stubborn;
    orphan(&runtime, a);
    stepped_pass_ms(&runtime, ORPHAN_LIMIT_MS - 1);
    process_end_orphan(&runtime.threads[1], &a->proc, runtime.rt.reasons[REASON_KILLED], 0);
    stepped_pass_ms(&runtime, 1);
    stepped_expect(&runtime, "a terminate noconnection;a gone;");
    stepped_fini(&runtime);
}

static void deadline_of_an_already_killed_orphan_is_harmless(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct actor_role stubborn = stepped_role;
    stubborn.terminate = sleep_in_terminate;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 1, 'b');
    a->role = b->role = &stubborn;
    orphan(&runtime, a);
    orphan(&runtime, b);
    stepped_signal(&runtime, MSG_KILL, PID_NONE, a->proc.pid, 0);
    stepped_expect(&runtime, "a terminate noconnection;b terminate noconnection;a gone;");
    stepped_pass_ms(&runtime, ORPHAN_LIMIT_MS);
    stepped_expect(&runtime, "b gone;");
    stepped_fini(&runtime);
}

static void orphan_that_has_not_started_exits_immediately(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    a->proc.flags &= (uint16_t)~PROC_STARTED;
    orphan(&runtime, a);
    assert_int_equal(atomic_load(&runtime.rt.table.count), 0);
    stepped_fini(&runtime);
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
