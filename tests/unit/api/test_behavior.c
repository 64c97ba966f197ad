/* test_behavior.c - C behaviours: registration, start, message handling and exit. */
#include "api/behavior.h"
#include "hosted.h"

/* A behaviour that records each callback in `heard`. Each message selects the behaviour's action. */
static _Atomic int frees; /* atomic, because the processes run on several workers */

static void note(const char *callback, const dz_reader *value)
{
    char text[512];
    int n = snprintf(text, sizeof text, "%s ", callback);
    dz_reader_print(value, text + n, sizeof text - (size_t)n);
    seen_note(&hosted_of_recorder->heard, text);
}

static int act(dz_context *context, dz_reader *message)
{
    if (dz_reader_is(message, "fail"))
        return dz_context_fail(context, -1, "as you wish");
    if (dz_reader_is(message, "fail silently"))
        return ERR_IO;
    int64_t result;
    dz_reader copy = *message;
    if (dz_reader_find(message, "returns", &copy) && dz_reader_int(&copy, &result))
        return (int)result;
    if (dz_reader_find(message, "errno", &copy) && dz_reader_int(&copy, &result))
        return dz_context_fail(context, (int)result, "no device");
    if (dz_reader_is(message, "exit") || dz_reader_is(message, "half a reason")) {
        dz_builder *reason = dz_builder_new();
        if (dz_reader_is(message, "half a reason"))
            dz_builder_map(reason, 1);
        dz_builder_string(reason, "enough");
        dz_context_exit(context, reason);
        dz_builder_free(reason);
    }
    return 0;
}

static int all_init(dz_context *context, dz_reader *args, void **state)
{
    uint32_t count = 0;
    note("init", args);
    dz_reader_array(args, &count);
    *state = &frees;
    return count ? act(context, args) : 0;
}

static int all_call(dz_context *context, void *state, dz_reader *message, dz_from from, dz_builder *reply)
{
    (void)state;
    (void)from;
    note("call", message);
    if (dz_reader_is(message, "unhandled"))
        return DZ_UNHANDLED;
    if (dz_reader_is(message, "no reply"))
        return DZ_NO_REPLY;
    if (dz_reader_is(message, "half a reply"))
        dz_builder_array(reply, 2);
    if (!dz_reader_is(message, "empty reply"))
        dz_builder_string(reply, "yes");
    return act(context, message);
}

static int all_cast(dz_context *context, void *state, dz_reader *message)
{
    (void)state;
    note("cast", message);
    return act(context, message);
}

static int all_info(dz_context *context, void *state, dz_reader *message)
{
    dz_reader type, reason;
    (void)state;
    if (!dz_reader_find(message, "type", &type))
        note("info", message);
    else if (dz_reader_find(message, "reason", &reason))
        note(dz_reader_is(&type, "exit") ? "exit" : "down", &reason);
    return act(context, message);
}

static void all_terminate(dz_context *context, void *state, dz_reader *reason)
{
    (void)state;
    note("terminate", reason);
    dz_context_exit(context, NULL); /* the process is already exiting */
}

static void all_free(void *state)
{
    ++*(_Atomic int *)state;
    seen_note(&hosted_of_recorder->heard, "free");
}

static const dz_native_behavior all = {
    .size = sizeof all,
    .init = all_init,
    .call = all_call,
    .cast = all_cast,
    .info = all_info,
    .terminate = all_terminate,
    .free_state = all_free,
};
static const dz_native_behavior bare = {.size = sizeof bare, .init = all_init};

static int setup(void **state)
{
    struct hosted *f = hosted_setup_with(state, "all", &all);
    frees = 0;
    assert_int_equal(dz_host_register_behavior(f->host, "bare", &bare), 0);
    return dz_host_start(f->host);
}

static void heard(struct hosted *f, const char *text)
{
    int count = 0;
    for (const char *p = text; *p; p++)
        count += *p == ';';
    seen_await(&f->heard, count);
    assert_string_equal(f->heard.all, text);
    seen_clear(&f->heard);
}

static dz_process start_all(struct hosted *f)
{
    dz_process p;
    seen_clear(&f->heard);
    assert_int_equal(hosted_spawn(f, "all", "{}", "all", &p), 0);
    heard(f, "init {};");
    return p;
}

static void behavior_is_registered_once_and_found_by_its_full_name(void **state)
{
    struct hosted *f = *state;
    dz_native_behavior mine = bare;
    assert_int_equal(dz_host_register_behavior(f->host, "one", &mine), 0);
    assert_int_equal(dz_host_register_behavior(f->host, "one", &mine), 0); /* like a reloaded plug-in */
    mine.cast = all_cast;
    assert_int_equal(dz_host_register_behavior(f->host, "one", &mine), ERR_EXIST);
    assert_true(behavior_exists(f->host, "one", 3));
    assert_false(behavior_exists(f->host, "one", 2) || behavior_exists(f->host, "ones", 4));
}

static void callbacks_beyond_the_size_of_an_older_struct_are_ignored(void **state)
{
    struct hosted *f = *state;
    dz_native_behavior old = all;
    dz_process p;
    old.size = offsetof(dz_native_behavior, cast);
    assert_int_equal(dz_host_register_behavior(f->host, "old", &old), 0);
    assert_int_equal(hosted_spawn(f, "old", "{}", NULL, &p), 0);
    assert_int_equal(dz_host_cast(f->host, p, hosted_value(f, "1")), 0);
    assert_int_equal(hosted_call(f, p, "2", NULL), 0);
    heard(f, "init {};call 2;");
}

static void invalid_registration_arguments_are_rejected(void **state)
{
    struct hosted *f = *state;
    dz_native_behavior broken = all;
    char name[NAME_BYTES_MAX + 2];
    memset(name, 'n', sizeof name);
    name[sizeof name - 1] = 0;
    broken.init = NULL;
    assert_int_equal(dz_host_register_behavior(f->host, "broken", &broken), ERR_ARGUMENT);
    assert_int_equal(dz_host_register_behavior(f->host, "", &all), ERR_ARGUMENT);
    assert_int_equal(dz_host_register_behavior(f->host, NULL, &all), ERR_ARGUMENT);
    assert_int_equal(dz_host_register_behavior(f->host, name, &all), ERR_ARGUMENT);
    assert_int_equal(dz_host_register_behavior(f->host, name + 1, &all), 0);
}

static void each_kind_of_message_reaches_its_callback_in_order(void **state)
{
    struct hosted *f = *state;
    dz_process p = start_all(f);
    assert_int_equal(dz_host_cast(f->host, p, hosted_value(f, "1")), 0);
    assert_int_equal(dz_host_send(f->host, p, hosted_value(f, "{ 2 }")), 0);
    dz_reader value;
    assert_int_equal(hosted_call(f, p, "\"three\"", &value), 0);
    assert_true(dz_reader_is(&value, "yes"));
    heard(f, "cast 1;info {2};call \"three\";");
}

/* This matters because Lua represents pids as strings. */
static void string_that_looks_like_a_pid_arrives_as_a_string(void **state)
{
    struct hosted *f = *state;
    start_all(f);
    hosted_run_script(f, "require('dozor').cast('all', '<a@b:1/1.1.1>')");
    heard(f, "cast \"<a@b:1/1.1.1>\";");
}

static void caller_receives_the_reply_from_the_callback(void **state)
{
    struct hosted *f = *state;
    dz_process p = start_all(f);
    dz_reader value;
    assert_int_equal(hosted_call(f, p, "\"unhandled\"", NULL), ERR_UNHANDLED);
    assert_int_equal(hosted_call(f, p, "\"fail\"", &value), ERR_CALLFAILED);
    expect_text(hosted_text(f, &value, "reason"), "as you wish");
    assert_true(dz_process_is_none(dz_host_find_process(f->host, "all")));
}

static void callback_that_builds_an_invalid_value_has_failed(void **state)
{
    static const char *const cases[][2] = {
        {"\"half a reply\"", "the reply of the call callback is not valid"},
        {"\"empty reply\"", "the reply of the call callback is not valid"},
        {"\"half a reason\"", "dz_context_exit is not valid"}};
    struct hosted *f = *state;
    dz_reader value;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        assert_int_equal(hosted_call(f, start_all(f), cases[i][0], &value), ERR_CALLFAILED);
        expect_text(hosted_text(f, &value, "reason"), cases[i][1]);
        assert_true(dz_process_is_none(dz_host_find_process(f->host, "all")));
    }
}

static void failing_callback_ends_the_process_and_passes_the_reason_to_terminate(void **state)
{
    struct hosted *f = *state;
    dz_process p = start_all(f);
    assert_int_equal(dz_host_cast(f->host, p, hosted_value(f, "\"fail silently\"")), 0);
    seen_await_text(&f->heard, 3, "free");
    expect_text(f->heard.all, "terminate {");
    expect_text(f->heard.all, "input/output error");
    expect_text(hosted_log(f), "process crashed");
    expect_text(f->logged, "behavior=all");
    assert_int_equal(frees, 1);
}

/* -1 and errno values are not dozor error codes, so they must not be reported with the message of an unrelated error. */
static void unknown_callback_result_is_reported_as_a_failure(void **state)
{
    struct hosted *f = *state;
    dz_process p;
    dz_reader value;
    start_all(f);
    assert_int_equal(hosted_call(f, dz_host_find_process(f->host, "all"), "{ returns = -1 }", &value),
                     ERR_CALLFAILED);
    expect_text(hosted_text(f, &value, "reason"), "a C callback failed with return code -1");
    start_all(f);
    assert_int_equal(hosted_call(f, dz_host_find_process(f->host, "all"), "{ returns = 12 }", &value),
                     ERR_CALLFAILED);
    expect_text(hosted_text(f, &value, "reason"), "a C callback failed with return code 12");
    dz_builder_clear(f->b);
    dz_builder_array(f->b, 1);
    dz_builder_map(f->b, 1);
    dz_builder_string(f->b, "returns");
    dz_builder_int(f->b, 12);
    assert_int_equal(dz_host_spawn(f->host, "all", f->b, NULL, dz_future_done, f->future), 0);
    assert_int_equal(dz_future_wait(f->future, NULL), ERR_INITFAILED);
    assert_int_equal(frees, 2);
    p = start_all(f);
    assert_int_equal(dz_host_cast(f->host, p, hosted_value(f, "{ returns = 2 }")), 0); /* DZ_UNHANDLED */
    assert_int_equal(hosted_call(f, p, "\"still there\"", &value), 0);
}

static void errno_given_to_fail_is_not_taken_for_no_reply_or_unhandled(void **state)
{
    struct hosted *f = *state;
    dz_reader value;
    assert_int_equal(hosted_call(f, start_all(f), "{ errno = 2 }", &value), ERR_CALLFAILED); /* ENOENT */
    assert_int_equal(hosted_call(f, start_all(f), "{ errno = 1 }", &value), ERR_CALLFAILED); /* EPERM */
    expect_text(hosted_text(f, &value, "reason"), "no device");
}

static int count_of(const char *text, const char *what)
{
    int n = 0;
    for (const char *at = text; (at = strstr(at, what)) != NULL; at++)
        n++;
    return n;
}

#define CRASHES 50

/* Sums all reports, because the crashes may span more than one second. */
static bool all_crashes_are_told_of(struct hosted *f)
{
    int left_out = 0;
    const char *log = hosted_log(f);
    for (const char *at = log; (at = strstr(at, "left_out=")) != NULL; at++)
        left_out += atoi(at + 9);
    return left_out > 0 && left_out + count_of(log, "process crashed") == CRASHES;
}

static void crash_reports_are_limited_to_ten_per_second_per_behavior(void **state)
{
    struct hosted *f = *state;
    dz_process p;
    for (int i = 0; i < CRASHES; i++) {
        assert_int_equal(hosted_spawn(f, "all", "{}", NULL, &p), 0);
        assert_int_equal(dz_host_cast(f->host, p, hosted_value(f, "\"fail silently\"")), 0);
    }
    hosted_until(f, all_crashes_are_told_of);
    expect_text(f->logged, "too many crashes; further reports are suppressed behavior=all");
    assert_in_range(count_of(f->logged, "process crashed"), 10, 30);
    struct metric *crashes = metrics_define(
        &f->host->core.metrics,
        &(struct metric_spec){.name = "dozor_crashes", .about = "", .cells = 1, .max_series = 1});
    assert_int_equal((int)metrics_get(metrics_series(crashes, "all", 3), 0), CRASHES);
    seen_clear(&f->heard);
}

static void requested_exit_uses_the_given_reason(void **state)
{
    struct hosted *f = *state;
    dz_process p = start_all(f);
    assert_int_equal(dz_host_cast(f->host, p, hosted_value(f, "\"exit\"")), 0);
    heard(f, "cast \"exit\";terminate \"enough\";free;");
    assert_int_equal(hosted_call(f, p, "1", NULL), ERR_NOPROC);
}

static void stop_is_queued_in_order_and_replies_after_the_exit(void **state)
{
    struct hosted *f = *state;
    dz_process p = start_all(f);
    assert_int_equal(dz_host_cast(f->host, p, hosted_value(f, "1")), 0);
    assert_int_equal(hosted_end(f, p, "\"shutdown\""), 0);
    heard(f, "cast 1;terminate \"shutdown\";free;");
    assert_null(strstr(hosted_log(f), "crashed"));
}

static void kill_skips_terminate_but_frees_the_state(void **state)
{
    struct hosted *f = *state;
    dz_process p = start_all(f);
    proc_send_signal(&f->thread, MSG_KILL, PID_NONE, pid_from_process(p), 0,
                     f->host->core.rt.reasons[REASON_KILLED]);
    heard(f, "free;");
}

static void failing_init_fails_the_spawn_without_calling_free(void **state)
{
    struct hosted *f = *state;
    dz_process p;
    dz_reader value;
    hosted_value(f, "{ \"fail\" }");
    assert_int_equal(
        hosted_wait(f,
                    dz_host_spawn(f->host, "all", f->b,
                                  &(dz_spawn_options){.size = sizeof(dz_spawn_options), .name = "all"},
                                  dz_future_done, f->future),
                    &value),
        ERR_INITFAILED);
    expect_text(hosted_text(f, &value, NULL), "as you wish");
    heard(f, "init {\"fail\"};");
    assert_int_equal(frees, 0);
    assert_int_equal(hosted_spawn(f, "all", "{}", "all", &p), 0); /* the name is free */
}

static void duplicate_name_fails_the_spawn_before_init(void **state)
{
    struct hosted *f = *state;
    dz_process p = start_all(f), owner;
    dz_reader value, at;
    hosted_value(f, "{}");
    assert_int_equal(
        hosted_wait(f,
                    dz_host_spawn(f->host, "all", f->b,
                                  &(dz_spawn_options){.size = sizeof(dz_spawn_options), .name = "all"},
                                  dz_future_done, f->future),
                    &value),
        ERR_NAMETAKEN);
    assert_true(dz_reader_find(&value, "name", &at) && dz_reader_is(&at, "all"));
    assert_true(dz_reader_find(&value, "owner", &at) && dz_reader_process(&at, &owner));
    assert_true(dz_process_equal(owner, p));
    assert_int_equal(seen_count(&f->heard), 0);
    assert_int_equal(dz_host_process_count(f->host), 1);
}

static void global_name_is_unique_and_registered_before_init(void **state)
{
    struct hosted *f = *state;
    dz_spawn_options options = {.size = sizeof options, .global = "one"};
    dz_reader value;
    dz_process p;
    hosted_value(f, "{}");
    assert_int_equal(
        hosted_wait(f, dz_host_spawn(f->host, "all", f->b, &options, dz_future_done, f->future), &value), 0);
    assert_true(dz_reader_process(&value, &p));
    assert_true(dz_process_equal(dz_host_find_process(f->host, "one"), p));
    heard(f, "init {};");
    assert_int_equal(
        hosted_wait(f, dz_host_spawn(f->host, "all", f->b, &options, dz_future_done, f->future), &value),
        ERR_NAMETAKEN);
    assert_int_equal(seen_count(&f->heard), 0);
    assert_int_equal(hosted_end(f, p, "\"normal\""), 0);
    assert_true(dz_process_is_none(dz_host_find_process(f->host, "one")));
}

static void missing_callbacks_are_skipped(void **state)
{
    struct hosted *f = *state;
    dz_process p;
    assert_int_equal(hosted_spawn(f, "bare", "{}", NULL, &p), 0);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(dz_host_cast(f->host, p, hosted_value(f, "1")), 0);
        assert_int_equal(dz_host_send(f->host, p, hosted_value(f, "1")), 0);
    }
    assert_int_equal(hosted_call(f, p, "1", NULL), ERR_UNHANDLED);

    expect_text(hosted_log(f), "a cast was dropped");
    expect_text(f->logged, "a message was dropped");
    assert_null(strstr(strstr(f->logged, "a cast was dropped") + 1, "a cast was dropped"));
    assert_null(strstr(strstr(f->logged, "a message was dropped") + 1, "a message was dropped"));

    assert_int_equal(hosted_request(f, pid_from_process(p), REQ_CHILDREN, "nil", NULL), ERR_UNHANDLED);
    assert_int_equal(hosted_end(f, p, "\"normal\""), 0);
    heard(f, "init {};");
}

static void process_alive_at_host_shutdown_is_freed_with_its_thread(void **state)
{
    struct hosted *f = *state;
    dz_process p;
    for (int i = 0; i < 20; i++)
        assert_int_equal(hosted_spawn(f, "all", "{}", NULL, &p), 0);
    dz_host_free(f->host);
    f->host = NULL;
    assert_int_equal(frees, 20);
}

static void call_pending_at_exit_fails_with_the_exit_reason(void **state)
{
    struct hosted *f = *state;
    dz_process p = start_all(f);
    dz_reader value;
    assert_int_equal(
        dz_host_call(f->host, p, hosted_value(f, "\"no reply\""), DZ_FOREVER, dz_future_done, f->future), 0);
    assert_int_equal(dz_host_cast(f->host, p, hosted_value(f, "\"exit\"")), 0);
    assert_int_equal(dz_future_wait(f->future, &value), ERR_CALLFAILED);
    expect_text(hosted_text(f, &value, "reason"), "enough");
}

static void note_registration(void *state)
{
    (void)state;
    struct hosted *f = hosted_of_recorder;
    dz_process found = dz_host_find_process(f->host, "port"), none = dz_host_find_process(f->host, "nobody");
    seen_note(&f->heard, memcmp(&found, &none, sizeof none) ? "registered" : "gone");
}

/* The release of its name is the first sign of a process's exit. */
static void free_state_runs_before_the_exit_is_announced(void **state)
{
    struct hosted *f = *state;
    dz_native_behavior port = {
        .size = sizeof port, .init = all_init, .cast = all_cast, .free_state = note_registration};
    dz_process p;
    assert_int_equal(dz_host_register_behavior(f->host, "port", &port), 0);
    assert_int_equal(hosted_spawn(f, "port", "{}", "port", &p), 0);
    assert_int_equal(dz_host_cast(f->host, p, hosted_value(f, "\"fail\"")), 0);
    heard(f, "init {};cast \"fail\";registered;");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, hosted_teardown)

static void failed_call_does_not_count_against_the_per_child_restart_limit(void **state)
{
    struct hosted *f = *state;
    dz_process sup;
    dz_reader value;
    assert_int_equal(hosted_supervise(f,
                                      "{ restart_intensity = { per_child = true, max_restarts = 0 }, "
                                      "children = { { id = \"a\", behavior = \"all\", name = \"a\" } } }",
                                      &sup),
                     0);
    assert_int_equal(hosted_call(f, dz_host_find_process(f->host, "a"), "\"fail\"", &value), ERR_CALLFAILED);
    seen_await_text(&f->heard, 5, "init"); /* after init, call, terminate and free */
    assert_null(strstr(hosted_log(f), "restarting too often"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(behavior_is_registered_once_and_found_by_its_full_name),
        TEST(callbacks_beyond_the_size_of_an_older_struct_are_ignored),
        TEST(invalid_registration_arguments_are_rejected),
        TEST(each_kind_of_message_reaches_its_callback_in_order),
        TEST(string_that_looks_like_a_pid_arrives_as_a_string),
        TEST(caller_receives_the_reply_from_the_callback),
        TEST(callback_that_builds_an_invalid_value_has_failed),
        TEST(failing_callback_ends_the_process_and_passes_the_reason_to_terminate),
        TEST(unknown_callback_result_is_reported_as_a_failure),
        TEST(errno_given_to_fail_is_not_taken_for_no_reply_or_unhandled),
        TEST(crash_reports_are_limited_to_ten_per_second_per_behavior),
        TEST(requested_exit_uses_the_given_reason),
        TEST(stop_is_queued_in_order_and_replies_after_the_exit),
        TEST(kill_skips_terminate_but_frees_the_state),
        TEST(failing_init_fails_the_spawn_without_calling_free),
        TEST(duplicate_name_fails_the_spawn_before_init),
        TEST(global_name_is_unique_and_registered_before_init),
        TEST(free_state_runs_before_the_exit_is_announced),
        TEST(missing_callbacks_are_skipped),
        TEST(process_alive_at_host_shutdown_is_freed_with_its_thread),
        TEST(call_pending_at_exit_fails_with_the_exit_reason),
        TEST(failed_call_does_not_count_against_the_per_child_restart_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
