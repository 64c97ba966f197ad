#include "sched/round.h"

#include <string.h>

#include "proc/groups/broadcast.h"
#include "world.h"

#define MS 1000000ull

struct stepped {
    struct world world; /* must be the first member */
    uint64_t now_ns;
    uint64_t turns[64];
    int turn_count;
    char trace[256];
    size_t len;
};

static uint64_t stepped_now(void *ctx)
{
    return ((struct stepped *)ctx)->now_ns;
}

static void stepped_init(struct stepped *s, uint32_t workers)
{
    world_init(&s->world, workers, false);
    s->world.env.now_ns = stepped_now;
    s->world.env.ctx = s;
    assert_int_equal(sched_start(&s->world.sched), 0);
}

/* Steps all threads until they are idle. */
static void settle(struct stepped *s)
{
    bool any = true;
    while (any) {
        any = false;
        for (uint32_t i = 0; i < atomic_load(&s->world.sched.count); i++)
            any |= sched_step(s->world.sched.workers[i]);
    }
}

static void note_message(struct thread *t, struct actor *a, struct msg *m)
{
    struct stepped *s = a->data;
    uint64_t turn = atomic_load(&worker_of_thread(t)->turn);
    s->turns[s->turn_count++ % 64] = turn;
    assert_true(t->in_turn && turn > 0);
    int64_t n = actor_int(m);
    msg_free(m);
    s->trace[s->len++] = a->name;
    if (n > 0)
        actor_send(t, MSG_CAST, a->proc.pid, a->peer, 0, n - 1);
}

static void note_resume(struct thread *t, struct actor *a)
{
    struct stepped *s = a->data;
    process_unwait(t, &a->proc);
    s->trace[s->len++] = '!';
}

static void note_init(struct thread *t, struct actor *a)
{
    if (a->name == 'c')
        actor_sleep(t, a, 5 * MS);
}

static const struct actor_role note_role = {
    .init = note_init, .message = note_message, .resume = note_resume};

static void play(struct stepped *s)
{
    stepped_init(s, 2);
    struct sched *sched = &s->world.sched;
    struct actor *a = actor_new(&sched->workers[1]->thread, &note_role, 'a', s);
    struct actor *b = actor_new(&sched->workers[2]->thread, &note_role, 'b', s);
    struct actor *c = actor_new(&sched->workers[2]->thread, &note_role, 'c', s);
    a->peer = b->proc.pid;
    b->peer = c->proc.pid;
    c->peer = a->proc.pid;
    actor_send(&s->world.foreign, MSG_CAST, PID_NONE, a->proc.pid, 0, 7);
    actor_send(&s->world.foreign, MSG_CAST, PID_NONE, b->proc.pid, 0, 4);
    settle(s);
    assert_int_equal(sched_next_ns(sched->workers[1]), TIME_FOREVER);
    assert_int_equal(sched_next_ns(sched->workers[2]), s->now_ns + 5 * MS);
    s->now_ns += 5 * MS;
    settle(s);
    for (uint32_t i = 1; i <= 2; i++)
        assert_int_equal(atomic_load(&sched->workers[i]->turn), 0);
    world_stop(&s->world);
}

static void manual_stepping_is_deterministic(void **state)
{
    (void)state;
    struct stepped first = {.now_ns = 1000 * MS}, second = {.now_ns = 1000 * MS};
    play(&first);
    play(&second);
    assert_string_equal(first.trace, second.trace);
    assert_int_equal(first.len, 8 + 5 + 1);
    assert_non_null(strchr(first.trace, '!'));
}

static void each_batch_of_turns_has_a_unique_number(void **state)
{
    (void)state;
    struct stepped s = {.now_ns = 1000 * MS};
    stepped_init(&s, 1);
    struct actor *a = actor_new(&s.world.sched.workers[1]->thread, &note_role, 'a', &s);
    a->peer = a->proc.pid;
    for (int i = 0; i < 5; i++) {
        actor_send(&s.world.foreign, MSG_CAST, PID_NONE, a->proc.pid, 0, 0);
        settle(&s);
    }
    assert_int_equal(s.turn_count, 5);
    for (int i = 1; i < 5; i++)
        assert_true(s.turns[i] > s.turns[i - 1]);
    assert_false(s.world.sched.workers[1]->thread.in_turn);
    world_stop(&s.world);
}

static void batch_of_turns_yields_to_the_inbox_and_to_timers(void **state)
{
    (void)state;
    struct stepped s = {.now_ns = 1000 * MS};
    stepped_init(&s, 1);
    struct worker *w = s.world.sched.workers[1];
    struct actor *a = actor_new(&w->thread, &note_role, 'a', &s);
    sched_step(w);
    assert_false(sched_should_yield(w));
    actor_send(&s.world.foreign, MSG_CAST, PID_NONE, a->proc.pid, 0, 0);
    assert_true(sched_should_yield(w));
    settle(&s);
    assert_false(sched_should_yield(w));
    s.now_ns += SLICE_NS; /* noticed within a few calls */
    int calls = 0;
    while (!sched_should_yield(w))
        calls++;
    assert_in_range(calls, 0, 16);
    settle(&s);
    while (!sched_should_yield(w))
        calls++;
    assert_in_range(calls, SLICE_STRETCHES - 20, SLICE_STRETCHES + 20);
    assert_true(sched_should_yield(w));
    world_stop(&s.world);
}

static void deliver_slowly(struct thread *t, struct proc *p, struct msg *m)
{
    struct stepped *s = actor_of(p)->data;
    (void)t;
    process_taken(p, m);
    msg_free(m);
    s->now_ns += 20 * MS;
    actor_of(p)->n++;
}

static void system_thread_round_ends_with_slow_messages_still_queued(void **state)
{
    (void)state;
    struct stepped s = {.now_ns = 1000 * MS};
    struct proc_kind slow = actor_kind;
    slow.deliver = deliver_slowly;
    stepped_init(&s, 1);
    struct worker *w = s.world.sched.workers[THREAD_SYSTEM];
    struct actor *a = actor_new(&w->thread, &note_role, 'a', &s);
    settle(&s);
    a->proc.kind = &slow;
    for (int i = 0; i < 200; i++)
        actor_send(&s.world.foreign, MSG_CAST, PID_NONE, a->proc.pid, 0, 0);
    sched_step(w);
    assert_in_range(a->n, 1, 10);
    settle(&s);
    assert_int_equal(a->n, 200);
    world_stop(&s.world);
}

#define WORK_NS 1000

static void fire_and_repeat(struct thread *t, struct timer *timer)
{
    struct stepped *s = t->rt->env->ctx;
    s->now_ns += WORK_NS;
    timer_start_must(t, timer, s->now_ns);
}

static void work_briefly(struct thread *t, struct actor *a)
{
    struct stepped *s = a->data;
    (void)t;
    s->now_ns += WORK_NS;
    s->turn_count++;
}

static void processes_get_as_much_time_as_timers_that_are_always_due(void **state)
{
    (void)state;
    enum { TIMERS = 500 };
    static const struct actor_role role = {.init = work_briefly};
    struct timer timers[TIMERS];
    struct stepped s = {.now_ns = 1000 * MS};
    stepped_init(&s, 1);
    struct worker *w = s.world.sched.workers[1];
    for (int i = 0; i < 2 * TIMERS; i++)
        actor_new(&w->thread, &role, 'a', &s);
    for (int i = 0; i < TIMERS; i++) {
        timer_init(&timers[i], fire_and_repeat);
        timer_start_must(&w->thread, &timers[i], s.now_ns);
    }

    sched_step(w);
    assert_in_range(s.turn_count, TIMERS, TIMERS + 2 * SLICE_LOOKS);

    for (int i = 0; i < TIMERS; i++)
        timer_stop(&w->thread, &timers[i]);
    world_stop(&s.world);
}

static void next_process_can_be_selected_by_kind(void **state)
{
    (void)state;
    struct stepped s = {.now_ns = 1000 * MS};
    static const struct proc_kind other = {.name = "other"};
    stepped_init(&s, 1);
    struct worker *w = s.world.sched.workers[1];
    assert_null(sched_next(w));
    assert_null(sched_next_of(w, &actor_kind));
    struct actor *a = actor_new(&w->thread, &note_role, 'a', &s);
    assert_null(sched_next_of(w, &other));
    assert_ptr_equal(sched_next_of(w, &actor_kind), &a->proc);
    assert_int_equal(a->proc.state, PROC_RUNNING);
    assert_true(atomic_load(&w->turn) > 0);
    process_end_turn(&w->thread, &a->proc);
    sched_turn_end(w);
    assert_int_equal(atomic_load(&w->turn), 0);
    world_stop(&s.world);
}

static void remaining_processes_can_be_iterated_after_stop(void **state)
{
    (void)state;
    struct world world = {0};
    world_init(&world, 2, false);
    world.hooks.thread_stop = NULL;
    world.sched.hooks.thread_stop = NULL;
    assert_int_equal(sched_start(&world.sched), 0);
    for (int i = 0; i < 3000; i++)
        actor_new(&world.sched.workers[1 + i % 2]->thread, &restless_role, 'x', &world);
    sched_stop(&world.sched);
    assert_int_equal(atomic_load(&world.rt.table.count), 3000);
    sched_each_process(world.sched.workers[1], world_end_process, NULL);
    assert_int_equal(atomic_load(&world.rt.table.count), 1500);
    sched_each_process(world.sched.workers[2], world_end_process, NULL);
    world_fini(&world);
}

/* Marks the worker as asleep, and returns whether it has been woken since the last call. */
static bool was_woken(struct worker *w)
{
    return atomic_exchange(&w->asleep, 1) == 0;
}

static void casts_of_the_system_thread_share_their_wakeups(void **state)
{
    (void)state;
    struct stepped s = {0};
    stepped_init(&s, 2);
    struct worker *system = s.world.sched.workers[0];
    struct worker *workers[] = {system, s.world.sched.workers[1], s.world.sched.workers[2]};
    struct pid first = actor_new(&workers[1]->thread, &restless_role, 'a', &s)->proc.pid;
    struct pid second = actor_new(&workers[2]->thread, &restless_role, 'b', &s)->proc.pid;
    (void)was_woken(workers[1]);
    (void)was_woken(workers[2]);

    for (unsigned i = 1; i <= OWED_MESSAGES + 1; i++) {
        actor_send(&system->thread, MSG_CAST, PID_NONE, first, 0, 0);
        assert_int_equal(was_woken(workers[1]), i == OWED_MESSAGES);
    }
    assert_false(was_woken(workers[2]));

    actor_send(&system->thread, MSG_CAST, PID_NONE, second, 0, 0);
    assert_true(worker_has_work(system)); /* it must not sleep while it owes a wakeup */
    sched_step(system);
    assert_true(was_woken(workers[1]));
    assert_true(was_woken(workers[2]));
    assert_false(worker_has_work(system));

    actor_send(&system->thread, MSG_CALL, PID_NONE, first, 1, 0);
    assert_true(was_woken(workers[1]));
    world_stop(&s.world);
}

static void worker_delays_a_wakeup_only_in_a_burst(void **state)
{
    (void)state;
    struct stepped s = {0};
    stepped_init(&s, 2);
    struct thread *from = &s.world.sched.workers[1]->thread;
    struct worker *w = s.world.sched.workers[2];
    struct pid to = actor_new(&w->thread, &restless_role, 'a', &s)->proc.pid;
    (void)was_woken(w);

    actor_send(from, MSG_SEND, PID_NONE, to, 0, 0);
    assert_true(was_woken(w));

    from->in_burst = true;
    actor_send(from, MSG_SEND, PID_NONE, to, 0, 0);
    assert_false(was_woken(w));
    from->in_burst = false;

    /* A broadcast leaves no wakeup to the end of its sender's turn, which may be long. */
    struct msg *m = msg_new_must(MSG_SEND, NULL, 0);
    broadcast_deliver(from, 1, m, &to, 1);
    msg_free(m);
    assert_true(was_woken(w));
    assert_false(from->in_burst);
    world_stop(&s.world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(manual_stepping_is_deterministic),
        cmocka_unit_test(each_batch_of_turns_has_a_unique_number),
        cmocka_unit_test(batch_of_turns_yields_to_the_inbox_and_to_timers),
        cmocka_unit_test(system_thread_round_ends_with_slow_messages_still_queued),
        cmocka_unit_test(processes_get_as_much_time_as_timers_that_are_always_due),
        cmocka_unit_test(next_process_can_be_selected_by_kind),
        cmocka_unit_test(casts_of_the_system_thread_share_their_wakeups),
        cmocka_unit_test(worker_delays_a_wakeup_only_in_a_burst),
        cmocka_unit_test(remaining_processes_can_be_iterated_after_stop),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
