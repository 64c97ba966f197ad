/* test_script.c - the process `main`: when it runs, and how its exit affects the host. */
#include "hosted.h"

static struct capture captured;

/* Starts the host with this script, and returns the host's exit code. The output is stored in `captured`. */
static int run(struct hosted *f, const char *text)
{
    hosted_run_script(f, text);
    capture_begin(&captured);
    int code = dz_host_run(f->host);
    capture_end(&captured);
    return code;
}

static void a_script_that_returns_ends_the_host_with_zero(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(run(f, "io.stdout:setvbuf('no') print('hello')"), 0);
    assert_string_equal(captured.out, "hello\n");
    assert_string_equal(captured.err, "");
}

static void error_is_reported_with_a_traceback_and_exit_code_one(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(run(f, "local function inner() error('boom') end\ninner()"), 1);
    expect_text(hosted_log(f), "main.lua:1: boom");
    expect_text(hosted_log(f), "stack traceback");
    expect_text(hosted_log(f), "main.lua:2");
    assert_null(strstr(hosted_log(f), "crashed")); /* the error is reported only once */
}

static void missing_file_or_syntax_error_is_reported(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(run(f, "this is no Lua"), 1);
    expect_text(hosted_log(f), "main.lua:1:");
}

static void nonexistent_path_is_named_in_the_error(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(dz_host_run_script(f->host, "/nowhere/main.lua", 0, NULL), 0);
    capture_begin(&captured);
    int code = dz_host_run(f->host);
    capture_end(&captured);
    assert_int_equal(code, 1);
    expect_text(hosted_log(f), "/nowhere/main.lua");
}

static void other_exit_reasons_are_reported(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(run(f, "require('dozor').exit({ 1, 'two' })"), 1);
    expect_text(hosted_log(f), "the script exited with reason {1, \"two\"}");
}

static void exit_with_shutdown_is_not_an_error(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(run(f, "require('dozor').exit('shutdown')"), 0);
    assert_string_equal(captured.err, "");
}

static void arguments_reach_the_script(void **state)
{
    const char *argv[] = {"one", "", "3 words"};
    struct hosted *f = *state;
    const char *path = files_write(&f->files, "args.lua",
                                   "local d = require 'dozor'\n"
                                   "d.send('recorder', { arg[1], arg[2], arg[3], select('#', ...) })");
    assert_int_equal(dz_host_start(f->host), 0);
    hosted_recorder(f);
    assert_int_equal(dz_host_run_script(f->host, path, 3, argv), 0);
    seen_await(&f->heard, 1);
    assert_string_equal(f->heard.all, "{\"one\", \"\", \"3 words\", 3};");
}

static void host_runs_only_one_script(void **state)
{
    struct hosted *f = *state;
    const char *path = files_write(&f->files, "a.lua", "");
    assert_int_equal(dz_host_run_script(f->host, NULL, 0, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_run_script(f->host, path, -1, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_run_script(f->host, path, 1, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_run_script(f->host, path, 0, NULL), 0);
    assert_int_equal(dz_host_run_script(f->host, path, 0, NULL), ERR_STARTED);
    assert_int_equal(dz_host_run(f->host), 0);
    assert_int_equal(dz_host_run_script(f->host, path, 0, NULL), ERR_STARTED);
}

static void modules_are_found_beside_the_script(void **state)
{
    struct hosted *f = *state;
    files_write(&f->files, "beside.lua", "return 7");
    hosted_run_script(f, "require('dozor').shutdown(require 'beside')");
    assert_int_equal(dz_host_run(f->host), 7);
}

static void script_that_never_ran_is_freed(void **state)
{
    struct hosted *f = *state;
    hosted_run_script(f, "error('never')");
}

/* `recorder` gets its message after the script has returned. The host keeps running until the script's last process exits. */
static void remaining_process_keeps_the_host_running(void **state)
{
    struct hosted *f = *state;
    struct pid pid;
    uint32_t index = 0;
    hosted_run_script(f, "local d = require 'dozor'\n"
                         "d.spawn(function() d.register('left') d.receive('infinity') end)");
    assert_int_equal(dz_host_start(f->host), 0);
    while (!table_next(&f->host->core.rt.table, &index, &pid) ||
           dz_process_is_none(dz_host_find_process(f->host, "left")))
        index = 0;
    assert_int_equal(dz_host_send(f->host, dz_host_find_process(f->host, "left"), hosted_value(f, "1")), 0);
    assert_int_equal(dz_host_wait(f->host), 0);
}

static void only_the_first_exit_reason_of_the_script_is_recorded(void **state)
{
    struct hosted *f = *state;
    struct host *host = &f->host->core;
    struct blob **reasons = host->rt.reasons;
    struct slot slot = {.rank = RANK_USER};
    struct proc main = {.pid = {0, 7, 1}, .slot = &slot}, other = {.pid = {0, 7, 2}, .slot = &slot};
    void (*ended)(void *, struct thread *, struct proc *, struct blob *) = host->rt.ports.crashed;
    host->main = main.pid;
    ended(host, &f->thread, &other, reasons[REASON_NORMAL]);
    assert_null(host->main_exit);
    ended(host, &f->thread, &main, reasons[REASON_KILLED]);
    ended(host, &f->thread, &main, reasons[REASON_NORMAL]);
    assert_ptr_equal(host->main_exit, reasons[REASON_KILLED]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        HOSTED_NEW(a_script_that_returns_ends_the_host_with_zero),
        HOSTED_NEW(error_is_reported_with_a_traceback_and_exit_code_one),
        HOSTED_NEW(missing_file_or_syntax_error_is_reported),
        HOSTED_NEW(nonexistent_path_is_named_in_the_error),
        HOSTED_NEW(other_exit_reasons_are_reported),
        HOSTED_NEW(exit_with_shutdown_is_not_an_error),
        HOSTED_NEW(arguments_reach_the_script),
        HOSTED_NEW(host_runs_only_one_script),
        HOSTED_NEW(modules_are_found_beside_the_script),
        HOSTED_NEW(script_that_never_ran_is_freed),
        HOSTED_NEW(remaining_process_keeps_the_host_running),
        HOSTED_NEW(only_the_first_exit_reason_of_the_script_is_recorded),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
