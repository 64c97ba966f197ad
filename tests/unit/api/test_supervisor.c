/* test_supervisor.c - starting and querying supervisors from a C program. */
#include "number_server.h"

static int prefer_first(void *ctx, const dz_reader *nodes, const char *child_id, char *out, size_t size)
{
    dz_reader list = *nodes, id;
    uint32_t count;
    const char *s;
    size_t len;
    (void)child_id;
    *(int *)ctx += 1;
    if (!dz_reader_array(&list, &count) || !dz_reader_find(&list, "id", &id) ||
        !dz_reader_string(&id, &s, &len) || len >= size)
        return -1;
    memcpy(out, s, len);
    out[len] = 0;
    return 0;
}

static int asked;

static int setup(void **state)
{
    struct hosted *f = hosted_setup_with(state, "number_server", &number_server);
    asked = 0;
    assert_int_equal(dz_host_register_selector(f->host, "first", prefer_first, &asked), 0);
    return dz_host_start(f->host);
}

static void on_event(void *ctx, const dz_reader *event)
{
    dz_reader type;
    if (dz_reader_find(event, "type", &type))
        seen_value(ctx, &type);
}

static const char spec[] = "{ node_selector = \"first\","
                           "  children = { { id = \"k\", behavior = \"number_server\", name = \"k\" } } }";

static void supervisor_calls_the_c_selector_and_emits_events(void **state)
{
    struct hosted *f = *state;
    struct seen seen = SEEN_INIT;
    dz_subscription *subscription;
    dz_process sup;
    const char *types[] = {"child_started", "child_restarted"};
    assert_int_equal(dz_host_subscribe(f->host, types, 2, false, on_event, &seen, &subscription), 0);
    assert_int_equal(hosted_supervise(f, spec, &sup), 0);
    seen_await(&seen, 1);
    assert_string_equal(seen.last, "\"child_started\"");
    assert_int_equal(asked, 1);
    call(f, dz_host_find_process(f->host, "k"), "crash", time_limit_ms(), NULL);
    seen_await(&seen, 2);
    assert_string_equal(seen.last, "\"child_restarted\"");
    dz_host_unsubscribe(f->host, subscription);
}

static void invalid_spec_is_rejected_with_its_error(void **state)
{
    struct hosted *f = *state;
    dz_process sup;
    assert_string_equal(dz_error_name(hosted_supervise(f, "{ childern = {} }", &sup)), "invalid_spec");
}

static int64_t number_in(const dz_reader *map, const char *key)
{
    dz_reader value;
    int64_t n = -1;
    if (dz_reader_find(map, key, &value))
        dz_reader_int(&value, &n);
    return n;
}

static void supervisor_can_be_queried_and_modified(void **state)
{
    struct hosted *f = *state;
    dz_process sup, child, again;
    dz_reader value, id;
    uint32_t count;
    assert_int_equal(hosted_supervise(f, spec, &sup), 0);
    hosted_value(f, "{ id = \"second\", behavior = \"number_server\", args = { 7 } }");
    assert_int_equal(
        hosted_wait(f, dz_host_start_child(f->host, sup, f->b, dz_future_done, f->future), &value), 0);
    assert_true(dz_reader_process(&value, &child) && dz_reader_is(&value, "second"));
    assert_int_equal(call(f, child, "get", time_limit_ms(), &value), 0);
    assert_true(dz_reader_int(&value, NULL));
    hosted_value(f, "{ id = \"second\", behavior = \"number_server\" }");
    assert_int_equal(hosted_wait(f, dz_host_start_child(f->host, sup, f->b, dz_future_done, f->future), NULL),
                     ERR_DUPLICATECHILD);
    assert_int_equal(
        hosted_wait(f, dz_host_restart_child(f->host, sup, "second", dz_future_done, f->future), &value), 0);
    assert_true(dz_reader_process(&value, &again) && !dz_process_equal(child, again));
    assert_int_equal(hosted_wait(f, dz_host_children(f->host, sup, dz_future_done, f->future), &value), 0);
    assert_true(dz_reader_array(&value, &count) && count == 2 && dz_reader_find(&value, "id", &id) &&
                dz_reader_is(&id, "k"));
    assert_int_equal(hosted_wait(f, dz_host_child(f->host, sup, "second", dz_future_done, f->future), &value),
                     0);
    assert_int_equal(number_in(&value, "restart_count"), 1);
    assert_int_equal(
        hosted_wait(f, dz_host_supervisor_stats(f->host, sup, dz_future_done, f->future), &value), 0);
    assert_int_equal(number_in(&value, "child_count"), 2);
    assert_int_equal(hosted_wait(f, dz_host_stop_child(f->host, sup, "k", dz_future_done, f->future), NULL),
                     0);
    assert_int_equal(hosted_wait(f, dz_host_child(f->host, sup, "k", dz_future_done, f->future), &value), 0);
    assert_string_equal(hosted_text(f, &value, "status"), "\"stopped\"");
    assert_int_equal(
        hosted_wait(f, dz_host_terminate_child(f->host, sup, "second", dz_future_done, f->future), NULL), 0);
    assert_int_equal(
        hosted_wait(f, dz_host_terminate_child(f->host, sup, "second", dz_future_done, f->future), NULL),
        ERR_NOCHILD);
    assert_int_equal(hosted_wait(f, dz_host_child(f->host, sup, "second", dz_future_done, f->future), &value),
                     0);
    assert_true(dz_reader_nil(&value));
}

static void stats_report_an_unlimited_intensity_as_infinity(void **state)
{
    struct hosted *f = *state;
    const char *fields[] = {"max_restarts", "within_ms"};
    for (int i = 0; i < 2; i++) {
        char text[128];
        dz_process sup;
        dz_reader stats;
        snprintf(text, sizeof text, "{ restart_intensity = { %s = \"infinity\" }, children = {} }",
                 fields[i]);
        assert_int_equal(hosted_supervise(f, text, &sup), 0);
        assert_int_equal(
            hosted_wait(f, dz_host_supervisor_stats(f->host, sup, dz_future_done, f->future), &stats), 0);
        assert_string_equal(hosted_text(f, &stats, fields[i]), "\"infinity\"");
    }
}

static void dead_process_or_non_supervisor_is_not_found(void **state)
{
    struct hosted *f = *state;
    dz_process plain, sup;
    dz_reader error, code;
    assert_int_equal(spawn(f, "number_server", NULL, &plain), 0);
    assert_int_equal(
        hosted_wait(f, dz_host_supervisor_stats(f->host, plain, dz_future_done, f->future), &error),
        ERR_NOSUPERVISOR);
    assert_true(dz_reader_find(&error, "code", &code) && dz_reader_is(&code, "supervisor_not_found"));
    assert_int_equal(hosted_supervise(f, "{ children = {} }", &sup), 0);
    assert_int_equal(hosted_end(f, sup, "\"normal\""), 0);
    assert_int_equal(hosted_wait(f, dz_host_children(f->host, sup, dz_future_done, f->future), NULL),
                     ERR_NOSUPERVISOR);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, hosted_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(supervisor_calls_the_c_selector_and_emits_events),
        TEST(invalid_spec_is_rejected_with_its_error),
        TEST(supervisor_can_be_queried_and_modified),
        TEST(stats_report_an_unlimited_intensity_as_infinity),
        TEST(dead_process_or_non_supervisor_is_not_found),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
