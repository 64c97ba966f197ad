/* test_requests.c - requests and monitors from code outside any process. Each is either rejected, or completes once and in time. */
#include "hosted.h"

/* One request or monitor. Its outcome is recorded in `seen`. */
struct mark {
    struct hosted *f;
    struct seen seen;
    int dropped;
};

static struct mark mark;

static void on_answer(void *ctx, struct thread *t, int err, const uint8_t *data, size_t len)
{
    struct mark *m = ctx;
    char text[256];
    dz_reader r = {.at = data, .end = data + len, .host = m->f->host};
    assert_non_null(t);
    int n = snprintf(text, sizeof text, "%s ", err_name(err));
    if (err) {
        dz_reader code;
        assert_true(dz_reader_find(&r, "code", &code));
        r = code;
    }
    dz_reader_print(&r, text + n, sizeof text - (size_t)n);
    seen_note(&m->seen, text);
}

static void on_down(void *ctx, struct thread *t, struct pid pid, const uint8_t *reason, size_t len)
{
    struct mark *m = ctx;
    dz_reader r = {.at = reason, .end = reason + len, .host = m->f->host};
    (void)t;
    assert_false(pid_is_none(pid));
    seen_value(&m->seen, &r);
}

static void on_drop(void *ctx)
{
    struct mark *m = ctx;
    m->dropped++;
    seen_note(&m->seen, "dropped");
}

static struct requests *requests_of(struct hosted *f)
{
    static const struct mark none = {.seen = SEEN_INIT};
    mark = none;
    mark.f = f;
    return &f->host->core.requests;
}

static int ask(struct hosted *f, uint64_t timeout_ms, uint64_t *ref)
{
    return requests_open(&f->host->core.requests, &f->thread, timeout_ms, on_answer, &mark, ref);
}

static void heard(const char *text)
{
    int count = 0;
    for (const char *p = text; *p; p++)
        count += *p == ';';
    seen_await(&mark.seen, count);
    assert_string_equal(mark.seen.all, text);
}

static void reply_is_delivered_once(void **state)
{
    struct hosted *f = *state;
    struct requests *d = requests_of(f);
    uint64_t ref;
    assert_int_equal(ask(f, TIME_FOREVER, &ref), 0);
    for (uint8_t i = 5; i < 7; i++)
        proc_send_reply(&f->thread, PID_NONE, d->pid, ref, &i, 1);
    heard("ok 5;");
    assert_false(requests_cancel(d, ref));
}

static void reply_without_a_value_is_nil(void **state)
{
    struct hosted *f = *state;
    struct requests *d = requests_of(f);
    uint64_t ref;
    assert_int_equal(ask(f, TIME_FOREVER, &ref), 0);
    proc_send_reply(&f->thread, PID_NONE, d->pid, ref, NULL, 0);
    heard("ok nil;");
}

static void error_reply_maps_to_the_code_in_its_table(void **state)
{
    struct hosted *f = *state;
    struct requests *d = requests_of(f);
    struct buf odd = literal("{ code = \"of my own\" }");
    uint64_t ref;
    assert_int_equal(ask(f, TIME_FOREVER, &ref), 0);
    proc_send_error(&f->thread, PID_NONE, d->pid, ref, ERR_NAMETAKEN, NULL);
    assert_int_equal(ask(f, TIME_FOREVER, &ref), 0);
    proc_send_failure(&f->thread, PID_NONE, d->pid, ref, odd.data, odd.len);
    heard("name_taken \"name_taken\";application \"of my own\";");
    buf_fini(&odd);
}

static void request_times_out_and_the_late_reply_is_dropped(void **state)
{
    struct hosted *f = *state;
    struct requests *d = requests_of(f);
    uint64_t ref, other;
    assert_int_equal(ask(f, 5000, &ref), 0);
    assert_int_equal(ask(f, TIME_FOREVER, &other), 0);
    assert_int_equal(seen_count(&mark.seen), 0);
    hosted_skip(f, 5001);
    heard("timeout \"timeout\";");
    uint8_t one = 1;
    proc_send_reply(&f->thread, PID_NONE, d->pid, ref, &one, 1);
    proc_send_reply(&f->thread, PID_NONE, d->pid, other, &one, 1);
    heard("timeout \"timeout\";ok 1;");
}

static void requests_expire_in_deadline_order(void **state)
{
    static const uint64_t times[] = {9000, 3000, 6000};
    struct hosted *f = *state;
    struct requests *d = requests_of(f);
    uint64_t refs[3];
    uint8_t value = 0;
    for (size_t i = 0; i < 3; i++)
        assert_int_equal(ask(f, times[i], &refs[i]), 0);
    hosted_skip(f, 3001);
    heard("timeout \"timeout\";");
    assert_false(requests_cancel(d, refs[1]));
    hosted_skip(f, 3000);
    heard("timeout \"timeout\";timeout \"timeout\";");
    assert_false(requests_cancel(d, refs[2]));
    proc_send_reply(&f->thread, PID_NONE, d->pid, refs[0], &value, 1);
    heard("timeout \"timeout\";timeout \"timeout\";ok 0;");
}

static void node_loss_fails_only_the_requests_to_that_node(void **state)
{
    struct hosted *f = *state;
    struct requests *d = requests_of(f);
    struct pid there = {0, 1, 1}, elsewhere = {0, 1, 1};
    uint64_t first, second, other;
    uint8_t one = 1;
    assert_int_equal(nodes_learn(&f->host->core.rt.nodes, 1, "a@127.0.0.1:1", 13, &there.node), 0);
    assert_int_equal(nodes_learn(&f->host->core.rt.nodes, 2, "b@127.0.0.1:1", 13, &elsewhere.node), 0);
    assert_int_equal(ask(f, TIME_FOREVER, &first), 0);
    assert_int_equal(ask(f, 60000, &second), 0);
    assert_int_equal(ask(f, TIME_FOREVER, &other), 0);
    requests_sent_to(d, first, there);
    requests_sent_to(d, second, there);
    requests_sent_to(d, other, elsewhere);
    system_process_node_lost(&f->thread, there.node, false);
    heard("noconnection \"noconnection\";noconnection \"noconnection\";");
    hosted_skip(f, 70000);
    proc_send_reply(&f->thread, PID_NONE, d->pid, other, &one, 1);
    heard("noconnection \"noconnection\";noconnection \"noconnection\";ok 1;");
}

static void cancelled_request_gets_no_callback(void **state)
{
    struct hosted *f = *state;
    struct requests *d = requests_of(f);
    uint64_t ref, last;
    uint8_t one = 1;
    assert_int_equal(ask(f, 1000, &ref), 0);
    assert_true(requests_cancel(d, ref));
    assert_false(requests_cancel(d, ref));
    proc_send_reply(&f->thread, PID_NONE, d->pid, ref, &one, 1);
    hosted_skip(f, 2000);
    assert_int_equal(ask(f, TIME_FOREVER, &last), 0);
    proc_send_reply(&f->thread, PID_NONE, d->pid, last, &one, 1);
    heard("ok 1;");
}

static void caller_keeps_ownership_of_an_unsent_message(void **state)
{
    struct hosted *f = *state;
    struct requests *d = requests_of(f);
    struct msg *m = msg_new_copy(MSG_CALL,
                                 (const uint8_t *)"\xa3"
                                                  "abc",
                                 4);
    m->to = pid_from_process(hosted_full_recorder(f));
    assert_int_equal(requests_send(d, &f->thread, &m, TIME_FOREVER, on_answer, &mark), ERR_OVERLOADED);
    assert_non_null(m);
    msg_free(m);
    assert_int_equal(seen_count(&mark.seen), 0);
}

static void a_request_without_a_term_carries_nil(void **state)
{
    struct hosted *f = *state;
    struct requests *d = requests_of(f);
    assert_int_equal(send_request(d, &f->thread, f->host->core.rt.system, REQ_CLUSTER_STATUS, NULL, 0,
                                  TIME_FOREVER, on_answer, &mark),
                     0);
    heard("ok \"stopped\";");
}

static void watch_fires_once_and_is_then_released(void **state)
{
    struct hosted *f = *state;
    struct requests *d = requests_of(f);
    dz_process recorder = hosted_recorder(f);
    uint64_t number;
    assert_int_equal(
        requests_monitor(d, &f->thread, pid_from_process(recorder), on_down, on_drop, &mark, &number), 0);
    assert_int_equal(hosted_end(f, recorder, "\"enough\""), 0);
    heard("\"enough\";dropped;");
    assert_false(requests_demonitor(d, &f->thread, number));
    assert_int_equal(
        requests_monitor(d, &f->thread, pid_from_process(recorder), on_down, on_drop, &mark, NULL), 0);
    heard("\"enough\";dropped;\"noproc\";dropped;");
}

static void cancelled_watch_is_released_without_firing(void **state)
{
    struct hosted *f = *state;
    struct requests *d = requests_of(f);
    dz_process recorder = hosted_recorder(f);
    uint64_t number;
    assert_int_equal(
        requests_monitor(d, &f->thread, pid_from_process(recorder), on_down, on_drop, &mark, &number), 0);
    assert_true(requests_demonitor(d, &f->thread, number));
    assert_false(requests_demonitor(d, &f->thread, number));
    heard("dropped;");
    assert_int_equal(hosted_end(f, recorder, "\"enough\""), 0);
    assert_int_equal(mark.dropped, 1);
}

static void requests_before_start_fail_without_a_callback(void **state)
{
    struct hosted *f = *state;
    struct requests *d = requests_of(f);
    uint64_t ref;
    assert_int_equal(ask(f, TIME_FOREVER, &ref), ERR_CLOSED);
    assert_int_equal(requests_monitor(d, &f->thread, f->host->core.rt.system, on_down, on_drop, &mark, NULL),
                     ERR_CLOSED);
    assert_int_equal(send_request(d, &f->thread, PID_NONE, REQ_CLUSTER_STATUS, NULL, 0, 10, on_answer, &mark),
                     ERR_CLOSED);
    assert_int_equal(seen_count(&mark.seen), 0);
}

static void pending_requests_fail_once_with_closed_at_shutdown(void **state)
{
    struct hosted *f = *state;
    struct requests *d = requests_of(f);
    uint64_t ref;
    for (int i = 0; i < 3; i++)
        assert_int_equal(ask(f, i ? TIME_FOREVER : 100000, &ref), 0);
    assert_int_equal(requests_monitor(d, &f->thread, f->host->core.rt.system, on_down, on_drop, &mark, NULL),
                     0);
    dz_host_shutdown(f->host, 0);
    dz_host_wait(f->host);
    int closed = 0;
    for (const char *p = mark.seen.all; (p = strstr(p, "closed \"closed\"")) != NULL; p++)
        closed++;
    assert_int_equal(closed, 3);
    assert_int_equal(mark.dropped, 1);
    assert_int_equal(ask(f, TIME_FOREVER, &ref), ERR_CLOSED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        HOSTED(reply_is_delivered_once),
        HOSTED(reply_without_a_value_is_nil),
        HOSTED(error_reply_maps_to_the_code_in_its_table),
        HOSTED_STOPPED_CLOCK(request_times_out_and_the_late_reply_is_dropped),
        HOSTED_STOPPED_CLOCK(requests_expire_in_deadline_order),
        HOSTED_STOPPED_CLOCK(node_loss_fails_only_the_requests_to_that_node),
        HOSTED_STOPPED_CLOCK(cancelled_request_gets_no_callback),
        HOSTED(caller_keeps_ownership_of_an_unsent_message),
        HOSTED(a_request_without_a_term_carries_nil),
        HOSTED(watch_fires_once_and_is_then_released),
        HOSTED(cancelled_watch_is_released_without_firing),
        HOSTED_NEW(requests_before_start_fail_without_a_callback),
        HOSTED(pending_requests_fail_once_with_closed_at_shutdown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
