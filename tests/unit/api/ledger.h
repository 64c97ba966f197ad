/* ledger.h - a C behaviour that maintains a sum, and a host with an in-memory store. The behaviour is
 * registered twice: as the durable "ledger" and as the non-durable "tally". A call adds its field `n` to the
 * sum, and then runs the operation in its field `op`. */
#ifndef TESTS_API_LEDGER_H
#define TESTS_API_LEDGER_H

#include "hosted.h"

struct ledger {
    int64_t sum;
    int64_t out_of_order; /* casts whose number was not the sum plus one */
    bool cannot_save;
    dz_from waiting;
};

static _Atomic int ledgers_alive, ledger_calls;

static inline int64_t int_field(const dz_reader *map, const char *key)
{
    dz_reader value;
    int64_t n = 0;
    if (dz_reader_find(map, key, &value))
        dz_reader_int(&value, &n);
    return n;
}

static inline int notify_recorder(dz_context *context, const dz_reader *value)
{
    dz_builder *b = dz_builder_new();
    dz_builder_copy(b, value);
    int err = dz_context_cast(context, dz_host_find_process(dz_context_host(context), "recorder"), b);
    dz_builder_free(b);
    return err;
}

static inline int ledger_init(dz_context *context, dz_reader *args, void **state)
{
    if (dz_reader_array(args, NULL) && dz_reader_is(args, "broken"))
        return dz_context_fail(context, -1, "this id does not start");
    *state = calloc(1, sizeof(struct ledger));
    ledgers_alive++;
    return 0;
}

static inline void ledger_free(void *state)
{
    ledgers_alive--;
    free(state);
}

/* Runs the operations that send the message's `body` field to another process. */
static inline int ledger_forward(dz_context *context, const dz_reader *op, const dz_reader *message)
{
    char address[DZ_ADDRESS_MAX];
    dz_reader body;
    dz_call_options options = {.size = sizeof options, .id = "forwarded"};
    dz_builder *b = dz_builder_new();
    dz_address(address, sizeof address, "ledgers", "other");
    if (dz_reader_find(message, "body", &body))
        dz_builder_copy(b, &body);
    int err = DZ_UNHANDLED;
    if (dz_reader_is(op, "cast_other"))
        err = dz_context_cast_address(context, address, b);
    else if (dz_reader_is(op, "send_other"))
        err = dz_context_send_address(context, address, b);
    else if (dz_reader_is(op, "call_other"))
        err = dz_context_call_address(context, address, b, time_limit_ms(), &options, NULL);
    else if (dz_reader_is(op, "call_recorder"))
        err = dz_context_call(context, dz_host_find_process(dz_context_host(context), "recorder"), b,
                              DZ_FOREVER, NULL);
    else if (dz_reader_is(op, "start_shared"))
        err = dz_context_start_shared_supervisor(context, b, NULL);
    else if (dz_reader_is(op, "query"))
        err = dz_context_query(context, "ledgers", b, NULL);
    else if (dz_reader_is(op, "count"))
        err = dz_context_count(context, "ledgers", NULL, time_limit_ms(), NULL);
    else if (dz_reader_is(op, "timer"))
        err = dz_context_start_timer(context, (uint64_t)int_field(message, "ms"), b, NULL);
    dz_builder_free(b);
    return err;
}

/* Refuses a call. The message's `body` field contains the error's further fields. */
static inline int ledger_refuse(dz_context *context, dz_from from, const dz_reader *message)
{
    dz_reader body;
    dz_builder *fields = dz_reader_find(message, "body", &body) ? dz_builder_new() : NULL;
    dz_builder_copy(fields, &body);
    int result = dz_context_reply_error(context, from, "sold_out", "none left", fields);
    dz_builder_free(fields);
    return result;
}

static inline int64_t ledger_reply(dz_context *context, const struct ledger *l, const dz_reader *op,
                                   const dz_reader *message)
{
    if (dz_reader_is(op, "token"))
        return (int64_t)dz_context_fencing_token(context);
    if (dz_reader_is(op, "user_data"))
        return (intptr_t)dz_context_user_data(context);
    if (dz_reader_is(op, "watch"))
        return dz_context_watch_fd(context, (int)int_field(message, "fd"),
                                   (unsigned)int_field(message, "events"));
    return dz_reader_is(op, "out_of_order") ? l->out_of_order : l->sum;
}

static inline int ledger_call(dz_context *context, void *state, dz_reader *message, dz_from from,
                              dz_builder *reply)
{
    struct ledger *l = state;
    dz_reader op, field;
    int result = 0;
    ledger_calls++;
    l->sum += int_field(message, "n");
    l->cannot_save = dz_reader_find(message, "cannot_save", &field);
    if (dz_reader_find(message, "tell", &field))
        notify_recorder(context, &field);
    if (dz_reader_find(message, "half_a_reply", &field))
        dz_builder_array(reply, 2);
    if (!dz_reader_find(message, "op", &op)) {
        dz_builder_int(reply, l->sum);
        return 0;
    }
    dz_builder_int(reply, ledger_reply(context, l, &op, message));
    if (dz_reader_is(&op, "crash"))
        result = dz_context_fail(context, -1, "asked to crash");
    else if (dz_reader_is(&op, "exit"))
        dz_context_exit(context, NULL);
    else if (dz_reader_is(&op, "exit_with_reply"))
        dz_context_exit(context, reply), result = DZ_NO_REPLY;
    else if (dz_reader_is(&op, "wait"))
        l->waiting = from, result = DZ_NO_REPLY;
    else if (dz_reader_is(&op, "release"))
        result = dz_context_reply(context, l->waiting, reply);
    else if (dz_reader_is(&op, "refuse"))
        result = ledger_refuse(context, from, message);
    else if (dz_reader_is(&op, "refuse_waiting"))
        result = ledger_refuse(context, l->waiting, message) == DZ_NO_REPLY ? 0 : -1;
    else if (dz_reader_is(&op, "alarm"))
        result = dz_context_set_alarm(context, "ring", (uint64_t)int_field(message, "ms"));
    else if (dz_reader_is(&op, "two_alarms"))
        result = dz_context_set_alarm(context, "first", 1) || dz_context_set_alarm_at(context, "second", 2) ||
                 dz_context_set_alarm(context, "third", 30) || dz_context_cancel_alarm(context, "first");
    else if (!dz_reader_is(&op, "token") && !dz_reader_is(&op, "out_of_order") &&
             !dz_reader_is(&op, "user_data") && !dz_reader_is(&op, "watch"))
        result = ledger_forward(context, &op, message);
    return result;
}

static inline int ledger_cast(dz_context *context, void *state, dz_reader *message)
{
    struct ledger *l = state;
    int64_t n = 0;
    (void)context;
    dz_reader_int(message, &n);
    l->out_of_order += n != ++l->sum;
    return 0;
}

/* Reports a `ready` message as "ready FD READABLE WRITABLE". */
static inline int ledger_ready(const dz_reader *message)
{
    char text[80];
    dz_reader field;
    bool readable = false, writable = false;
    if (!dz_reader_find(message, "readable", &field) || !dz_reader_bool(&field, &readable) ||
        !dz_reader_find(message, "writable", &field) || !dz_reader_bool(&field, &writable))
        return -1;
    snprintf(text, sizeof text, "\"ready %d %d %d\"", (int)int_field(message, "fd"), readable, writable);
    seen_note(&hosted_of_recorder->heard, text);
    return 0;
}

/* Forwards a reply's value or error code, an alarm's name, or any other message to the `recorder` process. */
static inline int ledger_info(dz_context *context, void *state, dz_reader *message)
{
    dz_reader field = *message, error;
    (void)state;
    if (dz_reader_find(message, "type", &error) && dz_reader_is(&error, "ready"))
        return ledger_ready(message);
    if (dz_reader_find(message, "error", &error))
        dz_reader_find(&error, "code", &field);
    else if (!dz_reader_find(message, "value", &error) && !dz_reader_find(message, "name", &error))
        field = *message;
    else
        field = error;
    return notify_recorder(context, &field);
}

static inline int ledger_save(dz_context *context, const void *state, dz_builder *value)
{
    const struct ledger *l = state;
    (void)context;
    if (l->cannot_save)
        return 0;
    dz_builder_map(value, 1);
    dz_builder_string(value, "sum");
    dz_builder_int(value, l->sum);
    return 0;
}

static inline int ledger_load(dz_context *context, void *state, dz_reader *value)
{
    (void)context;
    ((struct ledger *)state)->sum = int_field(value, "sum");
    return 0;
}

static const dz_native_behavior ledger = {
    .size = sizeof ledger,
    .init = ledger_init,
    .call = ledger_call,
    .cast = ledger_cast,
    .info = ledger_info,
    .free_state = ledger_free,
    .save = ledger_save,
    .load = ledger_load,
};

static inline int start_shared(struct hosted *f, const char *spec, dz_reader *value)
{
    return hosted_wait(
        f, dz_host_start_shared_supervisor(f->host, hosted_value(f, spec), dz_future_done, f->future), value);
}

/* "tally" is the ledger behaviour, registered as a program built with an older dozor.h would register it. */
static inline int ledger_setup_with(void **state, unsigned workers)
{
    static const dz_native_behavior recorder = {
        .size = sizeof recorder, .init = recorder_init, .cast = recorder_take, .info = recorder_take};
    dz_native_behavior tally = ledger;
    dz_host_options options;
    struct hosted *f = *state = hosted_of_recorder = hosted_empty();
    tally.size = offsetof(dz_native_behavior, save);
    hosted_options(f, &options);
    options.workers = workers;
    options.store = "memory";
    assert_int_equal(dz_host_new(&f->host, &options), 0);
    assert_int_equal(dz_host_register_behavior(f->host, "recorder", &recorder), 0);
    assert_int_equal(dz_host_register_behavior(f->host, "ledger", &ledger), 0);
    assert_int_equal(dz_host_register_behavior(f->host, "tally", &tally), 0);
    assert_int_equal(dz_host_start(f->host), 0);
    hosted_recorder(f);
    assert_int_equal(
        start_shared(f, "{ name = \"ledgers\", child_template = { behavior = \"ledger\" } }", NULL), 0);
    return 0;
}

static inline int ledger_setup(void **state)
{
    return ledger_setup_with(state, hosted_workers());
}

static inline int ledger_teardown(void **state)
{
    hosted_teardown(state);
    assert_int_equal(ledgers_alive, 0);
    return 0;
}

#define LEDGER_TEST(name) cmocka_unit_test_setup_teardown(name, ledger_setup, ledger_teardown)

static inline int call_with(struct hosted *f, const char *address, const char *message,
                            const dz_call_options *options, dz_reader *value)
{
    dz_host_call_address(f->host, address, hosted_value(f, message), time_limit_ms(), options, dz_future_done,
                         f->future);
    return dz_future_wait(f->future, value);
}

/* Makes a call that must succeed, and returns its reply. */
static inline int64_t call_number(struct hosted *f, const char *address, const char *message)
{
    dz_reader value;
    int64_t n;
    if (call_with(f, address, message, NULL, &value))
        fail_msg("%s: %s", message, hosted_text(f, &value, NULL));
    assert_true(dz_reader_int(&value, &n));
    return n;
}

#endif
