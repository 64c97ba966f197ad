/* test_events.c - an embedder's subscriptions: the events that they receive, and that none arrives after unsubscribing. */
#include "hosted.h"

#include <sched.h>

static const char spec[] =
    "{ name = \"s\", children = { { id = \"c\", behavior = \"recorder\", name = \"c\" } } }";

static void on_event(void *ctx, const dz_reader *event)
{
    dz_reader type;
    if (dz_reader_find(event, "type", &type))
        seen_value(ctx, &type);
}

static dz_subscription *subscribe(struct hosted *f, const char *const *types, size_t count, struct seen *seen)
{
    dz_subscription *s = NULL;
    assert_int_equal(dz_host_subscribe(f->host, types, count, false, on_event, seen, &s), 0);
    return s;
}

static void node_events_arrive_in_order(void **state)
{
    struct hosted *f = *state;
    struct seen seen = SEEN_INIT;
    dz_process sup;
    dz_subscription *s = subscribe(f, NULL, 0, &seen);
    assert_int_equal(hosted_supervise(f, spec, &sup), 0);
    assert_int_equal(hosted_end(f, sup, "\"normal\""), 0);
    seen_await(&seen, 4);
    assert_string_equal(seen.all,
                        "\"child_started\";\"supervisor_started\";\"child_stopped\";\"supervisor_stopped\";");
    dz_host_unsubscribe(f->host, s);
}

static void subscription_filters_by_event_type(void **state)
{
    struct hosted *f = *state;
    struct seen seen = SEEN_INIT;
    const char *types[] = {"supervisor_stopped", "worker_stuck"};
    dz_process sup;
    dz_subscription *s = subscribe(f, types, 2, &seen);
    assert_int_equal(hosted_supervise(f, spec, &sup), 0);
    assert_int_equal(hosted_end(f, sup, "\"normal\""), 0);
    seen_await(&seen, 1);
    assert_string_equal(seen.all, "\"supervisor_stopped\";");
    dz_host_unsubscribe(f->host, s);
}

struct gate {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    bool entered, open;
};

static void wait_at_the_gate(void *ctx, const dz_reader *event)
{
    struct gate *g = ctx;
    (void)event;
    pthread_mutex_lock(&g->lock);
    g->entered = true;
    pthread_cond_broadcast(&g->changed);
    while (!g->open)
        pthread_cond_wait(&g->changed, &g->lock);
    pthread_mutex_unlock(&g->lock);
}

static void blocking_handler_delays_no_other_subscriber(void **state)
{
    struct hosted *f = *state;
    struct gate gate = {PTHREAD_MUTEX_INITIALIZER, PTHREAD_COND_INITIALIZER, false, false};
    struct seen seen = SEEN_INIT;
    const char *types[] = {"supervisor_started"};
    dz_process sup;
    dz_subscription *blocks = NULL, *other = subscribe(f, types, 1, &seen);
    assert_int_equal(dz_host_subscribe(f->host, NULL, 0, false, wait_at_the_gate, &gate, &blocks), 0);
    assert_int_equal(hosted_supervise(f, spec, &sup), 0);
    pthread_mutex_lock(&gate.lock);
    while (!gate.entered)
        pthread_cond_wait(&gate.changed, &gate.lock);
    pthread_mutex_unlock(&gate.lock);
    for (int i = 0; i < 16; i++) /* more than there are threads */
        assert_int_equal(hosted_supervise(f, "{ children = {} }", &sup), 0);
    seen_await(&seen, 17);
    pthread_mutex_lock(&gate.lock);
    gate.open = true;
    pthread_cond_broadcast(&gate.changed);
    pthread_mutex_unlock(&gate.lock);
    dz_host_unsubscribe(f->host, blocks);
    dz_host_unsubscribe(f->host, other);
}

/* Both subscribers see the first supervisor. Events are delivered in order, so once the remaining subscriber has seen the second
 * supervisor, the other subscriber would have seen it too. */
static void no_event_arrives_after_unsubscribing(void **state)
{
    struct hosted *f = *state;
    struct seen seen = SEEN_INIT, other = SEEN_INIT;
    const char *types[] = {"supervisor_started"};
    dz_process sup;
    dz_subscription *s = subscribe(f, types, 1, &seen), *stays = subscribe(f, types, 1, &other);
    assert_int_equal(hosted_supervise(f, spec, &sup), 0);
    seen_await(&seen, 1);
    dz_host_unsubscribe(f->host, s);
    assert_int_equal(hosted_supervise(f, "{ children = {} }", &sup), 0);
    seen_await(&other, 2);
    assert_int_equal(seen_count(&seen), 1);
    dz_host_unsubscribe(f->host, stays);
}

static void subscription_can_be_freed_after_the_host_has_stopped(void **state)
{
    struct hosted *f = *state;
    struct seen seen = SEEN_INIT;
    dz_subscription *s = subscribe(f, NULL, 0, &seen);
    dz_host_shutdown(f->host, 0);
    dz_host_wait(f->host);
    dz_host_unsubscribe(f->host, s);
    dz_host_unsubscribe(f->host, NULL);
}

struct late {
    dz_host *host;
    dz_subscription *subscription;
    bool unsubscribes;
    struct seen seen;
};

/* Handles an event only once another thread has begun to end the subscription. */
static void on_event_late(void *ctx, const dz_reader *event)
{
    struct late *l = ctx;
    for (bool ending = false; !ending; sched_yield()) {
        pthread_mutex_lock(&l->host->lock);
        ending = list_empty(&l->host->subscriptions);
        pthread_mutex_unlock(&l->host->lock);
    }
    if (l->unsubscribes)
        dz_host_unsubscribe(l->host, l->subscription);
    on_event(&l->seen, event);
}

static void end_host_with_events_left(struct hosted *f, struct late *l)
{
    dz_process sup;
    l->host = f->host;
    assert_int_equal(dz_host_subscribe(f->host, NULL, 0, false, on_event_late, l, &l->subscription), 0);
    assert_int_equal(hosted_supervise(f, spec, &sup), 0);
    dz_host_shutdown(f->host, 0);
    dz_host_wait(f->host);
}

static void unsubscribing_from_a_stopped_host_delivers_the_remaining_events(void **state)
{
    struct late l = {.seen = SEEN_INIT};
    end_host_with_events_left(*state, &l);
    dz_host_unsubscribe(l.host, l.subscription);
    assert_string_equal(l.seen.all,
                        "\"child_started\";\"supervisor_started\";\"child_stopped\";\"supervisor_stopped\";");
}

static void handler_may_unsubscribe_during_the_final_events(void **state)
{
    struct hosted *f = *state;
    struct late l = {.unsubscribes = true, .seen = SEEN_INIT};
    end_host_with_events_left(f, &l);
    dz_host_free(f->host);
    f->host = NULL;
    assert_string_equal(l.seen.all, "\"child_started\";");
}

/* LeakSanitizer does the checking. */
static void remaining_subscriptions_are_freed_with_the_host(void **state)
{
    static struct seen seen = SEEN_INIT;
    subscribe(*state, NULL, 0, &seen);
    subscribe(*state, NULL, 0, &seen);
    assert_false(list_empty(&((struct hosted *)*state)->host->subscriptions));
}

static void invalid_arguments_and_a_host_that_is_not_running_are_rejected(void **state)
{
    struct hosted *f = *state;
    dz_subscription *s = NULL;
    assert_int_equal(dz_host_subscribe(f->host, NULL, 0, false, on_event, NULL, &s), ERR_CLOSED);
    assert_int_equal(dz_host_start(f->host), 0);
    assert_int_equal(dz_host_subscribe(f->host, NULL, 0, false, NULL, NULL, &s), ERR_ARGUMENT);
    assert_int_equal(dz_host_subscribe(f->host, NULL, 0, false, on_event, NULL, NULL), ERR_ARGUMENT);
    const char *types[] = {"worker_stuck", "no_such_type"};
    assert_int_equal(dz_host_subscribe(f->host, types, 2, false, on_event, NULL, &s), ERR_ARGUMENT);
    assert_int_equal(dz_host_subscribe(f->host, NULL, 1, false, on_event, NULL, &s), ERR_ARGUMENT);
    assert_null(s);
    dz_host_shutdown(f->host, 0);
    dz_host_wait(f->host);
    assert_int_equal(dz_host_subscribe(f->host, NULL, 0, false, on_event, NULL, &s), ERR_CLOSED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        HOSTED(node_events_arrive_in_order),
        HOSTED(subscription_filters_by_event_type),
        HOSTED(blocking_handler_delays_no_other_subscriber),
        HOSTED(no_event_arrives_after_unsubscribing),
        HOSTED(subscription_can_be_freed_after_the_host_has_stopped),
        HOSTED(unsubscribing_from_a_stopped_host_delivers_the_remaining_events),
        HOSTED(handler_may_unsubscribe_during_the_final_events),
        HOSTED(remaining_subscriptions_are_freed_with_the_host),
        HOSTED_NEW(invalid_arguments_and_a_host_that_is_not_running_are_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
