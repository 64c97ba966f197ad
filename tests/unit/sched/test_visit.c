/* test_visit.c - which thread runs a worker, and that no work is lost when that changes.
 *
 * Only the tests advance the scheduler's clock, so a round is brief however busy the machine is. The nudge
 * follows the real clock, and may prevent any single visit. A test therefore repeats a request until one of
 * the requests causes a visit. */
#include "sched/visit.h"

#include <poll.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "sched/carrier.h"
#include "sched/round.h"
#include "world.h"

enum : uint32_t { SYSTEM = THREAD_SYSTEM, A, B, C, THREADS };

typedef void action(struct thread *t, void *fixture);

struct fixture {
    struct world world; /* must be the first member */
    _Atomic uint64_t now_ns;
    /* The current request: */
    uint32_t to;
    action *in_visit;         /* runs on `to`, but only if the request has caused a visit */
    _Atomic int64_t visits;   /* the number of requests that have caused a visit */
    _Atomic int64_t answers;  /* the number of requests and tasks that have arrived */
    _Atomic int64_t finished; /* the number of calls of `in_visit` that have returned, or of other events */
    _Atomic int64_t released; /* `block` returns once this is set */
    _Atomic int threads[THREADS]; /* the kernel's id of the thread that has last run a task of each worker */
    /* For single tests: */
    uv_async_t bell; /* on the system thread's loop */
    _Atomic int64_t rung, rung_on_watcher;
    uv_check_t after_poll; /* on the loop of A */
    _Atomic uint64_t polled_ns;
    _Atomic int64_t hops_left, carried;
    int64_t hops[THREADS]; /* not atomic, so that TSan reports two threads in one worker */
    struct timer timer;
    uv_timer_t loop_timer;
};

static int this_thread(void)
{
    return (int)syscall(SYS_gettid);
}

static struct worker *worker(struct fixture *f, uint32_t index)
{
    return sched_worker(&f->world.sched, index);
}

static uint32_t home_of_this_thread(struct thread *t)
{
    return worker_carrier(worker_of_thread(t))->home->thread.index;
}

/* --- tasks and requests --- */

static void answer(struct thread *t, void *fixture)
{
    struct fixture *f = fixture;
    atomic_store(&f->threads[t->index], this_thread());
    atomic_fetch_add(&f->answers, 1);
}

static void count_event(struct thread *, void *fixture)
{
    atomic_fetch_add(&((struct fixture *)fixture)->finished, 1);
}

/* Posts a task that leads to one call of `answer`, and waits for that call. */
static void run_on(struct fixture *f, uint32_t index, action *task)
{
    int64_t before = atomic_load(&f->answers);
    thread_post_must(&f->world.foreign, index, task, f);
    assert_true(world_reaches(&f->answers, before + 1));
}

static void receive_request(struct thread *t, void *fixture)
{
    struct fixture *f = fixture;
    action *act = f->in_visit;
    bool is_visit = home_of_this_thread(t) != t->index;
    atomic_fetch_add(&f->visits, is_visit);
    answer(t, f);

    if (is_visit && act) {
        act(t, f);
        atomic_fetch_add(&f->finished, 1);
    }
}

static void send_request(struct thread *t, void *fixture)
{
    struct fixture *f = fixture;
    atomic_store(&f->threads[t->index], this_thread());
    thread_post_must(t, f->to, receive_request, f);
}

/* Returns true if the request has caused a visit. */
static bool request(struct fixture *f, uint32_t from, uint32_t to, action *in_visit)
{
    /* Wait until both workers sleep. Otherwise the request could join a visit that is still in progress. */
    wait_until(atomic_load(&worker(f, to)->asleep) != AWAKE &&
               atomic_load(&worker(f, from)->asleep) != AWAKE);

    int64_t before = atomic_load(&f->visits);
    f->to = to;
    f->in_visit = in_visit;
    run_on(f, from, send_request);
    return atomic_load(&f->visits) > before;
}

/* Returns once a visit has begun. `in_visit` may still be running. */
static void visit(struct fixture *f, uint32_t from, uint32_t to, action *in_visit)
{
    wait_until(request(f, from, to, in_visit));
}

static void block(struct thread *t, void *fixture)
{
    struct fixture *f = fixture;
    sched_turn_begin_for(worker_of_thread(t), PID_NONE);
    assert_true(world_reaches(&f->released, 1));
    sched_turn_end(worker_of_thread(t));
}

static void pin(struct thread *t, void *)
{
    worker_pin(worker_of_thread(t));
}

static void pin_and_answer(struct thread *t, void *fixture)
{
    pin(t, fixture);
    answer(t, fixture);
}

static void take_a_millisecond(struct thread *t, void *fixture)
{
    struct fixture *f = fixture;
    atomic_fetch_add(&f->now_ns, 1000000);
    answer(t, f);
}

/* --- the fixture --- */

static void do_nothing(struct thread *, void *) {}

/* An event of the system thread's loop, which is forwarded to A like a message from another node. */
static void on_bell(uv_async_t *bell)
{
    struct fixture *f = bell->data;
    struct thread *system = &worker(f, SYSTEM)->thread;
    atomic_fetch_add(&f->now_ns, 1000);
    atomic_fetch_add(&f->rung_on_watcher, home_of_this_thread(system) == A);

    thread_post_must(system, A, do_nothing, f);
    atomic_fetch_add(&f->rung, 1);
}

static void note_poll(uv_check_t *check)
{
    struct fixture *f = check->data;
    atomic_store(&f->polled_ns, atomic_load(&f->now_ns));
}

static void open_handles(struct world *world, struct worker *w)
{
    struct fixture *f = (struct fixture *)(void *)world;
    if (w->thread.index == SYSTEM) {
        assert_int_equal(uv_async_init(&w->loop, &f->bell, on_bell), 0);
        f->bell.data = f;
    } else if (w->thread.index == A) {
        uv_check_init(&w->loop, &f->after_poll);
        f->after_poll.data = f;
        uv_check_start(&f->after_poll, note_poll);
    }
}

static uint64_t read_clock(void *fixture)
{
    return atomic_load(&((struct fixture *)fixture)->now_ns);
}

static int start(void **state)
{
    struct fixture *f = *state = zalloc_must(1, sizeof *f);
    f->world.setup = open_handles;
    world_init(&f->world, THREADS - 1, true);

    atomic_store(&f->now_ns, uv_hrtime());
    f->world.env.now_ns = read_clock;
    f->world.env.ctx = f;
    for (uint32_t i = 0; i < THREADS; i++)
        spin_init(&worker(f, i)->spin, 0); /* with this clock, a spin would never end */
    return sched_start(&f->world.sched);
}

static int stop(void **state)
{
    struct fixture *f = *state;
    sched_stop(&f->world.sched);
    assert_int_equal(atomic_load(&f->world.stopped), THREADS);

    world_fini(&f->world);
    mem_free(f);
    return 0;
}

/* --- visits and exchanges --- */

static void request_to_a_sleeping_worker_runs_on_the_senders_thread(void **state)
{
    struct fixture *f = *state;
    const uint32_t pairs[][2] = {{A, B}, {B, A}, {A, SYSTEM}, {SYSTEM, C}};
    for (size_t i = 0; i < sizeof pairs / sizeof *pairs; i++) {
        visit(f, pairs[i][0], pairs[i][1], nullptr);
        assert_int_equal(atomic_load(&f->threads[pairs[i][0]]), atomic_load(&f->threads[pairs[i][1]]));
    }
}

static bool has_name(int thread, const char *expected)
{
    char path[48], name[32] = "";
    snprintf(path, sizeof path, "/proc/self/task/%d/comm", thread);
    FILE *file = fopen(path, "re");
    assert_non_null(file);
    assert_non_null(fgets(name, sizeof name, file));
    fclose(file);
    return strcmp(name, expected) == 0;
}

static void another_thread_runs_the_home_of_a_blocked_visitor(void **state)
{
    struct fixture *f = *state;
    visit(f, SYSTEM, B, block);
    int visitor = atomic_load(&f->threads[B]);

    run_on(f, SYSTEM, answer);
    assert_int_not_equal(atomic_load(&f->threads[SYSTEM]), visitor);
    assert_true(has_name(atomic_load(&f->threads[SYSTEM]), "dozor system\n"));
    assert_int_equal(worker_carrier(worker(f, B))->thread_id, visitor);

    atomic_store(&f->released, 1);
    run_on(f, B, answer);
    assert_int_equal(atomic_load(&f->threads[B]), visitor);
    wait_until(has_name(visitor, "dozor worker 2\n"));
}

/* Waits in the sender's round until the receiver has run. */
static void send_and_wait(struct thread *t, void *fixture)
{
    struct fixture *f = fixture;
    int64_t before = atomic_load(&f->finished);
    thread_post_must(t, B, count_event, f);
    bool is_planned = worker_carrier(worker_of_thread(t))->due_count == 1;

    assert_true(world_reaches(&f->finished, before + 1));
    atomic_fetch_add(&f->visits, is_planned);
    answer(t, f);
}

static void message_arrives_during_a_long_round_of_its_sender(void **state)
{
    struct fixture *f = *state;
    wait_stepping(atomic_load(&f->visits) >= 5, run_on(f, A, send_and_wait));
}

/* --- the pace --- */

static void run_long_rounds(struct fixture *f, uint32_t index, int count)
{
    for (int i = 0; i < count; i++) {
        run_on(f, index, take_a_millisecond);
        wait_until(atomic_load(&worker(f, index)->asleep) != AWAKE);
    }
}

static void worker_is_lent_only_while_its_rounds_are_brief(void **state)
{
    struct fixture *f = *state;
    run_long_rounds(f, B, 8);
    assert_int_equal(atomic_load(&worker(f, B)->asleep), ASLEEP);
    assert_false(request(f, A, B, nullptr));

    visit(f, A, B, nullptr);
}

static void check_limits_of_lending(struct thread *t, void *fixture)
{
    struct worker *w = worker_of_thread(t);
    w->lending.patience = LEND_PATIENCE;
    w->lending.round_ns = (BRIEF_NS + LEND_NS) / 2;
    w->lending.has_batch = true;
    assert_false(visit_may_lend(w));
    w->lending.has_batch = false;
    assert_true(visit_may_lend(w));
    answer(t, fixture);
}

static void worker_with_batches_has_the_lower_limit(void **state)
{
    run_on(*state, B, check_limits_of_lending);
}

static void check_rounds_are_tiny(struct thread *t, void *fixture)
{
    const struct worker *w = worker_of_thread(t);
    assert_in_range(w->lending.small_round_ns, 1, TINY_NS - 1);
    assert_true(visit_may_lend(w));
    answer(t, fixture);
}

static void one_long_round_ends_no_visits(void **state)
{
    struct fixture *f = *state;
    run_long_rounds(f, A, 1);
    run_on(f, A, check_rounds_are_tiny);
}

/* The second task arrives while the worker drains its inbox, so both belong to one round. */
static void begin_long_batch(struct thread *t, void *fixture)
{
    struct thread foreign;
    thread_init(&foreign, t->rt, THREAD_FOREIGN);
    thread_post_must(&foreign, t->index, take_a_millisecond, fixture);
}

static void check_rounds_are_brief(struct thread *t, void *fixture)
{
    assert_in_range(worker_of_thread(t)->lending.round_ns, 1, BRIEF_NS - 1);
    answer(t, fixture);
}

static void one_long_batch_ends_no_visits(void **state)
{
    struct fixture *f = *state;
    run_on(f, A, begin_long_batch);
    wait_until(atomic_load(&worker(f, A)->asleep) != AWAKE);
    run_on(f, A, check_rounds_are_brief);
}

static void send_and_run_on(struct thread *t, void *fixture)
{
    struct fixture *f = fixture;
    send_request(t, f);
    atomic_fetch_add(&f->now_ns, 1000000);
}

static void sender_that_runs_on_after_sending_wakes_its_receiver(void **state)
{
    struct fixture *f = *state;
    f->to = B;
    for (int i = 0; i < 16; i++) {
        run_on(f, A, send_and_run_on);
        wait_until(atomic_load(&worker(f, A)->asleep) != AWAKE);
    }

    /* B may have been running while the clock advanced, so it needs brief rounds to be lent again. */
    wait_stepping(atomic_load(&worker(f, B)->asleep) == ASLEEP_LENT, (run_on(f, B, answer), pause_briefly()));
    assert_false(request(f, A, B, nullptr));
}

/* Makes the round look like one of a busy worker, whose rounds are not tiny. */
static void send_with_more_work(struct thread *t, void *fixture)
{
    struct lending *l = &worker_of_thread(t)->lending;
    l->has_batch = true;
    l->small_round_ns = TINY_NS;
    send_request(t, fixture);
}

static bool busy_sender_visits(struct fixture *f, uint32_t to)
{
    visit(f, A, to, nullptr);
    wait_until(atomic_load(&worker(f, to)->asleep) != AWAKE && atomic_load(&worker(f, A)->asleep) != AWAKE);

    int64_t before = atomic_load(&f->visits);
    run_on(f, A, send_with_more_work);
    return atomic_load(&f->visits) > before;
}

static void sender_with_more_work_wakes_a_worker_but_visits_the_system_thread(void **state)
{
    struct fixture *f = *state;
    assert_false(busy_sender_visits(f, B));
    wait_until(busy_sender_visits(f, SYSTEM));
}

/* --- pins --- */

static void worker_that_is_pinned_in_a_visit_keeps_the_visitors_thread(void **state)
{
    struct fixture *f = *state;
    visit(f, A, B, pin);
    int visitor = atomic_load(&f->threads[B]);

    for (int i = 0; i < 50; i++) {
        assert_false(request(f, A, B, nullptr));
        assert_int_equal(atomic_load(&f->threads[B]), visitor);
        assert_int_not_equal(atomic_load(&f->threads[A]), visitor);
    }
}

static void outlast_the_nudge(struct thread *, void *)
{
    uv_sleep(3);
}

static void pinned_worker_visits_only_the_system_thread_and_keeps_its_thread(void **state)
{
    struct fixture *f = *state;
    run_on(f, A, pin_and_answer);
    int pinned = atomic_load(&f->threads[A]);

    for (int i = 0; i < 20; i++) {
        visit(f, A, SYSTEM, outlast_the_nudge);
        assert_false(request(f, A, B, nullptr));
        assert_int_equal(atomic_load(&f->threads[A]), pinned);
    }
}

/* --- timers and loops --- */

static constexpr long TIMER_NS = 123456;
static _Atomic int64_t exact_sleeps;

/* Replaces the C library's function, to see for how long a sleeper means to wait. */
int ppoll(struct pollfd *fds, nfds_t count, const struct timespec *timeout, const sigset_t *)
{
    struct timespec left = timeout ? *timeout : (struct timespec){}; /* the kernel changes it */
    atomic_fetch_add(&exact_sleeps, left.tv_nsec == TIMER_NS);
    return (int)syscall(SYS_ppoll, fds, count, timeout ? &left : nullptr, nullptr, 0);
}

static void on_timer(struct thread *t, struct timer *timer)
{
    answer(t, container_of(timer, struct fixture, timer));
}

static void start_timer(struct thread *t, void *fixture)
{
    struct fixture *f = fixture;
    timer_init(&f->timer, on_timer);
    timer_start_lazy(t, &f->timer, TIMER_NS);
}

static void timer_of_a_visit_fires_and_is_not_rounded_up(void **state)
{
    struct fixture *f = *state;
    /* Repeat until a sleep has the exact timeout. If the threads have exchanged their homes, the visitor
     * itself sleeps until the timer is due, and its timeout is rounded as usual. */
    while (atomic_load(&exact_sleeps) == 0) {
        assert_true(atomic_load(&f->visits) < 1000);
        visit(f, A, B, start_timer);
        wait_until(atomic_load(&worker(f, B)->lending.nudge_ns) == 0 &&
                   atomic_load(&worker(f, B)->asleep) != AWAKE);

        int64_t before = atomic_load(&f->answers);
        wait_stepping(atomic_load(&f->answers) > before,
                      (pause_briefly(), atomic_fetch_add(&f->now_ns, TIMER_NS)));
    }
}

static void on_loop_timer(uv_timer_t *timer)
{
    count_event(nullptr, timer->data);
}

static void start_loop_timer(struct thread *t, void *fixture)
{
    struct fixture *f = fixture;
    uv_timer_init(&worker_of_thread(t)->loop, &f->loop_timer);
    f->loop_timer.data = f;
    uv_timer_start(&f->loop_timer, on_loop_timer, 5, 0);
}

static void sleeper_learns_of_a_handle_that_a_visit_has_started(void **state)
{
    struct fixture *f = *state;
    visit(f, A, B, start_loop_timer);
    assert_true(world_reaches(&f->finished, 2));
}

static constexpr uint64_t HOP_NS = 10000;

/* One step of a conversation between B and C. */
static void converse(struct thread *t, void *fixture)
{
    struct fixture *f = fixture;
    uint64_t now_ns = atomic_fetch_add(&f->now_ns, HOP_NS);
    if (home_of_this_thread(t) == A) {
        assert_in_range(now_ns - atomic_load(&f->polled_ns), 0, BRIEF_NS + 2 * HOP_NS);
        atomic_fetch_add(&f->carried, 1);
    }

    if (atomic_fetch_sub(&f->hops_left, 1) > 0)
        thread_post_must(t, t->index == B ? C : B, converse, f);
    else
        answer(t, f);
}

static void begin_conversation(struct thread *t, void *fixture)
{
    struct fixture *f = fixture;
    atomic_store(&f->polled_ns, atomic_load(&f->now_ns));
    atomic_store(&f->carried, 0);
    atomic_store(&f->hops_left, 60);

    worker_of_thread(t)->next_loop_ns = 0;
    thread_post_must(t, B, converse, f);
}

static void thread_polls_its_home_while_it_carries_a_conversation(void **state)
{
    struct fixture *f = *state;
    wait_stepping(atomic_load(&f->carried) >= 40, (pause_briefly(), run_on(f, A, begin_conversation)));
}

/* --- the watcher --- */

static void ring(struct fixture *f)
{
    int64_t before = atomic_load(&f->rung);
    uv_async_send(&f->bell);
    assert_true(world_reaches(&f->rung, before + 1));
}

static void ring_until_watched(struct fixture *f)
{
    int64_t before = atomic_load(&f->rung_on_watcher);
    wait_stepping(atomic_load(&f->rung_on_watcher) >= before + 10, ring(f));
}

static void pinned_receiver_of_a_series_polls_the_system_threads_loop(void **state)
{
    struct fixture *f = *state;
    run_on(f, A, pin_and_answer);
    ring_until_watched(f);

    /* Without further events, the watch ends. */
    wait_until(!visit_is_watcher(worker(f, A)));
}

static void stop_lending(struct thread *t, void *fixture)
{
    worker_of_thread(t)->lending.round_ns = UINT64_MAX / 2; /* it takes 250 brief rounds to undo this */
    answer(t, fixture);
}

static void receiver_with_long_rounds_polls_the_system_threads_loop(void **state)
{
    struct fixture *f = *state;
    wait_stepping(atomic_load(&f->rung_on_watcher) >= 10, (run_on(f, A, stop_lending), ring(f)));
}

static void answer_and_block(struct thread *t, void *fixture)
{
    answer(t, fixture);
    block(t, fixture);
}

static void system_thread_resumes_while_its_watcher_is_in_a_long_turn(void **state)
{
    struct fixture *f = *state;
    run_on(f, A, pin_and_answer);
    ring_until_watched(f);

    run_on(f, A, answer_and_block);
    int64_t before = atomic_load(&f->rung_on_watcher);
    for (int i = 0; i < 20; i++)
        ring(f);
    assert_int_equal(atomic_load(&f->rung_on_watcher), before);
    atomic_store(&f->released, 1);
}

/* --- many at once --- */

/* Passes a token on. Some hops outlast the nudge, so that threads exchange their homes. */
static void hop(struct thread *t, void *fixture)
{
    struct fixture *f = fixture;
    assert_true(worker_is_here(worker_of_thread(t)));
    int64_t hops = ++f->hops[t->index];
    atomic_fetch_add(&f->now_ns, 1000);
    if (hops % 499 == 0)
        uv_sleep(2);

    if (atomic_fetch_sub(&f->hops_left, 1) > 0)
        thread_post_must(t, (t->index + 1 + (uint32_t)hops % (THREADS - 1)) % THREADS, hop, f);
    else
        count_event(t, f);
}

static void no_token_is_lost_while_threads_exchange_their_homes(void **state)
{
    struct fixture *f = *state;
    int64_t expected = 0;
    for (uint32_t tokens = 1; tokens <= THREADS; tokens++) {
        atomic_store(&f->finished, 0);
        atomic_store(&f->hops_left, 10000);
        for (uint32_t i = 0; i < tokens; i++)
            thread_post_must(&f->world.foreign, i, hop, f);
        assert_true(world_reaches(&f->finished, tokens));
        expected += 10000 + tokens;
    }

    assert_int_equal(f->hops[SYSTEM] + f->hops[A] + f->hops[B] + f->hops[C], expected);
}

static void workers_stop_in_the_middle_of_a_conversation(void **state)
{
    struct fixture *f = *state;
    atomic_store(&f->hops_left, INT64_MAX);
    thread_post_must(&f->world.foreign, A, hop, f);
    wait_until(atomic_load(&f->hops_left) < INT64_MAX - 3000);

    sched_stop(&f->world.sched);
    assert_int_equal(atomic_load(&f->world.stopped), THREADS);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, start, stop)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(request_to_a_sleeping_worker_runs_on_the_senders_thread),
        TEST(another_thread_runs_the_home_of_a_blocked_visitor),
        TEST(message_arrives_during_a_long_round_of_its_sender),
        TEST(worker_is_lent_only_while_its_rounds_are_brief),
        TEST(worker_with_batches_has_the_lower_limit),
        TEST(one_long_round_ends_no_visits),
        TEST(one_long_batch_ends_no_visits),
        TEST(sender_that_runs_on_after_sending_wakes_its_receiver),
        TEST(sender_with_more_work_wakes_a_worker_but_visits_the_system_thread),
        TEST(worker_that_is_pinned_in_a_visit_keeps_the_visitors_thread),
        TEST(pinned_worker_visits_only_the_system_thread_and_keeps_its_thread),
        TEST(timer_of_a_visit_fires_and_is_not_rounded_up),
        TEST(sleeper_learns_of_a_handle_that_a_visit_has_started),
        TEST(thread_polls_its_home_while_it_carries_a_conversation),
        TEST(pinned_receiver_of_a_series_polls_the_system_threads_loop),
        TEST(receiver_with_long_rounds_polls_the_system_threads_loop),
        TEST(system_thread_resumes_while_its_watcher_is_in_a_long_turn),
        TEST(no_token_is_lost_while_threads_exchange_their_homes),
        TEST(workers_stop_in_the_middle_of_a_conversation),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
