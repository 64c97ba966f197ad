#include "proc/loss.h"
#include "proc/process.h"

#include "rig.h"

/* Leaves its calls, and terminate, unfinished: they wait. */
static void slow_terminate(struct thread *t, struct actor *a)
{
    rig_terminate(t, a);
    actor_sleep(t, a, 100 * RIG_MS);
}

static const struct actor_role slow_role = {
    .message = rig_message, .resume = rig_resume, .terminate = slow_terminate, .gone = rig_gone};

/* --- turns --- */

static void messages_are_handled_in_the_order_of_their_arrival(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    for (int i = 1; i <= 3; i++)
        actor_send(&rig.threads[2], i == 2 ? MSG_SEND : MSG_CAST, PID_NONE, a->proc.pid, 0, i);
    rig_turn(&rig);
    rig_expect(&rig, "a cast 1;a send 2;a cast 3;");
    assert_int_equal(a->proc.handled, 3);
    assert_int_equal(table_messages(a->proc.slot), 0);
    assert_int_equal(table_bytes(a->proc.slot), 0);
    rig_fini(&rig);
}

static void process_moves_from_ready_to_running_to_idle(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = actor_new(&rig.threads[1], &rig_role, 'a', &rig);
    assert_int_equal(a->proc.state, PROC_READY);
    assert_false(a->proc.flags & PROC_STARTED);
    rig_turn(&rig);
    assert_int_equal(a->proc.state, PROC_IDLE);
    assert_true(a->proc.flags & PROC_STARTED);
    process_ready(&rig.threads[1], &a->proc);
    process_ready(&rig.threads[1], &a->proc); /* once in the queue is enough */
    assert_int_equal(a->proc.state, PROC_READY);
    rig_turn(&rig);
    assert_int_equal(a->proc.state, PROC_IDLE);
    rig_fini(&rig);
}

static void long_mailbox_does_not_starve_other_processes(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 1, 'b');
    for (int i = 0; i < 65; i++)
        actor_send(&rig.threads[1], MSG_CAST, PID_NONE, a->proc.pid, 0, 1);
    actor_send(&rig.threads[1], MSG_CAST, PID_NONE, b->proc.pid, 0, 2);
    rig_turn(&rig);
    static const char end[] = "a cast 1;b cast 2;a cast 1;";
    assert_string_equal(rig.journal + rig.len - strlen(end), end);
    rig_fini(&rig);
}

/* --- ending --- */

static void stop_is_queued_in_order_with_messages(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    actor_send(&rig.threads[2], MSG_CAST, PID_NONE, a->proc.pid, 0, 1);
    proc_send_signal(&rig.threads[2], MSG_STOP, PID_NONE, a->proc.pid, 0, rig.rt.reasons[REASON_SHUTDOWN]);
    actor_send(&rig.threads[2], MSG_CAST, PID_NONE, a->proc.pid, 0, 2);
    rig_turn(&rig);
    rig_expect(&rig, "a cast 1;a stop shutdown;a terminate shutdown;a gone;");
    rig_fini(&rig);
}

/* Asks like a process that calls: the answer ends its wait. */
static void ask(struct rig *rig, struct actor *a, uint32_t thread, enum msg_kind kind, struct pid to)
{
    rig_enter(a);
    a->wait = (struct wait){.kind = WAIT_REPLY, .ref = rt_next_ref(&rig->rt), .target = to};
    process_wait(&rig->threads[thread], &a->proc, &a->wait, TIME_FOREVER);
    proc_send_signal(&rig->threads[thread], kind, a->proc.pid, to, a->wait.ref,
                     rig->rt.reasons[REASON_SHUTDOWN]);
    rig_leave(rig, thread, a);
}

static void stop_requester_is_notified_after_the_exit(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor_as(&rig, 2, 'b', &slow_role),
                 *c = rig_actor(&rig, 1, 'c');
    struct pid pid = b->proc.pid;
    ask(&rig, a, 1, MSG_STOP, pid);
    ask(&rig, c, 1, MSG_STOP, pid); /* while terminate runs */
    rig_expect(&rig, "b stop shutdown;b terminate shutdown;");
    rig_pass_ms(&rig, 100);
    rig_expect(&rig, "b timeout;b gone;a reply nil;c reply nil;");
    ask(&rig, a, 1, MSG_STOP, pid); /* gone already: that is what was wanted */
    rig_expect(&rig, "a reply nil;");
    rig_fini(&rig);
}

static void stop_within(struct rig *rig, struct actor *a, struct pid from, uint64_t timeout_ms)
{
    proc_send_stop(&rig->threads[1], from, a->proc.pid, rig->rt.reasons[REASON_SHUTDOWN], timeout_ms);
    rig_turn(rig);
}

static void waiting_handler_is_interrupted_after_half_the_stop_timeout(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b');
    rig_call(&rig, a, 1, b->proc.pid, -1, 0);
    actor_send(&rig.threads[1], MSG_CAST, PID_NONE, a->proc.pid, 0, 1);
    stop_within(&rig, a, PID_NONE, 1000);
    rig_pass_ms(&rig, 499);
    rig_expect(&rig, "b call -1;");
    rig_pass_ms(&rig, 2);
    rig_expect(&rig, "a terminate shutdown;a gone;"); /* never resumed */
    assert_int_equal(b->proc.calls.count, 0);
    rig_fini(&rig);
}

static void waiting_handler_finishes_before_the_stop_is_handled(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b');
    rig_call(&rig, a, 1, b->proc.pid, -1, 50);
    actor_send(&rig.threads[1], MSG_CAST, PID_NONE, a->proc.pid, 0, 1);
    stop_within(&rig, a, PID_NONE, TIME_FOREVER);
    actor_send(&rig.threads[1], MSG_CAST, PID_NONE, a->proc.pid, 0, 2); /* behind the stop */
    rig_expect(&rig, "b call -1;");
    rig_pass_ms(&rig, 51);
    rig_expect(&rig, "a timeout;a cast 1;a stop shutdown;a terminate shutdown;a gone;");
    rig_fini(&rig);
}

static void handler_waiting_on_its_stopper_is_interrupted_early(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b');
    rig_call(&rig, a, 1, b->proc.pid, -1, 0);
    stop_within(&rig, a, b->proc.pid, TIME_FOREVER);
    rig_expect(&rig, "b call -1;");
    rig_pass_ms(&rig, 101);
    rig_expect(&rig, "a terminate shutdown;a gone;");
    rig_fini(&rig);
}

static void a_kill_skips_terminate(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    for (int i = 0; i < 3; i++)
        actor_send(&rig.threads[1], MSG_CAST, PID_NONE, a->proc.pid, 0, i);
    rig_signal(&rig, MSG_KILL, PID_NONE, a->proc.pid, 0);
    rig_expect(&rig, "a gone;");
    rig_fini(&rig);
}

static void a_kill_ends_a_terminate_that_waits(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor_as(&rig, 1, 'a', &slow_role), *b = rig_actor(&rig, 2, 'b');
    uint64_t ref;
    rig_enter(b);
    process_monitor(&rig.threads[2], &b->proc, a->proc.pid, &ref);
    rig_leave(&rig, 2, b);
    rig_signal(&rig, MSG_STOP, PID_NONE, a->proc.pid, 0);
    rig_expect(&rig, "a stop shutdown;a terminate shutdown;");
    rig_signal(&rig, MSG_STOP, PID_NONE, a->proc.pid, 0); /* a second one changes nothing */
    rig_expect(&rig, "");
    rig_signal(&rig, MSG_KILL, PID_NONE, a->proc.pid, 0);
    rig_expect(&rig, "a gone;b down killed;");
    rig_fini(&rig);
}

static void supervisor_exit_ends_a_child_that_traps_exits(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    a->proc.flags |= PROC_TRAPS;
    proc_send_signal(&rig.threads[2], MSG_PARENT_EXIT, PID_NONE, a->proc.pid, 0,
                     rig.rt.reasons[REASON_KILLED]);
    rig_turn(&rig);
    rig_expect(&rig, "a terminate killed;a gone;");
    rig_fini(&rig);
}

/* What a start function made is known to its supervisor by the answer alone. */
static void child_exits_if_its_supervisor_dies_before_the_start_reply(void **state)
{
    (void)state;
    struct rig rig;
    struct buf value;
    struct build b;
    rig_init(&rig);
    struct actor *sup = rig_actor(&rig, 2, 's'), *child = rig_actor(&rig, 1, 'c'),
                 *other = rig_actor(&rig, 1, 'o');
    struct pid gone = sup->proc.pid;
    rig_signal(&rig, MSG_KILL, PID_NONE, gone, 0);
    buf_init(&value);
    build_init(&b, &value);
    build_pid_of(&b, &rig.rt.nodes, child->proc.pid);
    assert_int_equal(proc_send_child_reply(&rig.threads[1], other->proc.pid, gone, 7, value.data, value.len),
                     0);
    proc_send_pid_reply(&rig.threads[1], child->proc.pid, gone, 8,
                        other->proc.pid); /* an answer like any other */
    rig_turn(&rig);
    rig_expect(&rig, "s gone;c terminate killed;c gone;");
    buf_fini(&value);
    rig_fini(&rig);
}

static void all_pending_callers_are_notified_of_the_exit(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b'), *c = rig_actor(&rig, 1, 'c');
    rig_call(&rig, a, 1, b->proc.pid, -1, 0); /* taken, not answered */
    rig_enter(b);
    actor_sleep(&rig.threads[2], b, TIME_FOREVER);
    rig_leave(&rig, 2, b);
    rig_call(&rig, c, 1, b->proc.pid, -2, 0); /* waits in the mailbox */
    rig_signal(&rig, MSG_KILL, PID_NONE, b->proc.pid, 0);
    rig_expect(&rig, "b call -1;b gone;a failed call_failed;c failed call_failed;");
    rig_fini(&rig);
}

static void caller_exit_removes_its_pending_call(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b');
    rig_call(&rig, a, 1, b->proc.pid, -1, 0);
    assert_int_equal(b->proc.calls.count, 1);
    rig_signal(&rig, MSG_KILL, PID_NONE, a->proc.pid, 0);
    assert_int_equal(b->proc.calls.count, 0);
    rig_fini(&rig);
}

static void calls_stay_pending_until_individually_cancelled(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a');
    struct pid from = {0, 900, 1};
    for (uint64_t ref = 1; ref <= 4; ref++)
        calls_add(&a->proc.calls, actor_msg(MSG_CALL, from, a->proc.pid, ref, 0));
    assert_null(calls_remove(&a->proc.calls, from, 5));
    assert_null(calls_remove(&a->proc.calls, (struct pid){0, 901, 1}, 1));
    static const uint64_t order[] = {2, 4, 1, 3};
    for (int i = 0; i < 4; i++) {
        struct msg *m = calls_remove(&a->proc.calls, from, order[i]);
        assert_non_null(m);
        assert_int_equal(m->ref, order[i]);
        msg_free(m);
        assert_null(calls_remove(&a->proc.calls, from, order[i]));
    }
    assert_int_equal(a->proc.calls.count, 0);
    rig_fini(&rig);
}

/* --- plain processes --- */

static struct actor *plain(struct rig *rig, char name, unsigned flags)
{
    struct actor *a = rig_actor(rig, 1, name);
    a->proc.flags |= PROC_PLAIN | flags;
    return a;
}

static void plain_process_is_stopped_in_order_or_while_waiting(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = plain(&rig, 'a', 0), *b = plain(&rig, 'b', PROC_TRAPS), *c = rig_actor(&rig, 2, 'c');
    actor_send(&rig.threads[1], MSG_SEND, PID_NONE, a->proc.pid, 0, 1);
    rig_enter(a); /* its turn has not come */
    proc_send_signal(&rig.threads[1], MSG_STOP, PID_NONE, a->proc.pid, 0, rig.rt.reasons[REASON_SHUTDOWN]);
    rig_leave(&rig, 1, a);
    rig_expect(&rig, "a send 1;a stop shutdown;a gone;");
    ask(&rig, c, 2, MSG_STOP, b->proc.pid); /* traps, but it is not its supervisor who asks */
    rig_expect(&rig, "b stop shutdown;b gone;c reply nil;");
    struct actor *d = plain(&rig, 'd', 0);
    rig_call(&rig, d, 1, c->proc.pid, -1, 0);
    actor_send(&rig.threads[1], MSG_SEND, PID_NONE, d->proc.pid, 0, 1);
    stop_within(&rig, d, PID_NONE, TIME_FOREVER);
    rig_expect(&rig, "c call -1;d gone;");
    rig_fini(&rig);
}

static void a_plain_process_that_traps_gets_its_supervisors_stop_as_a_message(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = plain(&rig, 'a', PROC_TRAPS), *s = rig_actor(&rig, 2, 's');
    a->proc.parent = s->proc.pid;
    ask(&rig, s, 2, MSG_STOP, a->proc.pid);
    rig_expect(&rig, "a exit shutdown;");
    rig_enter(a);
    process_begin_exit(&rig.threads[1], &a->proc, rig.rt.reasons[REASON_NORMAL], 0);
    rig_leave(&rig, 1, a);
    rig_expect(&rig, "a gone;s reply nil;s child_exit normal;");
    rig_fini(&rig);
}

static void adopting_supervisor_is_notified_of_the_exit_once(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = plain(&rig, 'a', PROC_TRAPS), *s = rig_actor(&rig, 2, 's'),
                 *o = rig_actor(&rig, 2, 'o');
    rig_enter(s);
    assert_int_equal(process_become_parent(&rig.threads[2], &s->proc, a->proc.pid, DEPENDENT_NONE, 3, 5000),
                     0);
    rig_leave(&rig, 2, s);
    rig_enter(o);
    assert_int_equal(process_become_parent(&rig.threads[2], &o->proc, a->proc.pid, DEPENDENT_NONE, 1, 5000),
                     0);
    rig_leave(&rig, 2, o);
    rig_expect(&rig, "");
    assert_true(pid_eq(a->proc.parent, s->proc.pid)); /* the first one stays its parent */
    assert_int_equal(a->proc.attempt, 3);
    ask(&rig, s, 2, MSG_STOP, a->proc.pid);
    rig_expect(&rig, "a exit shutdown;");
    rig_enter(a);
    process_begin_exit(&rig.threads[1], &a->proc, rig.rt.reasons[REASON_NORMAL], 0);
    rig_leave(&rig, 1, a);
    rig_expect(&rig, "a gone;o down normal;s reply nil;s down normal;");
    rig_fini(&rig);
}

static void process_without_request_support_rejects_requests_even_when_busy(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 1, 'b');
    struct proc_kind kind = *a->proc.kind;
    kind.no_requests = true;
    a->proc.kind = &kind;
    rig_enter(a); /* in the middle of a turn that takes its time */
    ask(&rig, b, 1, MSG_REQUEST, a->proc.pid);
    rig_expect(&rig, "b failed unhandled_call;");
    rig_leave(&rig, 1, a);
    rig_fini(&rig);
}

/* --- info and the lost node --- */

static void info_shows_the_process_status(void **state)
{
    (void)state;
    struct rig rig;
    const char *s;
    size_t len;
    int64_t n;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b');
    names_register(&rig.rt.names, &rig.rt.table, "db", 2, b->proc.pid, NULL);
    ask(&rig, a, 1, MSG_GET_INFO, b->proc.pid);
    rig_enter(a);
    struct buf buf;
    buf_init(&buf);
    assert_int_equal(process_info(&rig.threads[2], &b->proc, &buf), 0);
    assert_int_equal(term_check(buf.data, buf.len, 0), 0);
    assert_true(read_find_string(buf.data, buf.len, "status", &s, &len));
    assert_memory_equal(s, "idle", len);
    assert_true(read_find_string(buf.data, buf.len, "name", &s, &len));
    assert_memory_equal(s, "db", len);
    assert_true(read_find_string(buf.data, buf.len, "behavior", &s, &len));
    assert_memory_equal(s, "actor", len);
    assert_true(read_find_int(buf.data, buf.len, "started_at", &n));
    assert_int_equal(n, 1000);
    buf_fini(&buf);
    rig_leave(&rig, 1, a);
    rig_fini(&rig);
}

static void a_call_to_a_lost_node_ends_with_noconnection(void **state)
{
    (void)state;
    struct rig rig;
    rig_init(&rig);
    struct actor *a = rig_actor(&rig, 1, 'a'), *b = rig_actor(&rig, 2, 'b'), *c = rig_actor(&rig, 1, 'c');
    rig_call(&rig, a, 1, rig_remote_pid(&rig), 1, 0);
    rig_call(&rig, c, 1, b->proc.pid, -1, 0);
    rig.len = 0;
    loss_of_calls(&rig.threads[1], rig.remote);
    rig_turn(&rig);
    rig_expect(&rig, "a failed noconnection;");
    assert_int_equal(c->proc.state, PROC_WAITING);
    assert_true(list_empty(&rig.threads[1].remote_waits));
    rig_fini(&rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(messages_are_handled_in_the_order_of_their_arrival),
        cmocka_unit_test(process_moves_from_ready_to_running_to_idle),
        cmocka_unit_test(long_mailbox_does_not_starve_other_processes),
        cmocka_unit_test(stop_is_queued_in_order_with_messages),
        cmocka_unit_test(stop_requester_is_notified_after_the_exit),
        cmocka_unit_test(waiting_handler_is_interrupted_after_half_the_stop_timeout),
        cmocka_unit_test(waiting_handler_finishes_before_the_stop_is_handled),
        cmocka_unit_test(handler_waiting_on_its_stopper_is_interrupted_early),
        cmocka_unit_test(a_kill_skips_terminate),
        cmocka_unit_test(a_kill_ends_a_terminate_that_waits),
        cmocka_unit_test(supervisor_exit_ends_a_child_that_traps_exits),
        cmocka_unit_test(child_exits_if_its_supervisor_dies_before_the_start_reply),
        cmocka_unit_test(all_pending_callers_are_notified_of_the_exit),
        cmocka_unit_test(caller_exit_removes_its_pending_call),
        cmocka_unit_test(calls_stay_pending_until_individually_cancelled),
        cmocka_unit_test(plain_process_is_stopped_in_order_or_while_waiting),
        cmocka_unit_test(a_plain_process_that_traps_gets_its_supervisors_stop_as_a_message),
        cmocka_unit_test(process_without_request_support_rejects_requests_even_when_busy),
        cmocka_unit_test(adopting_supervisor_is_notified_of_the_exit_once),
        cmocka_unit_test(info_shows_the_process_status),
        cmocka_unit_test(a_call_to_a_lost_node_ends_with_noconnection),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
