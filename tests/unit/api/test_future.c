/* test_future.c - dz_future, the object on which a thread waits for one reply. */
#include "../supervisor/machine/literal.h"
#include "base/err.h"
#include "dozor.h"
#include "fault_alloc.h"
#include "api/future.h"

#include <pthread.h>

static dz_future *future;
static struct buf term;

static int setup(void **state)
{
    (void)state;
    fault_alloc_reset();
    future = dz_future_new();
    term = literal("{ \"x\", 7 }");
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    dz_future_free(future);
    buf_fini(&term);
    assert_int_equal(fault_alloc_live(), 0);
    return 0;
}

static dz_reader value_of(struct buf *buf)
{
    return (dz_reader){.at = buf->data, .end = buf->data + buf->len};
}

static void reply_that_arrives_before_the_wait_is_stored(void **state)
{
    dz_reader given = value_of(&term), got;
    uint32_t count = 0;
    int64_t n = 0;
    (void)state;
    dz_future_done(future, OK, &given);
    memset(term.data, 0xc1, term.len); /* the dz_future has its own copy */
    assert_int_equal(dz_future_wait(future, &got), OK);
    assert_true(dz_reader_array(&got, &count) && dz_reader_skip(&got) && dz_reader_int(&got, &n));
    assert_int_equal(count, 2);
    assert_int_equal(n, 7);
}

static void *answers(void *arg)
{
    dz_reader given = value_of(arg);
    dz_future_done(future, ERR_NOPROC, &given);
    return NULL;
}

static void another_thread_wakes_the_waiter_with_an_error(void **state)
{
    pthread_t other;
    (void)state;
    assert_int_equal(pthread_create(&other, NULL, answers, &term), 0);
    assert_int_equal(dz_future_wait(future, NULL), ERR_NOPROC);
    pthread_join(other, NULL);
}

static void answer_object_is_reusable(void **state)
{
    (void)state;
    for (int i = 0; i < 3; i++) {
        pthread_t other;
        dz_reader got;
        assert_int_equal(pthread_create(&other, NULL, answers, &term), 0);
        assert_int_equal(dz_future_wait(future, &got), ERR_NOPROC);
        pthread_join(other, NULL);
        assert_int_equal(dz_reader_type(&got), DZ_TYPE_ARRAY);
    }
}

static void reply_that_cannot_be_allocated_is_an_error_without_a_value(void **state)
{
    dz_reader given = value_of(&term), got;
    (void)state;
    fault_alloc_fail_at(1);
    dz_future_done(future, OK, &given);
    assert_true(fault_alloc_failed());
    assert_int_equal(dz_future_wait(future, &got), ERR_NOMEM);
    assert_int_equal(dz_reader_type(&got), DZ_TYPE_NONE);
}

static void wait_times_out_and_can_be_resumed(void **state)
{
    dz_reader given = value_of(&term), got;
    (void)state;
    assert_int_equal(dz_future_wait_for(future, 0, &got), ERR_TIMEOUT);
    assert_int_equal(dz_reader_type(&got), DZ_TYPE_NONE);
    assert_int_equal(dz_future_wait_for(future, 20, NULL), ERR_TIMEOUT);
    dz_future_done(future, OK, &given);
    assert_int_equal(dz_future_wait_for(future, DZ_FOREVER, &got), OK);
    assert_int_equal(dz_reader_type(&got), DZ_TYPE_ARRAY);
}

static void late_reply_is_not_mistaken_for_the_next_reply(void **state)
{
    dz_reader given = value_of(&term);
    (void)state;
    uint64_t first = future_begin(future, NULL), second = future_begin(future, NULL);
    future_end(future, first, ERR_NOPROC, &given);
    assert_int_equal(dz_future_wait_for(future, 0, NULL), ERR_TIMEOUT);
    future_end(future, second, ERR_CLOSED, &given);
    assert_int_equal(dz_future_wait(future, NULL), ERR_CLOSED);
}

static void late_reply_does_not_replace_the_error_of_a_refused_request(void **state)
{
    dz_reader given = value_of(&term);
    (void)state;
    uint64_t first = future_begin(future, NULL);
    assert_int_equal(dz_host_cluster_nodes(NULL, dz_future_done, future), ERR_ARGUMENT);
    future_end(future, first, OK, &given);
    assert_int_equal(dz_future_wait(future, NULL), ERR_ARGUMENT);
}

static void request_that_cannot_be_allocated_completes_its_future(void **state)
{
    dz_host *host;
    (void)state;
    assert_int_equal(dz_host_new(&host, NULL), 0);
    for (size_t n = 1; n <= 2; n++) { /* the message, and the request itself */
        fault_alloc_fail_at(n);
        assert_int_equal(dz_host_cluster_nodes(host, dz_future_done, future), ERR_NOMEM);
        assert_int_equal(dz_future_wait_for(future, 0, NULL), ERR_NOMEM);
    }
    dz_host_free(host);
}

/* The teardown checks that nothing has leaked. */
static void deleted_answer_object_is_freed_after_its_last_pending_request(void **state)
{
    dz_reader given = value_of(&term);
    (void)state;
    uint64_t first = future_begin(future, NULL), second = future_begin(future, NULL);
    dz_future_free(future);
    future_end(future, second, OK, &given);
    future_end(future, first, OK, &given);
    future = NULL;
}

static void creation_fails_when_out_of_memory_and_deleting_null_is_safe(void **state)
{
    (void)state;
    fault_alloc_fail_at(1);
    assert_null(dz_future_new());
    dz_future_free(NULL);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(reply_that_arrives_before_the_wait_is_stored),
        TEST(another_thread_wakes_the_waiter_with_an_error),
        TEST(answer_object_is_reusable),
        TEST(reply_that_cannot_be_allocated_is_an_error_without_a_value),
        TEST(wait_times_out_and_can_be_resumed),
        TEST(late_reply_is_not_mistaken_for_the_next_reply),
        TEST(late_reply_does_not_replace_the_error_of_a_refused_request),
        TEST(request_that_cannot_be_allocated_completes_its_future),
        TEST(deleted_answer_object_is_freed_after_its_last_pending_request),
        TEST(creation_fails_when_out_of_memory_and_deleting_null_is_safe),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
