/* test_request.c - calls, casts, starts and monitors from a C program, including a program with several hosts. */
#include "number_server.h"

/* --- a host for each test --- */

static int setup(void **state)
{
    struct hosted *f = hosted_setup_with(state, "number_server", &number_server);
    dz_native_behavior other = number_server;
    other.cast = NULL;
    assert_string_equal(dz_error_name(dz_host_register_behavior(f->host, "number_server", &other)), "exists");
    return dz_host_start(f->host);
}

static void c_process_handles_casts_and_calls_in_order(void **state)
{
    struct hosted *f = *state;
    dz_process p;
    dz_reader value;
    int64_t n = 0;
    assert_int_equal(spawn(f, "number_server", "k", &p), 0);
    assert_true(dz_process_equal(dz_host_find_process(f->host, "k"), p));
    dz_builder_clear(f->b);
    dz_builder_int(f->b, 42);
    assert_int_equal(dz_host_cast(f->host, p, f->b), 0);
    assert_int_equal(call(f, p, "get", time_limit_ms(), &value), 0);
    assert_true(dz_reader_int(&value, &n));
    assert_int_equal(n, 42);
    assert_int_equal(call(f, p, "later", time_limit_ms(), &value), 0);
    assert_true(dz_reader_is(&value, "now"));
}

static void each_kind_of_failed_call_returns_its_error_code(void **state)
{
    struct hosted *f = *state;
    dz_process p, none;
    assert_int_equal(spawn(f, "number_server", "k", &p), 0);
    assert_string_equal(dz_error_name(call(f, p, "what", time_limit_ms(), NULL)), "unhandled_call");
    assert_string_equal(dz_error_name(call(f, p, "silence", 20, NULL)), "timeout");
    assert_string_equal(dz_error_name(call(f, p, "crash", time_limit_ms(), NULL)), "call_failed");
    assert_string_equal(dz_error_name(call(f, p, "get", time_limit_ms(), NULL)), "noproc");
    assert_string_equal(dz_error_name(spawn(f, "nobody_knows_it", NULL, &none)), "behavior_not_found");
    assert_true(dz_process_is_none(dz_host_find_process(f->host, "k")));
}

/* --- abandoned requests --- */

static sem_t gate;

static int gated_init(dz_context *context, dz_reader *args, void **state)
{
    (void)context;
    (void)args;
    sem_wait(&gate);
    *state = NULL;
    return 0;
}

static bool is_empty(struct hosted *f)
{
    return dz_host_process_count(f->host) == 0;
}

static void process_that_starts_after_the_spawn_timeout_is_stopped(void **state)
{
    static const dz_native_behavior gated = {.size = sizeof gated, .init = gated_init};
    struct hosted *f = *state;
    dz_spawn_options options = {.size = sizeof options, .name = "late", .timeout_ms = 20};
    sem_init(&gate, 0, 0);
    assert_int_equal(dz_host_register_behavior(f->host, "gated", &gated), 0);
    int err =
        hosted_wait(f, dz_host_spawn(f->host, "gated", NULL, &options, dz_future_done, f->future), NULL);
    assert_string_equal(dz_error_name(err), "timeout");
    sem_post(&gate);
    hosted_until(f, is_empty);
    assert_true(dz_process_is_none(dz_host_find_process(f->host, "late")));
    sem_destroy(&gate);
}

static bool owes_nothing(struct hosted *f)
{
    struct pid pid = names_whereis(&f->host->core.rt.names, "k", 1);
    hosted_sync(f);
    return table_find(&f->host->core.rt.table, pid)->proc->calls.count == 0;
}

static void timed_out_call_is_removed_from_the_callee(void **state)
{
    struct hosted *f = *state;
    dz_process p;
    assert_int_equal(spawn(f, "number_server", "k", &p), 0);
    assert_string_equal(dz_error_name(call(f, p, "silence", 20, NULL)), "timeout");
    hosted_until(f, owes_nothing);
}

static dz_from asker;

static int passing_call(dz_context *context, void *state, dz_reader *message, dz_from from, dz_builder *reply)
{
    (void)context;
    (void)state;
    if (dz_reader_is(message, "ask")) {
        asker = from;
        sem_post(&gate);
        return DZ_NO_REPLY;
    }
    dz_builder_string(reply, "from another");
    return dz_context_reply(context, asker, reply) ? -1 : 0;
}

static void reply_from_another_process_clears_the_pending_call(void **state)
{
    static const dz_native_behavior passing = {
        .size = sizeof passing, .init = number_server_init, .call = passing_call, .free_state = free};
    struct hosted *f = *state;
    dz_process asked_one, other;
    dz_future *future = dz_future_new();
    dz_reader value;
    sem_init(&gate, 0, 0);
    assert_int_equal(dz_host_register_behavior(f->host, "passing", &passing), 0);
    assert_int_equal(spawn(f, "passing", "k", &asked_one), 0);
    assert_int_equal(spawn(f, "passing", NULL, &other), 0);
    assert_int_equal(
        dz_host_call(f->host, asked_one, hosted_value(f, "\"ask\""), DZ_FOREVER, dz_future_done, future), 0);
    sem_wait(&gate);
    assert_int_equal(call(f, other, "answer", time_limit_ms(), NULL), 0);
    assert_int_equal(dz_future_wait(future, &value), 0);
    assert_true(dz_reader_is(&value, "from another"));
    hosted_until(f, owes_nothing);
    dz_future_free(future);
    sem_destroy(&gate);
}

static void on_down(void *ctx, dz_process process, const dz_reader *reason);

static void process_of_another_host_is_distinguished(void **state)
{
    struct hosted *f = *state;
    dz_process foreign = {{70, 5, 1, 0}};
    char text[8];
    dz_builder_clear(f->b);
    dz_builder_int(f->b, 1);
    assert_int_equal(dz_host_call(f->host, foreign, f->b, 100, NULL, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_stop_process(f->host, foreign, NULL, 100, NULL, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_monitor(f->host, foreign, on_down, NULL, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_cast(f->host, foreign, f->b), ERR_ARGUMENT);
    dz_process nobody = dz_host_find_process(f->host, "nobody");
    assert_int_equal(dz_host_call(f->host, nobody, f->b, 100, NULL, NULL), ERR_NOPROC);
    assert_int_equal(dz_host_stop_process(f->host, nobody, NULL, 100, NULL, NULL), ERR_NOPROC);
    assert_int_equal(dz_host_monitor(f->host, nobody, on_down, NULL, NULL), ERR_NOPROC);
    assert_int_equal(dz_host_process_text(f->host, foreign, text, sizeof text), 0);
    foreign.opaque[0] = UINT32_MAX;
    dz_builder_clear(f->b);
    dz_builder_process(f->b, f->host, foreign);
    assert_int_equal(dz_builder_error(f->b), ERR_ARGUMENT);
    assert_true(dz_process_is_none(dz_host_find_process(f->host, NULL)));
    assert_int_equal(dz_host_new(NULL, NULL), ERR_ARGUMENT);
}

/* Two identically configured hosts assign the same numbers to their processes. */
static void process_of_an_identically_configured_host_is_distinguished(void **state)
{
    struct hosted *f = *state, *other = hosted_setup_with((void **)&other, "number_server", &number_server);
    dz_process ours, theirs;
    struct pid pid;
    assert_int_equal(dz_host_start(other->host), 0);
    assert_int_equal(spawn(f, "number_server", "k", &ours), 0);
    assert_int_equal(spawn(other, "number_server", "k", &theirs), 0);
    assert_false(dz_process_equal(ours, theirs));
    assert_int_equal(process_resolve(f->host, ours, &pid), 0);
    assert_int_equal(process_resolve(f->host, theirs, &pid), ERR_ARGUMENT);
    assert_int_equal(dz_host_cast(f->host, theirs, hosted_value(f, "5")), ERR_ARGUMENT);
    assert_int_equal(dz_host_send(f->host, theirs, f->b), ERR_ARGUMENT);
    assert_int_equal(dz_host_call(f->host, theirs, f->b, 100, NULL, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_stop_process(f->host, theirs, NULL, 100, NULL, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_monitor(f->host, theirs, on_down, NULL, NULL), ERR_ARGUMENT);
    hosted_free(other);
}

static void duplicate_name_or_failing_init_fails_the_spawn(void **state)
{
    struct hosted *f = *state;
    dz_process p, other;
    assert_int_equal(spawn(f, "number_server", "k", &p), 0);
    assert_string_equal(dz_error_name(spawn(f, "number_server", "k", &other)), "name_taken");
    assert_int_equal(dz_host_spawn(f->host, "", NULL, NULL, NULL, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_spawn(f->host, "number_server", NULL,
                                   &(dz_spawn_options){.size = sizeof(dz_spawn_options), .name = ""}, NULL,
                                   NULL),
                     ERR_ARGUMENT);
    hosted_value(f, "{ \"x\" }");
    assert_int_equal(dz_host_spawn(f->host, "number_server", f->b, NULL, dz_future_done, f->future), 0);
    assert_string_equal(dz_error_name(dz_future_wait(f->future, NULL)), "init_failed");
    assert_int_equal(dz_host_process_count(f->host), 1);
}

/* --- monitors --- */

static void on_down(void *ctx, dz_process process, const dz_reader *reason)
{
    (void)process;
    seen_value(ctx, reason);
}

static void a_monitor_fires_once_with_the_reason(void **state)
{
    struct hosted *f = *state;
    struct seen seen = SEEN_INIT;
    dz_process p;
    uint64_t first, second;
    assert_int_equal(spawn(f, "number_server", NULL, &p), 0);
    assert_int_equal(dz_host_monitor(f->host, p, on_down, &seen, &first), 0);
    assert_int_equal(dz_host_monitor(f->host, p, on_down, &seen, &second), 0);
    assert_true(dz_host_demonitor(f->host, second));
    assert_false(dz_host_demonitor(f->host, second));
    dz_builder_clear(f->b);
    dz_builder_string(f->b, "enough");
    assert_int_equal(dz_host_stop_process(f->host, p, f->b, time_limit_ms(), dz_future_done, f->future), 0);
    assert_int_equal(dz_future_wait(f->future, NULL), 0);
    seen_await(&seen, 1);
    assert_non_null(strstr(seen.last, "enough"));
    assert_int_equal(dz_host_monitor(f->host, p, on_down, &seen, NULL), 0);
    seen_await(&seen, 2);
    assert_non_null(strstr(seen.last, "noproc"));
    assert_false(dz_host_demonitor(f->host, first));
}

static void pending_calls_fail_when_the_host_stops(void **state)
{
    struct hosted *f = *state;
    dz_process p;
    assert_int_equal(spawn(f, "number_server", NULL, &p), 0);
    dz_builder_clear(f->b);
    dz_builder_string(f->b, "silence");
    assert_int_equal(dz_host_call(f->host, p, f->b, DZ_FOREVER, dz_future_done, f->future), 0);
    dz_host_shutdown(f->host, 9);
    assert_int_equal(dz_host_wait(f->host), 9);
    assert_int_not_equal(dz_future_wait(f->future, NULL), 0);
    assert_string_equal(dz_error_name(dz_host_call(f->host, p, f->b, 1, dz_future_done, f->future)),
                        "closed");
}

static void hosts_in_one_program_are_isolated(void **state)
{
    struct hosted *f = *state;
    dz_host *hosts[4];
    dz_process p;
    assert_int_equal(spawn(f, "number_server", "k", &p), 0);
    for (size_t i = 0; i < 4; i++) {
        assert_int_equal(dz_host_new(&hosts[i], NULL), 0);
        assert_int_equal(dz_host_start(hosts[i]), 0);
        assert_true(dz_process_is_none(dz_host_find_process(hosts[i], "k")));
    }
    for (size_t i = 0; i < 4; i++)
        dz_host_free(hosts[i]);
    assert_int_equal(call(f, p, "get", time_limit_ms(), NULL), 0);
}

static void builder_must_contain_exactly_one_value(void **state)
{
    struct hosted *f = *state;
    dz_process p;
    assert_int_equal(spawn(f, "number_server", NULL, &p), 0);
    dz_builder_clear(f->b);
    dz_builder_array(f->b, 2);
    dz_builder_int(f->b, 1);
    assert_int_not_equal(dz_builder_error(f->b), 0);
    assert_int_not_equal(dz_host_send(f->host, p, f->b), 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, hosted_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(c_process_handles_casts_and_calls_in_order),
        TEST(each_kind_of_failed_call_returns_its_error_code),
        TEST(process_that_starts_after_the_spawn_timeout_is_stopped),
        TEST(timed_out_call_is_removed_from_the_callee),
        TEST(reply_from_another_process_clears_the_pending_call),
        TEST(process_of_another_host_is_distinguished),
        TEST(process_of_an_identically_configured_host_is_distinguished),
        TEST(duplicate_name_or_failing_init_fails_the_spawn),
        TEST(a_monitor_fires_once_with_the_reason),
        TEST(pending_calls_fail_when_the_host_stops),
        TEST(hosts_in_one_program_are_isolated),
        TEST(builder_must_contain_exactly_one_value),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
