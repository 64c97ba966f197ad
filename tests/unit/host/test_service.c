/* test_service.c - the host's service process: every request that it handles, and that only the host can stop it. */
#include "hosted.h"

static int request(struct hosted *f, uint16_t code, const char *text, dz_reader *value)
{
    return hosted_request(f, f->host->core.rt.system, code, text, value);
}

static void expect(struct hosted *f, uint16_t code, const char *text, const char *answer)
{
    dz_reader value;
    assert_int_equal(request(f, code, text, &value), 0);
    assert_string_equal(hosted_text(f, &value, NULL), answer);
}

static void only_this_node_is_listed_without_a_cluster(void **state)
{
    struct hosted *f = *state;
    dz_reader value;
    uint32_t count = 0;
    assert_int_equal(request(f, REQ_CLUSTER_NODES, "nil", &value), 0);
    expect_text(hosted_text(f, &value, NULL), "id = \"local@127.0.0.1:0\"");
    assert_true(dz_reader_array(&value, &count) && count == 1);
    assert_int_equal(request(f, REQ_CLUSTER_NODE, "\"local@127.0.0.1:0\"", &value), 0);
    assert_string_equal(hosted_text(f, &value, "status"), "\"up\"");
    expect(f, REQ_CLUSTER_NODE, "\"other@127.0.0.1:1\"", "nil");
    assert_int_equal(request(f, REQ_CLUSTER_NODE, "5", NULL), ERR_ARGUMENT);
    expect(f, REQ_CLUSTER_STATUS, "nil", "\"stopped\"");
    expect(f, REQ_CLUSTER_STOP, "nil", "nil");
}

static void the_cluster_is_started_and_stopped_by_request(void **state)
{
    struct hosted *f = *state;
    dz_reader value;
    assert_int_equal(
        request(f, REQ_CLUSTER_START, "{ node_name = \"a\", host = \"127.0.0.1\", port = 0 }", &value), 0);
    expect_text(hosted_text(f, &value, NULL), "\"a@127.0.0.1:");
    expect(f, REQ_CLUSTER_STATUS, "nil", "\"running\"");
    expect(f, REQ_CLUSTER_STOP, "nil", "nil");
    expect(f, REQ_CLUSTER_STATUS, "nil", "\"stopped\"");
}

/* Uses a builder for the request, because the literal syntax cannot express a pid. */
static int register_global(struct hosted *f, const char *name, dz_process owner, dz_reader *value)
{
    dz_builder_clear(f->b);
    dz_builder_map(f->b, 2);
    dz_builder_string(f->b, "name");
    dz_builder_string(f->b, name);
    dz_builder_string(f->b, "pid");
    dz_builder_process(f->b, f->host, owner);
    return hosted_wait(f,
                       send_request(&f->host->core.requests, &f->thread, f->host->core.rt.system,
                                    REQ_GLOBAL_REGISTER, f->b->buf.data, f->b->buf.len, TIME_FOREVER,
                                    hosted_answered, f),
                       value);
}

static void global_names_can_be_registered_listed_and_unregistered(void **state)
{
    struct hosted *f = *state;
    dz_process one, two;
    dz_reader value, found;
    assert_int_equal(hosted_spawn(f, "recorder", "{}", NULL, &one), 0);
    assert_int_equal(hosted_spawn(f, "recorder", "{}", NULL, &two), 0);
    assert_int_equal(register_global(f, "n", one, NULL), 0);
    assert_int_equal(register_global(f, "n", two, &value), ERR_NAMETAKEN);
    assert_true(dz_reader_find(&value, "owner", &found));
    assert_int_equal(request(f, REQ_GLOBAL_NAMES, "nil", &value), 0);
    assert_true(dz_reader_find(&value, "n", &found));
    expect(f, REQ_GLOBAL_UNREGISTER, "\"n\"", "true");
    expect(f, REQ_GLOBAL_UNREGISTER, "\"n\"", "false");
    expect(f, REQ_GLOBAL_UNREGISTER, "7", "false");
    assert_int_equal(register_global(f, "n", two, NULL), 0);
}

static void invalid_name_is_rejected(void **state)
{
    struct hosted *f = *state;
    char name[NAME_BYTES_MAX + 2];
    dz_process p, none = DZ_NO_PROCESS_INIT;
    assert_int_equal(hosted_spawn(f, "recorder", "{}", NULL, &p), 0);
    memset(name, 'n', sizeof name);
    name[sizeof name - 1] = 0;
    assert_int_equal(register_global(f, "", p, NULL), ERR_ARGUMENT);
    assert_int_equal(register_global(f, name, p, NULL), ERR_ARGUMENT);
    assert_int_equal(register_global(f, name + 1, p, NULL), 0);
    assert_int_equal(register_global(f, "n", none, NULL), ERR_ARGUMENT);
    assert_int_equal(request(f, REQ_GLOBAL_REGISTER, "{ name = \"n\", pid = 5 }", NULL), ERR_ARGUMENT);
    assert_int_equal(request(f, REQ_GLOBAL_REGISTER, "nil", NULL), ERR_ARGUMENT);
}

static void supervisors_are_listed_while_alive(void **state)
{
    struct hosted *f = *state;
    dz_process a, b;
    dz_reader value;
    uint32_t count = 9;
    expect(f, REQ_SUPERVISORS, "nil", "{}");
    assert_int_equal(hosted_supervise(f, "{ children = {} }", &a), 0);
    assert_int_equal(hosted_supervise(f, "{ children = {} }", &b), 0);
    assert_int_equal(request(f, REQ_SUPERVISORS, "nil", &value), 0);
    assert_true(dz_reader_array(&value, &count) && count == 2);
    assert_int_equal(hosted_end(f, a, "\"normal\""), 0);
    assert_int_equal(request(f, REQ_SUPERVISORS, "nil", &value), 0);
    assert_true(dz_reader_array(&value, &count) && count == 1);
}

static void statistics_cover_workers_and_links(void **state)
{
    struct hosted *f = *state;
    dz_reader value, workers;
    uint32_t count = 0;
    hosted_recorder(f);
    hosted_skip(f, 3000);
    assert_int_equal(request(f, REQ_STATS_HOST, "nil", &value), 0);
    assert_string_equal(hosted_text(f, &value, "node_id"), "\"local@127.0.0.1:0\"");
    assert_string_equal(hosted_text(f, &value, "processes"), "1");
    assert_string_equal(hosted_text(f, &value, "workers_lost"), "0");
    assert_true(atoi(hosted_text(f, &value, "uptime_ms")) >= 3000);
    assert_true(atoi(hosted_text(f, &value, "memory_bytes")) > 1000000);
    expect_text(hosted_text(f, &value, "cluster"), "messages_in = 0");
    assert_true(dz_reader_find(&value, "workers", &workers) && dz_reader_array(&workers, &count));
    assert_int_equal(count, 2);
}

static void unknown_request_is_rejected(void **state)
{
    struct hosted *f = *state;
    assert_int_equal(request(f, REQ_CHILDREN, "nil", NULL), ERR_ARGUMENT);
    assert_int_equal(request(f, 60000, "nil", NULL), ERR_ARGUMENT);
}

static void service_rejects_calls_and_stops_and_keeps_running(void **state)
{
    struct hosted *f = *state;
    dz_process system = process_of(f->host, f->host->core.rt.system);
    assert_int_equal(hosted_call(f, system, "1", NULL), ERR_UNHANDLED);
    assert_int_equal(hosted_end(f, system, "\"normal\""), ERR_ARGUMENT);
    assert_int_equal(dz_host_cast(f->host, system, hosted_value(f, "1")), 0);
    struct blob *reason = f->host->core.rt.reasons[REASON_SHUTDOWN];
    proc_send_signal(&f->thread, MSG_EXIT, PID_NONE, f->host->core.rt.system, 0, reason);
    expect(f, REQ_CLUSTER_STATUS, "nil", "\"stopped\"");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        HOSTED(only_this_node_is_listed_without_a_cluster),
        HOSTED(the_cluster_is_started_and_stopped_by_request),
        HOSTED(global_names_can_be_registered_listed_and_unregistered),
        HOSTED(invalid_name_is_rejected),
        HOSTED(supervisors_are_listed_while_alive),
        HOSTED(statistics_cover_workers_and_links),
        HOSTED(unknown_request_is_rejected),
        HOSTED(service_rejects_calls_and_stops_and_keeps_running),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
