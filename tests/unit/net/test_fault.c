/* Makes each allocation of a session and of a hello fail in turn. The sender or receiver gets an error and retries. Every message
 * must still arrive once and in order, so a failure causes only a delay. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>
#include "base/err.h"
#include "fault_alloc.h"
#include "net/hello.h"
#include "net/reassembly.h"
#include "send.h"

#define MESSAGES 24u
#define BIG      200000u

static uint8_t big[BIG];

/* A workload retries each call after ERR_NOMEM, and returns the number of failures. */
typedef int (*workload)(void);

static void each_failure_in_turn(workload work)
{
    size_t live = fault_alloc_live(), n = 1;
    bool failed = true;
    for (; failed; n++) {
        fault_alloc_fail_at(n);
        int failures = work();
        failed = fault_alloc_failed();
        assert_int_equal(failures, failed);
        assert_int_equal(fault_alloc_live(), live);
        assert_true(n < 1000);
    }
    fault_alloc_fail_at(0);
    assert_true(n > 2);
}

static int send_all(struct session *s)
{
    int failures = 0;
    for (uint32_t i = 0; i < MESSAGES; i++) {
        int err;
        memcpy(big, &i, sizeof i);
        while ((err = session_send(s, i % 2, big, i % 7 == 3 ? BIG : 40, 0)) == ERR_NOMEM)
            failures++;
        assert_int_equal(err, 0);
    }
    return failures;
}

struct seen {
    uint32_t next[2];
    unsigned count;
};

static void take(struct seen *seen, uint64_t key, const uint8_t *data)
{
    uint32_t number;
    memcpy(&number, data, sizeof number);
    assert_true(number >= seen->next[key] && number % 2 == key);
    seen->next[key] = number + 1;
    seen->count++;
}

/* If a frame cannot be received, the connection closes, and the next connection resumes from the receiver's position. */
static int carry(struct session *from, struct session *to, struct seen *seen, unsigned frames)
{
    struct frame f;
    const uint8_t *data;
    size_t len;
    int failures = 0, got;
    while (frames-- && (got = session_next(from, &f)) != 0) {
        if (got == 1)
            got = session_receive(to, &f, &data, &len);
        if (got == ERR_NOMEM) {
            failures++;
            assert_true(session_can_resume(from, to->received));
            session_resume(from, to->received);
            continue;
        }
        assert_true(got >= 0);
        if (got == 1)
            take(seen, f.key, data);
    }
    return failures;
}

static int exchange(void)
{
    struct session a, b;
    struct seen seen = {0};
    session_init(&a, 1, NET_SESSION_LIMIT);
    session_init(&b, 1, NET_SESSION_LIMIT);
    int failures = send_all(&a);
    failures += carry(&a, &b, &seen, 9);
    assert_int_equal(session_acknowledged(&a, session_ack(&b)), 0);
    failures += carry(&a, &b, &seen, 5);
    session_resume(&a, b.received);
    failures += carry(&a, &b, &seen, 1000);
    assert_int_equal(seen.count, MESSAGES);
    assert_int_equal(session_acknowledged(&a, session_ack(&b)), 0);
    assert_int_equal(a.pending, 0);
    session_fini(&a);
    session_fini(&b);
    return failures;
}

static void session_reports_allocation_failure_without_loss_duplication_or_reordering(void **state)
{
    (void)state;
    each_failure_in_turn(exchange);
}

/* Reassembles two messages whose fragments are interleaved. */
static int reassemble(void)
{
    static const char text[] = "0123456789abcdef";
    struct reassembly r;
    const uint8_t *data;
    size_t len;
    int failures = 0, whole = 0;
    reassembly_init(&r, 100000);
    for (unsigned i = 0; i < 2 * 40; i++) {
        struct frame f = {.type = FRAME_DATA,
                          .key = i % 2, /* the messages use different lanes */
                          .total = 40 * 16,
                          .data = (const uint8_t *)text,
                          .len = 16};
        int got;
        while ((got = reassembly_add(&r, &f, &data, &len)) == ERR_NOMEM)
            failures++;
        assert_true(got >= 0);
        if (got != 1)
            continue;
        whole++;
        assert_int_equal(len, 40 * 16);
        assert_memory_equal(data + 39 * 16, text, 16);
    }
    assert_int_equal(whole, 2);
    reassembly_fini(&r);
    return failures;
}

static void fragment_can_be_retried_after_an_allocation_failure(void **state)
{
    (void)state;
    each_failure_in_turn(reassemble);
}

static int greet(void)
{
    struct hello hello = {.versions = NET_VERSIONS,
                          .id = "a@127.0.0.1:4000",
                          .id_len = 16,
                          .incarnation = 5,
                          .host_id = 6,
                          .to = "b@127.0.0.1:4001",
                          .to_len = 16};
    struct hello seen;
    struct buf out;
    int failures = 0, err;
    buf_init(&out);
    while ((err = hello_encode(&out, FRAME_HELLO, &hello)) == ERR_NOMEM)
        failures++;
    assert_int_equal(err, 0);
    struct frame f;
    size_t used;
    assert_int_equal(frame_decode(out.data, out.len, &f, &used), 1);
    assert_int_equal(used, out.len);
    assert_int_equal(hello_decode(f.data, f.len, &seen), 0);
    assert_int_equal(seen.incarnation, 5);
    assert_int_equal(seen.to_len, 16);
    buf_fini(&out);
    return failures;
}

static void allocation_failure_leaves_no_partial_hello_in_the_buffer(void **state)
{
    (void)state;
    each_failure_in_turn(greet);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(session_reports_allocation_failure_without_loss_duplication_or_reordering),
        cmocka_unit_test(fragment_can_be_retried_after_an_allocation_failure),
        cmocka_unit_test(allocation_failure_leaves_no_partial_hello_in_the_buffer),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
