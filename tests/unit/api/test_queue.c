/* test_queue.c - durable messages, forget and group commit in the C API. */
#include <time.h>
#include "ledger.h"

#define A   "<@posts/a>"
#define B   "<@posts/b>"
#define MIB (1u << 20)

/* The behaviour "post" is a ledger. A call or a cast adds its field `n` to the sum, and then acts on its other
 * fields. A cast is then reported to the recorder. */

enum place { IN_INIT, IN_SAVE, IN_RESTORE, IN_UPGRADE, IN_TERMINATE, PLACES };

static _Atomic int refusals[PLACES];
static struct seen gate = SEEN_INIT, at_gate = SEEN_INIT;
static char failed_id[256];

static int enqueue_number(dz_context *context, const char *address, int64_t n)
{
    dz_builder *b = dz_builder_new();
    dz_builder_map(b, 1);
    dz_builder_string(b, "n");
    dz_builder_int(b, n);
    int err = dz_context_enqueue(context, address, b);
    dz_builder_free(b);
    return err;
}

static void count_refusal(dz_context *context, enum place place)
{
    if (enqueue_number(context, B, 1000) == ERR_ARGUMENT && dz_context_forget(context) == ERR_ARGUMENT)
        refusals[place]++;
}

static dz_builder *padding(size_t size)
{
    char *text = calloc(1, size + 1);
    dz_builder *b = dz_builder_new();
    dz_builder_string(b, memset(text, 'x', size));
    free(text);
    return b;
}

/* Returns how many messages of this size the turn accepts, or -1 if the refusal is not too_large. */
static int64_t fill_turn(dz_context *context, size_t size)
{
    dz_builder *b = padding(size);
    int64_t count = 0;
    int err;
    while (!(err = dz_context_enqueue(context, B, b)))
        count++;
    dz_builder_free(b);
    return err == ERR_TOOLARGE ? count : -1;
}

static int act(dz_context *context, struct ledger *l, const dz_reader *message)
{
    int err = 0;
    l->sum += int_field(message, "n");
    for (int64_t i = 0; !err && i < int_field(message, "copies"); i++)
        err = enqueue_number(context, int_field(message, "unfit") ? "<@tallies/a>" : B,
                             int_field(message, "n"));
    if (!err && int_field(message, "forget"))
        err = dz_context_forget(context);
    return err ? err : int_field(message, "fail") ? dz_context_fail(context, -1, "asked to fail") : 0;
}

static int post_call(dz_context *context, void *state, dz_reader *message, dz_from from, dz_builder *reply)
{
    struct ledger *l = state;
    (void)from;
    if (int_field(message, "hold")) {
        seen_note(&at_gate, "");
        seen_await(&gate, 1);
    }
    int err = act(context, l, message);
    if (int_field(message, "self"))
        dz_builder_process(reply, dz_context_host(context), dz_context_self(context));
    else if (int_field(message, "fill"))
        dz_builder_int(reply, fill_turn(context, (size_t)int_field(message, "fill")));
    else if (int_field(message, "bad_address"))
        dz_builder_int(reply, enqueue_number(context, "<@posts/a/b>", 1));
    else
        dz_builder_int(reply, l->sum);
    return err;
}

enum { SETS_ALARM = 777 }; /* a ledger whose first message has this number sets an alarm */
static _Atomic uint64_t last_enqueued_at;

static int post_cast(dz_context *context, void *state, dz_reader *message)
{
    const char *id = dz_context_delivery_id(context);
    uint64_t attempt = dz_context_delivery_attempt(context);
    char text[64];
    int err = act(context, state, message);
    if (!err && int_field(message, "n") == SETS_ALARM && ((struct ledger *)state)->sum == SETS_ALARM)
        err = dz_context_set_alarm(context, "expire", 0);
    last_enqueued_at = dz_context_delivery_enqueued_at(context);
    if (attempt == 1 && int_field(message, "fail_once")) {
        snprintf(failed_id, sizeof failed_id, "%s", id);
        return dz_context_fail(context, -1, "asked to fail");
    }
    if (attempt <= 1 && int_field(message, "unknown_at_first"))
        return DZ_UNHANDLED;
    snprintf(text, sizeof text, "sum %d, attempt %d, %s", (int)((struct ledger *)state)->sum, (int)attempt,
             !id                     ? "no id"
             : strcmp(id, failed_id) ? "new id"
                                     : "same id");
    dz_builder *b = dz_builder_new();
    dz_builder_string(b, text);
    err = err ? err : dz_context_cast(context, dz_host_find_process(dz_context_host(context), "recorder"), b);
    dz_builder_free(b);
    return err;
}

static int post_info(dz_context *context, void *state, dz_reader *message)
{
    (void)message;
    dz_builder *b = dz_builder_new();
    dz_builder_int(b, ((struct ledger *)state)->sum);
    int err = dz_context_cast(context, dz_host_find_process(dz_context_host(context), "recorder"), b);
    dz_builder_free(b);
    return err;
}

static int post_init(dz_context *context, dz_reader *args, void **state)
{
    count_refusal(context, IN_INIT);
    return ledger_init(context, args, state);
}

static int post_save(dz_context *context, const void *state, dz_builder *value)
{
    count_refusal(context, IN_SAVE);
    return ledger_save(context, state, value);
}

static int post_load(dz_context *context, void *state, dz_reader *value)
{
    count_refusal(context, IN_RESTORE);
    return ledger_load(context, state, value);
}

static int post_upgrade(dz_context *context, dz_reader *saved, uint64_t version, dz_builder *value)
{
    (void)version;
    count_refusal(context, IN_UPGRADE);
    dz_builder_copy(value, saved);
    return 0;
}

static void post_terminate(dz_context *context, void *state, dz_reader *reason)
{
    (void)state, (void)reason;
    count_refusal(context, IN_TERMINATE);
}

enum { PATIENT_MS = 600000 };

static int post_setup(void **state)
{
    dz_native_behavior post = {.size = sizeof post,
                               .init = post_init,
                               .call = post_call,
                               .cast = post_cast,
                               .info = post_info,
                               .terminate = post_terminate,
                               .free_state = ledger_free,
                               .save = post_save,
                               .load = post_load,
                               .version = 2,
                               .upgrade = post_upgrade};
    ledger_setup(state);
    struct hosted *f = *state;
    assert_int_equal(dz_host_register_behavior(f->host, "post", &post), 0);
    post.backoff_first_ms = PATIENT_MS;
    assert_int_equal(dz_host_register_behavior(f->host, "patient", &post), 0);
    post.size = offsetof(dz_native_behavior, save);
    assert_int_equal(dz_host_register_behavior(f->host, "volatile", &post), 0);
    assert_int_equal(start_shared(f, "{ name = \"posts\", child_template = { behavior = \"post\" } }", NULL),
                     0);
    assert_int_equal(
        start_shared(f, "{ name = \"tallies\", child_template = { behavior = \"volatile\" } }", NULL), 0);
    return 0;
}

#define POST_TEST(name) cmocka_unit_test_setup_teardown(name, post_setup, ledger_teardown)

static int enqueue(struct hosted *f, const char *address, const char *message, const char *id)
{
    dz_host_enqueue(f->host, address, hosted_value(f, message), time_limit_ms(), id, dz_future_done,
                    f->future);
    return dz_future_wait(f->future, NULL);
}

static void expect_report(struct hosted *f, int count, const char *text)
{
    seen_await(&f->heard, count);
    assert_string_equal(f->heard.last, text);
}

static void a_message_is_committed_with_its_turn_or_not_at_all(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(call_with(f, A, "{ n = 100, copies = 1, fail = 1 }", NULL, NULL), ERR_CALLFAILED);
    assert_int_equal(call_number(f, A, "{ n = 5, copies = 2 }"), 5);
    expect_report(f, 2, "\"sum 10, attempt 1, new id\"");
    dz_host_cast_address(f->host, B, hosted_value(f, "{ n = 1 }"));
    expect_report(f, 3, "\"sum 11, attempt 0, no id\"");
}

/* The count exceeds the number of values that a C function can return to Lua. */
static void one_turn_can_enqueue_thousands_of_messages(void **state)
{
    struct hosted *f = *state;
    call_number(f, A, "{ n = 1, copies = 8100 }");
    expect_report(f, 8100, "\"sum 8100, attempt 1, new id\"");
}

static void a_failed_delivery_is_repeated_with_the_same_id(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(enqueue(f, B, "{ n = 3, fail_once = 1 }", NULL), 0);
    expect_report(f, 1, "\"sum 3, attempt 2, same id\"");
}

static void unhandled_fails_a_delivery_but_not_an_ordinary_cast(void **state)
{
    struct hosted *f = *state;
    dz_host_cast_address(f->host, B, hosted_value(f, "{ n = 10, unknown_at_first = 1 }"));
    assert_int_equal(call_number(f, B, "{}"), 10);

    assert_int_equal(enqueue(f, B, "{ n = 3, unknown_at_first = 1 }", NULL), 0);
    expect_report(f, 1, "\"sum 13, attempt 2, new id\"");
}

static void backoff_sets_the_delay_before_a_retry(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(
        start_shared(f, "{ name = \"patients\", child_template = { behavior = \"patient\" } }", NULL), 0);
    assert_int_equal(enqueue(f, "<@patients/a>", "{ fail_once = 1 }", NULL), 0);
    hosted_run_script(f, "local dozor, store, m = require 'dozor', require 'dozor.store.client'\n"
                         "repeat dozor.sleep(5)\n"
                         "  m = store.call('list_messages', 0, true, '', 0, '\\255')[1] until m\n"
                         "local ms = m.retry_at - dozor.wall_ms()\n"
                         "dozor.cast('recorder', ms > 570000 and ms <= 900001 and 'patient' or ms)");
    expect_report(f, 1, "\"patient\"");
}

static void an_invalid_backoff_is_refused(void **state)
{
    struct hosted *f = *state;
    const uint64_t invalid[][2] = {{2, 1}, {UINT64_MAX, 0}, {0, UINT64_MAX}};
    for (size_t i = 0; i < sizeof invalid / sizeof *invalid; i++) {
        dz_native_behavior b = {.size = sizeof b,
                                .init = post_init,
                                .backoff_first_ms = invalid[i][0],
                                .backoff_max_ms = invalid[i][1]};
        assert_int_equal(dz_host_register_behavior(f->host, "wrong", &b), ERR_ARGUMENT);
    }
}

static void a_program_enqueues_once_for_each_id(void **state)
{
    struct hosted *f = *state;
    const char *ids[] = {"first", "first", "second", NULL, NULL};
    for (int i = 0; i < 5; i++)
        assert_int_equal(enqueue(f, B, i < 2 ? "{ n = 100 }" : "{ n = 1 }", ids[i]), 0);
    dz_reader error, code;
    dz_host_enqueue(f->host, B, hosted_value(f, "{ n = 7 }"), time_limit_ms(), "first", dz_future_done,
                    f->future);
    assert_int_equal(dz_future_wait(f->future, &error), DZ_ERROR_ID_CONFLICT);
    assert_true(dz_reader_find(&error, "code", &code) && dz_reader_is(&code, "id_conflict"));
    seen_await(&f->heard, 4);
    assert_int_equal(call_number(f, B, "{}"), 103);
}

static void bad_input_from_a_program_is_refused(void **state)
{
    struct hosted *f = *state;
    const char *invalid[] = {NULL,    "posts/a",      "<@posts>",    "<@posts/>",
                             "<@/a>", "<@posts/a/b>", "<@posts/50%>"};
    dz_builder *large = padding(MIB);
    hosted_value(f, "{}");
    for (size_t i = 0; i < sizeof invalid / sizeof *invalid; i++)
        assert_int_equal(dz_host_enqueue(f->host, invalid[i], f->b, 1000, NULL, NULL, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_enqueue(f->host, B, f->b, 1000, "", NULL, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_enqueue(NULL, B, f->b, 1000, NULL, NULL, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_enqueue(f->host, B, NULL, 1000, NULL, NULL, NULL), ERR_NOMEM);
    assert_int_equal(dz_host_enqueue(f->host, B, large, 1000, NULL, NULL, NULL), ERR_TOOLARGE);
    assert_int_equal(enqueue(f, "<@tallies/a>", "{}", NULL), ERR_ARGUMENT);
    assert_int_equal(enqueue(f, "<@posts/a%2F50%25>", "{}", NULL), 0);
    dz_builder_free(large);
}

static void bad_input_in_a_callback_fails_only_that_function(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(call_number(f, A, "{ bad_address = 1 }"), ERR_ARGUMENT);
    assert_int_equal(call_number(f, A, "{ fill = 1048576 }"), 0);
    assert_int_equal(call_number(f, A, "{ fill = 1000000 }"), 16);
    seen_await(&f->heard, 16);
    assert_int_equal(dz_context_enqueue(NULL, B, f->b), ERR_ARGUMENT);
    assert_int_equal(dz_context_forget(NULL), ERR_ARGUMENT);
    assert_null(dz_context_delivery_id(NULL));
    assert_int_equal(dz_context_delivery_attempt(NULL), 0);
    assert_int_equal(dz_context_delivery_enqueued_at(NULL), 0);
}

static void an_unfit_sender_or_receiver_fails_the_turn(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(call_with(f, A, "{ n = 1, copies = 1, unfit = 1 }", NULL, NULL), ERR_CALLFAILED);
    assert_int_equal(call_number(f, A, "{}"), 0);
    assert_int_equal(call_with(f, "<@tallies/a>", "{ copies = 1 }", NULL, NULL), ERR_CALLFAILED);
    assert_int_equal(call_with(f, "<@tallies/b>", "{ forget = 1 }", NULL, NULL), ERR_CALLFAILED);
}

static void only_the_handlers_can_enqueue_and_forget(void **state)
{
    struct hosted *f = *state;
    for (int place = 0; place < PLACES; place++)
        refusals[place] = 0;
    hosted_run_script(
        f, "local store, durable = require 'dozor.store.client', require 'dozor.store.saved_state'\n"
           "local token = store.call('claim', 'posts/a', 7, store.call('look_up', 'posts/a').token).token\n"
           "local old = { behavior = 'post', version = 1, known = { 'sum' }, fields = { sum = 7 } }\n"
           "assert(store.run { 'save', key = 'posts/a', lease = 7, token = token, version = 1,\n"
           "  value = durable.encode(old) })\n"
           "require('dozor').cast('recorder', 'written')");
    seen_await(&f->heard, 1);
    assert_int_equal(call_with(f, A, "{ fail = 1 }", NULL, NULL), ERR_CALLFAILED);
    assert_int_equal(call_number(f, A, "{}"), 7);
    for (int place = 0; place < PLACES; place++)
        assert_true(refusals[place] > 0);
}

static void forget_deletes_the_state_but_sends_the_reply_and_the_messages(void **state)
{
    struct hosted *f = *state;
    call_number(f, A, "{ n = 5 }");
    assert_int_equal(call_with(f, A, "{ forget = 1, fail = 1 }", NULL, NULL), ERR_CALLFAILED);
    assert_int_equal(call_number(f, A, "{ n = 2, copies = 1, forget = 1 }"), 7);
    expect_report(f, 1, "\"sum 2, attempt 1, new id\"");
    assert_int_equal(call_number(f, A, "{}"), 0);
}

static void an_error_in_a_backlog_discards_only_its_own_turn(void **state)
{
    enum { BEFORE = 20, CALLS = BEFORE + 2 };
    struct hosted *f = *state;
    dz_future *answers[CALLS];
    dz_process a;
    dz_reader reply;
    int64_t n;
    assert_int_equal(call_with(f, A, "{ self = 1 }", NULL, &reply), 0);
    assert_true(dz_reader_process(&reply, &a));
    assert_int_equal(dz_host_call(f->host, a, hosted_value(f, "{ hold = 1 }"), time_limit_ms(), NULL, NULL),
                     0);
    seen_await(&at_gate, 1);
    for (int i = 0; i < CALLS; i++) {
        answers[i] = dz_future_new();
        hosted_value(f, i == BEFORE ? "{ n = 100, copies = 1, fail = 1 }" : "{ n = 1, copies = 1 }");
        assert_int_equal(dz_host_call(f->host, a, f->b, time_limit_ms(), dz_future_done, answers[i]), 0);
    }
    seen_note(&gate, "");
    for (int i = 0; i < CALLS; i++) {
        assert_int_equal(dz_future_wait(answers[i], &reply), i < BEFORE ? 0 : ERR_CALLFAILED);
        assert_true(i >= BEFORE || (dz_reader_int(&reply, &n) && n == i + 1));
        dz_future_free(answers[i]);
    }
    assert_int_equal(call_number(f, A, "{ n = 1000, copies = 1 }"), BEFORE + 1000);
    expect_report(f, BEFORE + 1, "\"sum 1020, attempt 1, new id\"");
    hosted_run_script(f, "local saves = require('dozor.store.client').call('read', 'posts/a').version\n"
                         "require('dozor').cast('recorder', saves < 10 and 'grouped' or saves)");
    expect_report(f, BEFORE + 2, "\"grouped\"");
}

static void an_alarm_fires_after_the_messages_that_were_enqueued_before_it(void **state)
{
    struct hosted *f = *state;
    uint64_t before_s = (uint64_t)time(NULL);
    assert_int_equal(call_number(f, A, "{ n = 777, copies = 300 }"), SETS_ALARM);
    expect_report(f, 301, "233100");
    assert_in_range(last_enqueued_at / 1000, before_s, (uint64_t)time(NULL) + 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        POST_TEST(a_message_is_committed_with_its_turn_or_not_at_all),
        POST_TEST(one_turn_can_enqueue_thousands_of_messages),
        POST_TEST(an_alarm_fires_after_the_messages_that_were_enqueued_before_it),
        POST_TEST(a_failed_delivery_is_repeated_with_the_same_id),
        POST_TEST(unhandled_fails_a_delivery_but_not_an_ordinary_cast),
        POST_TEST(backoff_sets_the_delay_before_a_retry),
        POST_TEST(an_invalid_backoff_is_refused),
        POST_TEST(a_program_enqueues_once_for_each_id),
        POST_TEST(bad_input_from_a_program_is_refused),
        POST_TEST(bad_input_in_a_callback_fails_only_that_function),
        POST_TEST(an_unfit_sender_or_receiver_fails_the_turn),
        POST_TEST(only_the_handlers_can_enqueue_and_forget),
        POST_TEST(forget_deletes_the_state_but_sends_the_reply_and_the_messages),
        POST_TEST(an_error_in_a_backlog_discards_only_its_own_turn),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
