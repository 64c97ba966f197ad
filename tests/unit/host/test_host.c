/* test_host.c - what a host does on each of its threads, before the first round and after the last. */
#include "hosted.h"

#include <signal.h>
#include "fault_alloc.h"

/* The state that one thread reports about itself. */
struct look {
    sem_t done;
    bool sigpipe_blocked;
    bool has_vm;
};

static void look_around(struct thread *t, void *arg)
{
    struct look *look = arg;
    sigset_t set;
    assert_int_equal(pthread_sigmask(SIG_BLOCK, NULL, &set), 0);
    look->sigpipe_blocked = sigismember(&set, SIGPIPE) == 1;
    look->has_vm = t->vm != NULL;
    sem_post(&look->done);
}

static void each_thread_blocks_sigpipe_and_each_worker_has_a_lua_state(void **state)
{
    struct hosted *f = *state;
    for (uint32_t i = 0; i < 3; i++) {
        struct look look = {.sigpipe_blocked = false};
        sem_init(&look.done, 0, 0);
        thread_post_must(&f->thread, i, look_around, &look);
        assert_int_equal(sem_wait(&look.done), 0);
        assert_true(look.sigpipe_blocked);
        assert_int_equal(look.has_vm, i != THREAD_SYSTEM);
        sem_destroy(&look.done);
    }
}

static void system_processes_exist_only_while_the_host_is_running(void **state)
{
    struct hosted *f = *state;
    struct rt *rt = &f->host->core.rt;
    struct pid requests = f->host->core.requests.pid;
    assert_non_null(table_find(&rt->table, rt->system));
    assert_non_null(table_find(&rt->table, rt->events));
    assert_non_null(table_find(&rt->table, requests));
    assert_true(atomic_load(&f->host->core.interruptible));
    dz_host_shutdown(f->host, 0);
    dz_host_wait(f->host);
    assert_null(table_find(&rt->table, rt->system));
    assert_null(table_find(&rt->table, rt->events));
    assert_null(table_find(&rt->table, requests));
    assert_true(rt->system_processes.count == 0);
    assert_false(atomic_load(&f->host->core.interruptible));
}

/* As if the watchdog had lost too many workers. */
static void host_exits_with_70_when_the_watchdog_gives_up(void **state)
{
    struct hosted *f = *state;
    const struct watchdog_hooks *hooks = &f->host->core.sched.watchdog.hooks;
    hooks->failed(hooks->ctx, &f->thread, "as an example");
    assert_int_equal(dz_host_wait(f->host), 70);
    expect_text(hosted_log(f), "as an example");
}

/* The failure may occur on any thread. In every case, all resources must be released. */
static void allocation_failure_at_startup_is_reported_without_leaks(void **state)
{
    size_t before = fault_alloc_live();
    unsigned refused = 0;
    (void)state;
    for (size_t n = 1; n < 60; n++) {
        dz_host_options options;
        dz_host *host;
        dz_host_options_init(&options);
        options.workers = 2;
        options.log_level = "off";
        assert_int_equal(dz_host_new(&host, &options), 0);
        fault_alloc_fail_at(n);
        int err = dz_host_start(host);
        fault_alloc_fail_at(0);
        assert_true(err == OK || err == ERR_NOMEM || err == ERR_IO);
        refused += err != OK;
        dz_host_free(host);
        assert_int_equal(fault_alloc_live(), before);
    }
    assert_true(refused > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        HOSTED(each_thread_blocks_sigpipe_and_each_worker_has_a_lua_state),
        HOSTED(system_processes_exist_only_while_the_host_is_running),
        HOSTED(host_exits_with_70_when_the_watchdog_gives_up),
        cmocka_unit_test(allocation_failure_at_startup_is_reported_without_leaks),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
