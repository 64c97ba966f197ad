/* test_carrier.c - the identity, the name and the life of the scheduler's OS threads. */
#include "sched/carrier.h"

#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/err.h"
#include "world.h"

static uint32_t count_carriers(struct sched *s)
{
    uint32_t count = 0;
    for (const struct carrier *c = atomic_load(&s->carriers); c; c = c->next)
        count++;
    return count;
}

static void check_identity(struct thread *t, void *arg)
{
    struct world *world = arg;
    struct worker *w = worker_of_thread(t);
    const struct carrier *c = worker_carrier(w);
    assert_true(worker_is_here(w));
    assert_ptr_equal(c->home, w);
    assert_int_equal(c->thread_id, syscall(SYS_gettid));
    assert_in_range(c->stack_floor, 1, (uintptr_t)__builtin_frame_address(0));

    char name[16];
    assert_int_equal(pthread_getname_np(pthread_self(), name, sizeof name), 0);
    assert_string_equal(name, t->index == THREAD_SYSTEM ? "dozor system" : "dozor worker 1");
    atomic_fetch_add(&world->done, 1);
}

static void each_worker_starts_with_a_carrier_that_knows_its_thread(void **)
{
    struct world world = {};
    world_start(&world, 1);
    assert_int_equal(count_carriers(&world.sched), 2);

    for (uint32_t i = 0; i < 2; i++) {
        assert_false(worker_is_here(sched_worker(&world.sched, i)));
        thread_post_must(&world.foreign, i, check_identity, &world);
    }
    assert_true(world_reaches(&world.done, 2));

    sched_stop(&world.sched);
    for (const struct carrier *c = atomic_load(&world.sched.carriers); c; c = c->next)
        assert_true(!atomic_load(&c->is_alive) && !carrier_running(c));
    world_fini(&world);
}

static void scheduler_without_threads_has_no_carriers(void **)
{
    struct world world = {};
    world_init(&world, 1, false);
    assert_int_equal(sched_start(&world.sched), 0);

    assert_null(worker_carrier(sched_worker(&world.sched, THREAD_WORKER)));
    assert_int_equal(count_carriers(&world.sched), 0);
    world_stop(&world);
}

/* Fails to start the worker while world.count is not 0. */
static int start_unless_refused(void *ctx, struct worker *w)
{
    struct world *world = ctx;
    return atomic_load(&world->count) ? ERR_NOMEM : world_thread_start(ctx, w);
}

static void failed_starts_of_a_worker_share_one_carrier(void **)
{
    struct world world = {.hooks.thread_start = start_unless_refused};
    world_start(&world, 1);

    atomic_store(&world.count, 1);
    for (int i = 0; i < 5; i++)
        assert_int_equal(sched_add_worker(&world.sched, RANK_USER), ERR_NOMEM);
    atomic_store(&world.count, 0);
    assert_int_equal(sched_add_worker(&world.sched, RANK_USER), 2);

    assert_int_equal(count_carriers(&world.sched), 3);
    world_stop(&world);
}

static void another_thread_can_restore_a_carriers_name(void **)
{
    struct world world = {};
    world_start(&world, 1);
    const struct worker *w = sched_worker(&world.sched, THREAD_WORKER);
    assert_int_equal(pthread_setname_np(worker_carrier(w)->id, "other"), 0);

    char name[16];
    carrier_rename(w);
    assert_int_equal(pthread_getname_np(worker_carrier(w)->id, name, sizeof name), 0);
    assert_string_equal(name, "dozor worker 1");
    world_stop(&world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_worker_starts_with_a_carrier_that_knows_its_thread),
        cmocka_unit_test(scheduler_without_threads_has_no_carriers),
        cmocka_unit_test(failed_starts_of_a_worker_share_one_carrier),
        cmocka_unit_test(another_thread_can_restore_a_carriers_name),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
