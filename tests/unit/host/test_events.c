/* test_events.c - the event hub: numbering, forwarding, and local and remote subscribers. */
#include "hosted.h"

#include "host/events.h"

/* Sends a request to the hub on behalf of `who`. That process receives the hub's reply and drops it. */
static void ask_hub(struct hosted *f, dz_process who, uint16_t code, const char *text)
{
    struct buf term = literal(text);
    struct msg *m = msg_new_copy(MSG_REQUEST, term.data, term.len);
    m->to = f->host->core.rt.events;
    m->from = pid_from_process(who);
    m->ref = rt_next_ref(&f->host->core.rt);
    m->operation = code;
    proc_send_must(&f->thread, m);
    buf_fini(&term);
}

static void emit(struct hosted *f, const char *text)
{
    struct buf term = literal(text);
    struct build event = BUILD_EMPTY;
    build_raw(&event, term.data, term.len);
    proc_send_event(&f->thread, &event, EVENT_PUBLISH_AND_STORE);
    buf_fini(&term);
}

static dz_process listener(struct hosted *f, const char *subscription)
{
    dz_process p;
    assert_int_equal(hosted_spawn(f, "recorder", "{}", NULL, &p), 0);
    ask_hub(f, p, REQ_SUBSCRIBE, subscription);
    return p;
}

static void an_event_keeps_its_fields_and_gets_its_number_and_time(void **state)
{
    struct hosted *f = *state;
    listener(f, "{}");
    emit(f, "{ type = \"a\", list = { 1, 2 } }");
    emit(f, "{ type = \"b\" }");
    seen_await(&f->heard, 2);
    const char *second = strchr(f->heard.all, ';') + 1;
    expect_text(f->heard.all, "list = {1, 2}");
    expect_text(f->heard.all, "type = \"a\"");
    expect_text(f->heard.all, "seq = 1");
    expect_text(f->heard.all, "timestamp = 1");
    expect_text(second, "seq = 2");
    expect_text(second, "type = \"b\"");
}

static void only_subscribed_event_types_are_delivered(void **state)
{
    struct hosted *f = *state;
    listener(f, "{ types = { \"b\", \"c\" } }");
    emit(f, "{ type = \"a\" }");
    emit(f, "{ type = \"bb\" }");
    emit(f, "{ type = \"c\" }");
    seen_await(&f->heard, 1);
    expect_text(f->heard.all, "seq = 3");
    assert_int_equal(seen_count(&f->heard), 1);
}

static void malformed_event_is_dropped(void **state)
{
    struct hosted *f = *state;
    listener(f, "{ types = nil }");
    emit(f, "{ 1, 2 }");
    emit(f, "\"text\"");
    emit(f, "{ no_type = 1 }");
    emit(f, "{ type = 5 }");
    emit(f, "{ type = \"good\" }");
    seen_await(&f->heard, 1);
    expect_text(f->heard.all, "good");
    assert_int_equal(seen_count(&f->heard), 1);
}

static void second_subscription_replaces_the_first(void **state)
{
    struct hosted *f = *state;
    dz_process p = listener(f, "{ types = { \"a\" } }");
    ask_hub(f, p, REQ_SUBSCRIBE, "{ types = { \"b\" } }");
    emit(f, "{ type = \"a\" }");
    emit(f, "{ type = \"b\" }");
    seen_await(&f->heard, 1);
    expect_text(f->heard.all, "seq = 2");
    assert_int_equal(seen_count(&f->heard), 1);
}

static void no_events_are_delivered_after_unsubscribe_or_exit(void **state)
{
    struct hosted *f = *state;
    dz_process leaves = listener(f, "{}"), ends = listener(f, "{}");
    ask_hub(f, leaves, REQ_UNSUBSCRIBE, "nil");
    assert_int_equal(hosted_end(f, ends, "\"normal\""), 0);
    listener(f, "{}");
    emit(f, "{ type = \"a\" }");
    emit(f, "{ type = \"b\" }");
    seen_await(&f->heard, 2);
    assert_int_equal(seen_count(&f->heard), 2);
}

static void valid_subscription_is_acknowledged_and_invalid_one_rejected(void **state)
{
    struct hosted *f = *state;
    char types[1024] = "{ types = {";
    assert_int_equal(hosted_request(f, f->host->core.rt.events, REQ_UNSUBSCRIBE, "nil", NULL), 0);
    for (unsigned i = 0; i < EVENTS_MAX_TYPES; i++)
        strcat(types, "\"t\",");
    size_t len = strlen(types);
    strcpy(types + len, "} }");
    assert_int_equal(hosted_request(f, f->host->core.rt.events, REQ_SUBSCRIBE, types, NULL), 0);
    strcpy(types + len, "\"t\" } }");
    assert_int_equal(hosted_request(f, f->host->core.rt.events, REQ_SUBSCRIBE, types, NULL), ERR_ARGUMENT);
    assert_int_equal(hosted_request(f, f->host->core.rt.events, REQ_SUBSCRIBE, "{ types = { 1 } }", NULL),
                     ERR_ARGUMENT);
    assert_int_equal(hosted_request(f, f->host->core.rt.events, REQ_SUBSCRIBE, "{ types = 1 }", NULL),
                     ERR_ARGUMENT);
    assert_int_equal(hosted_request(f, f->host->core.rt.events, REQ_CHILDREN, "nil", NULL), ERR_ARGUMENT);
}

static void only_the_subscriber_with_a_full_mailbox_loses_the_event(void **state)
{
    struct hosted *f = *state;
    ask_hub(f, hosted_full_recorder(f), REQ_SUBSCRIBE, "{ types = { \"a\" } }");
    listener(f, "{ types = { \"a\" } }");
    emit(f, "{ type = \"a\" }");
    emit(f, "{ type = \"a\" }");
    seen_await(&f->heard, 2);
    assert_int_equal(seen_count(&f->heard), 2);
}

static void hub_is_found_by_name_but_not_counted_as_a_process(void **state)
{
    struct hosted *f = *state;
    assert_true(
        pid_eq(pid_from_process(dz_host_find_process(f->host, EVENTS_NAME)), f->host->core.rt.events));
    assert_int_equal(dz_host_process_count(f->host), 0);
}

static void on_event(void *ctx, const dz_reader *event)
{
    dz_reader type;
    assert_true(dz_reader_find(event, "type", &type));
    seen_value(ctx, &type);
}

static void events_emitted_before_shutdown_are_delivered(void **state)
{
    struct hosted *f = *state;
    struct seen seen = SEEN_INIT;
    dz_subscription *s;
    dz_process sup;
    assert_int_equal(dz_host_subscribe(f->host, NULL, 0, false, on_event, &seen, &s), 0);
    assert_int_equal(hosted_supervise(f, "{ children = { { id = \"c\", behavior = \"recorder\" } } }", &sup),
                     0);
    dz_host_shutdown(f->host, 0);
    dz_host_wait(f->host);
    dz_host_unsubscribe(f->host, s);
    expect_text(seen.all, "\"child_stopped\";\"supervisor_stopped\";");
}

static void remote_events_reach_cluster_wide_subscribers(void **state)
{
    struct hosted *f = *state, *other;
    void *second;
    char seeds[512];
    dz_reader value;
    dz_process sup;
    struct seen near = SEEN_INIT, remote = SEEN_INIT;
    const char *types[] = {"child_started"};
    dz_subscription *only_near, *all;
    hosted_setup(&second);
    other = second;
    assert_int_equal(dz_host_subscribe(f->host, types, 1, false, on_event, &near, &only_near), 0);
    assert_int_equal(dz_host_subscribe(f->host, types, 1, true, on_event, &remote, &all), 0);
    assert_int_equal(hosted_join(f, "a", NO_SUSPICION, &value), 0);
    snprintf(seeds, sizeof seeds, NO_SUSPICION ", seeds = { %.400s }", hosted_text(f, &value, NULL));
    assert_int_equal(hosted_join(other, "b", seeds, NULL), 0);
    /* The hubs connect shortly after the nodes do. */
    const char *spec = "{ children = { { id = \"c\", behavior = \"recorder\" } } }";
    wait_stepping(seen_count(&remote) > 0, assert_int_equal(hosted_supervise(other, spec, &sup), 0));
    assert_int_equal(seen_count(&near), 0);
    dz_host_unsubscribe(f->host, only_near);
    dz_host_unsubscribe(f->host, all);
    hosted_free(other);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        HOSTED(an_event_keeps_its_fields_and_gets_its_number_and_time),
        HOSTED(only_subscribed_event_types_are_delivered),
        HOSTED(malformed_event_is_dropped),
        HOSTED(second_subscription_replaces_the_first),
        HOSTED(no_events_are_delivered_after_unsubscribe_or_exit),
        HOSTED(valid_subscription_is_acknowledged_and_invalid_one_rejected),
        HOSTED(only_the_subscriber_with_a_full_mailbox_loses_the_event),
        HOSTED(hub_is_found_by_name_but_not_counted_as_a_process),
        HOSTED(events_emitted_before_shutdown_are_delivered),
        HOSTED(remote_events_reach_cluster_wide_subscribers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
