/* test_handover.c - a process gets ready to be stopped for a move. */
#include "proc/handover.h"

#include "proc/request.h"
#include "rig.h"

/* 'a' is the process that moves. 'k' asks it to get ready, and 'c' calls it. */
struct fixture {
    struct rig rig;
    struct actor *a, *k, *c;
};

static void fixture_init(struct fixture *s)
{
    rig_init(&s->rig);
    s->a = rig_actor(&s->rig, 1, 'a');
    s->k = rig_actor(&s->rig, 1, 'k');
    s->c = rig_actor(&s->rig, 1, 'c');
}

/* Makes 'k' send the request, in place of any that it is still waiting for. */
static void ask(struct fixture *s, const char *mode)
{
    struct buf buf;
    struct build b;
    buf_init(&buf);
    build_init(&b, &buf);
    build_map(&b, 1);
    build_kstring(&b, "mode", mode);
    assert_int_equal(build_done(&b), 0);
    struct msg *m = msg_new_copy(MSG_REQUEST, buf.data, buf.len);
    buf_fini(&buf);
    m->code = REQ_HAND_OVER;
    m->from = s->k->proc.pid;
    m->to = s->a->proc.pid;
    m->ref = rt_next_ref(&s->rig.rt);
    process_wake(&s->rig.threads[1], &s->k->proc);
    rig_enter(s->k);
    if (s->k->proc.wait)
        process_unwait(&s->rig.threads[1], &s->k->proc);
    s->k->wait = (struct wait){.kind = WAIT_REPLY, .ref = m->ref, .target = m->to};
    process_wait(&s->rig.threads[1], &s->k->proc, &s->k->wait, TIME_FOREVER);
    proc_send_must(&s->rig.threads[1], m);
    rig_leave(&s->rig, 1, s->k);
}

static void cast(struct fixture *s, uint8_t number, uint8_t flags)
{
    struct msg *m = msg_new_copy(MSG_CAST, &number, 1);
    m->from = s->c->proc.pid;
    m->to = s->a->proc.pid;
    m->ref = number;
    m->flags |= flags;
    assert_int_equal(proc_send(&s->rig.threads[1], &m), 0);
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
    rig_turn(&s.rig);
    rig_expect(&s.rig, "a cast 2;k reply true;");
    proc_send_stop(&s.rig.threads[1], PID_NONE, s.a->proc.pid, s.rig.rt.reasons[REASON_SHUTDOWN],
                   TIME_FOREVER);
    rig_turn(&s.rig);
    rig_expect(&s.rig, "a stop shutdown;a terminate shutdown;a gone;c info 1;c info 3;");
    rig_fini(&s.rig);
}

static void a_cancelled_handover_keeps_the_order_of_the_messages(void **state)
{
    (void)state;
    struct fixture s;
    fixture_init(&s);
    ask(&s, "serve");
    cast(&s, 1, MSG_ADDRESSED);
    cast(&s, 2, 0);
    rig_turn(&s.rig);
    rig_expect(&s.rig, "k reply true;");
    ask(&s, "cancel");
    cast(&s, 3, MSG_ADDRESSED);
    rig_turn(&s.rig);
    rig_expect(&s.rig, "a cast 1;a cast 2;k reply true;a cast 3;");
    rig_fini(&s.rig);
}

static void a_process_with_a_deferred_call_serves_or_holds_until_the_caller_has_left(void **state)
{
    (void)state;
    struct fixture s;
    fixture_init(&s);
    rig_call(&s.rig, s.c, 1, s.a->proc.pid, -1, 50);
    rig_turn(&s.rig);
    ask(&s, "hold");
    cast(&s, 1, MSG_ADDRESSED);
    cast(&s, 2, 0);
    rig_turn(&s.rig);
    rig_expect(&s.rig, "a call -1;a cast 2;");
    ask(&s, "serve");
    rig_turn(&s.rig);
    rig_expect(&s.rig, "a cast 1;");
    rig_pass_ms(&s.rig, 50);
    rig_expect(&s.rig, "c timeout;k reply true;");
    rig_fini(&s.rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_process_handles_what_was_sent_to_its_pid_and_returns_the_rest),
        cmocka_unit_test(a_cancelled_handover_keeps_the_order_of_the_messages),
        cmocka_unit_test(a_process_with_a_deferred_call_serves_or_holds_until_the_caller_has_left),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
