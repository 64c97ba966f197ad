/* test_host.c - the life cycle of a host: invalid options, the order of its phases, and cleanup. */
#include "hosted.h"

#include <sys/resource.h>

#include <stdlib.h>
#include <sys/wait.h>
#include "descriptors.h"
#include "fault_alloc.h"

static int make(dz_host_options *options)
{
    dz_host *host = NULL;
    int err = dz_host_new(&host, options);
    assert_true(err ? host == NULL : host != NULL);
    dz_host_free(host);
    return err;
}

static void null_options_select_the_defaults(void **state)
{
    dz_host_options o;
    (void)state;
    memset(&o, 0xff, sizeof o);
    dz_host_options_init(&o);
    assert_int_equal(o.size, sizeof o);
    assert_int_equal(o.workers, 0);
    assert_int_equal(o.max_turn_ms, DZ_MAX_TURN_DEFAULT);
    assert_int_equal(o.spin_us, 20);
    assert_int_equal(o.store_flush, 1);
    assert_string_equal(o.log_level, "info");
    assert_int_equal(o.log_fd, STDERR_FILENO);
    assert_int_equal(o.behavior_count, 0);
    assert_int_equal(make(&o), 0);
    assert_int_equal(make(NULL), 0);
}

/* Checks that the options are rejected, and then resets them to the defaults. */
static void refused(dz_host_options *o, const char *expected)
{
    char why[256];
    assert_int_equal(dz_host_options_check(o, why, sizeof why), ERR_CONFIG);
    assert_string_equal(why, expected);
    assert_int_equal(make(o), ERR_CONFIG);
    dz_host_options_init(o);
}

static void out_of_range_or_misspelled_options_are_rejected(void **state)
{
    dz_host_options o;
    (void)state;
    dz_host_options_init(&o);
    require_descriptors(4096);
    o.workers = 254;
    assert_int_equal(make(&o), 0);
    o.workers = 255;
    refused(&o, "workers: expected an integer from 0 to 254, got 255");
    o.max_turn_ms = DZ_FOREVER;
    refused(&o, "max_turn_ms: expected an integer from 0 to 86400000, got \"18446744073709551615\"");
    o.worker_memory_mb = 2000000;
    refused(&o, "worker_memory_mb: expected an integer from 0 to 1048576, got 2000000");
    o.spin_us = 1000001;
    refused(&o, "spin_us: expected an integer from 0 to 1000000, got 1000001");
    o.log_level = "loud";
    refused(&o, "log_level: expected debug, info, warn, error or off, got \"loud\"");
    o.log_format = "xml";
    refused(&o, "log_format: expected text or json, got \"xml\"");
    o.log_fd = -1;
    refused(&o, "log_fd: expected an open file descriptor");
    o.behavior_count = 1;
    refused(&o, "behaviors: expected an array of behavior_count directories, got NULL");
    o.behaviors = &(const char *){NULL};
    o.behavior_count = 1;
    refused(&o, "behaviors: expected directory names, but one element is NULL");
    assert_int_equal(dz_host_options_check(&o, NULL, 0), 0);
}

static void older_options_struct_is_accepted_and_invalid_sizes_are_rejected(void **state)
{
    dz_host_options o;
    (void)state;
    dz_host_options_init(&o);
    o.workers = 1;
    o.log_level = "never read";
    o.size = offsetof(dz_host_options, log_level);
    assert_int_equal(make(&o), 0);
    o.size = 0;
    assert_int_equal(make(&o), ERR_ARGUMENT);
    o.size = sizeof o + 1;
    assert_int_equal(make(&o), ERR_ARGUMENT);
}

static void option_defaults_are_written_only_up_to_the_callers_struct_size(void **state)
{
    struct {
        dz_host_options options;
        unsigned char newer[16];
    } s;
    const unsigned char *bytes = (const unsigned char *)&s;
    size_t older = offsetof(dz_host_options, metrics);
    char why[256];
    (void)state;
    memset(&s, 0xaa, sizeof s);
    dz_host_options_init_sized(&s.options, older);
    for (size_t i = older; i < sizeof s; i++)
        assert_int_equal(bytes[i], 0xaa);
    assert_int_equal(s.options.max_turn_ms, DZ_MAX_TURN_DEFAULT);
    assert_int_equal(make(&s.options), 0);
    dz_host_options_init_sized(&s.options, sizeof s);
    assert_int_equal(dz_host_options_check(&s.options, why, sizeof why), 0);
    s.newer[0] = 1;
    assert_int_equal(dz_host_options_check(&s.options, why, sizeof why), ERR_ARGUMENT);
    assert_non_null(strstr(why, "lacks must be zero"));
}

static void behavior_directories_are_copied_and_searched(void **state)
{
    struct hosted *f = *state;
    dz_host_options o;
    char dir[64];
    const char *dirs[] = {dir};
    dz_process p;
    snprintf(dir, sizeof dir, "%s", f->files.dir);
    files_write(&f->files, "from_file.lua", "return { init = function() return {} end }");
    hosted_options(f, &o);
    o.behaviors = dirs;
    o.behavior_count = 1;
    assert_int_equal(dz_host_new(&f->host, &o), 0);
    memset(dir, 0, sizeof dir);
    assert_int_equal(dz_host_start(f->host), 0);
    assert_int_equal(hosted_spawn(f, "from_file", "{}", NULL, &p), 0);
}

static void allocation_failure_is_reported_without_leaks(void **state)
{
    dz_host_options o;
    const char *dirs[] = {"behaviors"};
    size_t n = 1, before;
    (void)state;
    dz_host_options_init(&o);
    o.behaviors = dirs;
    o.behavior_count = 1;
    o.workers = 2;
    before = fault_alloc_live();
    for (;; n++) {
        fault_alloc_fail_at(n);
        int err = make(&o);
        bool failed = fault_alloc_failed();
        fault_alloc_fail_at(0);
        assert_int_equal(fault_alloc_live(), before);
        if (!failed)
            break;
        assert_true(err == OK || err == ERR_NOMEM);
    }
    assert_true(n > 10);
}

static void host_starts_and_stops_once_and_can_be_awaited_repeatedly(void **state)
{
    struct hosted *f = *state;
    dz_host_shutdown(f->host, 9);               /* the host has not started, so there is nothing to stop */
    assert_int_equal(dz_host_wait(f->host), 0); /* and nothing to wait for */
    assert_int_equal(dz_host_start(f->host), 0);
    assert_int_equal(dz_host_start(f->host), ERR_STARTED);
    dz_host_shutdown(f->host, 7);
    assert_int_equal(dz_host_wait(f->host), 7);
    assert_int_equal(dz_host_wait(f->host), 7);
    assert_int_equal(dz_host_start(f->host), ERR_STARTED);
    dz_host_shutdown(f->host, 8);
    assert_int_equal(dz_host_wait(f->host), 7);
}

static void *wait_for_it(void *host)
{
    dz_host_wait(host);
    return (void *)(uintptr_t)((struct dz_host *)host)->core.phase;
}

static void concurrent_waiters_return_after_the_threads_exit(void **state)
{
    struct hosted *f = *state;
    pthread_t waiting[4];
    void *phase;
    for (size_t i = 0; i < 4; i++)
        assert_int_equal(pthread_create(&waiting[i], NULL, wait_for_it, f->host), 0);
    dz_host_shutdown(f->host, 0);
    for (size_t i = 0; i < 4; i++) {
        assert_int_equal(pthread_join(waiting[i], &phase), 0);
        assert_int_equal((uintptr_t)phase, HOST_JOINED);
    }
}

static void interrupt_before_start_stops_the_host_once_it_is_running(void **state)
{
    struct hosted *f = *state;
    dz_host_interrupt(f->host);
    assert_int_equal(dz_host_run(f->host), 0);
}

static void run_starts_the_host_if_needed_and_returns_the_exit_code(void **state)
{
    struct hosted *f = *state;
    hosted_run_script(f, "require('dozor').shutdown(11)");
    assert_int_equal(dz_host_run(f->host), 11);
    assert_int_equal(dz_host_run(f->host), 11);
}

static void free_stops_a_running_host_and_accepts_null(void **state)
{
    struct hosted *f = *state;
    dz_process sup;
    hosted_recorder(f);
    assert_int_equal(hosted_supervise(f, "{ children = { { id = \"c\", behavior = \"recorder\" } } }", &sup),
                     0);
    dz_host_free(f->host);
    f->host = NULL;
    dz_host_free(NULL);
}

static int finished_times;

static void finished(void *ctx)
{
    assert_ptr_equal(ctx, &finished_times);
    finished_times++;
}

static void external_event_loop_is_notified_once_when_the_host_stops(void **state)
{
    struct hosted *f = *state;
    finished_times = 0;
    f->host->core.on_finished = finished;
    f->host->core.on_finished_ctx = &finished_times;
    assert_int_equal(dz_host_start(f->host), 0);
    assert_int_equal(finished_times, 0);
    dz_host_shutdown(f->host, 1);
    dz_host_shutdown(f->host, 1);
    assert_int_equal(dz_host_wait(f->host), 1);
    assert_int_equal(finished_times, 1);
}

static void interrupt_stops_the_host_with_exit_code_zero(void **state)
{
    struct hosted *f = *state;
    dz_host_interrupt(f->host);
    assert_int_equal(dz_host_wait(f->host), 0);
}

static void the_second_interrupt_ends_the_program(void **state)
{
    struct hosted *f = *state;
    int status = 0;
    pid_t child = fork();
    if (child == 0) {
        dz_host_interrupt(f->host);
        dz_host_interrupt(f->host);
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status));
    assert_int_equal(WEXITSTATUS(status), 130);
}

static void host_reports_its_node_id_and_process_count(void **state)
{
    struct hosted *f = *state;
    assert_string_equal(dz_host_node(f->host), "local@127.0.0.1:0");
    assert_int_equal(dz_host_process_count(f->host), 0);
    hosted_recorder(f);
    assert_int_equal(dz_host_process_count(f->host), 1);
    assert_int_equal(hosted_join(f, "a", "", NULL), 0);
    expect_text(dz_host_node(f->host), "a@127.0.0.1:");
}

static void requests_fail_if_the_host_is_not_running(void **state)
{
    struct hosted *f = *state;
    dz_process recorder = {{0, 5, 1, f->host->mark}};
    hosted_value(f, "{}");
    assert_int_equal(dz_host_spawn(f->host, "recorder", f->b, NULL, dz_future_done, f->future), ERR_CLOSED);
    assert_int_equal(dz_host_call(f->host, recorder, f->b, 1, dz_future_done, f->future), ERR_CLOSED);
    assert_int_equal(dz_host_send(f->host, recorder, f->b), ERR_CLOSED);
    assert_int_equal(dz_host_cluster_nodes(f->host, dz_future_done, f->future), ERR_CLOSED);
}

static void versions_and_errors_have_names(void **state)
{
    (void)state;
    assert_string_equal(dz_version(), DZ_VERSION);
    assert_string_equal(dz_error_name(0), "ok");
    assert_string_equal(dz_error_name(ERR_NOPROC), "noproc");
    assert_string_equal(dz_error_name(-9999), "unknown");
    assert_true(strlen(dz_error_text(ERR_NOPROC)) > 0);
}

static int setup_empty(void **state)
{
    *state = hosted_empty();
    return 0;
}

static void keep_line(void *ctx, const char *level, const char *line)
{
    char text[512];
    snprintf(text, sizeof text, "%s|%s", level, line);
    seen_note(ctx, text);
}

static void embedder_can_receive_the_log_lines(void **state)
{
    static const char script[] = "require('dozor').log.warn('a line', { key = 'two words' })";
    struct seen seen = SEEN_INIT;
    dz_host_options options;
    dz_host *host;
    (void)state;
    dz_host_options_init(&options);
    options.log = keep_line;
    options.log_ctx = &seen;
    options.log_fd = -1; /* ignored */
    options.log_level = "warn";
    for (int json = 0; json < 2; json++) {
        options.log_format = json ? "json" : "text";
        assert_int_equal(dz_host_new(&host, &options), 0);
        assert_int_equal(dz_host_run_code(host, "test", script, sizeof script - 1, 0, NULL), 0);
        assert_int_equal(dz_host_run(host), 0);
        dz_host_free(host);
        if (!json)
            assert_non_null(strstr(seen.all, "warn|a line key=\"two words\""));
    }
    assert_non_null(strstr(seen.last, "\"text\":\"a line\""));
    assert_non_null(strstr(seen.last, "\"key\":\"two words\",\"node\":\"local@127.0.0.1:0\"}"));
    assert_int_equal(seen.count, 2);
}

static void a_zero_byte_does_not_cut_a_line_for_the_embedder(void **)
{
    static const char script[] = "require('dozor').log.warn('a\\0b', { ['c\\0=d'] = 'e\\0f' })";
    struct seen seen = SEEN_INIT;
    dz_host_options options;
    dz_host *host;
    dz_host_options_init(&options);
    options.log = keep_line;
    options.log_ctx = &seen;
    options.log_level = "warn";

    assert_int_equal(dz_host_new(&host, &options), 0);
    assert_int_equal(dz_host_run_code(host, "test", script, sizeof script - 1, 0, NULL), 0);
    assert_int_equal(dz_host_run(host), 0);
    dz_host_free(host);
    assert_string_equal(seen.last, "warn|a␀b \"c␀=d\"=e␀f");
}

/* --- a log callback that calls the host --- */

static void ignore_event(void *ctx, const dz_reader *event)
{
    (void)ctx, (void)event;
}

static int select_none(void *ctx, const dz_reader *nodes, const char *child_id, char *out, size_t size)
{
    (void)ctx, (void)nodes, (void)child_id, (void)out, (void)size;
    return -1;
}

/* Notes the line after some calls that take the host's locks. */
static void call_host_from_log(void *ctx, const char *level, const char *line)
{
    struct hosted *f = ctx;
    dz_subscription *s;
    (void)level;
    (void)dz_host_supervisor(f->host, "any");
    (void)dz_host_register_selector(f->host, "hash", select_none, NULL);
    if (dz_host_subscribe(f->host, NULL, 0, false, ignore_event, NULL, &s) == 0)
        dz_host_unsubscribe(f->host, s);
    if (dz_host_wait(f->host) == ERR_CANNOTWAIT)
        seen_note(&f->heard, line);
}

static int setup_calling_log(void **state)
{
    struct hosted *f = *state = hosted_empty();
    dz_host_options options;
    hosted_options(f, &options);
    options.log = call_host_from_log;
    options.log_ctx = f;
    options.log_level = "warn";
    return dz_host_new(&f->host, &options) || dz_host_start(f->host);
}

static int crash_init(dz_context *context, dz_reader *args, void **state)
{
    (void)context, (void)args, (void)state;
    return 0;
}

static int crash_cast(dz_context *context, void *state, dz_reader *message)
{
    (void)context, (void)state, (void)message;
    return -1;
}

static void log_callback_may_call_the_host_when_crash_reports_are_suppressed(void **state)
{
    struct hosted *f = *state;
    dz_native_behavior crash = {.size = sizeof crash, .init = crash_init, .cast = crash_cast};
    dz_process crashing[40];
    assert_int_equal(dz_host_register_behavior(f->host, "crash", &crash), 0);
    for (size_t i = 0; i < 40; i++)
        assert_int_equal(hosted_spawn(f, "crash", "{}", NULL, &crashing[i]), 0);
    for (size_t i = 0; i < 40; i++)
        assert_int_equal(dz_host_cast(f->host, crashing[i], f->b), 0);
    seen_await_text(&f->heard, 1, "further reports are suppressed");
}

static void log_callback_may_call_the_host_when_a_worker_cannot_be_created(void **state)
{
    struct hosted *f = *state;
    struct rlimit limit;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &limit), 0);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &(struct rlimit){3, limit.rlim_max}), 0);
    int err = dz_host_register_selector(f->host, "none", select_none, NULL);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &limit), 0);
    assert_int_equal(err, ERR_OVERLOADED);
    seen_await_text(&f->heard, 1, "cannot create a worker");
}

static void log_callback_on_a_thread_of_the_program_cannot_wait(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(dz_host_register_behavior(f->host, "empty", &(dz_native_behavior){0}), ERR_ARGUMENT);
    seen_await_text(&f->heard, 1, "invalid behaviour");
    dz_host_shutdown(f->host, 4);
    assert_int_equal(dz_host_wait(f->host), 4);
}

#define CALLING_LOG(name) cmocka_unit_test_setup_teardown(name, setup_calling_log, hosted_teardown)

static void in_memory_script_has_a_name_and_arguments(void **state)
{
    static const char code[] =
        "assert(arg[0] == 'rules' and arg[1] == 'a' and (...) == 'a')\n"
        "require('dozor').shutdown(debug.getinfo(1, 'S').short_src == 'rules' and 5 or 6)";
    const char *argv[] = {"a"};
    dz_host *host;
    (void)state;
    assert_int_equal(dz_host_new(&host, NULL), 0);
    assert_int_equal(dz_host_run_code(host, NULL, code, 1, 0, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_run_code(host, "", code, 1, 0, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_run_code(host, "x", NULL, 0, 0, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_run_code(host, "x", code, SIZE_MAX, 0, NULL), ERR_TOOLARGE);
    assert_int_equal(dz_host_run_code(host, "rules", code, sizeof code - 1, 1, argv), 0);
    assert_int_equal(dz_host_run_code(host, "rules", code, sizeof code - 1, 1, argv), ERR_STARTED);
    assert_int_equal(dz_host_run(host), 5);
    dz_host_free(host);
}

static void host_with_a_dashboard_removes_its_key_from_the_environment(void **state)
{
    dz_host_options o;
    (void)state;
    dz_host_options_init(&o);
    setenv("DOZOR_DASHBOARD_KEY", "secret", 1);
    setenv("DOZOR_DASHBOARD_READ_KEY", "other", 1);
    assert_int_equal(make(&o), 0);
    assert_non_null(getenv("DOZOR_DASHBOARD_KEY"));
    o.dashboard = "127.0.0.1:0";
    assert_int_equal(make(&o), 0);
    assert_null(getenv("DOZOR_DASHBOARD_KEY"));
    assert_null(getenv("DOZOR_DASHBOARD_READ_KEY"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(null_options_select_the_defaults),
        cmocka_unit_test(host_with_a_dashboard_removes_its_key_from_the_environment),
        cmocka_unit_test(out_of_range_or_misspelled_options_are_rejected),
        cmocka_unit_test(older_options_struct_is_accepted_and_invalid_sizes_are_rejected),
        cmocka_unit_test(option_defaults_are_written_only_up_to_the_callers_struct_size),
        cmocka_unit_test_setup_teardown(behavior_directories_are_copied_and_searched, setup_empty,
                                        hosted_teardown),
        cmocka_unit_test(allocation_failure_is_reported_without_leaks),
        HOSTED_NEW(host_starts_and_stops_once_and_can_be_awaited_repeatedly),
        HOSTED(concurrent_waiters_return_after_the_threads_exit),
        HOSTED_NEW(interrupt_before_start_stops_the_host_once_it_is_running),
        HOSTED_NEW(run_starts_the_host_if_needed_and_returns_the_exit_code),
        HOSTED(free_stops_a_running_host_and_accepts_null),
        HOSTED_NEW(external_event_loop_is_notified_once_when_the_host_stops),
        HOSTED(interrupt_stops_the_host_with_exit_code_zero),
        HOSTED_NEW(the_second_interrupt_ends_the_program),
        HOSTED(host_reports_its_node_id_and_process_count),
        HOSTED_NEW(requests_fail_if_the_host_is_not_running),
        cmocka_unit_test(versions_and_errors_have_names),
        cmocka_unit_test(embedder_can_receive_the_log_lines),
        cmocka_unit_test(a_zero_byte_does_not_cut_a_line_for_the_embedder),
        CALLING_LOG(log_callback_may_call_the_host_when_crash_reports_are_suppressed),
        CALLING_LOG(log_callback_may_call_the_host_when_a_worker_cannot_be_created),
        CALLING_LOG(log_callback_on_a_thread_of_the_program_cannot_wait),
        cmocka_unit_test(in_memory_script_has_a_name_and_arguments),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
