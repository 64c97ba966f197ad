/* test_arguments.c - calls the functions of dozor.h with missing, oversized or foreign arguments, from the wrong thread, and at the
 * wrong time. Nothing may crash, and each result must be the error that the header documents. */
#include "hosted.h"

static dz_process none(void)
{
    return (dz_process)DZ_NO_PROCESS_INIT;
}

static void on_done(void *ctx, int err, const dz_reader *value)
{
    (void)err;
    (void)value;
    fail_msg("the callback of a call that failed ran: %p", ctx);
}

static void on_down(void *ctx, dz_process process, const dz_reader *reason)
{
    (void)process;
    (void)reason;
    fail_msg("the callback of a call that failed ran: %p", ctx);
}

static void on_event(void *ctx, const dz_reader *event)
{
    seen_value(ctx, event);
}

static int select_nothing(void *ctx, const dz_reader *nodes, const char *child_id, char *out, size_t size)
{
    (void)ctx;
    (void)nodes;
    (void)child_id;
    (void)out;
    (void)size;
    return -1;
}

static int quiet_init(dz_context *context, dz_reader *args, void **state)
{
    (void)context;
    (void)args;
    *state = NULL;
    return 0;
}

static const dz_native_behavior quiet = {.size = sizeof quiet, .init = quiet_init};

/* Calls every function that takes a host, a value and a callback, and compares the results with `expected`. */
static void ask_everything(dz_host *host, dz_process p, const dz_builder *value, dz_done done, void *ctx,
                           const int expected[13])
{
    const int results[13] = {
        dz_host_call(host, p, value, 1, done, ctx),
        dz_host_stop_process(host, p, value, 1, done, ctx),
        dz_host_start_supervisor(host, value, done, ctx),
        dz_host_start_child(host, p, value, done, ctx),
        dz_host_terminate_child(host, p, "id", done, ctx),
        dz_host_stop_child(host, p, "id", done, ctx),
        dz_host_restart_child(host, p, "id", done, ctx),
        dz_host_children(host, p, done, ctx),
        dz_host_child(host, p, "id", done, ctx),
        dz_host_supervisor_stats(host, p, done, ctx),
        dz_host_cluster_start(host, value, done, ctx),
        dz_host_cluster_stop(host, done, ctx),
        dz_host_cluster_nodes(host, done, ctx),
    };
    for (int i = 0; i < 13; i++)
        if (results[i] != expected[i])
            fail_msg("function %d: %s, expected %s", i, dz_error_name(results[i]),
                     dz_error_name(expected[i]));
}

static void public_constants_match_the_core_constants(void **state)
{
    (void)state; /* lint/error_codes compares the whole lists */
    assert_string_equal(dz_error_name(DZ_ERROR_BAD_ARGUMENT), "bad_argument");
    assert_string_equal(dz_error_name(DZ_ERROR_ID_CONFLICT), "id_conflict");
    assert_string_equal(dz_error_name(DZ_ERROR_NONE), "ok");
    assert_string_equal(dz_error_name(-1), "unknown");
}

static void null_host_is_an_error_or_a_no_op(void **state)
{
    static const int all[13] = {[0 ... 12] = ERR_ARGUMENT};
    struct hosted *f = *state;
    dz_process p = none();
    dz_subscription *subscription = (void *)f;
    uint64_t monitor = 7;
    char *why = (char *)f;
    char text[8] = "x";
    hosted_value(f, "1");
    ask_everything(NULL, hosted_recorder(f), hosted_value(f, "1"), on_done, NULL, all);
    assert_int_equal(dz_host_start(NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_wait(NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_run(NULL), 70);
    assert_int_equal(dz_host_run_script(NULL, "x.lua", 0, NULL), ERR_ARGUMENT);
    dz_host_shutdown(NULL, 0);
    dz_host_free(NULL);
    dz_host_interrupt(NULL);
    assert_string_equal(dz_host_node(NULL), "");
    assert_int_equal(dz_host_process_count(NULL), 0);
    assert_int_equal(dz_host_process_text(NULL, p, text, sizeof text), 0);
    assert_int_equal(dz_host_process_parse(NULL, "<a@b:1/1.1.1>", 13, &p), ERR_ARGUMENT);
    assert_int_equal(dz_host_spawn(NULL, "recorder", NULL, NULL, on_done, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_send(NULL, p, f->b), ERR_ARGUMENT);
    assert_int_equal(dz_host_cast(NULL, p, f->b), ERR_ARGUMENT);
    assert_true(dz_process_is_none(dz_host_find_process(NULL, "recorder")));
    assert_int_equal(dz_host_monitor(NULL, p, on_down, NULL, &monitor), ERR_ARGUMENT);
    assert_int_equal(monitor, 0);
    assert_false(dz_host_demonitor(NULL, 1));
    assert_int_equal(dz_host_subscribe(NULL, NULL, 0, false, on_event, NULL, &subscription), ERR_ARGUMENT);
    assert_null(subscription);
    dz_host_unsubscribe(NULL, NULL);
    assert_int_equal(dz_host_register_behavior(NULL, "quiet", &quiet), ERR_ARGUMENT);
    assert_int_equal(dz_host_register_selector(NULL, "s", select_nothing, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_load_plugin(NULL, "x.so", &why), ERR_ARGUMENT);
    assert_string_equal(why, "the host is NULL");
    free(why);
}

static void builder_allocation_failure_is_reported_by_every_function_that_takes_it(void **state)
{
    /* `end` takes no reason, and cluster_stop and the queries about children take no value. */
    static const int all[13] = {ERR_NOMEM,
                                ERR_NOPROC,
                                ERR_NOMEM,
                                ERR_NOMEM,
                                ERR_NOSUPERVISOR,
                                ERR_NOSUPERVISOR,
                                ERR_NOSUPERVISOR,
                                ERR_NOSUPERVISOR,
                                ERR_NOSUPERVISOR,
                                ERR_NOSUPERVISOR,
                                ERR_NOMEM,
                                0,
                                0};
    struct hosted *f = *state;
    dz_reader one = dz_builder_read(hosted_value(f, "1"));
    dz_builder_nil(NULL);
    dz_builder_bool(NULL, true);
    dz_builder_int(NULL, 1);
    dz_builder_int(NULL, INT64_MAX);
    dz_builder_number(NULL, 1);
    dz_builder_string(NULL, "x");
    dz_builder_bytes(NULL, "x", 1);
    dz_builder_process(NULL, f->host, none());
    dz_builder_process(NULL, f->host, hosted_recorder(f));
    dz_builder_array(NULL, 1);
    dz_builder_map(NULL, 1);
    dz_builder_copy(NULL, &one);
    dz_builder_clear(NULL);
    dz_builder_free(NULL);
    dz_reader nothing = dz_builder_read(NULL);
    assert_int_equal(dz_reader_type(&nothing), DZ_TYPE_NONE);
    assert_int_equal(dz_builder_error(NULL), ERR_NOMEM);
    assert_int_equal(dz_host_send(f->host, none(), NULL), ERR_NOMEM);
    assert_int_equal(dz_host_cast(f->host, none(), NULL), ERR_NOMEM);
    ask_everything(f->host, none(), NULL, NULL, NULL, all);
}

static void answer_allocation_failure_is_reported_to_sender_and_waiter(void **state)
{
    static const int all[13] = {[0 ... 12] = ERR_NOMEM};
    struct hosted *f = *state;
    dz_reader value = {.at = (const uint8_t *)"x", .end = (const uint8_t *)"y"};
    ask_everything(f->host, hosted_recorder(f), hosted_value(f, "1"), dz_future_done, NULL, all);
    assert_int_equal(dz_host_spawn(f->host, "recorder", NULL, NULL, dz_future_done, NULL), ERR_NOMEM);
    assert_int_equal(dz_future_wait(NULL, &value), ERR_NOMEM);
    assert_int_equal(dz_reader_type(&value), DZ_TYPE_NONE);
    assert_int_equal(dz_future_wait_for(NULL, 1, NULL), ERR_NOMEM);
    dz_future_free(NULL);
}

static void failure_to_send_a_request_is_also_returned_by_the_wait(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(dz_host_call(f->host, none(), hosted_value(f, "1"), 1, dz_future_done, f->future),
                     ERR_NOPROC);
    assert_int_equal(dz_future_wait(f->future, NULL), ERR_NOPROC);
    assert_int_equal(dz_host_spawn(f->host, "", NULL, NULL, dz_future_done, f->future), ERR_ARGUMENT);
    assert_int_equal(dz_future_wait(f->future, NULL), ERR_ARGUMENT);
    dz_process recorder;
    assert_int_equal(hosted_spawn(f, "recorder", "{}", "recorder", &recorder),
                     0); /* a valid request does not get the earlier error */
}

static void empty_and_overlong_names_are_rejected(void **state)
{
    struct hosted *f = *state;
    dz_process recorder = hosted_recorder(f);
    char long_name[400];
    memset(long_name, 'n', sizeof long_name);
    long_name[sizeof long_name - 1] = 0;
    const char *const bad[] = {NULL, "", long_name};
    for (size_t i = 0; i < 3; i++) {
        const char *name = bad[i];
        assert_int_equal(dz_host_spawn(f->host, name, NULL, NULL, on_done, NULL), ERR_ARGUMENT);
        assert_int_equal(dz_host_terminate_child(f->host, recorder, name, on_done, NULL), ERR_ARGUMENT);
        assert_int_equal(dz_host_stop_child(f->host, recorder, name, on_done, NULL), ERR_ARGUMENT);
        assert_int_equal(dz_host_restart_child(f->host, recorder, name, on_done, NULL), ERR_ARGUMENT);
        assert_int_equal(dz_host_child(f->host, recorder, name, on_done, NULL), ERR_ARGUMENT);
        assert_int_equal(dz_host_register_behavior(f->host, name, &quiet), ERR_ARGUMENT);
        assert_int_equal(dz_host_register_selector(f->host, name, select_nothing, NULL), ERR_ARGUMENT);
        assert_true(dz_process_is_none(dz_host_find_process(f->host, name)));
        assert_int_equal(dz_host_run_script(f->host, i == 2 ? NULL : name, 0, NULL), ERR_ARGUMENT);
        if (!name)
            continue;
        dz_spawn_options local = {.size = sizeof local, .name = name},
                         global = {.size = sizeof global, .global = name},
                         node = {.size = sizeof node, .node = name};
        assert_int_equal(dz_host_spawn(f->host, "recorder", NULL, &local, on_done, NULL), ERR_ARGUMENT);
        assert_int_equal(dz_host_spawn(f->host, "recorder", NULL, &global, on_done, NULL), ERR_ARGUMENT);
        assert_int_equal(dz_host_spawn(f->host, "recorder", NULL, &node, on_done, NULL), ERR_NODEID);
    }
}

static void null_callbacks_and_null_or_wrongly_sized_structs_are_rejected(void **state)
{
    struct hosted *f = *state;
    dz_native_behavior wrong = quiet;
    dz_process recorder = hosted_recorder(f);
    dz_subscription *subscription = (void *)f;
    const char *types[] = {"node_up", NULL}, *odd[] = {"nodeup"};
    assert_int_equal(dz_host_register_behavior(f->host, "b", NULL), ERR_ARGUMENT);
    wrong.init = NULL;
    assert_int_equal(dz_host_register_behavior(f->host, "b", &wrong), ERR_ARGUMENT);
    wrong.init = quiet_init;
    for (size_t size = 0; size <= offsetof(dz_native_behavior, init); size += 8) {
        wrong.size = size;
        assert_int_equal(dz_host_register_behavior(f->host, "b", &wrong), ERR_ARGUMENT);
    }
    wrong.size = sizeof wrong + 1;
    assert_int_equal(dz_host_register_behavior(f->host, "b", &wrong), ERR_ARGUMENT);
    assert_int_equal(dz_host_register_selector(f->host, "s", NULL, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_monitor(f->host, recorder, NULL, NULL, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_subscribe(f->host, NULL, 0, false, NULL, NULL, &subscription), ERR_ARGUMENT);
    assert_null(subscription);
    assert_int_equal(dz_host_subscribe(f->host, NULL, 0, false, on_event, NULL, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_subscribe(f->host, NULL, 1, false, on_event, NULL, &subscription), ERR_ARGUMENT);
    assert_int_equal(dz_host_subscribe(f->host, types, 2, false, on_event, NULL, &subscription),
                     ERR_ARGUMENT);
    assert_int_equal(dz_host_subscribe(f->host, odd, 1, false, on_event, NULL, &subscription), ERR_ARGUMENT);
    assert_int_equal(dz_host_subscribe(f->host, types, 65, false, on_event, NULL, &subscription),
                     ERR_ARGUMENT);
    assert_int_equal(dz_host_run_script(f->host, "x.lua", -1, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_run_script(f->host, "x.lua", 1, NULL), ERR_ARGUMENT);
    assert_int_equal(dz_host_run_script(f->host, "x.lua", 2, types), ERR_ARGUMENT);
}

static void failed_host_creation_sets_the_result_to_null(void **state)
{
    dz_host_options options;
    dz_host *host = (dz_host *)state;
    char why[8] = "x";
    dz_host_options_init(NULL);
    dz_host_options_init(&options);
    options.log_level = "verbose";
    assert_int_equal(dz_host_new(&host, &options), ERR_CONFIG);
    assert_null(host);
    assert_int_equal(dz_host_options_check(&options, NULL, 100), ERR_CONFIG);
    assert_int_equal(dz_host_options_check(&options, why, 0), ERR_CONFIG);
    assert_string_equal(why, "x");
    options.size = 0;
    host = (dz_host *)state;
    assert_int_equal(dz_host_new(&host, &options), ERR_ARGUMENT);
    assert_null(host);
    assert_int_equal(dz_host_new(NULL, NULL), ERR_ARGUMENT);
}

static void null_reader_behaves_as_an_exhausted_reader(void **state)
{
    struct hosted *f = *state;
    dz_reader list = dz_builder_read(hosted_value(f, "{ true, 1, 2.5, \"text\" }")), found = list;
    dz_process p = {{1, 2, 3, 4}};
    char out[4] = "x";
    const char *s = "before";
    size_t len = 6;
    uint32_t count = 9;
    int64_t n = 42;
    assert_int_equal(dz_reader_type(NULL), DZ_TYPE_NONE);
    assert_false(dz_reader_nil(NULL) || dz_reader_bool(NULL, NULL) || dz_reader_int(NULL, &n) ||
                 dz_reader_skip(NULL));
    assert_false(dz_reader_number(NULL, NULL) || dz_reader_string(NULL, &s, &len) ||
                 dz_reader_id_text(NULL, &s, &len));
    assert_true(s == NULL && len == 0 && n == 42);
    assert_false(dz_reader_process(NULL, &p) || dz_reader_array(NULL, &count) || dz_reader_map(NULL, &count));
    assert_true(dz_process_is_none(p) && count == 0);
    assert_false(dz_reader_find(NULL, "key", &found) || dz_reader_is(NULL, "x"));
    assert_int_equal(dz_reader_type(&found), DZ_TYPE_NONE);
    assert_int_equal(dz_reader_print(NULL, out, sizeof out), 0);
    assert_string_equal(out, "");
    assert_int_equal(dz_reader_print(&list, NULL, 4), 0);
    assert_false(dz_reader_find(&list, NULL, &found) || dz_reader_is(&list, NULL));
    /* If the output pointer is NULL, the value is skipped. */
    assert_true(dz_reader_array(&list, NULL) && dz_reader_bool(&list, NULL) && dz_reader_int(&list, NULL) &&
                dz_reader_number(&list, NULL) && dz_reader_string(&list, NULL, NULL));
    assert_int_equal(dz_reader_type(&list), DZ_TYPE_NONE);
}

static void null_strings_and_output_pointers_are_errors(void **state)
{
    struct hosted *f = *state;
    dz_process recorder = hosted_recorder(f), p = recorder;
    assert_int_equal(dz_host_process_parse(f->host, NULL, 3, &p), ERR_ARGUMENT);
    assert_true(dz_process_is_none(p));
    assert_int_equal(dz_host_process_parse(f->host, "<a@b:1/1.1.1>", 13, NULL), ERR_ARGUMENT);
    assert_true(dz_host_process_text(f->host, recorder, NULL, 5) > 0);
    dz_builder_clear(f->b);
    dz_builder_bytes(f->b, NULL, 5);
    assert_int_equal(dz_builder_error(f->b), ERR_ARGUMENT);
    dz_builder_clear(f->b);
    dz_builder_bytes(f->b, NULL, 0);
    assert_int_equal(dz_builder_error(f->b), 0);
    dz_builder_clear(f->b);
    dz_builder_copy(f->b, NULL);
    assert_int_equal(dz_builder_error(f->b), ERR_FORMAT);
}

/* --- calls from the host's own threads --- */

struct inside {
    struct hosted *f;
    int waited, free_wait, answer;
    sem_t over;
};

static void wait_inside(void *ctx, int err, const dz_reader *value)
{
    struct inside *x = ctx;
    (void)err;
    (void)value;
    dz_host_call(x->f->host, dz_host_find_process(x->f->host, "recorder"), x->f->b, 1000, dz_future_done,
                 x->f->future);
    x->answer = dz_future_wait(x->f->future, NULL);
    x->waited = dz_host_wait(x->f->host);
    x->free_wait = dz_host_run(x->f->host);
    dz_host_free(x->f->host);
    sem_post(&x->over);
}

/* Notes the result of dz_host_wait, and calls dz_host_free, which must do nothing. */
static void wait_and_free(void *ctx)
{
    struct hosted *f = ctx;
    int err = dz_host_wait(f->host);
    dz_host_free(f->host);
    seen_note(&f->heard, dz_error_name(err));
}

static void wait_in_event_handler(void *ctx, const dz_reader *event)
{
    (void)event;
    wait_and_free(ctx);
}

static void event_handler_cannot_wait_for_its_host_or_free_it(void **state)
{
    struct hosted *f = *state;
    const char *types[] = {"supervisor_started"};
    dz_subscription *s;
    dz_process sup;
    assert_int_equal(dz_host_subscribe(f->host, types, 1, false, wait_in_event_handler, f, &s), 0);
    assert_int_equal(hosted_supervise(f, "{ children = {} }", &sup), 0);
    seen_await_text(&f->heard, 1, "cannot_wait");
    assert_int_equal(hosted_supervise(f, "{ children = {} }", &sup), 0); /* still running */
}

static void wait_in_reply(void *ctx, int err, const dz_reader *value)
{
    (void)value;
    seen_note(&((struct hosted *)ctx)->heard, dz_error_name(err));
    wait_and_free(ctx);
}

static void last_callbacks_of_a_stopping_host_cannot_wait_for_it_or_free_it(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(dz_host_on_stopped(f->host, wait_and_free, f), 0);
    /* The process that receives the replies never answers a call, so this one stays open to the end. */
    dz_process silent = process_of(f->host, f->host->core.requests.pid);
    assert_int_equal(dz_host_call(f->host, silent, hosted_value(f, "1"), DZ_FOREVER, wait_in_reply, f), 0);
    dz_host_free(f->host);
    f->host = NULL;
    assert_string_equal(f->heard.all, "closed;cannot_wait;cannot_wait;");
}

static void callback_waiting_on_its_own_host_gets_cannot_wait(void **state)
{
    struct hosted *f = *state;
    struct inside x = {.f = f};
    sem_init(&x.over, 0, 0);
    hosted_recorder(f);
    assert_int_equal(dz_host_cluster_nodes(f->host, wait_inside, &x), 0);
    sem_wait(&x.over);
    assert_int_equal(x.answer, ERR_CANNOTWAIT);
    assert_int_equal(x.waited, ERR_CANNOTWAIT);
    assert_int_equal(x.free_wait, ERR_CANNOTWAIT);
    expect_text(hosted_log(f), "dz_host_free was called on one of the host's own threads");
    sem_destroy(&x.over);
    assert_int_equal(dz_host_cluster_nodes(f->host, dz_future_done, f->future), 0); /* still running */
    assert_int_equal(dz_future_wait(f->future, NULL), 0);
}

struct once {
    struct hosted *f;
    dz_subscription *subscription;
    sem_t known;
    struct seen seen;
};

static void hear_once(void *ctx, const dz_reader *event)
{
    struct once *x = ctx;
    sem_wait(&x->known);
    dz_host_unsubscribe(x->f->host, x->subscription);
    seen_value(&x->seen, event);
}

static void event_handler_may_cancel_its_own_subscription(void **state)
{
    struct hosted *f = *state;
    struct once x = {.f = f, .seen = SEEN_INIT};
    const char *types[] = {"supervisor_started"};
    dz_process sup;
    sem_init(&x.known, 0, 0);
    assert_int_equal(dz_host_subscribe(f->host, types, 1, false, hear_once, &x, &x.subscription), 0);
    sem_post(&x.known);
    for (int i = 0; i < 3; i++)
        assert_int_equal(hosted_supervise(f, "{ children = {} }", &sup), 0);
    seen_await(&x.seen, 1);
    dz_host_shutdown(f->host, 0);
    dz_host_wait(f->host);
    assert_int_equal(seen_count(&x.seen), 1);
    sem_destroy(&x.known);
}

/* --- calls before start and after stop --- */

static void calls_return_closed_before_start_and_after_stop(void **state)
{
    static const int all[13] = {[0 ... 12] = ERR_CLOSED};
    struct hosted *f = *state;
    dz_process recorder = {{0, 1, 1, f->host->mark}};
    dz_subscription *subscription = NULL;
    for (int round = 0; round < 2; round++) {
        hosted_value(f, "1");
        ask_everything(f->host, recorder, f->b, on_done, NULL, all);
        assert_int_equal(dz_host_spawn(f->host, "recorder", NULL, NULL, on_done, NULL), ERR_CLOSED);
        assert_int_equal(dz_host_send(f->host, recorder, f->b), ERR_CLOSED);
        assert_int_equal(dz_host_cast(f->host, recorder, f->b), ERR_CLOSED);
        assert_int_equal(dz_host_monitor(f->host, recorder, on_down, NULL, NULL), ERR_CLOSED);
        assert_int_equal(dz_host_subscribe(f->host, NULL, 0, false, on_event, NULL, &subscription),
                         ERR_CLOSED);
        assert_false(dz_host_demonitor(f->host, 1));
        assert_int_equal(dz_host_wait(f->host), 0);
        if (round == 0)
            assert_int_equal(dz_host_start(f->host), 0);
        dz_host_shutdown(f->host, 0);
        dz_host_wait(f->host);
    }
    assert_int_equal(dz_host_start(f->host), ERR_STARTED);
    assert_int_equal(dz_host_run_script(f->host, "x.lua", 0, NULL), ERR_CLOSED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(public_constants_match_the_core_constants),
        cmocka_unit_test(failed_host_creation_sets_the_result_to_null),
        HOSTED(null_host_is_an_error_or_a_no_op),
        HOSTED(builder_allocation_failure_is_reported_by_every_function_that_takes_it),
        HOSTED(answer_allocation_failure_is_reported_to_sender_and_waiter),
        HOSTED(failure_to_send_a_request_is_also_returned_by_the_wait),
        HOSTED(empty_and_overlong_names_are_rejected),
        HOSTED(null_callbacks_and_null_or_wrongly_sized_structs_are_rejected),
        HOSTED(null_reader_behaves_as_an_exhausted_reader),
        HOSTED(null_strings_and_output_pointers_are_errors),
        HOSTED(event_handler_cannot_wait_for_its_host_or_free_it),
        HOSTED(last_callbacks_of_a_stopping_host_cannot_wait_for_it_or_free_it),
        HOSTED(callback_waiting_on_its_own_host_gets_cannot_wait),
        HOSTED(event_handler_may_cancel_its_own_subscription),
        HOSTED_NEW(calls_return_closed_before_start_and_after_stop),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
