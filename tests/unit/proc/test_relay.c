#include "proc/relay.h"

#include "stepped_runtime.h"

/* The spawner `a` waits for the relay `r`, which waits for its successor `s`. Both requests count as SPAWNs. */
struct chain {
    struct stepped_runtime runtime;
    struct actor *a, *r, *s;
};

static void await_spawn(struct stepped_runtime *runtime, uint32_t thread, struct actor *asker,
                        struct actor *asked)
{
    stepped_call(runtime, asker, thread, asked->proc.pid, -1, 0);
    calls_find(&asked->proc.calls, asker->proc.pid, asker->wait.ref)->kind = MSG_SPAWN;
}

static void chain_init(struct chain *c)
{
    stepped_init(&c->runtime);
    c->a = stepped_actor(&c->runtime, 1, 'a');
    c->r = stepped_actor(&c->runtime, 2, 'r');
    c->s = stepped_actor(&c->runtime, 1, 's');
    await_spawn(&c->runtime, 1, c->a, c->r);
    await_spawn(&c->runtime, 2, c->r, c->s);
    relay_begin(&c->r->proc);
    stepped_expect(&c->runtime, "r call -1;s call -1;");
}

static void cancellation_ends_the_successor_and_not_the_relay(void **state)
{
    (void)state;
    struct chain c;
    chain_init(&c);
    stepped_signal(&c.runtime, MSG_CALL_ENDED, c.a->proc.pid, c.r->proc.pid, c.a->wait.ref);
    stepped_expect(&c.runtime, "s gone;r failed init_failed;");
    assert_non_null(calls_find_kind(&c.r->proc.calls, MSG_SPAWN));
    stepped_fini(&c.runtime);
}

static void kill_is_forwarded_to_the_successor(void **state)
{
    (void)state;
    struct chain c;
    chain_init(&c);
    stepped_signal(&c.runtime, MSG_KILL, PID_NONE, c.r->proc.pid, 0);
    stepped_expect(&c.runtime, "s gone;r failed init_failed;");
    stepped_fini(&c.runtime);
}

static void cancellation_of_another_request_is_not_forwarded(void **state)
{
    (void)state;
    struct chain c;
    chain_init(&c);
    stepped_signal(&c.runtime, MSG_CALL_ENDED, c.a->proc.pid, c.r->proc.pid, c.a->wait.ref + 1000);
    stepped_expect(&c.runtime, "");
    assert_true(relay_is_active(&c.r->proc));
    /* stepped_fini kills the remaining processes, and the relay must then exit instead of passing on the kill. */
    c.r->wait.relays = false;
    stepped_fini(&c.runtime);
}

static void reply_is_sent_after_the_relay_has_exited(void **state)
{
    (void)state;
    struct chain c;
    chain_init(&c);
    struct msg *value = actor_msg(MSG_REPLY, PID_NONE, PID_NONE, 0, 7);
    relay_reply(&c.r->proc, value->data, value->len);
    msg_free(value);
    stepped_turn(&c.runtime);
    stepped_expect(&c.runtime, "");
    process_begin_exit(&c.runtime.threads[2], &c.r->proc, c.runtime.rt.reasons[REASON_NORMAL],
                       PROC_NO_TERMINATE);
    stepped_turn(&c.runtime);
    stepped_expect(&c.runtime, "r gone;s gone;a reply 7;");
    stepped_fini(&c.runtime);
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
