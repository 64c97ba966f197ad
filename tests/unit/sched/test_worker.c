/* test_worker.c - the life cycle of one scheduler thread: its rounds, its sleep and its event loop. */
#include "world.h"
#include "base/err.h"
#include "sched/worker.h"

#include <malloc.h>
#include <sched.h>

#define MS 1000000ull

static _Atomic int trims;
static int trims_before_main;

/* Replaces the C library's function in this program. */
int malloc_trim(size_t pad)
{
    (void)pad;
    atomic_fetch_add(&trims, 1);
    return 0;
}

/* glibc's first trim is not thread-safe if another allocator is in use. */
static void the_first_trim_happens_before_any_thread_exists(void **state)
{
    (void)state;
    assert_int_equal(trims_before_main, 1);
}

static void sleeper_init(struct thread *t, struct actor *a)
{
    a->n = (int64_t)t->now_ns;
    actor_sleep(t, a, 5 * MS);
}

static void sleeper_resume(struct thread *t, struct actor *a)
{
    struct world *world = a->data;
    assert_true(a->wait.timed_out);
    process_unwait(t, &a->proc);
    if (env_now_ns(&world->env) - (uint64_t)a->n < 5 * MS)
        atomic_fetch_add(&world->count, 1); /* too early */
    if (atomic_fetch_add(&world->done, 1) < 9)
        sleeper_init(t, a);
}

static const struct actor_role sleeper_role = {.init = sleeper_init, .resume = sleeper_resume};

static void setup_sleepers(struct world *world, struct worker *w)
{
    if (w->thread.index != THREAD_SYSTEM)
        actor_new(&w->thread, &sleeper_role, 's', world);
}

static void timers_fire_on_sleeping_threads_and_never_early(void **state)
{
    (void)state;
    struct world world = {.setup = setup_sleepers};
    world_start(&world, 2);
    assert_true(world_reaches(&world.done, 10));
    assert_int_equal(atomic_load(&world.count), 0);
    world_stop(&world);
}

static uint64_t idle_three_times(void *ctx, struct worker *w)
{
    (void)w;
    struct world *world = ctx;
    return atomic_fetch_add(&world->count, 1) % 4 != 3 ? 0 : TIME_FOREVER;
}

static void worker_runs_idle_work_before_sleeping(void **state)
{
    (void)state;
    struct world world = {.hooks.idle = idle_three_times, .setup = setup_sleepers};
    world_start(&world, 1);
    assert_true(world_reaches(&world.done, 10));
    int64_t calls = atomic_load(&world.count);
    /* There are ten sleeps. The loop or a producer may wake the worker a few more times, but the worker must not busy-loop. */
    assert_in_range(calls, 4, 40 * 4);
    world_stop(&world);
}

/* Asks to be called again after 5 ms, and counts that call. */
static uint64_t idle_after_a_pause(void *ctx, struct worker *w)
{
    struct world *world = ctx;
    if (w->thread.now_ns < w->idle_ns + 5000000)
        return w->idle_ns + 5000000;
    atomic_store(&world->done, 1);
    return TIME_FOREVER;
}

static void setup_idle_since_now(struct world *world, struct worker *w)
{
    (void)world;
    w->idle_ns = w->thread.now_ns;
}

static void sleeping_worker_wakes_for_postponed_idle_work(void **state)
{
    (void)state;
    struct world world = {.hooks.idle = idle_after_a_pause, .setup = setup_idle_since_now};
    world_start(&world, 1);
    assert_true(world_reaches(&world.done, 1));
    world_stop(&world);
}

struct ticker {
    struct world world; /* must be the first member */
    uv_timer_t timer;
    uv_timer_t forgotten;
    bool busy;
};

static void tick(uv_timer_t *timer)
{
    struct world *world = timer->data;
    if (atomic_fetch_add(&world->done, 1) == 9)
        uv_close((uv_handle_t *)timer, NULL);
}

static void never(uv_timer_t *timer)
{
    (void)timer;
    abort();
}

static void setup_ticker(struct world *world, struct worker *w)
{
    struct ticker *ticker = (struct ticker *)(void *)world;
    if (w->thread.index != 1)
        return;
    uv_timer_init(&w->loop, &ticker->timer);
    uv_timer_init(&w->loop, &ticker->forgotten);
    ticker->timer.data = world;
    uv_timer_start(&ticker->timer, tick, 1, 1);
    uv_timer_start(&ticker->forgotten, never, 1000000, 0);
    if (ticker->busy) {
        struct actor *a = actor_new(&w->thread, &restless_role, 'r', world);
        actor_send(&w->thread, MSG_CAST, PID_NONE, a->proc.pid, 0, 0);
    }
}

static void run_ticker(bool busy)
{
    struct ticker ticker = {.world.setup = setup_ticker, .busy = busy};
    world_start(&ticker.world, 1);
    assert_true(world_reaches(&ticker.world.done, 10));
    world_stop(&ticker.world);
}

static void external_loop_handles_run_while_the_worker_is_idle(void **state)
{
    (void)state;
    run_ticker(false);
}

static void external_loop_handles_run_while_the_worker_is_busy(void **state)
{
    (void)state;
    run_ticker(true);
}

struct sender {
    struct world world; /* must be the first member */
    uv_prepare_t prepare;
};

/* Runs before the loop polls, and sends a message only when the worker is about to sleep. */
static void send_before_sleep(uv_prepare_t *prepare)
{
    struct worker *w = container_of(prepare->loop, struct worker, loop);
    struct world *world = prepare->data;
    if (!atomic_load(&w->asleep) || atomic_fetch_add(&world->count, 1) > 0)
        return;
    w->thread.unflushed = true;
}

static void count_flush(void *remote, struct thread *t)
{
    struct world *world = remote;
    assert_int_equal(t->index, 1);
    atomic_fetch_add(&world->done, 1);
}

static void setup_sender(struct world *world, struct worker *w)
{
    struct sender *sender = (struct sender *)(void *)world;
    if (w->thread.index != 1)
        return;
    world->rt.ports.remote = world;
    world->rt.ports.flush = count_flush;
    uv_prepare_init(&w->loop, &sender->prepare);
    sender->prepare.data = world;
    uv_prepare_start(&sender->prepare, send_before_sleep);
}

static void messages_from_loop_callbacks_are_sent_before_the_worker_sleeps(void **state)
{
    (void)state;
    struct sender sender = {.world.setup = setup_sender};
    world_start(&sender.world, 1);
    assert_true(world_reaches(&sender.world.done, 1));
    world_stop(&sender.world);
}

static int fail_on_two(void *ctx, struct worker *w)
{
    return w->thread.index == 2 ? ERR_SCRIPT : world_thread_start(ctx, w);
}

static void a_thread_that_cannot_start_stops_the_others(void **state)
{
    (void)state;
    for (int threads = 0; threads < 2; threads++) {
        struct world world = {.hooks.thread_start = fail_on_two};
        world_init(&world, 3, threads);
        assert_int_equal(sched_start(&world.sched), ERR_SCRIPT);
        assert_int_equal(atomic_load(&world.stopped), atomic_load(&world.started));
        assert_int_equal(atomic_load(&world.started), 3);
        world_fini(&world);
    }
}

static void worker_that_never_ran_frees_its_queued_messages(void **state)
{
    (void)state;
    struct world world = {0};
    struct worker *w;
    world_init(&world, 1, true);
    assert_int_equal(worker_new(&world.sched, 7, NULL, &w), 0);
    assert_int_equal(w->thread.index, 7);
    assert_ptr_equal(worker_of_thread(&w->thread), w);
    assert_int_equal(sched_next_ns(w), TIME_FOREVER);
    for (int i = 0; i < 10; i++) {
        struct msg *m = actor_msg(MSG_CAST, PID_NONE, PID_NONE, 0, i);
        mpsc_push(&w->inbox->queue, &m->node);
    }
    worker_wake(w); /* no effect, because the worker is not asleep */
    worker_join(w);
    worker_delete(w);
    world_fini(&world);
}

static void new_worker_continues_with_an_existing_inbox(void **state)
{
    (void)state;
    struct world world = {0};
    struct worker *first, *second;
    world_init(&world, 1, false);
    assert_int_equal(worker_new(&world.sched, 1, NULL, &first), 0);
    struct msg *m = actor_msg(MSG_CAST, PID_NONE, (struct pid){0, 4000, 1}, 0, 1);
    mpsc_push(&first->inbox->queue, &m->node);
    struct inbox *inbox = first->inbox;
    assert_int_equal(worker_new(&world.sched, 1, inbox, &second), 0);
    assert_ptr_equal(second->inbox, inbox);
    assert_true(sched_step(second));
    assert_true(mpsc_empty(&inbox->queue));
    struct inbox *own = zalloc_must(1, sizeof *own); /* each worker frees its own inbox */
    mpsc_init(&own->queue);
    first->inbox = own;
    worker_delete(first);
    worker_delete(second);
    world_fini(&world);
}

static void threadless_worker_is_started_and_joined_manually(void **state)
{
    (void)state;
    struct world world = {0};
    struct worker *w;
    world_init(&world, 1, false);
    assert_int_equal(worker_new(&world.sched, 1, NULL, &w), 0);
    assert_int_equal(worker_start(w), 0);
    assert_int_equal(worker_await(w), 0);
    assert_int_equal(atomic_load(&world.started), 1);
    assert_false(sched_step(w));
    worker_request_stop(w);
    worker_join(w);
    worker_join(w); /* a second join has no effect */
    assert_int_equal(atomic_load(&world.stopped), 1);
    worker_delete(w);
    world_fini(&world);
}

static void failed_start_is_reported_without_calling_the_stop_hook(void **state)
{
    (void)state;
    for (int threads = 0; threads < 2; threads++) {
        struct world world = {.hooks.thread_start = fail_on_two};
        struct worker *w;
        world_init(&world, 1, threads);
        assert_int_equal(worker_new(&world.sched, 2, NULL, &w), 0);
        assert_int_equal(worker_start(w), 0);
        assert_int_equal(worker_await(w), ERR_SCRIPT);
        worker_join(w);
        assert_int_equal(atomic_load(&world.stopped), 0);
        worker_delete(w);
        world_fini(&world);
    }
}

struct woken {
    struct world world; /* must be the first member */
    struct worker *worker;
};

static void count_task(struct thread *t, void *arg)
{
    struct woken *k = arg;
    assert_ptr_equal(worker_of_thread(t), k->worker);
    atomic_fetch_add(&k->world.count, 1);
}

static void sleeping_thread_wakes_for_every_posted_item(void **state)
{
    (void)state;
    struct woken k = {.world.setup = NULL};
    world_start(&k.world, 1);
    k.worker = sched_worker(&k.world.sched, 1);
    for (int i = 1; i <= 50; i++) {
        wait_until(atomic_load(&k.worker->asleep));
        thread_post_must(&k.world.foreign, 1, count_task, &k);
        assert_true(world_reaches(&k.world.count, i));
    }
    world_stop(&k.world);
}

static void check_spin_score(struct thread *t, void *arg)
{
    struct world *world = arg;
    assert_int_equal(worker_of_thread(t)->spin.score, 0);
    atomic_store(&world->done, 1);
}

static void note_sleep(uv_prepare_t *prepare)
{
    struct world *world = prepare->data;
    if (atomic_load(&container_of(prepare->loop, struct worker, loop)->asleep))
        atomic_store(&world->count, 1);
}

static void setup_sleep_observer(struct world *world, struct worker *w)
{
    struct sender *sender = (struct sender *)(void *)world;
    if (w->thread.index == THREAD_SYSTEM)
        return;

    w->spin = (struct spin){.limit_ns = 3600000 * MS}; /* every wait is short, but none has been counted */
    uv_prepare_init(&w->loop, &sender->prepare);
    sender->prepare.data = world;
    uv_prepare_start(&sender->prepare, note_sleep);
}

static void a_wakeup_from_the_same_core_does_not_lead_to_spinning(void **state)
{
    (void)state;
    struct sender sender = {.world.setup = setup_sleep_observer};
    cpu_set_t usual, one;
    CPU_ZERO(&one);
    CPU_SET(sched_getcpu(), &one);
    assert_int_equal(sched_getaffinity(0, sizeof usual, &usual), 0);
    assert_int_equal(sched_setaffinity(0, sizeof one, &one), 0);
    world_start(&sender.world, 1);

    assert_true(world_reaches(&sender.world.count, 1));
    thread_post_must(&sender.world.foreign, 1, check_spin_score, &sender.world);
    assert_true(world_reaches(&sender.world.done, 1));

    world_stop(&sender.world);
    assert_int_equal(sched_setaffinity(0, sizeof usual, &usual), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_first_trim_happens_before_any_thread_exists),
        cmocka_unit_test(timers_fire_on_sleeping_threads_and_never_early),
        cmocka_unit_test(worker_runs_idle_work_before_sleeping),
        cmocka_unit_test(sleeping_worker_wakes_for_postponed_idle_work),
        cmocka_unit_test(external_loop_handles_run_while_the_worker_is_idle),
        cmocka_unit_test(external_loop_handles_run_while_the_worker_is_busy),
        cmocka_unit_test(messages_from_loop_callbacks_are_sent_before_the_worker_sleeps),
        cmocka_unit_test(a_thread_that_cannot_start_stops_the_others),
        cmocka_unit_test(worker_that_never_ran_frees_its_queued_messages),
        cmocka_unit_test(new_worker_continues_with_an_existing_inbox),
        cmocka_unit_test(threadless_worker_is_started_and_joined_manually),
        cmocka_unit_test(failed_start_is_reported_without_calling_the_stop_hook),
        cmocka_unit_test(sleeping_thread_wakes_for_every_posted_item),
        cmocka_unit_test(a_wakeup_from_the_same_core_does_not_lead_to_spinning),
    };
    trims_before_main = atomic_load(&trims);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
