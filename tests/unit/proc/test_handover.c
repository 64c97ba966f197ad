/* test_handover.c - preparing a process to be stopped for a move. */
#include "proc/handover.h"

#include "proc/deadline.h"
#include "proc/request.h"
#include "stepped_runtime.h"

#define LIMIT_MS 1000

/* 'a' is the process that moves. 'k' asks it to get ready, and 'c' calls it. */
struct fixture {
    struct stepped_runtime runtime;
    struct actor *a, *k, *c;
};

static void fixture_init(struct fixture *s)
{
    stepped_init(&s->runtime);
    s->a = stepped_actor(&s->runtime, 1, 'a');
    s->k = stepped_actor(&s->runtime, 1, 'k');
    s->c = stepped_actor(&s->runtime, 1, 'c');
}

/* Makes 'k' send the request, in place of any that it is still waiting for. */
static void ask(struct fixture *s, const char *mode)
{
    struct buf buf;
    struct build b;
    buf_init(&buf);
    build_init(&b, &buf);
    build_map(&b, 2);
    build_kint(&b, "limit_ms", LIMIT_MS);
    build_kstring(&b, "mode", mode);
    assert_int_equal(build_done(&b), 0);
    struct msg *m = msg_new_copy(MSG_REQUEST, buf.data, buf.len);
    buf_fini(&buf);
    m->operation = REQ_HAND_OVER;
    m->from = s->k->proc.pid;
    m->to = s->a->proc.pid;
    m->ref = rt_next_ref(&s->runtime.rt);
    process_wake(&s->runtime.threads[1], &s->k->proc);
    stepped_enter(s->k);
    if (s->k->proc.wait)
        process_unwait(&s->runtime.threads[1], &s->k->proc);
    s->k->wait = (struct wait){.kind = WAIT_REPLY, .ref = m->ref, .target = m->to};
    process_wait(&s->runtime.threads[1], &s->k->proc, &s->k->wait, TIME_FOREVER);
    proc_send_must(&s->runtime.threads[1], m);
    stepped_leave(&s->runtime, 1, s->k);
}

static void cast(struct fixture *s, uint8_t number, uint8_t flags)
{
    struct msg *m = msg_new_copy(MSG_CAST, &number, 1);
    m->from = s->c->proc.pid;
    m->to = s->a->proc.pid;
    m->ref = number;
    m->flags |= flags;
    assert_int_equal(proc_send(&s->runtime.threads[1], &m), 0);
}

static void a_process_handles_what_was_sent_to_its_pid_and_returns_the_rest(void **state)
{
    (void)state;
    struct fixture s;
    fixture_init(&s);
    cast(&s, 1, MSG_ADDRESSED);
    cast(&s, 2, 0);
    ask(&s, "serve");
    cast(&s, 3, MSG_ADDRESSED);
    stepped_turn(&s.runtime);
    stepped_expect(&s.runtime, "a cast 2;k reply true;");
    proc_send_stop(&s.runtime.threads[1], PID_NONE, s.a->proc.pid, s.runtime.rt.reasons[REASON_SHUTDOWN],
                   TIME_FOREVER);
    stepped_turn(&s.runtime);
    stepped_expect(&s.runtime, "a stop shutdown;a terminate shutdown;a gone;c info 1;c info 3;");
    stepped_fini(&s.runtime);
}

static void a_cancelled_handover_keeps_the_order_of_the_messages(void **state)
{
    (void)state;
    struct fixture s;
    fixture_init(&s);
    ask(&s, "serve");
    cast(&s, 1, MSG_ADDRESSED);
    cast(&s, 9, 0); /* a message to the pid cannot wait for a successor */
    cast(&s, 2, MSG_ADDRESSED);
    stepped_turn(&s.runtime);
    stepped_expect(&s.runtime, "k reply true;a cast 9;");
    ask(&s, "cancel");
    cast(&s, 3, MSG_ADDRESSED);
    stepped_turn(&s.runtime);
    stepped_expect(&s.runtime, "a cast 1;a cast 2;k reply true;a cast 3;");
    stepped_fini(&s.runtime);
}

static void a_process_with_a_deferred_call_serves_or_holds_until_the_caller_has_left(void **state)
{
    (void)state;
    struct fixture s;
    fixture_init(&s);
    stepped_call(&s.runtime, s.c, 1, s.a->proc.pid, -1, 50);
    stepped_turn(&s.runtime);
    ask(&s, "hold");
    cast(&s, 1, MSG_ADDRESSED);
    cast(&s, 2, 0);
    stepped_turn(&s.runtime);
    stepped_expect(&s.runtime, "a call -1;a cast 2;");
    ask(&s, "serve");
    stepped_turn(&s.runtime);
    stepped_expect(&s.runtime, "a cast 1;");
    stepped_pass_ms(&s.runtime, 50);
    stepped_expect(&s.runtime, "c timeout;k reply true;");
    stepped_fini(&s.runtime);
}

static void a_handover_that_nobody_completes_ends_after_the_limit_of_its_latest_request(void **state)
{
    (void)state;
    struct fixture s;
    fixture_init(&s);
    ask(&s, "serve");
    stepped_turn(&s.runtime);
    stepped_pass_ms(&s.runtime, LIMIT_MS / 2);
    ask(&s, "serve");
    cast(&s, 1, MSG_ADDRESSED);
    stepped_turn(&s.runtime);
    stepped_pass_ms(&s.runtime, LIMIT_MS - 1);
    stepped_expect(&s.runtime, "k reply true;k reply true;");
    stepped_pass_ms(&s.runtime, 1);
    stepped_expect(&s.runtime, "a cast 1;");
    stepped_fini(&s.runtime);
}

static void the_time_for_which_a_call_is_set_aside_is_not_overload(void **state)
{
    (void)state;
    struct fixture s;
    fixture_init(&s);
    ask(&s, "hold");
    struct msg *call = actor_msg(MSG_CALL, s.c->proc.pid, s.a->proc.pid, 1, 1);
    uint64_t now_ms = env_now_ms(&s.runtime.env);
    call->flags |= MSG_ADDRESSED;
    deadline_set(call, now_ms, deadline_of_timeout(800, 800));
    assert_int_equal(proc_send(&s.runtime.threads[1], &call), 0);
    stepped_turn(&s.runtime);

    assert_int_equal(deadline_get(handover_aside(&s.a->proc)->head, now_ms).patience_ms, 800);
    stepped_fini(&s.runtime);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_process_handles_what_was_sent_to_its_pid_and_returns_the_rest),
        cmocka_unit_test(a_cancelled_handover_keeps_the_order_of_the_messages),
        cmocka_unit_test(a_process_with_a_deferred_call_serves_or_holds_until_the_caller_has_left),
        cmocka_unit_test(a_handover_that_nobody_completes_ends_after_the_limit_of_its_latest_request),
        cmocka_unit_test(the_time_for_which_a_call_is_set_aside_is_not_overload),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
