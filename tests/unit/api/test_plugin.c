/* test_plugin.c - loading and rejecting plug-ins, and the resulting error messages. */
#include "hosted.h"

#include "api/plugin.h"

static int load(struct hosted *f, const char *path, char *why, size_t size)
{
    char *text = NULL;
    int err = dz_host_load_plugin(f->host, path, &text);
    snprintf(why, size, "%s", text ? text : "");
    free(text);
    return err;
}

static void a_plugin_adds_its_behaviours_to_this_host(void **state)
{
    struct hosted *f = *state;
    char why[256];
    dz_process p;
    dz_reader value;
    assert_int_equal(load(f, PLUGIN_GOOD, why, sizeof why), 0);
    assert_string_equal(why, "");
    assert_int_equal(hosted_spawn(f, "sample", "{}", NULL, &p), 0);
    assert_int_equal(hosted_call(f, p, "1", &value), 0);
    assert_true(dz_reader_is(&value, "from the plug-in"));
}

static void loading_a_plugin_twice_is_idempotent(void **state)
{
    struct hosted *f = *state;
    char why[256];
    assert_int_equal(load(f, PLUGIN_GOOD, why, sizeof why), 0);
    assert_int_equal(load(f, PLUGIN_GOOD, why, sizeof why), 0);
    assert_string_equal(why, "");
}

static void name_without_a_slash_is_relative_to_the_current_directory(void **state)
{
    struct hosted *f = *state;
    char why[512], link[64];
    snprintf(link, sizeof link, "plugin-%d.so", (int)getpid());
    assert_int_equal(symlink(PLUGIN_GOOD, link), 0);
    int err = load(f, link, why, sizeof why);
    unlink(link);
    assert_int_equal(err, 0);
    assert_int_equal(load(f, "", why, sizeof why), ERR_IO);
    assert_int_equal(load(f, NULL, why, sizeof why), ERR_ARGUMENT);
    expect_text(why, "path");
}

static void missing_or_invalid_library_reports_the_loader_error(void **state)
{
    struct hosted *f = *state;
    char why[512];
    assert_int_equal(load(f, "/nowhere/plugin.so", why, sizeof why), ERR_IO);
    expect_text(why, "/nowhere/plugin.so");
    assert_int_equal(load(f, files_write(&f->files, "text.so", "no library"), why, sizeof why), ERR_IO);
    expect_text(why, "text.so");
    assert_int_equal(dz_host_load_plugin(f->host, "/nowhere/plugin.so", NULL), ERR_IO);
}

static void a_library_without_the_entry_point_is_refused(void **state)
{
    struct hosted *f = *state;
    char why[256];
    assert_int_equal(load(f, PLUGIN_NO_ENTRY, why, sizeof why), ERR_ARGUMENT);
    expect_text(why, "dozor_plugin");
}

static void plugin_with_another_abi_version_is_rejected_before_it_runs(void **state)
{
    struct hosted *f = *state;
    char why[256];
    assert_int_equal(load(f, PLUGIN_OTHER_ABI, why, sizeof why), ERR_VERSION);
    expect_text(why, "a different version of dozor.h");
}

static void entry_point_result_is_returned_as_a_negative_error_code(void **state)
{
    struct hosted *f = *state;
    char why[256];
    assert_int_equal(load(f, PLUGIN_REFUSES, why, sizeof why), ERR_AUTH);
    assert_string_equal(why, err_text(ERR_AUTH));
    assert_int_equal(load(f, PLUGIN_ODD, why, sizeof why), ERR_ARGUMENT);
}

static void script_loads_a_plugin_and_spawns_its_behavior(void **state)
{
    struct hosted *f = *state;
    char script[1024];
    hosted_recorder(f);
    snprintf(script, sizeof script,
             "local dozor = require 'dozor'\n"
             "dozor.load_plugin('%s')\n"
             "dozor.send('recorder', dozor.call(dozor.spawn('sample'), 'hello'))\n"
             "local ok, err = pcall(dozor.load_plugin, '/nowhere.so')\n"
             "dozor.send('recorder', err.code)\n",
             PLUGIN_GOOD);
    hosted_run_script(f, script);
    seen_await(&f->heard, 2);
    assert_string_equal(f->heard.all, "\"from the plug-in\";\"io\";");
}

struct stopper {
    struct hosted *f;
    const char *name;
    dz_subscription *subscription;
};

static void on_stopped(void *ctx)
{
    struct stopper *s = ctx;
    dz_host *host = s->f->host;
    seen_note(&s->f->heard, s->name);
    assert_int_equal(dz_host_cluster_nodes(host, NULL, NULL), ERR_CLOSED);
    assert_int_equal(dz_host_on_stopped(host, on_stopped, NULL), ERR_CLOSED);
    dz_host_unsubscribe(host, s->subscription);
}

static void on_event(void *ctx, const dz_reader *event)
{
    (void)event;
    seen_note(ctx, "event");
}

static void stop_functions_run_once_and_last_with_the_latest_first(void **state)
{
    struct hosted *f = *state;
    struct stopper first = {f, "first", NULL}, second = {f, "second", NULL};
    const char *types[] = {"supervisor_stopped"};
    dz_process sup;
    assert_int_equal(dz_host_subscribe(f->host, types, 1, false, on_event, &f->heard, &first.subscription),
                     0);
    assert_int_equal(hosted_supervise(f, "{ children = {} }", &sup), 0);
    assert_int_equal(dz_host_on_stopped(f->host, on_stopped, &first), 0);
    assert_int_equal(dz_host_on_stopped(f->host, on_stopped, &second), 0);
    assert_int_equal(dz_host_on_stopped(f->host, on_stopped, &first), 0);
    assert_int_equal(dz_host_on_stopped(f->host, NULL, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_on_stopped(NULL, on_stopped, NULL), ERR_ARGUMENT);
    dz_host_free(f->host);
    f->host = NULL;
    assert_string_equal(f->heard.all, "event;second;first;");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        HOSTED(a_plugin_adds_its_behaviours_to_this_host),
        HOSTED(loading_a_plugin_twice_is_idempotent),
        HOSTED(name_without_a_slash_is_relative_to_the_current_directory),
        HOSTED(missing_or_invalid_library_reports_the_loader_error),
        HOSTED(a_library_without_the_entry_point_is_refused),
        HOSTED(plugin_with_another_abi_version_is_rejected_before_it_runs),
        HOSTED(entry_point_result_is_returned_as_a_negative_error_code),
        HOSTED(stop_functions_run_once_and_last_with_the_latest_first),
        HOSTED(script_loads_a_plugin_and_spawns_its_behavior),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
