/* test_work.c - the accounts of work, with a C behaviour on real threads. tests/durable/tests/work_test.lua has
 * the rules for Lua. */
#include "proc/work.h"
#include "hosted.h"

static sem_t entered, released;

static int clerk_init(dz_context *context, dz_reader *args, void **state)
{
    (void)context, (void)args, (void)state;
    return 0;
}

static int clerk_cast(dz_context *context, void *state, dz_reader *message)
{
    (void)state;
    if (dz_reader_is(message, "block")) {
        sem_post(&entered);
        while (sem_wait(&released) != 0) {
        }
    }
    return dz_reader_is(message, "fail") ? dz_context_fail(context, -1, "out of order") : 0;
}

static int clerk_call(dz_context *context, void *state, dz_reader *message, dz_from from, dz_builder *reply)
{
    (void)from;
    dz_builder_string(reply, "done");
    return dz_reader_is(message, "refuse") ? DZ_UNHANDLED : clerk_cast(context, state, message);
}

static int setup(void **state)
{
    static const dz_native_behavior clerk = {
        .size = sizeof clerk, .init = clerk_init, .call = clerk_call, .cast = clerk_cast};
    dz_process sup;
    struct hosted *f = hosted_setup_with(state, "clerk", &clerk);
    sem_init(&entered, 0, 0);
    sem_init(&released, 0, 0);
    assert_int_equal(dz_host_start(f->host), 0);
    return hosted_supervise(
        f,
        "{ name = \"office\", children = { { id = \"c\", behavior = \"clerk\", name = \"c\", "
        "own_worker = true, mailbox_limit = 2, max_work_ms = 1 } } }",
        &sup);
}

/* Returns the report's only account as text, which is valid until the next call. */
static const char *report(struct hosted *f)
{
    static char text[1024];
    struct build b = BUILD_EMPTY;
    work_report(&f->host->core.rt, sched_turn_ns, &b);
    assert_int_equal(build_done(&b), 0);
    dz_reader reader = {.at = b.buf->data, .end = b.buf->data + b.buf->len, .host = f->host};
    dz_reader_print(&reader, text, sizeof text);
    build_fini(&b);
    return text;
}

static void expect(struct hosted *f, const char *part)
{
    const char *text = report(f);
    if (!strstr(text, part))
        fail_msg("[%s] lacks [%s]", text, part);
}

static void reply_and_refusal_have_finished_and_an_error_has_failed(void **state)
{
    struct hosted *f = *state;
    dz_process clerk = dz_host_find_process(f->host, "c");
    dz_reader value;
    assert_int_equal(hosted_call(f, clerk, "\"work\"", &value), 0);
    assert_int_equal(hosted_call(f, clerk, "\"refuse\"", &value), ERR_UNHANDLED);
    assert_int_equal(hosted_call(f, clerk, "\"fail\"", &value), ERR_CALLFAILED);
    expect(f, "path = \"office\", finished = 2, failed = 1,");
    expect(f, "out of order");
}

static void blocked_callback_is_stalled_and_its_dropped_messages_have_failed(void **state)
{
    struct hosted *f = *state;
    dz_process clerk = dz_host_find_process(f->host, "c");
    struct timespec deadline = time_limit_from_now();
    assert_int_equal(dz_host_cast(f->host, clerk, hosted_value(f, "\"block\"")), 0);
    assert_int_equal(sem_timedwait(&entered, &deadline), 0);
    atomic_fetch_add(&f->ahead_ns, 5 * UINT64_C(1000000));
    expect(f, "path = \"office/c\"");

    for (int i = 0; i < 5; i++)
        (void)dz_host_cast(f->host, clerk, hosted_value(f, "\"work\""));
    expect(f, "finished = 0, failed = 3,");
    expect(f, "the full mailbox of office/c");

    sem_post(&released);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(reply_and_refusal_have_finished_and_an_error_has_failed, setup,
                                        hosted_teardown),
        cmocka_unit_test_setup_teardown(blocked_callback_is_stalled_and_its_dropped_messages_have_failed,
                                        setup, hosted_teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
