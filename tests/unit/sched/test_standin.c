/* test_standin.c - which thread runs the system thread's loop while a worker waits for messages from that loop. */
#include "sched/standin.h"

#include "world.h"

/* An external event (`bell`) arrives on the system thread's loop, which forwards it to an actor on the first worker. */
struct line {
    struct world world; /* must be the first member */
    uv_async_t bell;
    _Atomic int64_t rung;
    bool quiet;                       /* the event is not forwarded */
    _Atomic int64_t served_by_worker; /* the number of events that a worker has handled */
    _Atomic int64_t busy;             /* the actor's turn continues until this is 0 */
    _Atomic int64_t in_turn;
    bool tidying; /* worker only: background work is in progress */
    _Atomic int64_t served_meanwhile;
    uv_thread_t worker;
    uint64_t started_ns;
};

static void on_bell(uv_async_t *bell)
{
    struct line *line = bell->data;
    struct worker *system = sched_worker(&line->world.sched, THREAD_SYSTEM);
    uv_thread_t self = uv_thread_self();
    if (uv_thread_equal(&self, &line->worker))
        atomic_fetch_add(line->tidying ? &line->served_meanwhile : &line->served_by_worker, 1);
    atomic_fetch_add(&line->rung, 1);
    if (line->quiet) { /* as if the worker had received a message after each wait */
        line->world.sched.standin.fed = sched_worker(&line->world.sched, THREAD_WORKER);
        line->world.sched.standin.fed_ns = system->thread.now_ns;
        line->world.sched.standin.cycles = STANDIN_CYCLES;
    } else
        actor_send(&system->thread, MSG_CAST, PID_NONE, line->world.pids[0], 0, 0);
}

static void answer(struct thread *t, struct actor *a, struct msg *m)
{
    (void)t;
    struct line *line = a->data;
    msg_free(m);
    atomic_fetch_add(&line->in_turn, 1);
    while (atomic_load(&line->busy))
        uv_sleep(1);
    atomic_fetch_add(&line->world.done, 1);
}

static const struct actor_role answerer = {.message = answer};

/* Keeps sending itself a message for as long as it must stay busy. */
static void go_on(struct thread *t, struct actor *a, struct msg *m)
{
    struct line *line = a->data;
    msg_free(m);
    atomic_fetch_add(&line->world.count, 1);
    if (atomic_load(&line->busy))
        actor_send(t, MSG_CAST, a->proc.pid, a->proc.pid, 0, 0);
}

static const struct actor_role restless = {.message = go_on};

static void setup_line(struct world *world, struct worker *w)
{
    struct line *line = (struct line *)(void *)world;
    if (w->thread.index == THREAD_SYSTEM) {
        assert_int_equal(uv_async_init(&w->loop, &line->bell, on_bell), 0);
        line->bell.data = line;
    } else if (w->thread.index == THREAD_WORKER) {
        line->worker = uv_thread_self();
        world->pids[0] = actor_new(&w->thread, &answerer, 'a', line)->proc.pid;
        world->pids[1] = actor_new(&w->thread, &restless, 'r', line)->proc.pid;
    }
}

/* A worker takes over the loop only after several round trips within STANDIN_CYCLE_NS each, which are rare on a
 * busy machine. With this slow clock, a round trip may wait for a CPU and still count. */
static uint64_t slow_now(void *ctx)
{
    const struct line *line = ctx;
    return line->started_ns + (uv_hrtime() - line->started_ns) / 32;
}

static void line_start(struct line *line)
{
    world_init(&line->world, 1, true);
    line->started_ns = uv_hrtime();
    line->world.env.now_ns = slow_now;
    line->world.env.ctx = line;
    assert_int_equal(sched_start(&line->world.sched), 0);
}

static void ring(struct line *line)
{
    int64_t rung = atomic_load(&line->rung);
    uv_async_send(&line->bell);
    assert_true(world_reaches(&line->rung, rung + 1));
}

/* Rings the bell repeatedly, waiting for each reply, until `count` has increased by `more`. */
static bool ring_until(struct line *line, _Atomic int64_t *count, int64_t more)
{
    struct timespec limit = time_limit_from_now();
    int64_t before = atomic_load(count);
    while (atomic_load(count) < before + more) {
        int64_t answered = atomic_load(&line->world.done);
        uv_async_send(&line->bell);
        if (!world_reaches(&line->world.done, answered + 1) || time_limit_passed(limit))
            return false;
    }
    return true;
}

static void worker_waiting_for_the_system_thread_runs_its_loop(void **state)
{
    (void)state;
    struct line line = {.world.setup = setup_line};
    line_start(&line);
    assert_true(ring_until(&line, &line.served_by_worker, 20));
    world_stop(&line.world);
}

static void system_thread_resumes_while_the_worker_is_in_a_long_turn(void **state)
{
    (void)state;
    struct line line = {.world.setup = setup_line};
    line_start(&line);
    for (int i = 0; i < 5; i++) {
        assert_true(ring_until(&line, &line.served_by_worker, 10));
        int64_t turns = atomic_load(&line.in_turn);
        atomic_store(&line.busy, 1);
        uv_async_send(&line.bell);
        assert_true(world_reaches(&line.in_turn, turns + 1));
        int64_t rung = atomic_load(&line.rung), served = atomic_load(&line.served_by_worker);
        uv_async_send(&line.bell);
        assert_true(world_reaches(&line.rung, rung + 1));
        assert_int_equal(atomic_load(&line.served_by_worker), served);
        atomic_store(&line.busy, 0);
        assert_true(world_reaches(&line.world.done, rung + 1));
    }
    world_stop(&line.world);
}

static void busy_worker_leaves_the_loop_to_the_system_thread(void **state)
{
    (void)state;
    struct line line = {.world.setup = setup_line};
    line_start(&line);
    for (int i = 0; i < 5; i++) {
        assert_true(ring_until(&line, &line.served_by_worker, 10));
        int64_t turns = atomic_load(&line.world.count);
        atomic_store(&line.busy, 1);
        actor_send(&line.world.foreign, MSG_CAST, PID_NONE, line.world.pids[1], 0, 0);
        assert_true(world_reaches(&line.world.count, turns + 1));
        int64_t served = atomic_load(&line.served_by_worker);
        for (int rings = 0; rings < 20; rings++)
            ring(&line);
        assert_int_equal(atomic_load(&line.served_by_worker), served);
        atomic_store(&line.busy, 0);
    }
    world_stop(&line.world);
}

static void idle_loop_returns_to_the_system_thread(void **state)
{
    (void)state;
    struct line line = {.world.setup = setup_line};
    line_start(&line);
    struct standin *standin = &line.world.sched.standin;
    assert_true(ring_until(&line, &line.served_by_worker, 10));
    wait_until(!atomic_load(&standin->by));
    /* The system thread handles the next event again. */
    int64_t served = atomic_load(&line.served_by_worker), rung = atomic_load(&line.rung);
    uv_async_send(&line.bell);
    assert_true(world_reaches(&line.rung, rung + 1));
    assert_int_equal(atomic_load(&line.served_by_worker), served);
    world_stop(&line.world);
}

static void sleeping_worker_serves_a_loop_handed_to_it(void **state)
{
    (void)state;
    struct line line = {.world.setup = setup_line, .quiet = true};
    line_start(&line);
    struct standin *standin = &line.world.sched.standin;
    struct timespec limit = time_limit_from_now();
    while (atomic_load(&line.served_by_worker) < 10 && !time_limit_passed(limit)) {
        ring(&line);
        /* Limited by time, because each yield can take a whole time slice on a busy machine. */
        uint64_t retry_at = uv_hrtime() + 20000000;
        while (!atomic_load(&standin->by) && uv_hrtime() < retry_at)
            sched_yield();
        ring(&line);
    }
    assert_true(atomic_load(&line.served_by_worker) >= 10);
    world_stop(&line.world);
}

/* Simulates background work: four steps of 0.1 ms each, after which the worker may sleep. */
static uint64_t tidy(void *ctx, struct worker *w)
{
    struct line *line = ctx;
    (void)w;
    line->tidying = atomic_fetch_add(&line->world.count, 1) % 5 != 4;
    for (uint64_t end = uv_hrtime() + 100000; uv_hrtime() < end;)
        ;
    return line->tidying ? 0 : TIME_FOREVER;
}

static void idle_work_yields_to_events_on_the_system_loop(void **state)
{
    (void)state;
    struct line line = {.world = {.setup = setup_line, .hooks.idle = tidy}};
    line_start(&line);
    assert_true(ring_until(&line, &line.served_meanwhile, 1));
    world_stop(&line.world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(worker_waiting_for_the_system_thread_runs_its_loop),
        cmocka_unit_test(system_thread_resumes_while_the_worker_is_in_a_long_turn),
        cmocka_unit_test(busy_worker_leaves_the_loop_to_the_system_thread),
        cmocka_unit_test(idle_work_yields_to_events_on_the_system_loop),
        cmocka_unit_test(sleeping_worker_serves_a_loop_handed_to_it),
        cmocka_unit_test(idle_loop_returns_to_the_system_thread),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
