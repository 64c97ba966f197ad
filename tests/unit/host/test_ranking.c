/* test_ranking.c - listing the busiest processes of a thread. */
#include "hosted.h"

#include "host/ranking.h"

/* Queries every worker, and returns the number of workers whose list contains `what`. */
static uint32_t ask_threads(struct hosted *f, const char *by, const char *what)
{
    char question[128];
    uint32_t found = 0;
    uint32_t threads = atomic_load(&f->host->core.sched.count);
    for (uint32_t i = 1; i < threads; i++) {
        dz_reader value;
        snprintf(question, sizeof question, "{ thread = %u, by = \"%s\", limit = 2 }", i, by);
        assert_int_equal(hosted_request(f, f->host->core.rt.system, REQ_PROCESSES, question, &value), 0);
        found += strstr(hosted_text(f, &value, "list"), what) != NULL;
    }
    return found;
}

static void the_fullest_mailbox_comes_first_and_is_described(void **state)
{
    struct hosted *f = *state;
    dz_process recorder;
    for (int i = 0; i < 5; i++)
        assert_int_equal(hosted_spawn(f, "recorder", "{}", NULL, &recorder), 0);
    assert_int_equal(hosted_spawn(f, "recorder", "{}", "last", &recorder), 0);
    assert_int_equal(dz_host_send(f->host, recorder, hosted_value(f, "1")), 0);
    seen_await(&f->heard, 1);
    assert_int_equal(ask_threads(f, "handled", "name = \"last\""), 1);
    assert_int_equal(ask_threads(f, "mailbox", "mailbox = 0") > 0, 1);
}

static void each_behavior_is_reported_with_totals_for_its_processes(void **state)
{
    struct hosted *f = *state;
    dz_reader value, recorder, number;
    dz_process pid;
    int64_t found = 0;
    char question[64];
    for (int i = 0; i < 3; i++)
        assert_int_equal(hosted_spawn(f, "recorder", "{}", NULL, &pid), 0);
    uint32_t threads = atomic_load(&f->host->core.sched.count);
    for (uint32_t i = 1; i < threads; i++) {
        int64_t count = 0, bytes = 0;
        snprintf(question, sizeof question, "{ thread = %u, by = \"behavior\", limit = 1 }", i);
        assert_int_equal(hosted_request(f, f->host->core.rt.system, REQ_PROCESSES, question, &value), 0);
        if (!dz_reader_find(&value, "recorder", &recorder))
            continue;
        assert_true(dz_reader_find(&recorder, "processes", &number) && dz_reader_int(&number, &count));
        assert_true(dz_reader_find(&recorder, "bytes", &number) && dz_reader_int(&number, &bytes) &&
                    bytes > count);
        found += count;
    }
    assert_int_equal(found, 3);
}

static void invalid_requests_are_rejected(void **state)
{
    static const char *const bad[] = {"nil", "{ thread = 1 }", "{ thread = 999, limit = 1 }",
                                      "{ thread = -1, limit = 1 }", "{ thread = 1, limit = 100000 }"};
    struct hosted *f = *state;
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++)
        assert_int_equal(hosted_request(f, f->host->core.rt.system, REQ_PROCESSES, bad[i], NULL),
                         ERR_ARGUMENT);
}

static void running_processes_are_returned_as_a_list(void **state)
{
    struct hosted *f = *state;
    dz_reader value;
    uint32_t count;
    assert_int_equal(hosted_request(f, f->host->core.rt.system, REQ_RUNNING, "nil", &value), 0);
    assert_true(dz_reader_array(&value, &count));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        HOSTED(the_fullest_mailbox_comes_first_and_is_described),
        HOSTED(each_behavior_is_reported_with_totals_for_its_processes),
        HOSTED(invalid_requests_are_rejected),
        HOSTED(running_processes_are_returned_as_a_list),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
