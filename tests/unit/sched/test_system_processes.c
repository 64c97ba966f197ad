/* test_system_processes.c - system processes, such as supervisors, keep running regardless of what the workers do. */
#include <unistd.h>

#include "world.h"

#define PROBES 5

struct probe {
    struct world *world;
    _Atomic int64_t handled;
    _Atomic int thread; /* the OS thread that handled the last message */
    struct pid pid;
};

static void probe_handle(struct thread *t, struct system_process *n, struct msg *m)
{
    struct probe *probe = n->data;
    if (m->kind == MSG_STOP)
        system_process_finish(t, n, t->rt->reasons[REASON_SHUTDOWN]);
    assert_int_equal(t->index, THREAD_SYSTEM);
    atomic_store(&probe->thread, gettid());
    atomic_fetch_add(&probe->handled, 1);
    msg_free(m);
}

static void probe_end(struct thread *t, struct system_process *n)
{
    (void)t;
    struct probe *probe = n->data;
    atomic_fetch_add(&probe->world->done, 1);
}

static const struct system_process_ops probe_ops = {
    .name = "probe", .handle = probe_handle, .end = probe_end};

static void probe_make(struct probe *probe, struct world *world)
{
    *probe = (struct probe){.world = world};
    assert_int_equal(
        system_process_new(&world->foreign, &probe_ops, probe, RANK_HELPER, NULL, &probe->pid, NULL, NULL),
        0);
}

static void probe_stop(struct world *world, struct probe *probes, int count)
{
    for (int i = 0; i < count; i++)
        proc_send_signal(&world->foreign, MSG_STOP, PID_NONE, probes[i].pid, 0, NULL);
    assert_true(world_reaches(&world->done, count));
}

/* --- a process that sends to system processes in one turn --- */

struct busy {
    struct probe *probes;
    int count;
    int rounds; /* the number of messages for each system process */
    bool stays; /* the turn continues until all messages are handled */
    bool reached;
    uint64_t spin_ns;
    int thread; /* the OS thread on which the turn ran */
};

static void busy_message(struct thread *t, struct actor *a, struct msg *m)
{
    struct busy *busy = a->data;
    struct world *world = busy->probes[0].world;
    busy->thread = gettid();
    for (int round = 1; round <= busy->rounds; round++) {
        for (int i = 0; i < busy->count; i++)
            actor_send(t, MSG_CAST, a->proc.pid, busy->probes[i].pid, 0, 1);
        busy->reached = true;
        for (int i = 0; busy->stays && i < busy->count; i++)
            busy->reached = busy->reached && world_reaches(&busy->probes[i].handled, round);
    }
    uint64_t end = env_now_ns(&world->env) + busy->spin_ns;
    while (env_now_ns(&world->env) < end)
        ;
    atomic_store(&world->count, 1);
    msg_free(m);
}

static const struct actor_role busy_role = {.message = busy_message};

static void make_busy(struct thread *t, void *arg)
{
    struct world *world = worker_of_thread(t)->sched->hooks.ctx;
    world->pids[0] = actor_new(t, &busy_role, 'b', arg)->proc.pid;
    atomic_store(&world->count, -1);
}

/* Runs one complete turn of a busy process on worker 1. */
static void one_turn(struct world *world, struct busy *busy)
{
    atomic_store(&world->count, -2);
    thread_post_must(&world->foreign, 1, make_busy, busy);
    assert_true(world_reaches(&world->count, -1));
    actor_send(&world->foreign, MSG_CAST, PID_NONE, world->pids[0], 0, 1);
    assert_true(world_reaches(&world->count, 1));
}

static void long_turn_does_not_delay_the_system_processes_it_sends_to(void **state)
{
    (void)state;
    struct world world = {0};
    struct probe probes[PROBES];
    world_start(&world, 1);
    for (int i = 0; i < PROBES; i++)
        probe_make(&probes[i], &world);
    struct busy busy = {.probes = probes, .count = PROBES, .rounds = 20, .stays = true, .spin_ns = 50000000};
    one_turn(&world, &busy);
    assert_true(busy.reached);
    for (int i = 0; i < PROBES; i++)
        assert_int_equal(atomic_load(&probes[i].handled), 20);
    probe_stop(&world, probes, PROBES);
    world_stop(&world);
}

static void sender_runs_an_idle_system_process_after_its_turn(void **state)
{
    (void)state;
    struct world world = {0};
    struct probe probe;
    world_start(&world, 1);
    probe_make(&probe, &world);
    struct timespec limit = time_limit_from_now();
    struct busy busy = {.probes = &probe, .count = 1, .rounds = 1};
    /* This may take several attempts, because the system thread may still be running when the turn sends its message. */
    for (int64_t turns = 1; atomic_load(&probe.thread) != busy.thread || turns == 1; turns++) {
        one_turn(&world, &busy);
        assert_true(world_reaches(&probe.handled, turns));
        assert_false(time_limit_passed(limit));
    }
    probe_stop(&world, &probe, 1);
    world_stop(&world);
}

static void foreign_thread_wakes_a_system_process_on_a_sleeping_host(void **state)
{
    (void)state;
    struct world world = {0};
    struct probe probe;
    world_start(&world, 1);
    probe_make(&probe, &world);
    for (int i = 1; i <= 20; i++) {
        actor_send(&world.foreign, MSG_CAST, PID_NONE, probe.pid, 0, i);
        assert_true(world_reaches(&probe.handled, i));
    }
    probe_stop(&world, &probe, 1);
    world_stop(&world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(long_turn_does_not_delay_the_system_processes_it_sends_to),
        cmocka_unit_test(sender_runs_an_idle_system_process_after_its_turn),
        cmocka_unit_test(foreign_thread_wakes_a_system_process_on_a_sleeping_host),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
