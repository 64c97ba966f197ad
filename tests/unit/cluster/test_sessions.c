#include "world.h"

/* Runs all threads except one worker of host 0. */
static void run_without_worker(struct world *w, uint64_t ms)
{
    struct stepped_runtime *slow = &w->hosts[0].runtime;
    for (uint64_t passed = 0; passed < ms; passed += WORLD_STEP_MS) {
        bool any = true;
        for (int i = 0; i < w->count; i++)
            w->hosts[i].runtime.now_ns += WORLD_STEP_MS * STEPPED_MS;
        while (any) {
            any = mem_net_step(&w->net, slow->now_ns);
            slow->threads[0].now_ns = slow->now_ns;
            any |= stepped_drain(slow, 0);
            any |= timers_run(&slow->threads[0], slow->now_ns) > 0;
            any |= stepped_drain(slow, 1);
            any |= stepped_run_process(&slow->threads[1]);
            for (int i = 1; i < w->count; i++)
                stepped_turn(&w->hosts[i].runtime);
        }
    }
}

static void lose_and_meet_again(struct world *w)
{
    mem_net_mute(&w->net, 0, 1, true);
    run_without_worker(w, 4000);
    mem_net_mute(&w->net, 0, 1, false);
    run_without_worker(w, 200);
}

static void returning_node_waits_until_every_thread_has_processed_its_loss(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    lose_and_meet_again(&w);
    host_expect(&w, 0, "down b timeout;");
    host_expect(&w, 1, "down a timeout;");
    world_settle(&w);
    host_expect(&w, 0, "up b healed;");
    host_expect(&w, 1, "up a healed;");
    world_fini(&w);
}

static void messages_received_during_the_wait_are_queued_in_order(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    lose_and_meet_again(&w);
    w.hosts[0].runtime.len = 0;
    struct pid pid = world_pid(&w, 0, a->proc.pid, 1);
    struct thread *t = &w.hosts[1].runtime.threads[1];
    for (int i = 0; i < 3; i++)
        assert_int_equal(actor_send(t, MSG_SEND, b->proc.pid, pid, 0, i), 0);
    run_without_worker(&w, 20);
    assert_int_equal(w.hosts[0].runtime.len, 0);
    world_settle(&w);
    host_expect(&w, 0, "up b healed;A send 0;A send 1;A send 2;");
    world_fini(&w);
}

static void wait_for_an_unresponsive_thread_is_bounded(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    lose_and_meet_again(&w);
    run_without_worker(&w, 16000);
    host_expect(&w, 0, "down b timeout;up b healed;");
    world_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(returning_node_waits_until_every_thread_has_processed_its_loss),
        cmocka_unit_test(messages_received_during_the_wait_are_queued_in_order),
        cmocka_unit_test(wait_for_an_unresponsive_thread_is_bounded),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
