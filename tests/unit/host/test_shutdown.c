/* test_shutdown.c - graceful shutdown: its order, its time limits, and processes that do not stop. */
#include "hosted.h"

#include "host/shutdown.h"

/* `witness` is a behaviour that records the shutdown notification and its own exit, under the name in its argument. */
static int witness_init(dz_context *context, dz_reader *args, void **state)
{
    uint32_t count;
    const char *s = "";
    size_t len = 0;
    (void)context;
    if (!dz_reader_array(args, &count) || !dz_reader_string(args, &s, &len))
        return -1;
    *state = strndup(s, len);
    return 0;
}

static void testify(const char *what, const char *name)
{
    char text[64];
    snprintf(text, sizeof text, "%s %s", what, name);
    seen_note(&hosted_of_recorder->heard, text);
}

static int witness_info(dz_context *context, void *state, dz_reader *message)
{
    dz_reader type;
    if (!dz_reader_find(message, "type", &type) || !dz_reader_is(&type, "shutdown"))
        return 0;
    testify("hook", state);
    if (strcmp(state, "deaf") != 0)
        dz_context_exit(context, NULL);
    return 0;
}

static void witness_terminate(dz_context *context, void *state, dz_reader *reason)
{
    (void)context;
    if (dz_reader_is(reason, "shutdown"))
        testify("end", state);
}

static const dz_native_behavior witness = {
    .size = sizeof witness,
    .init = witness_init,
    .info = witness_info,
    .terminate = witness_terminate,
    .free_state = free,
};

/* The linker (--wrap) intercepts the shutdown's calls to requests_monitor, so that a test can make them fail. */
static atomic_bool watch_fails;

int __real_requests_monitor(struct requests *r, struct thread *t, struct pid pid, request_down down,
                            void (*drop)(void *ctx), void *ctx, uint64_t *ref);
int __wrap_requests_monitor(struct requests *r, struct thread *t, struct pid pid, request_down down,
                            void (*drop)(void *ctx), void *ctx, uint64_t *ref);
int __wrap_requests_monitor(struct requests *r, struct thread *t, struct pid pid, request_down down,
                            void (*drop)(void *ctx), void *ctx, uint64_t *ref)
{
    return atomic_exchange(&watch_fails, false) ? ERR_NOMEM
                                                : __real_requests_monitor(r, t, pid, down, drop, ctx, ref);
}

static int setup(void **state)
{
    struct hosted *f = hosted_setup_with(state, "witness", &witness);
    hosted_stop_clock(f);
    return dz_host_start(f->host);
}

static dz_process start_witness(struct hosted *f, const char *name)
{
    char args[64];
    dz_process p;
    snprintf(args, sizeof args, "{ \"%s\" }", name);
    assert_int_equal(hosted_spawn(f, "witness", args, NULL, &p), 0);
    return p;
}

static void supervise(struct hosted *f, const char *a, const char *b)
{
    char spec[256];
    dz_process sup;
    snprintf(spec, sizeof spec,
             "{ children = { { id = \"a\", behavior = \"witness\", args = { \"%s\" } },"
             "               { id = \"b\", behavior = \"witness\", args = { \"%s\" } } } }",
             a, b);
    assert_int_equal(hosted_supervise(f, spec, &sup), 0);
}

static int stop_and_wait(struct hosted *f, int code)
{
    dz_host_shutdown(f->host, code);
    return dz_host_wait(f->host);
}

static int add_hook(struct hosted *f, dz_process p, enum shutdown_step step)
{
    return host_shutdown_add_hook(&f->host->core.shutdown, pid_from_process(p), step);
}

static void internal_hooks_run_before_and_after_the_supervisors(void **state)
{
    struct hosted *f = *state;
    start_witness(f, "alone");
    supervise(f, "a", "b");
    assert_int_equal(add_hook(f, start_witness(f, "last"), SHUTDOWN_LAST), 0);
    assert_int_equal(add_hook(f, start_witness(f, "units"), SHUTDOWN_UNITS), 0);
    assert_int_equal(add_hook(f, start_witness(f, "user"), SHUTDOWN_HOOKS), 0);
    assert_int_equal(stop_and_wait(f, 0), 0);
    assert_string_equal(f->heard.all, "hook user;hook units;end b;end a;hook last;end alone;");
}

static void a_slow_step_is_logged_after_a_signal(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(add_hook(f, start_witness(f, "deaf"), SHUTDOWN_UNITS), 0);
    f->host->core.shutdown.by_signal = true;
    dz_host_shutdown(f->host, 0);
    seen_await(&f->heard, 1);
    assert_null(strstr(hosted_log(f), "still shutting down"));

    hosted_skip(f, 20001);
    assert_int_equal(dz_host_wait(f->host), 0);
    expect_text(hosted_log(f), "still shutting down");
    expect_text(hosted_log(f), "shutdown complete");
}

static void a_step_that_hangs_leaves_time_for_the_later_ones(void **state)
{
    struct hosted *f = *state;
    dz_process late = start_witness(f, "late");
    assert_int_equal(add_hook(f, start_witness(f, "deaf"), SHUTDOWN_UNITS), 0);
    dz_host_shutdown(f->host, 0);
    seen_await(&f->heard, 1);
    hosted_skip(f, 2 * SHUTDOWN_HOOK_MS); /* the limit of the user's hooks does not apply */
    assert_int_equal(add_hook(f, late, SHUTDOWN_UNITS), ERR_SHUTDOWN);
    assert_int_equal(add_hook(f, late, SHUTDOWN_LAST), 0);
    hosted_skip(f, 20000 - 2 * SHUTDOWN_HOOK_MS + 1);
    assert_int_equal(dz_host_wait(f->host), 0);
    assert_string_equal(f->heard.all, "hook deaf;hook late;end deaf;");
    expect_text(hosted_log(f), "exceeded its share of shutdown_timeout_ms");
}

static void shutdown_runs_hooks_then_stops_supervisors_in_reverse_then_other_processes(void **state)
{
    struct hosted *f = *state;
    start_witness(f, "alone");
    supervise(f, "1a", "1b");
    supervise(f, "2a", "2b");
    assert_int_equal(add_hook(f, start_witness(f, "first"), SHUTDOWN_HOOKS), 0);
    assert_int_equal(add_hook(f, start_witness(f, "second"), SHUTDOWN_HOOKS), 0);
    assert_false(host_shutdown_begun(&f->host->core.shutdown));
    assert_int_equal(stop_and_wait(f, 3), 3);
    assert_true(host_shutdown_begun(&f->host->core.shutdown));
    assert_string_equal(f->heard.all, "hook first;hook second;end 2b;end 2a;end 1b;end 1a;end alone;");
    assert_int_equal(dz_host_process_count(f->host), 0);
}

static void hook_of_a_dead_process_does_not_delay_the_others(void **state)
{
    struct hosted *f = *state;
    dz_process gone = start_witness(f, "gone");
    assert_int_equal(add_hook(f, gone, SHUTDOWN_HOOKS), 0);
    assert_int_equal(add_hook(f, start_witness(f, "next"), SHUTDOWN_HOOKS), 0);
    assert_int_equal(hosted_end(f, gone, "\"normal\""), 0);
    assert_int_equal(stop_and_wait(f, 0), 0);
    assert_string_equal(f->heard.all, "hook next;");
}

static void a_hook_that_does_not_end_in_time_is_killed(void **state)
{
    struct hosted *f = *state;
    start_witness(f, "rest");
    assert_int_equal(add_hook(f, start_witness(f, "deaf"), SHUTDOWN_HOOKS), 0);
    dz_host_shutdown(f->host, 0);
    seen_await(&f->heard, 1);
    hosted_skip(f, SHUTDOWN_HOOK_MS + 1);
    assert_int_equal(dz_host_wait(f->host), 0);
    assert_string_equal(f->heard.all, "hook deaf;end rest;");
    expect_text(hosted_log(f), "a shutdown hook took too long and was killed");
}

static void hook_that_cannot_be_monitored_leaves_no_stale_timeout(void **state)
{
    struct hosted *f = *state;
    for (int i = 0; i < 2; i++)
        assert_int_equal(add_hook(f, start_witness(f, "deaf"), SHUTDOWN_HOOKS), 0);
    atomic_store(&watch_fails, true);
    dz_host_shutdown(f->host, 0);
    seen_await(&f->heard, 2);
    assert_false(atomic_load(&watch_fails));
    hosted_skip(f, SHUTDOWN_HOOK_MS + 1);
    assert_int_equal(dz_host_wait(f->host), 0);
    const char *told = strstr(hosted_log(f), "a shutdown hook took too long");
    assert_non_null(told);
    assert_null(strstr(told + 1, "a shutdown hook took too long"));
}

static bool is_ready(struct hosted *f)
{
    return !dz_process_is_none(dz_host_find_process(f->host, "ready"));
}

static bool is_terminating(struct hosted *f)
{
    return strstr(hosted_log(f), "on and on") != NULL;
}

static void a_process_that_does_not_end_in_time_is_killed(void **state)
{
    struct hosted *f = *state;
    hosted_run_script(f, "local d = require 'dozor'\n"
                         "d.spawn({ init = function() return {} end,\n"
                         "  terminate = function() d.log.info('on and on') d.sleep('infinity') end })\n"
                         "d.register('ready') d.sleep('infinity')");
    hosted_until(f, is_ready);
    dz_host_shutdown(f->host, 4);
    hosted_until(f, is_terminating);
    hosted_skip(f, SHUTDOWN_PROCESS_MS + 1);
    assert_int_equal(dz_host_wait(f->host), 4);
    assert_int_equal(dz_host_process_count(f->host), 0);
}

static void first_nonzero_exit_code_wins(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(add_hook(f, start_witness(f, "deaf"), SHUTDOWN_HOOKS), 0);
    dz_host_shutdown(f->host, 0);
    dz_host_shutdown(f->host, 5);
    dz_host_shutdown(f->host, 6);
    seen_await(&f->heard, 1);
    dz_host_shutdown(f->host, 7);
    hosted_skip(f, SHUTDOWN_HOOK_MS + 1);
    assert_int_equal(dz_host_wait(f->host), 5);
    assert_string_equal(f->heard.all, "hook deaf;");
}

static void process_spawned_during_shutdown_is_also_stopped(void **state)
{
    struct hosted *f = *state;
    hosted_run_script(
        f,
        "local d = require 'dozor'\n"
        "d.spawn({ init = function() return {} end,\n"
        "  terminate = function() for i = 1, 50 do d.spawn(function() d.receive('infinity') end) end end })\n"
        "d.register('ready') d.sleep('infinity')");
    hosted_until(f, is_ready);
    assert_int_equal(stop_and_wait(f, 0), 0);
    assert_int_equal(dz_host_process_count(f->host), 0);
}

static bool script_is_done(struct host_shutdown *s)
{
    pthread_mutex_lock(&s->lock);
    bool done = s->script_done;
    pthread_mutex_unlock(&s->lock);
    return done;
}

static void cluster_keeps_the_host_running_and_is_left_at_shutdown(void **state)
{
    struct hosted *f = *state;
    dz_reader value;
    assert_int_equal(hosted_join(f, "a", "", &value), 0);
    hosted_run_script(f, "");
    while (!script_is_done(&f->host->core.shutdown))
        hosted_sync(f);
    assert_false(host_shutdown_begun(&f->host->core.shutdown));
    assert_int_equal(hosted_wait(f, dz_host_cluster_stop(f->host, dz_future_done, f->future), NULL), 0);
    assert_int_equal(dz_host_wait(f->host), 0);
    assert_int_equal(f->host->core.cluster.state, CLUSTER_OFF);
}

static void number_of_hooks_is_limited(void **state)
{
    struct host_shutdown shutdown = {.keep = false};
    (void)state;
    host_shutdown_init(&shutdown);
    for (unsigned i = 0; i < SHUTDOWN_HOOKS_MAX; i++)
        assert_int_equal(host_shutdown_add_hook(&shutdown, (struct pid){0, i + 1, 1}, SHUTDOWN_HOOKS), 0);
    assert_int_equal(host_shutdown_add_hook(&shutdown, (struct pid){0, 1, 1}, SHUTDOWN_HOOKS), ERR_TOOLARGE);
    assert_int_equal(shutdown.hook_count, SHUTDOWN_HOOKS_MAX);
    assert_int_equal(host_shutdown_add_hook(&shutdown, (struct pid){0, 1, 1}, SHUTDOWN_LAST), 0);
    host_shutdown_fini(&shutdown);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, hosted_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(internal_hooks_run_before_and_after_the_supervisors),
        TEST(a_slow_step_is_logged_after_a_signal),
        TEST(a_step_that_hangs_leaves_time_for_the_later_ones),
        TEST(shutdown_runs_hooks_then_stops_supervisors_in_reverse_then_other_processes),
        TEST(hook_of_a_dead_process_does_not_delay_the_others),
        TEST(a_hook_that_does_not_end_in_time_is_killed),
        TEST(hook_that_cannot_be_monitored_leaves_no_stale_timeout),
        TEST(a_process_that_does_not_end_in_time_is_killed),
        TEST(first_nonzero_exit_code_wins),
        TEST(process_spawned_during_shutdown_is_also_stopped),
        TEST(cluster_keeps_the_host_running_and_is_left_at_shutdown),
        cmocka_unit_test(number_of_hooks_is_limited),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
