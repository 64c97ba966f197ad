#include "proc/loss.h"
#include "proc/process.h"
#include "proc/work.h"

#include "stepped_runtime.h"

/* A `terminate` callback that sleeps for 100 ms. */
static void slow_terminate(struct thread *t, struct actor *a)
{
    stepped_terminate(t, a);
    actor_sleep(t, a, 100 * STEPPED_MS);
}

static const struct actor_role slow_role = {
    .message = stepped_message, .resume = stepped_resume, .terminate = slow_terminate, .gone = stepped_gone};

/* --- turns --- */

static void messages_are_handled_in_the_order_of_their_arrival(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    for (int i = 1; i <= 3; i++)
        actor_send(&runtime.threads[2], i == 2 ? MSG_SEND : MSG_CAST, PID_NONE, a->proc.pid, 0, i);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "a cast 1;a send 2;a cast 3;");
    assert_int_equal(a->proc.handled, 3);
    assert_int_equal(table_messages(a->proc.slot), 0);
    assert_int_equal(table_bytes(a->proc.slot), 0);
    stepped_fini(&runtime);
}

static void process_moves_from_ready_to_running_to_idle(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = actor_new(&runtime.threads[1], &stepped_role, 'a', &runtime);
    assert_int_equal(a->proc.state, PROC_READY);
    assert_false(a->proc.flags & PROC_STARTED);
    stepped_turn(&runtime);
    assert_int_equal(a->proc.state, PROC_IDLE);
    assert_true(a->proc.flags & PROC_STARTED);
    process_ready(&runtime.threads[1], &a->proc);
    process_ready(&runtime.threads[1], &a->proc); /* must not be queued twice */
    assert_int_equal(a->proc.state, PROC_READY);
    stepped_turn(&runtime);
    assert_int_equal(a->proc.state, PROC_IDLE);
    stepped_fini(&runtime);
}

static void long_mailbox_does_not_starve_other_processes(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 1, 'b');
    for (int i = 0; i < 65; i++)
        actor_send(&runtime.threads[1], MSG_CAST, PID_NONE, a->proc.pid, 0, 1);
    actor_send(&runtime.threads[1], MSG_CAST, PID_NONE, b->proc.pid, 0, 2);
    stepped_turn(&runtime);
    static const char end[] = "a cast 1;b cast 2;a cast 1;";
    assert_string_equal(runtime.journal + runtime.len - strlen(end), end);
    stepped_fini(&runtime);
}

/* --- ending --- */

static void stop_is_queued_in_order_with_messages(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    actor_send(&runtime.threads[2], MSG_CAST, PID_NONE, a->proc.pid, 0, 1);
    proc_send_signal(&runtime.threads[2], MSG_STOP, PID_NONE, a->proc.pid, 0,
                     runtime.rt.reasons[REASON_SHUTDOWN]);
    actor_send(&runtime.threads[2], MSG_CAST, PID_NONE, a->proc.pid, 0, 2);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "a cast 1;a stop shutdown;a terminate shutdown;a gone;");
    stepped_fini(&runtime);
}

/* Sends a request from `a`, which then waits for the reply like a caller. */
static void ask(struct stepped_runtime *runtime, struct actor *a, uint32_t thread, enum msg_kind kind,
                struct pid to)
{
    stepped_enter(a);
    a->wait = (struct wait){.kind = WAIT_REPLY, .ref = rt_next_ref(&runtime->rt), .target = to};
    process_wait(&runtime->threads[thread], &a->proc, &a->wait, TIME_FOREVER);
    proc_send_signal(&runtime->threads[thread], kind, a->proc.pid, to, a->wait.ref,
                     runtime->rt.reasons[REASON_SHUTDOWN]);
    stepped_leave(runtime, thread, a);
}

static void stop_requester_is_notified_after_the_exit(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor_as(&runtime, 2, 'b', &slow_role),
                 *c = stepped_actor(&runtime, 1, 'c');
    struct pid pid = b->proc.pid;
    ask(&runtime, a, 1, MSG_STOP, pid);
    ask(&runtime, c, 1, MSG_STOP, pid); /* while terminate runs */
    stepped_expect(&runtime, "b stop shutdown;b terminate shutdown;");
    stepped_pass_ms(&runtime, 100);
    stepped_expect(&runtime, "b timeout;b gone;a reply nil;c reply nil;");
    ask(&runtime, a, 1, MSG_STOP, pid); /* stopping an exited process succeeds */
    stepped_expect(&runtime, "a reply nil;");
    stepped_fini(&runtime);
}

static void stop_within(struct stepped_runtime *runtime, struct actor *a, struct pid from,
                        uint64_t timeout_ms)
{
    proc_send_stop(&runtime->threads[1], from, a->proc.pid, runtime->rt.reasons[REASON_SHUTDOWN], timeout_ms);
    stepped_turn(runtime);
}

static void waiting_handler_is_interrupted_after_half_the_stop_timeout(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    stepped_call(&runtime, a, 1, b->proc.pid, -1, 0);
    actor_send(&runtime.threads[1], MSG_CAST, PID_NONE, a->proc.pid, 0, 1);
    stop_within(&runtime, a, PID_NONE, 1000);
    stepped_pass_ms(&runtime, 499);
    stepped_expect(&runtime, "b call -1;");
    stepped_pass_ms(&runtime, 2);
    stepped_expect(&runtime, "a terminate shutdown;a gone;"); /* never resumed */
    assert_int_equal(b->proc.calls.count, 0);
    stepped_fini(&runtime);
}

static void waiting_handler_finishes_before_the_stop_is_handled(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    stepped_call(&runtime, a, 1, b->proc.pid, -1, 50);
    actor_send(&runtime.threads[1], MSG_CAST, PID_NONE, a->proc.pid, 0, 1);
    stop_within(&runtime, a, PID_NONE, TIME_FOREVER);
    actor_send(&runtime.threads[1], MSG_CAST, PID_NONE, a->proc.pid, 0, 2); /* queued after the stop */
    stepped_expect(&runtime, "b call -1;");
    stepped_pass_ms(&runtime, 51);
    stepped_expect(&runtime, "a timeout;a cast 1;a stop shutdown;a terminate shutdown;a gone;");
    stepped_fini(&runtime);
}

static void handler_waiting_on_its_stopper_is_interrupted_early(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    stepped_call(&runtime, a, 1, b->proc.pid, -1, 0);
    stop_within(&runtime, a, b->proc.pid, TIME_FOREVER);
    stepped_expect(&runtime, "b call -1;");
    stepped_pass_ms(&runtime, 101);
    stepped_expect(&runtime, "a terminate shutdown;a gone;");
    stepped_fini(&runtime);
}

static void a_kill_skips_terminate(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    for (int i = 0; i < 3; i++)
        actor_send(&runtime.threads[1], MSG_CAST, PID_NONE, a->proc.pid, 0, i);
    stepped_signal(&runtime, MSG_KILL, PID_NONE, a->proc.pid, 0);
    stepped_expect(&runtime, "a gone;");
    stepped_fini(&runtime);
}

static void a_kill_ends_a_terminate_that_waits(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor_as(&runtime, 1, 'a', &slow_role), *b = stepped_actor(&runtime, 2, 'b');
    uint64_t ref;
    stepped_enter(b);
    process_monitor(&runtime.threads[2], &b->proc, a->proc.pid, &ref);
    stepped_leave(&runtime, 2, b);
    stepped_signal(&runtime, MSG_STOP, PID_NONE, a->proc.pid, 0);
    stepped_expect(&runtime, "a stop shutdown;a terminate shutdown;");
    stepped_signal(&runtime, MSG_STOP, PID_NONE, a->proc.pid, 0); /* a second stop changes nothing */
    stepped_expect(&runtime, "");
    stepped_signal(&runtime, MSG_KILL, PID_NONE, a->proc.pid, 0);
    stepped_expect(&runtime, "a gone;b down killed;");
    stepped_fini(&runtime);
}

static void supervisor_exit_ends_a_child_that_traps_exits(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
    a->proc.flags |= PROC_TRAPS;
    proc_send_signal(&runtime.threads[2], MSG_PARENT_EXIT, PID_NONE, a->proc.pid, 0,
                     runtime.rt.reasons[REASON_KILLED]);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "a terminate killed;a gone;");
    stepped_fini(&runtime);
}

/* A supervisor learns of a start function's process only from the reply, so an undeliverable reply must stop that process. */
static void child_exits_if_its_supervisor_dies_before_the_start_reply(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    struct buf value;
    struct build b;
    stepped_init(&runtime);
    struct actor *sup = stepped_actor(&runtime, 2, 's'), *child = stepped_actor(&runtime, 1, 'c'),
                 *other = stepped_actor(&runtime, 1, 'o');
    struct pid gone = sup->proc.pid;
    stepped_signal(&runtime, MSG_KILL, PID_NONE, gone, 0);
    buf_init(&value);
    build_init(&b, &value);
    build_pid_of(&b, &runtime.rt.nodes, child->proc.pid);
    assert_int_equal(
        proc_send_child_reply(&runtime.threads[1], other->proc.pid, gone, 7, value.data, value.len), 0);
    proc_send_pid_reply(&runtime.threads[1], child->proc.pid, gone, 8,
                        other->proc.pid); /* an ordinary reply, which stops no process */
    stepped_turn(&runtime);
    stepped_expect(&runtime, "s gone;c terminate killed;c gone;");
    buf_fini(&value);
    stepped_fini(&runtime);
}

/* A full metric is searched after each counted exit, so the crash loop of another child must not count. */
static void only_exits_of_children_that_have_updated_a_metric_are_counted(void **)
{
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *writer = stepped_actor(&runtime, 1, 'w'), *other = stepped_actor(&runtime, 1, 'o');
    writer->proc.path = strndup_must("root/w", 6);
    other->proc.path = strndup_must("root/o", 6);
    assert_int_equal(work_metric_writer(&writer->proc, false), table_key(writer->proc.pid));

    stepped_signal(&runtime, MSG_KILL, PID_NONE, other->proc.pid, 0);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "o gone;");
    assert_int_equal(atomic_load(&runtime.rt.writer_exits), 0);

    stepped_signal(&runtime, MSG_KILL, PID_NONE, writer->proc.pid, 0);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "w gone;");
    assert_int_equal(atomic_load(&runtime.rt.writer_exits), 1);
    stepped_fini(&runtime);
}

static void all_pending_callers_are_notified_of_the_exit(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b'),
                 *c = stepped_actor(&runtime, 1, 'c');
    stepped_call(&runtime, a, 1, b->proc.pid, -1, 0); /* received, but without a reply */
    stepped_enter(b);
    actor_sleep(&runtime.threads[2], b, TIME_FOREVER);
    stepped_leave(&runtime, 2, b);
    stepped_call(&runtime, c, 1, b->proc.pid, -2, 0); /* waits in the mailbox */
    stepped_signal(&runtime, MSG_KILL, PID_NONE, b->proc.pid, 0);
    stepped_expect(&runtime, "b call -1;b gone;a failed call_failed;c failed call_failed;");
    stepped_fini(&runtime);
}

static void caller_exit_removes_its_pending_call(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    stepped_call(&runtime, a, 1, b->proc.pid, -1, 0);
    assert_int_equal(b->proc.calls.count, 1);
    stepped_signal(&runtime, MSG_KILL, PID_NONE, a->proc.pid, 0);
    assert_int_equal(b->proc.calls.count, 0);
    stepped_fini(&runtime);
}

static void calls_stay_pending_until_individually_cancelled(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a');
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
    stepped_fini(&runtime);
}

/* --- plain processes --- */

static struct actor *plain(struct stepped_runtime *runtime, char name, unsigned flags)
{
    struct actor *a = stepped_actor(runtime, 1, name);
    a->proc.flags |= PROC_PLAIN | flags;
    return a;
}

static void plain_process_is_stopped_in_order_or_while_waiting(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = plain(&runtime, 'a', 0), *b = plain(&runtime, 'b', PROC_TRAPS),
                 *c = stepped_actor(&runtime, 2, 'c');
    actor_send(&runtime.threads[1], MSG_SEND, PID_NONE, a->proc.pid, 0, 1);
    stepped_enter(a); /* its turn has not come */
    proc_send_signal(&runtime.threads[1], MSG_STOP, PID_NONE, a->proc.pid, 0,
                     runtime.rt.reasons[REASON_SHUTDOWN]);
    stepped_leave(&runtime, 1, a);
    stepped_expect(&runtime, "a send 1;a stop shutdown;a gone;");
    ask(&runtime, c, 2, MSG_STOP, b->proc.pid); /* b traps exits, but the stop is not from its supervisor */
    stepped_expect(&runtime, "b stop shutdown;b gone;c reply nil;");
    struct actor *d = plain(&runtime, 'd', 0);
    stepped_call(&runtime, d, 1, c->proc.pid, -1, 0);
    actor_send(&runtime.threads[1], MSG_SEND, PID_NONE, d->proc.pid, 0, 1);
    stop_within(&runtime, d, PID_NONE, TIME_FOREVER);
    stepped_expect(&runtime, "c call -1;d gone;");
    stepped_fini(&runtime);
}

static void a_plain_process_that_traps_gets_its_supervisors_stop_as_a_message(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = plain(&runtime, 'a', PROC_TRAPS), *s = stepped_actor(&runtime, 2, 's');
    a->proc.parent = s->proc.pid;
    ask(&runtime, s, 2, MSG_STOP, a->proc.pid);
    stepped_expect(&runtime, "a exit shutdown;");
    stepped_enter(a);
    process_begin_exit(&runtime.threads[1], &a->proc, runtime.rt.reasons[REASON_NORMAL], 0);
    stepped_leave(&runtime, 1, a);
    stepped_expect(&runtime, "a gone;s reply nil;s child_exit normal;");
    stepped_fini(&runtime);
}

static void adopting_supervisor_is_notified_of_the_exit_once(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = plain(&runtime, 'a', PROC_TRAPS), *s = stepped_actor(&runtime, 2, 's'),
                 *o = stepped_actor(&runtime, 2, 'o');
    stepped_enter(s);
    assert_int_equal(
        process_become_parent(&runtime.threads[2], &s->proc, a->proc.pid, DEPENDENT_NONE, 3, 5000, NULL), 0);
    stepped_leave(&runtime, 2, s);
    stepped_enter(o);
    assert_int_equal(
        process_become_parent(&runtime.threads[2], &o->proc, a->proc.pid, DEPENDENT_NONE, 1, 5000, NULL), 0);
    stepped_leave(&runtime, 2, o);
    stepped_expect(&runtime, "");
    assert_true(pid_eq(a->proc.parent, s->proc.pid)); /* the first one stays its parent */
    assert_int_equal(a->proc.attempt, 3);
    ask(&runtime, s, 2, MSG_STOP, a->proc.pid);
    stepped_expect(&runtime, "a exit shutdown;");
    stepped_enter(a);
    process_begin_exit(&runtime.threads[1], &a->proc, runtime.rt.reasons[REASON_NORMAL], 0);
    stepped_leave(&runtime, 1, a);
    stepped_expect(&runtime, "a gone;o down normal;s reply nil;s down normal;");
    stepped_fini(&runtime);
}

static void process_without_request_support_rejects_requests_even_when_busy(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 1, 'b');
    struct proc_kind kind = *a->proc.kind;
    kind.no_requests = true;
    a->proc.kind = &kind;
    stepped_enter(a); /* in the middle of a long turn */
    ask(&runtime, b, 1, MSG_REQUEST, a->proc.pid);
    stepped_expect(&runtime, "b failed unhandled_call;");
    stepped_leave(&runtime, 1, a);
    stepped_fini(&runtime);
}

/* --- info and the lost node --- */

static void info_shows_the_process_status(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    const char *s;
    size_t len;
    int64_t n;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b');
    names_register(&runtime.rt.names, &runtime.rt.table, "db", 2, b->proc.pid, NULL);
    ask(&runtime, a, 1, MSG_GET_INFO, b->proc.pid);
    stepped_enter(a);
    struct buf buf;
    buf_init(&buf);
    assert_int_equal(process_info(&runtime.threads[2], &b->proc, &buf), 0);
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
    stepped_leave(&runtime, 1, a);
    stepped_fini(&runtime);
}

static void a_call_to_a_lost_node_ends_with_noconnection(void **state)
{
    (void)state;
    struct stepped_runtime runtime;
    stepped_init(&runtime);
    struct actor *a = stepped_actor(&runtime, 1, 'a'), *b = stepped_actor(&runtime, 2, 'b'),
                 *c = stepped_actor(&runtime, 1, 'c');
    stepped_call(&runtime, a, 1, stepped_remote_pid(&runtime), 1, 0);
    stepped_call(&runtime, c, 1, b->proc.pid, -1, 0);
    runtime.len = 0;
    loss_of_calls(&runtime.threads[1], runtime.remote);
    stepped_turn(&runtime);
    stepped_expect(&runtime, "a failed noconnection;");
    assert_int_equal(c->proc.state, PROC_WAITING);
    assert_true(list_empty(&runtime.threads[1].remote_waits));
    stepped_fini(&runtime);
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
        cmocka_unit_test(only_exits_of_children_that_have_updated_a_metric_are_counted),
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
