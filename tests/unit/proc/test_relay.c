#include "proc/relay.h"

#include "rig.h"

/* The spawner `a` waits for the relay `r`, which waits for its successor `s`. Both requests count as SPAWNs. */
struct chain {
    struct rig rig;
    struct actor *a, *r, *s;
};

static void await_spawn(struct rig *rig, uint32_t thread, struct actor *asker, struct actor *asked)
{
    rig_call(rig, asker, thread, asked->proc.pid, -1, 0);
    calls_find(&asked->proc.calls, asker->proc.pid, asker->wait.ref)->kind = MSG_SPAWN;
}

static void chain_init(struct chain *c)
{
    rig_init(&c->rig);
    c->a = rig_actor(&c->rig, 1, 'a');
    c->r = rig_actor(&c->rig, 2, 'r');
    c->s = rig_actor(&c->rig, 1, 's');
    await_spawn(&c->rig, 1, c->a, c->r);
    await_spawn(&c->rig, 2, c->r, c->s);
    relay_begin(&c->r->proc);
    rig_expect(&c->rig, "r call -1;s call -1;");
}

static void cancellation_ends_the_successor_and_not_the_relay(void **state)
{
    (void)state;
    struct chain c;
    chain_init(&c);
    rig_signal(&c.rig, MSG_CALL_ENDED, c.a->proc.pid, c.r->proc.pid, c.a->wait.ref);
    rig_expect(&c.rig, "s gone;r failed init_failed;");
    assert_non_null(calls_find_kind(&c.r->proc.calls, MSG_SPAWN));
    rig_fini(&c.rig);
}

static void kill_is_forwarded_to_the_successor(void **state)
{
    (void)state;
    struct chain c;
    chain_init(&c);
    rig_signal(&c.rig, MSG_KILL, PID_NONE, c.r->proc.pid, 0);
    rig_expect(&c.rig, "s gone;r failed init_failed;");
    rig_fini(&c.rig);
}

static void cancellation_of_another_request_is_not_forwarded(void **state)
{
    (void)state;
    struct chain c;
    chain_init(&c);
    rig_signal(&c.rig, MSG_CALL_ENDED, c.a->proc.pid, c.r->proc.pid, c.a->wait.ref + 1000);
    rig_expect(&c.rig, "");
    assert_true(relay_is_active(&c.r->proc));
    /* The kills of rig_fini need a relay that ends. */
    c.r->wait.relays = false;
    rig_fini(&c.rig);
}

static void reply_is_sent_after_the_relay_has_exited(void **state)
{
    (void)state;
    struct chain c;
    chain_init(&c);
    struct msg *value = actor_msg(MSG_REPLY, PID_NONE, PID_NONE, 0, 7);
    relay_reply(&c.r->proc, value->data, value->len);
    msg_free(value);
    rig_turn(&c.rig);
    rig_expect(&c.rig, "");
    process_begin_exit(&c.rig.threads[2], &c.r->proc, c.rig.rt.reasons[REASON_NORMAL], PROC_NO_TERMINATE);
    rig_turn(&c.rig);
    rig_expect(&c.rig, "r gone;s gone;a reply 7;");
    rig_fini(&c.rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(cancellation_ends_the_successor_and_not_the_relay),
        cmocka_unit_test(kill_is_forwarded_to_the_successor),
        cmocka_unit_test(cancellation_of_another_request_is_not_forwarded),
        cmocka_unit_test(reply_is_sent_after_the_relay_has_exited),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
