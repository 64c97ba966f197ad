/* test_activation.c - C behaviours that are durable or run as units. */
#include "ledger.h"

#include "api/context.h"

#define A "<@ledgers/a>"

static void crash(struct hosted *f, const char *address, const char *message, const char *expected)
{
    dz_reader error, reason;
    assert_int_equal(call_with(f, address, message, NULL, &error), ERR_CALLFAILED);
    assert_true(dz_reader_find(&error, "reason", &reason));
    assert_non_null(strstr(hosted_text(f, &reason, "message"), expected));
}

static void a_crash_keeps_the_committed_state_and_raises_the_token(void **state)
{
    struct hosted *f = *state;
    dz_process supervisor;
    const char *addresses[] = {A, "<@started/a>"};
    assert_int_equal(
        hosted_supervise(f, "{ name = \"started\", children = { { id = \"a\", behavior = \"ledger\" } } }",
                         &supervisor),
        0);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(call_number(f, addresses[i], "{ n = 5 }"), 5);
        int64_t before = call_number(f, addresses[i], "{ op = \"token\" }");
        crash(f, addresses[i], "{ op = \"crash\", n = 100 }", "asked to crash");
        assert_int_equal(call_number(f, addresses[i], "{}"), 5);
        assert_true(before > 0 && call_number(f, addresses[i], "{ op = \"token\" }") > before);
    }
    int64_t token = call_number(f, addresses[1], "{ op = \"token\" }");
    dz_host_restart_child(f->host, supervisor, "a", dz_future_done, f->future);
    assert_int_equal(dz_future_wait(f->future, NULL), 0);
    assert_true(call_number(f, addresses[1], "{ op = \"token\" }") > token);
    assert_int_equal(call_number(f, addresses[1], "{}"), 5);
}

static void large_integers_are_saved_exactly(void **state)
{
    struct hosted *f = *state;
    for (int i = 0; i < 3; i++)
        call_number(f, A, "{ n = 4503599627370497 }");
    crash(f, A, "{ op = \"crash\" }", "asked to crash");
    assert_int_equal(call_number(f, A, "{}"), 3 * INT64_C(4503599627370497));
}

static void messages_of_an_uncommitted_turn_are_discarded(void **state)
{
    struct hosted *f = *state;
    dz_future *waiting = dz_future_new();
    hosted_value(f, "{ op = \"wait\", tell = \"waiting\" }");
    assert_int_equal(dz_host_call_address(f->host, A, f->b, time_limit_ms(), NULL, dz_future_done, waiting),
                     0);
    seen_await(&f->heard, 1);
    crash(f, A, "{ op = \"release\", tell = \"lost\", cannot_save = true }", "exactly one value");
    assert_int_equal(dz_future_wait(waiting, NULL), ERR_CALLFAILED);
    crash(f, A, "{ op = \"cast_other\", body = 1, cannot_save = true }", "exactly one value");
    crash(f, A, "{ op = \"call_other\", body = { n = 1 }, cannot_save = true }", "exactly one value");
    call_number(f, A, "{ op = \"call_other\", body = { n = 7 }, n = 1 }");
    seen_await(&f->heard, 2);
    assert_string_equal(f->heard.last, "7");
    dz_future_free(waiting);
}

static void change_is_discarded_if_the_reply_or_the_exit_reason_is_incomplete(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(call_number(f, A, "{ n = 5 }"), 5);
    crash(f, A, "{ n = 1, half_a_reply = true }", "the reply of the call callback is not valid");
    crash(f, A, "{ n = 1, half_a_reply = true, op = \"exit_with_reply\" }", "dz_context_exit is not valid");
    assert_int_equal(call_number(f, A, "{}"), 5);
}

static void call_deferred_until_commit_gets_its_reply_or_error(void **state)
{
    struct hosted *f = *state;
    call_number(f, A, "{ op = \"call_recorder\", body = 1, n = 1 }");
    seen_await(&f->heard, 1);
    assert_string_equal(f->heard.last, "\"unhandled_call\"");
}

static void a_request_id_changes_the_state_once(void **state)
{
    struct hosted *f = *state;
    dz_call_options options = {.size = sizeof options, .id = "order-1"};
    dz_reader reply;
    for (int i = 0; i < 2; i++) {
        assert_int_equal(call_with(f, A, "{ n = 5 }", &options, &reply), 0);
        assert_string_equal(hosted_text(f, &reply, NULL), "5");
        crash(f, A, "{ op = \"crash\" }", "asked to crash");
    }
    assert_int_equal(call_with(f, A, "{ n = 6 }", &options, NULL), DZ_ERROR_ID_CONFLICT);
    assert_int_equal(call_number(f, A, "{}"), 5);
}

static void exit_and_unhandled_calls_commit_their_change(void **state)
{
    struct hosted *f = *state;
    int64_t token = call_number(f, A, "{ op = \"token\" }");
    assert_int_equal(call_with(f, A, "{ op = \"unknown\", n = 1 }", NULL, NULL), ERR_UNHANDLED);
    crash(f, A, "{ op = \"crash\" }", "asked to crash");
    assert_int_equal(call_number(f, A, "{ op = \"exit\", n = 2 }"), 3);
    assert_int_equal(call_number(f, A, "{}"), 3);
    assert_true(call_number(f, A, "{ op = \"token\" }") > token);
}

static void alarms_fire_in_order_unless_cancelled(void **state)
{
    struct hosted *f = *state;
    call_number(f, A, "{ op = \"two_alarms\" }");
    seen_await(&f->heard, 2);
    assert_string_equal(f->heard.last, "\"third\"");
}

static void an_alarm_survives_a_crash(void **state)
{
    struct hosted *f = *state;
    call_number(f, A, "{ op = \"alarm\", ms = 200 }");
    crash(f, A, "{ op = \"crash\" }", "asked to crash");
    seen_await(&f->heard, 1);
    assert_string_equal(f->heard.last, "\"ring\"");
}

static void a_plain_process_has_no_alarms_and_no_token(void **state)
{
    struct hosted *f = *state;
    dz_process plain;
    dz_reader reply;
    assert_int_equal(hosted_spawn(f, "tally", "{}", NULL, &plain), 0);
    assert_int_equal(hosted_call(f, plain, "{ op = \"token\" }", &reply), 0);
    assert_string_equal(hosted_text(f, &reply, NULL), "0");
    assert_int_equal(hosted_call(f, plain, "{ op = \"alarm\" }", NULL), ERR_CALLFAILED);
}

static bool two_are_alive(struct hosted *f)
{
    (void)f;
    return ledgers_alive == 2;
}

static void idle_units_sleep_unless_they_await_a_reply(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(
        start_shared(
            f, "{ name = \"naps\", child_template = { behavior = \"tally\" }, idle_timeout_ms = 20 }", NULL),
        0);
    assert_int_equal(
        start_shared(f,
                     "{ name = \"saved\", child_template = { behavior = \"ledger\" }, idle_timeout_ms = 20 }",
                     NULL),
        0);
    call_number(f, "<@naps/asking>", "{ op = \"call_other\", body = { op = \"wait\", tell = 1 }, n = 3 }");
    seen_await(&f->heard, 1);
    assert_int_equal(call_number(f, "<@naps/a>", "{ op = \"timer\", ms = 60000, body = 1, n = 1 }"), 1);
    assert_int_equal(call_number(f, "<@saved/a>", "{ n = 1 }"), 1);
    hosted_until(f, two_are_alive);
    assert_int_equal(call_number(f, "<@naps/a>", "{}"), 0);
    assert_int_equal(call_number(f, "<@saved/a>", "{}"), 1);
    call_number(f, "<@ledgers/other>", "{ op = \"release\", n = 9 }");
    seen_await(&f->heard, 2);
    assert_string_equal(f->heard.last, "9");
}

static void an_idle_durable_unit_stays_awake_for_its_timer(void **state)
{
    struct hosted *f = *state;
    const char *spec =
        "{ name = \"naps\", child_template = { behavior = \"ledger\" }, idle_timeout_ms = 20 }";

    assert_int_equal(start_shared(f, spec, NULL), 0);
    /* A new process first checks its idle timeout after a second. */
    call_number(f, "<@naps/a>", "{ op = \"timer\", ms = 1200, body = \"tick\" }");
    seen_await(&f->heard, 1);
    assert_string_equal(f->heard.last, "\"tick\"");
}

static void a_unit_that_is_not_durable_rejects_request_ids(void **state)
{
    struct hosted *f = *state;
    dz_call_options options = {.size = sizeof options, .id = "x"};
    assert_int_equal(start_shared(f, "{ name = \"plain\", child_template = { behavior = \"tally\" } }", NULL),
                     0);
    assert_int_equal(call_with(f, "<@plain/a>", "{}", &options, NULL), ERR_ARGUMENT);
    call_number(f, "<@plain/a>", "{ op = \"timer\", ms = 1, body = \"tick\" }");
    seen_await(&f->heard, 1);
    assert_string_equal(f->heard.last, "\"tick\"");
}

static int upgrade_from_tens(dz_context *context, dz_reader *saved, uint64_t version, dz_builder *value)
{
    struct ledger upgraded = {.sum = version == 1 ? 10 * int_field(saved, "tens") : -1};
    return ledger_save(context, &upgraded, value);
}

static void old_record_is_upgraded_and_newer_record_is_rejected(void **state)
{
    struct hosted *f = *state;
    dz_native_behavior second = ledger;
    dz_reader error;
    second.version = 2;
    second.upgrade = upgrade_from_tens;
    assert_int_equal(dz_host_register_behavior(f->host, "second", &second), 0);
    hosted_run_script(
        f, "local store, durable = require 'dozor.store.client', require 'dozor.store.saved_state'\n"
           "for key, version in pairs { ['v/old'] = 1, ['v/new'] = 3 } do\n"
           "  local token = store.call('claim', key, 7, store.call('look_up', key).token).token\n"
           "  local saved = { behavior = 'second', version = version, known = { 'tens' } }\n"
           "  saved.fields = { tens = 4 }\n"
           "  local value = durable.encode(saved)\n"
           "  assert(store.run { 'save', key = key, lease = 7, token = token, version = 1, "
           "value = value })\n"
           "end\n"
           "require('dozor').cast('recorder', 'written')");
    seen_await(&f->heard, 1);
    assert_int_equal(start_shared(f, "{ name = \"v\", child_template = { behavior = \"second\" } }", NULL),
                     0);
    assert_int_equal(call_number(f, "<@v/old>", "{ n = 1 }"), 41);
    crash(f, "<@v/old>", "{ op = \"crash\" }", "asked to crash");
    assert_int_equal(call_number(f, "<@v/old>", "{}"), 41);
    dz_host_call_address(f->host, "<@v/new>", f->b, 900, NULL, dz_future_done, f->future);
    assert_int_not_equal(dz_future_wait(f->future, &error), 0);
    assert_non_null(strstr(hosted_text(f, &error, "message"), "saved by version 3"));
}

static void reading_a_new_child_leaves_no_record(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(call_number(f, A, "{}"), 0);
    hosted_run_script(f, "local record = require('dozor.store.client').call('read', 'ledgers/a')\n"
                         "require('dozor').cast('recorder', record.version)");
    seen_await(&f->heard, 1);
    assert_string_equal(f->heard.last, "0");
}

static void save_and_load_are_registered_together(void **state)
{
    struct hosted *f = *state;
    dz_native_behavior half = ledger;
    half.load = NULL;
    assert_int_equal(dz_host_register_behavior(f->host, "half", &half), ERR_ARGUMENT);
}

static void a_refusal_has_its_own_code_and_crashes_nothing(void **state)
{
    struct hosted *f = *state;
    dz_process supervisor;
    dz_reader error;
    const char *addresses[] = {A, "<@plain/a>"};
    const char *spec = "{ name = \"plain\", children = { { id = \"a\", behavior = \"tally\" } } }";
    assert_int_equal(hosted_supervise(f, spec, &supervisor), 0);
    for (int i = 0; i < 2; i++) {
        call_number(f, addresses[i], "{ n = 5 }");
        int64_t token = call_number(f, addresses[i], "{ op = \"token\" }");
        assert_int_equal(call_with(f, addresses[i], "{ op = \"refuse\", body = { left = 0 } }", NULL, &error),
                         DZ_ERROR_APPLICATION);
        assert_string_equal(hosted_text(f, &error, "code"), "\"sold_out\"");
        assert_string_equal(hosted_text(f, &error, "message"), "\"none left\"");
        assert_string_equal(hosted_text(f, &error, "left"), "0");
        assert_int_equal(call_number(f, addresses[i], "{}"), 5);
        assert_int_equal(call_number(f, addresses[i], "{ op = \"token\" }"), token);
        crash(f, addresses[i], "{ op = \"refuse\", body = { code = 1 } }", "bad argument");
    }
    crash(f, A, "{ op = \"refuse\", cannot_save = true }", "exactly one value");
}

static void a_refusal_uses_up_its_request_id_only_after_a_change(void **state)
{
    struct hosted *f = *state;
    dz_call_options options = {.size = sizeof options, .id = "order-1"};
    assert_int_equal(call_with(f, A, "{ op = \"refuse\" }", &options, NULL), DZ_ERROR_APPLICATION);
    for (int i = 0; i < 2; i++)
        assert_int_equal(call_with(f, A, "{ op = \"refuse\", n = 1 }", &options, NULL), DZ_ERROR_APPLICATION);
    assert_int_equal(call_number(f, A, "{}"), 1);
}

static void a_late_reply_or_refusal_is_saved_with_its_request_id(void **state)
{
    struct hosted *f = *state;
    const char *endings[] = {"{ op = \"release\" }", "{ op = \"refuse_waiting\" }"};
    const char *wait = "{ op = \"wait\", n = 1, tell = 1 }";
    dz_future *waiting = dz_future_new();
    for (int i = 0; i < 2; i++) {
        dz_call_options options = {.size = sizeof options, .id = endings[i]};
        dz_host_call_address(f->host, A, hosted_value(f, wait), time_limit_ms(), &options, dz_future_done,
                             waiting);
        seen_await(&f->heard, i + 1);
        call_number(f, A, endings[i]);
        assert_int_equal(dz_future_wait(waiting, NULL), i ? DZ_ERROR_APPLICATION : 0);
        assert_int_equal(call_with(f, A, wait, &options, NULL), i ? DZ_ERROR_APPLICATION : 0);
    }
    assert_int_equal(call_number(f, A, "{}"), 2);
    dz_future_free(waiting);
}

static void each_registration_has_its_own_user_data(void **state)
{
    struct hosted *f = *state;
    dz_native_behavior durable = ledger, plain = {.size = sizeof plain,
                                                  .init = ledger_init,
                                                  .call = ledger_call,
                                                  .free_state = ledger_free};
    dz_process supervisor;
    durable.user_data = &durable;
    plain.user_data = &plain;
    assert_int_equal(dz_host_register_behavior(f->host, "d", &durable) ||
                         dz_host_register_behavior(f->host, "p", &plain),
                     0);
    assert_int_equal(dz_host_register_behavior(f->host, "ledger", &durable), ERR_EXIST);
    const char *spec =
        "{ name = \"s\", children = { { id = \"d\", behavior = \"d\" }, { id = \"p\", behavior = \"p\" } } }";
    assert_int_equal(hosted_supervise(f, spec, &supervisor), 0);
    assert_int_equal(call_number(f, "<@s/d>", "{ op = \"user_data\" }"), (intptr_t)&durable);
    assert_int_equal(call_number(f, "<@s/p>", "{ op = \"user_data\" }"), (intptr_t)&plain);
    assert_int_equal(call_number(f, A, "{ op = \"user_data\" }"), 0);
}

static void indexes_are_checked_and_copied(void **state)
{
    struct hosted *f = *state;
    char text[] = " sum ,address.city";
    const char *indexes[18] = {"sum"};
    const char *invalid[] = {"", "a,", "a b", "a..b", "1a", "a')", "a,b,c,d"};
    dz_native_behavior b = ledger;
    b.indexes = indexes;
    for (size_t i = 0; i < sizeof invalid / sizeof invalid[0]; i++) {
        indexes[1] = invalid[i];
        assert_int_equal(dz_host_register_behavior(f->host, "indexed", &b), ERR_ARGUMENT);
    }
    assert_non_null(strstr(hosted_log(f), "index=a,b,c,d"));
    indexes[1] = text;
    assert_int_equal(dz_host_register_behavior(f->host, "indexed", &b), 0);
    indexes[1] = "sum, address.city";
    assert_int_equal(dz_host_register_behavior(f->host, "indexed", &b), 0);
    text[1] = 'X';
    for (int i = 1; i < 17; i++)
        indexes[i] = "sum";
    assert_int_equal(dz_host_register_behavior(f->host, "indexed", &b), ERR_ARGUMENT);
    indexes[16] = NULL;
    assert_int_equal(dz_host_register_behavior(f->host, "indexed", &b), ERR_EXIST);
    b.save = NULL;
    b.load = NULL;
    assert_int_equal(dz_host_register_behavior(f->host, "not durable", &b), ERR_ARGUMENT);
    hosted_run_script(
        f, "require('dozor').cast('recorder', require('dozor.core').describe_native('indexed').indexes)");
    seen_await(&f->heard, 1);
    assert_string_equal(f->heard.last, "{{\"sum\"}, {\"sum\", \"address.city\"}}");
}

static void a_history_omits_the_listed_operations_and_fields(void **state)
{
    struct hosted *f = *state;
    const char *except[] = {"n", NULL}, *redact[] = {"card", NULL};
    dz_native_behavior b = ledger;
    dz_process supervisor;
    b.history_except = except;
    b.history_redact = redact;
    assert_int_equal(dz_host_register_behavior(f->host, "audited", &b), ERR_ARGUMENT);
    b.history_keep_ms = UINT64_MAX;
    assert_int_equal(dz_host_register_behavior(f->host, "audited", &b), 0);
    redact[0] = "other";
    assert_int_equal(dz_host_register_behavior(f->host, "audited", &b), ERR_EXIST);
    const char *spec = "{ name = \"s\", children = { { id = \"a\", behavior = \"audited\" } } }";
    assert_int_equal(hosted_supervise(f, spec, &supervisor), 0);
    assert_int_equal(call_number(f, "<@s/a>", "{ n = 2 }"), 2);
    assert_int_equal(call_number(f, "<@s/a>", "{ n = 3, card = 1 }"), 5);
    hosted_run_script(f, "local dozor = require 'dozor' local rows = dozor.history('s', 'a') "
                         "dozor.cast('recorder', { #rows, rows[1].argument, rows[1].changes.sum.old })");
    seen_await(&f->heard, 1);
    assert_string_equal(f->heard.last, "{1, {n = 3}, 2}");
}

/* A watcher monitors `watched` four times, and cancels the first monitor at once. The `down` of the second
 * cancels the third, so that only the fourth follows. */
static dz_process watched;
static uint64_t monitors[4];

static int watcher_call(dz_context *context, void *state, dz_reader *message, dz_from from, dz_builder *reply)
{
    (void)state, (void)from;
    dz_builder_int(reply, 0);
    if (dz_reader_is(message, "watch")) {
        for (int i = 0; i < 4; i++)
            assert_int_equal(dz_context_start_monitor(context, watched, &monitors[i]), 0);
        assert_true(dz_context_cancel_monitor(context, monitors[0]));
        assert_false(dz_context_cancel_monitor(context, monitors[0]));
        assert_false(dz_context_cancel_monitor(context, 0));
    }
    return 0;
}

static int watcher_info(dz_context *context, void *state, dz_reader *message)
{
    (void)state;
    uint64_t fired = context->c->fired_monitor;
    assert_true(fired == monitors[1] || fired == monitors[3]);
    assert_false(dz_context_cancel_monitor(context, fired));
    dz_context_cancel_monitor(context, monitors[2]);
    seen_value(&hosted_of_recorder->heard, message);
    return 0;
}

static void cancelled_monitor_delivers_no_down_in_any_kind_of_process(void **state)
{
    struct hosted *f = *state;
    dz_process supervisor;
    dz_native_behavior durable = ledger;
    durable.call = watcher_call;
    durable.info = watcher_info;
    dz_native_behavior plain = {
        .size = sizeof plain, .init = recorder_init, .call = watcher_call, .info = watcher_info};
    assert_int_equal(dz_host_register_behavior(f->host, "durable", &durable), 0);
    assert_int_equal(dz_host_register_behavior(f->host, "plain", &plain), 0);

    assert_int_equal(hosted_supervise(f,
                                      "{ name = \"p\", children = { { id = \"a\", behavior = \"plain\" } } }",
                                      &supervisor),
                     0);
    assert_int_equal(start_shared(f, "{ name = \"s\", child_template = { behavior = \"plain\" } }", NULL), 0);
    assert_int_equal(start_shared(f, "{ name = \"d\", child_template = { behavior = \"durable\" } }", NULL),
                     0);

    const char *addresses[] = {"<@p/a>", "<@s/a>", "<@d/a>"};
    for (int i = 0; i < 3; i++) {
        assert_int_equal(hosted_spawn(f, "recorder", "{}", NULL, &watched), 0);
        call_number(f, addresses[i], "\"watch\"");
        assert_int_equal(hosted_end(f, watched, "\"normal\""), 0);
        seen_await(&f->heard, 2 * (i + 1));
        call_number(f, addresses[i], "\"sync\"");
        assert_int_equal(seen_count(&f->heard), 2 * (i + 1));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        LEDGER_TEST(a_crash_keeps_the_committed_state_and_raises_the_token),
        LEDGER_TEST(large_integers_are_saved_exactly),
        LEDGER_TEST(messages_of_an_uncommitted_turn_are_discarded),
        LEDGER_TEST(change_is_discarded_if_the_reply_or_the_exit_reason_is_incomplete),
        LEDGER_TEST(call_deferred_until_commit_gets_its_reply_or_error),
        LEDGER_TEST(a_request_id_changes_the_state_once),
        LEDGER_TEST(exit_and_unhandled_calls_commit_their_change),
        LEDGER_TEST(alarms_fire_in_order_unless_cancelled),
        LEDGER_TEST(an_alarm_survives_a_crash),
        LEDGER_TEST(a_plain_process_has_no_alarms_and_no_token),
        LEDGER_TEST(idle_units_sleep_unless_they_await_a_reply),
        LEDGER_TEST(an_idle_durable_unit_stays_awake_for_its_timer),
        LEDGER_TEST(a_unit_that_is_not_durable_rejects_request_ids),
        LEDGER_TEST(old_record_is_upgraded_and_newer_record_is_rejected),
        LEDGER_TEST(reading_a_new_child_leaves_no_record),
        LEDGER_TEST(a_refusal_has_its_own_code_and_crashes_nothing),
        LEDGER_TEST(a_refusal_uses_up_its_request_id_only_after_a_change),
        LEDGER_TEST(a_late_reply_or_refusal_is_saved_with_its_request_id),
        LEDGER_TEST(each_registration_has_its_own_user_data),
        LEDGER_TEST(indexes_are_checked_and_copied),
        LEDGER_TEST(a_history_omits_the_listed_operations_and_fields),
        LEDGER_TEST(save_and_load_are_registered_together),
        LEDGER_TEST(cancelled_monitor_delivers_no_down_in_any_kind_of_process),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
