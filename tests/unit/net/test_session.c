#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>
#include "base/alloc.h"
#include "base/err.h"
#include "send.h"

#define KEYS 4

/* Tracks the received messages: the next expected number for each key, and the number of mismatches. */
struct seen {
    uint32_t next[KEYS];
    unsigned count;
    unsigned wrong;
    uint64_t order[64]; /* keys of the first messages */
};

static void send_number(struct session *s, uint64_t key, uint32_t number, size_t len)
{
    uint8_t *data = mem_zalloc(1, len);
    assert_non_null(data);
    memcpy(data, &number, sizeof(number));
    assert_int_equal(session_send(s, key, data, len, 0), 0);
    mem_free(data);
}

static int receive(struct session *to, const struct frame *f, struct seen *seen)
{
    const uint8_t *data;
    size_t len;
    uint32_t number;
    int got = session_receive(to, f, &data, &len);
    if (got != 1)
        return got;
    memcpy(&number, data, sizeof(number));
    seen->wrong += number != seen->next[f->key % KEYS];
    seen->next[f->key % KEYS] = number + 1;
    if (seen->count < 64)
        seen->order[seen->count] = f->key;
    seen->count++;
    return got;
}

/* Transfers at most `frames` frames. Returns true if none are left. */
static bool carry(struct session *from, struct session *to, struct seen *seen, unsigned frames)
{
    struct frame f;
    for (unsigned i = 0; i < frames; i++) {
        if (session_next(from, &f) == 0)
            return true;
        assert_true(receive(to, &f, seen) >= 0);
    }
    return !session_has_next(from);
}

static void messages_arrive_once_in_order_and_are_freed_when_acknowledged(void **state)
{
    (void)state;
    struct session a, b;
    struct seen seen = {0};
    session_init(&a, 1, NET_SESSION_LIMIT);
    session_init(&b, 1, NET_SESSION_LIMIT);
    for (uint32_t i = 0; i < 500; i++)
        send_number(&a, i % KEYS, i / KEYS, i % 50 ? 100 : 150000);
    assert_true(carry(&a, &b, &seen, UINT32_MAX));
    assert_int_equal(seen.count, 500);
    assert_int_equal(seen.wrong, 0);
    assert_true(a.pending > 0);
    assert_true(session_ack_pending(&b));
    assert_true(session_ack_due(&b));
    assert_int_equal(session_acknowledged(&a, session_ack(&b)), 0);
    assert_false(session_ack_pending(&b) || session_ack_due(&b));
    assert_int_equal(a.pending, 0);
    session_fini(&a);
    session_fini(&b);
}

/* The connection breaks after every possible number of frames, and some of the last frames sent are lost. */
static void resume_at_any_point_causes_no_loss_duplication_or_reordering(void **state)
{
    (void)state;
    for (unsigned arrived = 0; arrived <= 14; arrived++)
        for (unsigned lost = 0; lost <= 4; lost++) {
            struct session a, b;
            struct seen seen = {0};
            struct frame f;
            session_init(&a, 1, NET_SESSION_LIMIT);
            session_init(&b, 1, NET_SESSION_LIMIT);
            for (uint32_t i = 0; i < 12; i++)
                send_number(&a, i % 3, i / 3, i == 4 ? 200000 : 10);
            carry(&a, &b, &seen, arrived);
            if (arrived % 2)
                assert_int_equal(session_acknowledged(&a, session_ack(&b)), 0);
            for (unsigned i = 0; i < lost; i++)
                (void)session_next(&a, &f);
            send_number(&a, 3, 0, 10); /* between two connections */
            assert_true(session_can_resume(&a, b.received));
            session_resume(&a, b.received);
            assert_true(carry(&a, &b, &seen, UINT32_MAX));
            assert_int_equal(seen.count, 13);
            assert_int_equal(seen.wrong, 0);
            assert_int_equal(session_acknowledged(&a, session_ack(&b)), 0);
            assert_int_equal(a.pending, 0);
            session_fini(&a);
            session_fini(&b);
        }
}

static void duplicates_are_dropped_and_a_gap_is_an_error(void **state)
{
    (void)state;
    struct session a, b;
    struct seen seen = {0};
    struct frame one, two, three;
    session_init(&a, 1, NET_SESSION_LIMIT);
    session_init(&b, 1, NET_SESSION_LIMIT);
    for (uint32_t i = 0; i < 3; i++)
        send_number(&a, 1, i, 10);
    assert_int_equal(session_next(&a, &one), 1);
    assert_int_equal(session_next(&a, &two), 1);
    assert_int_equal(session_next(&a, &three), 1);
    assert_int_equal(receive(&b, &one, &seen), 1);
    assert_int_equal(receive(&b, &one, &seen), 0);
    assert_int_equal(receive(&b, &three, &seen), ERR_FORMAT);
    assert_int_equal(receive(&b, &two, &seen), 1);
    assert_int_equal(receive(&b, &three, &seen), 1);
    assert_int_equal(seen.count, 3);
    assert_int_equal(session_acknowledged(&a, 4), ERR_FORMAT); /* never sent */
    assert_int_equal(session_acknowledged(&a, 3), 0);
    assert_int_equal(session_acknowledged(&a, 1), 0); /* late, harmless */
    session_fini(&a);
    session_fini(&b);
}

static void session_resumes_only_from_retained_messages(void **state)
{
    (void)state;
    struct session a;
    struct frame f;
    session_init(&a, 1, NET_SESSION_LIMIT);
    assert_true(session_can_resume(&a, 0));
    assert_false(session_can_resume(&a, 1));
    for (uint32_t i = 0; i < 4; i++) {
        send_number(&a, 1, i, 10);
        assert_int_equal(session_next(&a, &f), 1);
    }
    assert_int_equal(session_acknowledged(&a, 2), 0);
    assert_false(session_can_resume(&a, 1));
    assert_true(session_can_resume(&a, 2));
    assert_true(session_can_resume(&a, 4));
    assert_false(session_can_resume(&a, 5));
    assert_false(session_can_resume(&a, UINT64_MAX));
    session_fini(&a);
}

static void a_full_session_refuses_until_half_of_it_is_free(void **state)
{
    (void)state;
    struct session a;
    struct frame f;
    uint8_t data[1000] = {0};
    uint64_t sent = 0;
    session_init(&a, 1, 100000);
    while (session_send(&a, 1, data, sizeof(data), 0) == 0)
        sent++;
    assert_true(a.pending <= 100000);
    assert_int_equal(session_send(&a, 1, data, sizeof(data), 0), ERR_OVERLOADED);
    unsigned reserved = 0;
    while (session_send(&a, 1, data, sizeof(data), SEND_RESERVED) == 0)
        reserved++;
    assert_true(reserved >= 20 && a.pending <= 125000);
    while (session_next(&a, &f) == 1)
        ;
    assert_int_equal(session_acknowledged(&a, sent / 2), 0);
    assert_true(a.pending < 90000 &&
                a.pending > 50000); /* there is room, but a large message waits for more */
    assert_false(session_has_room(&a, 1));
    assert_int_equal(session_send(&a, 1, data, 1, 0), ERR_OVERLOADED);
    assert_int_equal(session_send(&a, 1, data, 1, SEND_RESERVED), 0);
    assert_int_equal(session_acknowledged(&a, sent), 0);
    assert_true(session_has_room(&a, 40000));
    assert_false(session_has_room(&a, 90000));
    assert_int_equal(session_send(&a, 1, data, sizeof(data), 0), 0);
    assert_false(a.blocked);
    session_fini(&a);
}

static void returned_messages_exceed_the_limit_and_leave_the_reserve_to_signals(void **state)
{
    (void)state;
    struct session a;
    uint8_t data[1000] = {0};
    session_init(&a, 1, 10000);

    unsigned returned = 0, reserved = 0;
    while (session_send(&a, 1, data, sizeof(data), SEND_RETURNED) == 0)
        returned++;
    while (session_send(&a, 1, data, sizeof(data), SEND_RESERVED) == 0)
        reserved++;

    assert_int_equal(returned, 32 * 10000 / (sizeof(data) + SESSION_OVERHEAD));
    assert_int_equal(reserved, 12500 / (sizeof(data) + SESSION_OVERHEAD));
    assert_false(session_has_room(&a, 1));
    session_fini(&a);
}

static void a_message_larger_than_the_bound_passes_alone(void **state)
{
    (void)state;
    struct session a, b;
    struct seen seen = {0};
    session_init(&a, 1, 1000);
    session_init(&b, 1, 1000);
    send_number(&a, 1, 0, NET_MAX_MESSAGE);
    assert_int_equal(session_send(&a, 2, "x", 1, 0), ERR_OVERLOADED);
    assert_int_equal(session_send(&a, 2, "x", NET_MAX_MESSAGE + 1, 0), ERR_TOOLARGE);
    assert_int_equal(session_send(&a, 2, "", 0, 0), ERR_ARGUMENT);
    assert_true(carry(&a, &b, &seen, UINT32_MAX));
    assert_int_equal(seen.count, 1);
    session_fini(&a);
    session_fini(&b);
}

static void a_small_message_is_not_stuck_behind_a_big_one(void **state)
{
    (void)state;
    struct session a, b;
    struct seen seen = {0};
    session_init(&a, 1, NET_SESSION_LIMIT);
    session_init(&b, 1, NET_SESSION_LIMIT);
    send_number(&a, 0, 0, 4 * 1024 * 1024);
    send_number(&a, 0, 1, 10); /* the same sender, so it must stay in order */
    send_number(&a, 1, 0, 2 * 1024 * 1024);
    send_number(&a, 2, 0, 10);
    assert_false(carry(&a, &b, &seen, 3));
    assert_int_equal(seen.count, 1);
    assert_int_equal(seen.order[0], 2);
    assert_true(carry(&a, &b, &seen, UINT32_MAX));
    assert_int_equal(seen.count, 4);
    assert_int_equal(seen.order[1], 1);
    assert_int_equal(seen.order[2], 0);
    assert_int_equal(seen.order[3], 0);
    assert_int_equal(seen.wrong, 0);
    session_fini(&a);
    session_fini(&b);
}

static void late_acknowledgement_advances_a_resumed_session(void **state)
{
    (void)state;
    struct session a, b;
    struct seen seen = {0};
    struct frame f;
    session_init(&a, 1, NET_SESSION_LIMIT);
    session_init(&b, 1, NET_SESSION_LIMIT);
    for (uint32_t i = 0; i < 6; i++)
        send_number(&a, 1, i, 10);
    carry(&a, &b, &seen, 3);
    session_resume(&a, 1); /* the peer reported this before it had read the rest */
    assert_int_equal(session_acknowledged(&a, 3), 0);
    assert_int_equal(session_next(&a, &f), 1);
    assert_int_equal(f.number, 4);
    assert_int_equal(receive(&b, &f, &seen), 1);
    assert_true(carry(&a, &b, &seen, UINT32_MAX));
    assert_int_equal(seen.count, 6);
    assert_int_equal(seen.wrong, 0);
    session_fini(&a);
    session_fini(&b);
}

static void a_wrong_byte_count_breaks_an_invariant(void **state)
{
    struct session s;
    (void)state;
    session_init(&s, 1, 100000);
    send_number(&s, 0, 0, 100);
    assert_null(session_broken_invariant(&s));
    s.pending++;
    assert_non_null(session_broken_invariant(&s));
    s.pending--;
    session_fini(&s);
}

static void count_release(void *count)
{
    ++*(int *)count;
}

static int send_lent(struct session *s, const uint8_t *body, size_t len, int *released)
{
    struct net_parts parts = {"head", 4, body, len, count_release, released, {}};
    struct session_message *m;
    assert_int_equal(session_prepare(&m, 1, &parts), 0);
    int err = session_queue(s, &m, &parts.order, 0);
    session_drop(m);
    return err;
}

static void lent_body_survives_a_resume_and_is_released_once(void **state)
{
    (void)state;
    static uint8_t body[2 * FRAME_MAX_PAYLOAD + 7];
    for (size_t i = 0; i < sizeof body; i++)
        body[i] = (uint8_t)(i % 251);

    struct session a, b;
    int released = 0;
    session_init(&a, 1, sizeof body);
    session_init(&b, 1, sizeof body);
    assert_int_equal(send_lent(&a, body, sizeof body, &released), 0);
    assert_int_equal(send_lent(&a, body, sizeof body, &released), ERR_OVERLOADED);

    /* Each connection delivers one frame, and loses the others. */
    struct frame f;
    const uint8_t *data;
    size_t len;
    for (int whole = 0; !whole;) {
        session_resume(&a, b.received);
        assert_int_equal(session_next(&a, &f), 1);
        whole = session_receive(&b, &f, &data, &len);
        assert_true(whole >= 0);
        while (session_next(&a, &f))
            continue;
    }
    assert_int_equal(len, 4 + sizeof body);
    assert_memory_equal(data, "head", 4);
    assert_memory_equal(data + 4, body, sizeof body);

    assert_int_equal(released, 0);
    assert_int_equal(session_acknowledged(&a, session_ack(&b)), 0);
    assert_int_equal(released, 1);

    /* The session ends with one message half sent. */
    assert_int_equal(send_lent(&a, body, sizeof body, &released), 0);
    assert_int_equal(session_next(&a, &f), 1);
    session_fini(&a);
    session_fini(&b);
    assert_int_equal(released, 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(returned_messages_exceed_the_limit_and_leave_the_reserve_to_signals),
        cmocka_unit_test(a_wrong_byte_count_breaks_an_invariant),
        cmocka_unit_test(messages_arrive_once_in_order_and_are_freed_when_acknowledged),
        cmocka_unit_test(resume_at_any_point_causes_no_loss_duplication_or_reordering),
        cmocka_unit_test(duplicates_are_dropped_and_a_gap_is_an_error),
        cmocka_unit_test(session_resumes_only_from_retained_messages),
        cmocka_unit_test(a_full_session_refuses_until_half_of_it_is_free),
        cmocka_unit_test(a_message_larger_than_the_bound_passes_alone),
        cmocka_unit_test(a_small_message_is_not_stuck_behind_a_big_one),
        cmocka_unit_test(lent_body_survives_a_resume_and_is_released_once),
        cmocka_unit_test(late_acknowledgement_advances_a_resumed_session),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
