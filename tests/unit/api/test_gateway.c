/* test_gateway.c - addresses and shared supervisors, used from C. */
#include "ledger.h"

#define A "<@ledgers/a>"

static void address_string_matches_the_lua_format(void **state)
{
    struct hosted *f = *state;
    char address[DZ_ADDRESS_MAX], longest[256] = "", script[DZ_ADDRESS_MAX + 100];
    assert_int_equal(dz_address(address, sizeof address, "a/b", "50%"), 0);
    snprintf(script, sizeof script,
             "local d = require 'dozor' d.cast('recorder', d.address('a/b', '50%%') == '%s')", address);
    hosted_run_script(f, script);
    seen_await(&f->heard, 1);
    assert_string_equal(f->heard.last, "true");
    memset(longest, '/', 255);
    assert_int_equal(dz_address(address, sizeof address, longest, longest), 0);
    assert_int_equal(dz_address(address, 6, "a", "b"), ERR_TOOLARGE);
    assert_string_equal(address, "");
    assert_int_equal(dz_address(address, 7, "a", "b"), 0);
    assert_int_equal(dz_address(address, sizeof address, "a", ""), ERR_ARGUMENT);
    assert_int_equal(dz_address(address, sizeof address, "<pid>", "b"), ERR_ARGUMENT);
    assert_int_equal(dz_address(NULL, 0, "a", "b"), ERR_ARGUMENT);
}

static void start_shared_replies_with_the_name_and_rejects_an_invalid_spec(void **state)
{
    struct hosted *f = *state;
    dz_reader value;
    assert_int_equal(
        start_shared(f, "{ name = \"ledgers\", child_template = { behavior = \"ledger\" } }", &value), 0);
    assert_true(dz_reader_is(&value, "ledgers"));
    assert_string_equal(dz_error_name(start_shared(f, "{ children = {} }", &value)), "invalid_spec");
    assert_string_equal(hosted_text(f, &value, "field"), "\"name\"");
    assert_int_equal(start_shared(f, "5", NULL), ERR_ARGUMENT);
}

static int update(struct hosted *f, dz_process root, const char *spec, dz_reader *value)
{
    return hosted_wait(
        f, dz_host_update_supervisor(f->host, root, hosted_value(f, spec), dz_future_done, f->future), value);
}

static void a_supervisor_is_updated_through_its_process_id_or_its_name(void **state)
{
#define STARTED(id) "{ name = \"started\", children = { { id = \"" id "\", behavior = \"ledger\" } } }"
    struct hosted *f = *state;
    dz_process root;
    dz_reader value;
    assert_int_equal(hosted_supervise(f, STARTED("a"), &root), 0);
    assert_int_equal(call_number(f, "<@started/a>", "{ n = 5 }"), 5);

    assert_int_equal(update(f, root, STARTED("b"), &value), 0);
    assert_int_equal(call_number(f, "<@started/b>", "{ n = 1 }"), 1);
    assert_int_equal(call_with(f, "<@started/a>", "{}", NULL, NULL), ERR_NOCHILD);

    /* A removed child has kept its saved state. */
    assert_int_equal(update(f, dz_host_supervisor(f->host, "started"), STARTED("a"), &value), 0);
    assert_int_equal(call_number(f, "<@started/a>", "{}"), 5);

    assert_int_equal(update(f, root, "{ children = {} }", &value), ERR_SPEC);
    assert_string_equal(hosted_text(f, &value, "field"), "\"name\"");
    assert_int_equal(update(f, root, "5", NULL), ERR_SPEC);
#undef STARTED
}

static void casts_arrive_in_order_across_restarts_and_a_call_follows_them(void **state)
{
    struct hosted *f = *state;
    dz_process ledgers = dz_host_supervisor(f->host, "ledgers");
    for (int n = 1; n <= 600; n++) {
        dz_builder_clear(f->b);
        dz_builder_int(f->b, n);
        assert_int_equal(dz_host_cast_address(f->host, A, f->b), 0);
        if (n == 300)
            assert_int_equal(dz_host_restart_child(f->host, ledgers, "a", NULL, NULL), 0);
    }
    assert_int_equal(call_number(f, A, "{}"), 600);
    assert_int_equal(call_number(f, A, "{ op = \"out_of_order\" }"), 0);
}

static void send_to_an_address_reaches_the_info_callback(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(dz_host_send_address(f->host, A, hosted_value(f, "\"hello\"")), 0);
    seen_await(&f->heard, 1);
    assert_string_equal(f->heard.last, "\"hello\"");
}

static void call_fails_with_the_same_errors_as_in_lua(void **state)
{
    struct hosted *f = *state;
    dz_reader error;
    dz_call_options empty_id = {.size = sizeof empty_id, .id = ""};
    assert_int_equal(
        start_shared(f, "{ name = \"fixed\", children = { { id = \"t\", behavior = \"tally\" } } }", NULL),
        0);
    assert_int_equal(call_with(f, "<@fixed/nobody>", "{}", NULL, NULL), ERR_NOCHILD);
    assert_string_equal(dz_error_name(call_with(f, "<@ledgers/broken>", "{}", NULL, NULL)),
                        "child_start_failed");
    assert_int_equal(call_with(f, A, "{ op = \"unknown\" }", NULL, NULL), ERR_UNHANDLED);
    assert_int_equal(call_with(f, A, "{}", &empty_id, &error), ERR_ARGUMENT);
    assert_non_null(strstr(hosted_text(f, &error, "message"), "options.id"));
    assert_int_equal(call_with(f, "<@a/b//c>", "{}", NULL, NULL), ERR_ARGUMENT);
    assert_int_equal(call_with(f, "<@fixed/t/c>", "{}", NULL, NULL), ERR_NOCHILD);
    assert_int_equal(start_shared(f,
                                  "{ name = \"rooms\", children = { { id = \"r\", supervisor = "
                                  "{ children = { { id = \"a/b\", behavior = \"tally\" } } } } } }",
                                  NULL),
                     0);
    assert_int_equal(call_number(f, "<@rooms/r/a%2Fb>", "{ n = 2 }"), 2);
    dz_host_call_address(f->host, A, hosted_value(f, "{ op = \"wait\" }"), 20, NULL, dz_future_done,
                         f->future);
    assert_int_equal(dz_future_wait(f->future, NULL), ERR_TIMEOUT);
}

static void invalid_arguments_are_rejected_immediately(void **state)
{
    struct hosted *f = *state;
    dz_call_options unsized = {.retry = true};
    hosted_value(f, "1");
    assert_int_equal(dz_host_cast_address(f->host, "recorder", f->b), ERR_ARGUMENT);
    assert_int_equal(dz_host_send_address(f->host, NULL, f->b), ERR_ARGUMENT);
    assert_int_equal(dz_host_send_address(NULL, A, f->b), ERR_ARGUMENT);
    assert_int_equal(dz_host_cast_address(f->host, A, NULL), ERR_NOMEM);
    assert_int_equal(dz_host_call_address(f->host, A, NULL, 1, NULL, NULL, NULL), ERR_NOMEM);
    assert_int_equal(dz_host_call_address(f->host, A, f->b, 1, &unsized, NULL, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_cast(f->host, dz_host_supervisor(f->host, "ledgers"), f->b), ERR_ARGUMENT);
    assert_true(dz_process_is_none(dz_host_supervisor(f->host, "")));
    assert_int_equal(dz_context_cast_address(NULL, A, f->b), ERR_ARGUMENT);
    dz_host_shutdown(f->host, 0);
    dz_host_wait(f->host);
    assert_int_equal(dz_host_cast_address(f->host, A, f->b), ERR_CLOSED);
}

static void expect_refusal(struct hosted *f, const char *address, int code, const char *hint)
{
    char text[512];
    dz_reader error;
    assert_int_equal(dz_host_call_address(f->host, address, f->b, 1, NULL, dz_future_done, f->future), code);
    assert_int_equal(dz_future_wait(f->future, &error), code);

    dz_reader_print(&error, text, sizeof text);
    assert_non_null(strstr(text, hint));
}

static void a_future_explains_why_its_request_was_not_sent(void **state)
{
    struct hosted *f = *state;
    hosted_value(f, "1");
    expect_refusal(f, "ledgers/a", ERR_ARGUMENT, "dz_address");

    dz_builder_int(f->b, 2);
    expect_refusal(f, A, ERR_FORMAT, "dz_builder_clear");

    dz_builder_clear(f->b);
    dz_builder_map(f->b, 1);
    expect_refusal(f, A, ERR_FORMAT, "the count of each map");

    hosted_value(f, "1");
    dz_host_shutdown(f->host, 0);
    dz_host_wait(f->host);
    expect_refusal(f, A, ERR_CLOSED, "dz_host_start");
}

static void a_call_whose_handler_failed_is_not_retried(void **state)
{
    struct hosted *f = *state;
    dz_call_options options = {.size = sizeof options, .retry = true};
    ledger_calls = 0;
    assert_int_equal(call_with(f, A, "{ op = \"crash\" }", &options, NULL), ERR_CALLFAILED);
    assert_int_equal(ledger_calls, 1);
}

static void check_call_is_sent_again(struct hosted *f, dz_call_options options)
{
    dz_future *waiting = dz_future_new();
    hosted_value(f, "{ op = \"wait\", tell = \"waiting\" }");
    assert_int_equal(dz_host_call_address(f->host, A, f->b, DZ_FOREVER, &options, dz_future_done, waiting),
                     0);
    seen_await(&f->heard, 1);
    assert_int_equal(dz_host_restart_child(f->host, dz_host_supervisor(f->host, "ledgers"), "a", NULL, NULL),
                     0);
    seen_await(&f->heard, 2);
    call_number(f, A, "{ op = \"release\" }");
    assert_int_equal(dz_future_wait(waiting, NULL), 0);
    dz_future_free(waiting);
}

static void a_call_with_retry_is_sent_again_when_its_child_is_stopped(void **state)
{
    check_call_is_sent_again(*state, (dz_call_options){.size = sizeof(dz_call_options), .retry = true});
}

static void a_call_with_an_id_is_sent_again_when_its_child_is_stopped(void **state)
{
    check_call_is_sent_again(*state, (dz_call_options){.size = sizeof(dz_call_options), .id = "order-1"});
}

#define REQUEST(function, value, ...)                                                                        \
    hosted_wait(f, function(f->host, __VA_ARGS__, dz_future_done, f->future), value)

static void supervisor_functions_take_the_name_of_a_shared_supervisor(void **state)
{
    struct hosted *f = *state;
    dz_process jobs = dz_host_supervisor(f->host, "jobs"), first, second;
    dz_reader value;
    uint32_t count;
    assert_true(dz_process_equal(jobs, dz_host_supervisor(f->host, "jobs")));
    assert_int_equal(REQUEST(dz_host_supervisor_stats, NULL, jobs), ERR_NOSUPERVISOR);
    assert_int_equal(
        start_shared(f, "{ name = \"jobs\", children = { { id = \"a\", behavior = \"tally\" } } }", NULL), 0);
    assert_int_equal(
        REQUEST(dz_host_start_child, &value, jobs, hosted_value(f, "{ id = \"b\", behavior = \"ledger\" }")),
        0);
    assert_true(dz_reader_process(&value, &first) && dz_reader_is(&value, "b"));
    assert_int_equal(REQUEST(dz_host_start_child, NULL, jobs, f->b), ERR_DUPLICATECHILD);
    assert_int_equal(REQUEST(dz_host_restart_child, &value, jobs, "b"), 0);
    assert_true(dz_reader_process(&value, &second) && !dz_process_equal(first, second));
    assert_int_equal(REQUEST(dz_host_stop_child, NULL, jobs, "absent"), ERR_NOCHILD);
    assert_int_equal(REQUEST(dz_host_stop_child, NULL, jobs, "b"), 0);
    assert_int_equal(REQUEST(dz_host_child, &value, jobs, "b"), 0);
    assert_true(dz_reader_nil(&value)); /* a shared supervisor does not list a stopped child */
    assert_int_equal(REQUEST(dz_host_restart_child, &value, jobs, "b"), 0);
    assert_int_equal(REQUEST(dz_host_children, &value, jobs), 0);
    assert_true(dz_reader_array(&value, &count) && count == 2);
    assert_int_equal(REQUEST(dz_host_child, &value, jobs, "a"), 0);
    assert_string_equal(hosted_text(f, &value, "status"), "\"running\"");
    assert_int_equal(REQUEST(dz_host_terminate_child, NULL, jobs, "b"), 0);
    assert_int_equal(REQUEST(dz_host_supervisor_stats, &value, jobs), 0);
    assert_int_equal(int_field(&value, "child_count"), 1);
    assert_int_equal(hosted_end(f, jobs, "\"normal\""), 0);
    assert_int_equal(REQUEST(dz_host_children, NULL, jobs), ERR_NOSUPERVISOR);
    assert_int_equal(ledgers_alive, 0);
}

static void a_plain_c_process_starts_a_shared_supervisor_and_uses_addresses(void **state)
{
    struct hosted *f = *state;
    dz_process plain;
    assert_int_equal(hosted_spawn(f, "tally", "{}", NULL, &plain), 0);
    assert_int_equal(
        hosted_call(f, plain, "{ op = \"start_shared\", body = { name = \"more\", children = {} } }", NULL),
        0);
    seen_await(&f->heard, 1);
    assert_string_equal(f->heard.last, "\"more\"");
    assert_int_equal(hosted_call(f, plain, "{ op = \"cast_other\", body = 1 }", NULL), 0);
    for (int i = 2; i <= 3; i++) { /* the same request id twice */
        assert_int_equal(hosted_call(f, plain, "{ op = \"call_other\", body = { n = 10 } }", NULL), 0);
        seen_await(&f->heard, i);
        assert_string_equal(f->heard.last, "11");
    }
    assert_int_equal(hosted_call(f, plain, "{ op = \"send_other\", body = \"sent\" }", NULL), 0);
    seen_await(&f->heard, 4);
    assert_string_equal(f->heard.last, "\"sent\"");
}

static int query(struct hosted *f, const char *supervisor, const char *options, dz_reader *page)
{
    dz_host_query(f->host, supervisor, options ? hosted_value(f, options) : NULL, dz_future_done, f->future);
    return dz_future_wait(f->future, page);
}

static void a_program_queries_and_counts_saved_state(void **state)
{
    struct hosted *f = *state;
    char options[200];
    dz_reader page, rows;
    uint32_t count;
    call_number(f, "<@ledgers/a>", "{ n = 9 }");
    call_number(f, "<@ledgers/b>", "{ n = 3 }");
    assert_int_equal(query(f, "ledgers", NULL, &page), 0);
    assert_true(dz_reader_find(&page, "rows", &rows) && dz_reader_array(&rows, &count) && count == 2);
    assert_int_equal(query(f, "ledgers", "{ order_by = \"sum\", limit = 1 }", &page), 0);
    snprintf(options, sizeof options, "{ order_by = \"sum\", after = %.100s }",
             hosted_text(f, &page, "cursor"));
    assert_int_equal(query(f, "ledgers", options, &page), 0);
    assert_true(dz_reader_find(&page, "rows", &rows) && dz_reader_array(&rows, &count) && count == 1);
    assert_string_equal(hosted_text(f, &rows, "state"), "{sum = 9}");
    assert_false(dz_reader_find(&page, "cursor", NULL));
    dz_host_count(f->host, "ledgers", hosted_value(f, "{ { \"sum\", \">\", 5 } }"), DZ_FOREVER,
                  dz_future_done, f->future);
    assert_int_equal(dz_future_wait(f->future, &page), 0);
    assert_string_equal(hosted_text(f, &page, NULL), "1");
    assert_int_equal(query(f, "ledgers", "{ limt = 1 }", NULL), ERR_ARGUMENT);
    assert_int_equal(query(f, NULL, NULL, NULL), ERR_ARGUMENT);
    assert_int_equal(query(f, "legders", NULL, NULL), ERR_NOSUPERVISOR);
}

static void the_query_of_a_callback_sees_its_change(void **state)
{
    struct hosted *f = *state;
    call_number(f, A, "{ op = \"count\", n = 4 }");
    seen_await(&f->heard, 1);
    assert_string_equal(f->heard.last, "1");
    call_number(f, A, "{ op = \"query\", n = 1, body = { where = { { \"sum\", \"=\", 5 } } } }");
    seen_await_text(&f->heard, 2, "state = {sum = 5}");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        LEDGER_TEST(address_string_matches_the_lua_format),
        LEDGER_TEST(start_shared_replies_with_the_name_and_rejects_an_invalid_spec),
        LEDGER_TEST(a_supervisor_is_updated_through_its_process_id_or_its_name),
        LEDGER_TEST(casts_arrive_in_order_across_restarts_and_a_call_follows_them),
        LEDGER_TEST(send_to_an_address_reaches_the_info_callback),
        LEDGER_TEST(call_fails_with_the_same_errors_as_in_lua),
        LEDGER_TEST(invalid_arguments_are_rejected_immediately),
        LEDGER_TEST(a_future_explains_why_its_request_was_not_sent),
        LEDGER_TEST(a_call_whose_handler_failed_is_not_retried),
        LEDGER_TEST(a_call_with_retry_is_sent_again_when_its_child_is_stopped),
        LEDGER_TEST(a_call_with_an_id_is_sent_again_when_its_child_is_stopped),
        LEDGER_TEST(supervisor_functions_take_the_name_of_a_shared_supervisor),
        LEDGER_TEST(a_plain_c_process_starts_a_shared_supervisor_and_uses_addresses),
        LEDGER_TEST(a_program_queries_and_counts_saved_state),
        LEDGER_TEST(the_query_of_a_callback_sees_its_change),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
