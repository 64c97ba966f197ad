#include "sched/sched.h"

#include <pthread.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/err.h"
#include "world.h"

#define MS 1000000ull

/* --- ping-pong and rings: a message n is forwarded as n - 1 until it reaches 0 --- */

static void relay_message(struct thread *t, struct actor *a, struct msg *m)
{
    struct world *world = a->data;
    int64_t n = actor_int(m);
    msg_free(m);
    atomic_fetch_add(&world->count, 1);
    if (n > 0)
        actor_send(t, MSG_CAST, a->proc.pid, a->peer, 0, n - 1);
    else
        atomic_fetch_add(&world->done, 1);
}

static const struct actor_role relay_role = {.message = relay_message};

static struct slot *reserve(struct world *world, uint32_t thread, struct pid *pid)
{
    struct slot *slot;
    assert_int_equal(table_reserve(&world->rt.table, thread, RANK_USER, 0, &slot, pid), 0);
    return slot;
}

/* Actor number i lives on thread 1 + i % workers; its peer is the next one. */
static void make_ring(struct world *world, struct slot **slots, int count, uint32_t workers)
{
    for (int i = 0; i < count; i++)
        slots[i] = reserve(world, 1 + (uint32_t)i % workers, &world->pids[i]);
}

static void init_relay(struct thread *t, struct slot *slot, struct world *world, int i, int count)
{
    struct actor *a = actor_alloc(&relay_role, 'r', world);
    a->peer = world->pids[(i + 1) % count];
    process_init(t, &a->proc, &actor_kind, slot, world->pids[i], NULL);
}

struct ring {
    struct slot *slots[8];
    int count;
};

static void setup_ring(struct world *world, struct worker *w, struct ring *ring)
{
    for (int i = 0; i < ring->count; i++)
        if (atomic_load(&ring->slots[i]->thread) == w->thread.index)
            init_relay(&w->thread, ring->slots[i], world, i, ring->count);
}

struct ring_world {
    struct world world; /* must be the first member */
    struct ring ring;
};

static void setup_ring_world(struct world *world, struct worker *w)
{
    setup_ring(world, w, &((struct ring_world *)(void *)world)->ring);
}

static void run_ring(int count, uint32_t workers, int64_t hops)
{
    struct ring_world rw = {.ring.count = count};
    struct world *world = &rw.world;
    world->setup = setup_ring_world;
    world_init(world, workers, true);
    make_ring(world, rw.ring.slots, count, workers);
    assert_int_equal(sched_start(&world->sched), 0);
    actor_send(&world->foreign, MSG_CAST, PID_NONE, world->pids[0], 0, hops);
    assert_true(world_reaches(&world->done, 1));
    assert_int_equal(atomic_load(&world->count), hops + 1);
    world_stop(world);
    assert_int_equal(atomic_load(&world->stopped), workers + 1);
}

static void two_processes_of_one_thread_play_ping_pong(void **state)
{
    (void)state;
    run_ring(2, 1, 20000);
}

static void two_processes_of_two_threads_play_ping_pong(void **state)
{
    (void)state;
    run_ring(2, 2, 5000);
}

static void message_travels_around_a_ring_of_threads(void **state)
{
    (void)state;
    run_ring(7, 3, 2000);
}

static void round_ends_even_if_two_processes_stay_runnable(void **state)
{
    (void)state;
    struct ring_world rw = {.ring.count = 2};
    struct world *world = &rw.world;
    world->setup = setup_ring_world;
    world_init(world, 1, false);
    make_ring(world, rw.ring.slots, 2, 1);
    assert_int_equal(sched_start(&world->sched), 0);
    actor_send(&world->foreign, MSG_CAST, PID_NONE, world->pids[0], 0, 1000000000);
    struct worker *w = world->sched.workers[1];
    assert_true(sched_step(w));
    assert_in_range(atomic_load(&world->count), 1, SLICE_STRETCHES);
    assert_int_equal(atomic_load(&w->load), 1);
    int64_t before = atomic_load(&world->count);
    assert_true(sched_step(w));
    assert_true(atomic_load(&world->count) > before);
    world_stop(world);
}

/* --- many producers --- */

struct producer {
    struct world *world;
    pthread_t id;
};

static void *produce(void *arg)
{
    struct producer *p = arg;
    struct thread foreign;
    thread_init(&foreign, &p->world->rt, THREAD_FOREIGN);
    for (int i = 0; i < 5000; i++)
        actor_send(&foreign, MSG_CAST, PID_NONE, p->world->pids[i % 2], 0, 0);
    thread_fini(&foreign);
    return NULL;
}

static void foreign_threads_send_and_nothing_is_lost(void **state)
{
    (void)state;
    struct ring_world rw = {.ring.count = 2};
    struct world *world = &rw.world;
    struct producer producers[4];
    world->setup = setup_ring_world;
    world_init(world, 2, true);
    make_ring(world, rw.ring.slots, 2, 2);
    assert_int_equal(sched_start(&world->sched), 0);
    for (int i = 0; i < 4; i++) {
        producers[i].world = world;
        assert_int_equal(pthread_create(&producers[i].id, NULL, produce, &producers[i]), 0);
    }
    for (int i = 0; i < 4; i++)
        pthread_join(producers[i].id, NULL);
    assert_true(world_reaches(&world->done, 20000));
    assert_int_equal(table_messages(rw.ring.slots[0]) + table_messages(rw.ring.slots[1]), 0);
    world_stop(world);
}

/* --- starting and stopping --- */

static void stopping_leaves_no_message_and_no_process_behind(void **state)
{
    (void)state;
    struct ring_world rw = {.ring.count = 2};
    struct world *world = &rw.world;
    world->setup = setup_ring_world;
    world_init(world, 2, true);
    make_ring(world, rw.ring.slots, 2, 2);
    assert_int_equal(sched_start(&world->sched), 0);
    for (int i = 0; i < 5000; i++)
        actor_send(&world->foreign, MSG_CAST, PID_NONE, world->pids[i % 2], 0, 1000000);
    sched_stop(&world->sched);
    for (int i = 0; i < 100; i++)
        proc_send_signal(&world->foreign, MSG_NOTICE, PID_NONE, world->pids[i % 2], 0, NULL);
    sched_stop(&world->sched); /* a second stop is harmless */
    world_fini(world);
}

static void scheduler_that_never_started_can_be_destroyed(void **state)
{
    (void)state;
    struct world world = {0};
    world_init(&world, 2, true);
    struct pid pid;
    reserve(&world, 1, &pid);
    actor_send(&world.foreign, MSG_CAST, PID_NONE, pid, 0, 1);
    names_end(&world.rt.names, &world.rt.table, table_find(&world.rt.table, pid));
    world_fini(&world);
}

/* --- placing --- */

static void announce_thread(struct thread *t, void *arg)
{
    struct world *world = arg;
    atomic_store(&world->done, t->index);
}

static void worker_added_later_runs_and_is_excluded_from_placement(void **state)
{
    (void)state;
    struct world world = {0};
    world_start(&world, 2);
    assert_int_equal(sched_add_worker(&world.sched, RANK_USER), 3);
    assert_int_equal(atomic_load(&world.started), 4);
    thread_post_must(&world.foreign, 3, announce_thread, &world);
    assert_true(world_reaches(&world.done, 3));
    for (int i = 0; i < 20; i++)
        assert_in_range(world.rt.ports.choose_thread(NULL, &world.foreign), 1, 2);
    sched_stop(&world.sched);
    assert_int_equal(sched_add_worker(&world.sched, RANK_USER), ERR_SHUTDOWN);
    assert_int_equal(atomic_load(&world.stopped), 4);
    world_fini(&world);
}

static void set_load(struct world *world, uint32_t worker, uint32_t load)
{
    atomic_store(&world->sched.workers[worker]->load, load);
}

static uint32_t chosen(struct world *world, uint32_t from)
{
    struct thread *t = from == THREAD_FOREIGN ? &world->foreign : &world->sched.workers[from]->thread;
    return world->rt.ports.choose_thread(NULL, t);
}

static void a_child_starts_beside_its_parent_unless_that_worker_is_clearly_busier(void **state)
{
    (void)state;
    struct world world = {0};
    world_init(&world, 3, false);
    assert_int_equal(chosen(&world, 2), 2);
    set_load(&world, 2, 32);
    assert_int_equal(chosen(&world, 2), 2);
    set_load(&world, 2, 33);
    assert_int_not_equal(chosen(&world, 2), 2);
    set_load(&world, 1, 5);
    set_load(&world, 3, 3);
    set_load(&world, 2, 38);
    assert_int_equal(chosen(&world, 2), 2);
    set_load(&world, 2, 39);
    assert_int_equal(chosen(&world, 2), 3);
    world_fini(&world);
}

static void other_children_go_to_the_least_loaded_workers(void **state)
{
    (void)state;
    struct world world = {0};
    int placed[4] = {0};
    world_init(&world, 3, false);
    for (int i = 0; i < 30; i++)
        placed[chosen(&world, i % 2 ? THREAD_FOREIGN : THREAD_SYSTEM)]++;
    assert_int_equal(placed[1], 10);
    assert_int_equal(placed[2], 10);
    assert_int_equal(placed[3], 10);
    set_load(&world, 1, 1);
    set_load(&world, 3, 2);
    for (int i = 0; i < 5; i++)
        assert_int_equal(chosen(&world, THREAD_FOREIGN), 2);
    world_fini(&world);
}

static void a_worker_in_a_long_turn_counts_as_loaded(void **state)
{
    (void)state;
    struct world world = {0};
    world_init(&world, 2, false);
    set_load(&world, 2, 3);
    assert_int_equal(chosen(&world, THREAD_SYSTEM), 1);
    struct worker *w = world.sched.workers[1];
    sched_turn_begin(w, &(struct proc){0});
    atomic_store(&w->turn_started_ns, env_now_ns(&world.env) - 100 * MS);
    assert_int_equal(chosen(&world, THREAD_SYSTEM), 2);
    sched_turn_end(w);
    assert_int_equal(chosen(&world, THREAD_SYSTEM), 1);
    world_fini(&world);
}

static uint32_t spread_to(struct world *world, uint32_t supervisor, const char *behavior)
{
    struct pid pid = supervisor ? (struct pid){0, supervisor, 1} : PID_NONE;
    return world->rt.ports.spread(&world->rt, pid, behavior, strlen(behavior), false);
}

static void first_children_of_behaviors_and_of_supervisors_get_different_workers(void **state)
{
    (void)state;
    struct world world = {0};
    world_init(&world, 4, false);
    for (uint32_t i = 0; i < 8; i++)
        assert_int_equal(spread_to(&world, 1, (char[]){(char)('a' + i), 0}), 1 + i % 4);
    for (uint32_t i = 0; i < 10000; i++) { /* more than the scheduler remembers */
        uint32_t first = spread_to(&world, 2 + 2 * i, "a"), second = spread_to(&world, 3 + 2 * i, "a");
        assert_true(first != second || i >= 2000);
    }
    assert_true(world.sched.rotations.next.count < 5000);
    world_fini(&world);
}

static void alternate_starts_are_spread_for_each_behavior_and_supervisor(void **state)
{
    (void)state;
    struct world world = {0};
    world_init(&world, 4, false);
    for (uint32_t i = 0; i < 8; i++) {
        assert_int_equal(spread_to(&world, 1, "idle"), 1 + i % 4);
        assert_int_equal(spread_to(&world, 1, "busy"), 1 + (i + 1) % 4);
        assert_int_equal(spread_to(&world, 2, "busy"), 1 + (i + 2) % 4);
    }
    world_fini(&world);
}

static void rotation_skips_a_worker_that_is_clearly_busier(void **state)
{
    (void)state;
    struct world world = {0};
    uint32_t position = 0;
    world_init(&world, 3, false);
    set_load(&world, 2, 100);
    for (uint32_t i = 0; i < 4; i++)
        assert_int_equal(sched_rotate(&world.sched, &position), i % 2 ? 3 : 1);
    set_load(&world, 1, 100);
    set_load(&world, 3, 100);
    for (uint32_t i = 0; i < 3; i++)
        assert_int_equal(sched_rotate(&world.sched, &position), 1 + i);
    world_fini(&world);
}

static void listeners_share_one_worker_that_no_other_process_gets(void **state)
{
    (void)state;
    struct world world = {0};
    world_start(&world, 2);
    assert_int_equal(sched_listener_worker(&world.sched), 3);
    assert_int_equal(sched_listener_worker(&world.sched), 3);
    assert_int_equal(sched_add_worker(&world.sched, RANK_SERVICE), 4);
    sched_stop(&world.sched);
    world_fini(&world);
}

static void say_done(struct thread *t, void *arg)
{
    struct world *world = arg;
    (void)t;
    atomic_fetch_add(&world->done, 1);
}

static int fail_once(void *ctx, struct worker *w)
{
    struct world *world = ctx;
    if (w->thread.index == 2 && atomic_fetch_add(&world->count, 1) == 0)
        return ERR_NOMEM;
    return 0;
}

static void failed_worker_start_is_retried_on_the_next_request(void **state)
{
    (void)state;
    struct world world = {.hooks.thread_start = fail_once};
    world_start(&world, 1);
    assert_int_equal(sched_add_worker(&world.sched, RANK_USER), ERR_NOMEM);
    assert_int_equal(sched_add_worker(&world.sched, RANK_USER), 2);
    thread_post_must(&world.foreign, 2, say_done, &world);
    assert_true(world_reaches(&world.done, 1));
    world_stop(&world);
}

static int lowest_free_descriptor(void)
{
    int fd = dup(STDERR_FILENO);
    close(fd);
    return fd;
}

static void worker_that_lacks_descriptors_leaks_none(void **state)
{
    (void)state;
    struct world world = {0};
    struct rlimit usual;
    world_start(&world, 1);
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &usual), 0);

    int lowest = lowest_free_descriptor(), result = ERR_OVERLOADED;
    for (rlim_t limit = (rlim_t)lowest; result == ERR_OVERLOADED; limit++) {
        assert_int_equal(lowest_free_descriptor(), lowest);
        assert_int_equal(setrlimit(RLIMIT_NOFILE, &(struct rlimit){limit, usual.rlim_max}), 0);
        result = sched_add_worker(&world.sched, RANK_USER);
        assert_int_equal(setrlimit(RLIMIT_NOFILE, &usual), 0);
    }

    assert_int_equal(result, 2);
    world_stop(&world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(two_processes_of_one_thread_play_ping_pong),
        cmocka_unit_test(two_processes_of_two_threads_play_ping_pong),
        cmocka_unit_test(message_travels_around_a_ring_of_threads),
        cmocka_unit_test(round_ends_even_if_two_processes_stay_runnable),
        cmocka_unit_test(foreign_threads_send_and_nothing_is_lost),
        cmocka_unit_test(stopping_leaves_no_message_and_no_process_behind),
        cmocka_unit_test(scheduler_that_never_started_can_be_destroyed),
        cmocka_unit_test(worker_added_later_runs_and_is_excluded_from_placement),
        cmocka_unit_test(failed_worker_start_is_retried_on_the_next_request),
        cmocka_unit_test(worker_that_lacks_descriptors_leaks_none),
        cmocka_unit_test(a_child_starts_beside_its_parent_unless_that_worker_is_clearly_busier),
        cmocka_unit_test(other_children_go_to_the_least_loaded_workers),
        cmocka_unit_test(a_worker_in_a_long_turn_counts_as_loaded),
        cmocka_unit_test(first_children_of_behaviors_and_of_supervisors_get_different_workers),
        cmocka_unit_test(alternate_starts_are_spread_for_each_behavior_and_supervisor),
        cmocka_unit_test(rotation_skips_a_worker_that_is_clearly_busier),
        cmocka_unit_test(listeners_share_one_worker_that_no_other_process_gets),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
