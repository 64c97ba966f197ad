/* test_sendq.c - the order, the sharing and the accounting of a connection's unsent output. */
#include "options.h"

#include <fcntl.h>
#include <string.h>
#include <unistd.h>
#include "base/err.h"
#include "fault_alloc.h"
#include "serve/sendq.h"

#define LARGE     SENDQ_SHARED_BYTES
#define MAX_PARTS 8

static uint64_t total(const struct serve_options *o)
{
    return o->unsent + o->chunks.memory;
}

/* Appends a push of `len` bytes, whose content depends on `seed` and on the position. */
static void push(struct sendq *q, struct buf *out, uint8_t seed, size_t len)
{
    size_t from = out->len;
    for (size_t i = 0; i < len; i++)
        assert_int_equal(buf_append_u8(out, (uint8_t)(seed + i % 251)), 0);
    sendq_mark_push(q, from, out->len);
}

static void add_push(struct sendq *q, uint8_t seed, size_t len, size_t sent)
{
    struct buf out = {0};
    push(q, &out, seed, len);
    assert_int_equal(sendq_add(q, &out, sent), 0);
    assert_null(out.data);
}

static void push_mixed(struct sendq *q, struct buf *out)
{
    static const size_t sizes[] = {3, LARGE, LARGE + 1, 5, LARGE - 1, LARGE, 7};
    for (uint8_t i = 0; i < sizeof sizes / sizeof *sizes; i++)
        push(q, out, i, sizes[i]);
}

/* Checks that the waiting bytes are the first ones of `expected`. */
static void assert_waiting(const struct sendq *q, const uint8_t *expected)
{
    struct iovec parts[MAX_PARTS];
    size_t at = 0;
    assert_true(q->waiting_count <= MAX_PARTS);
    sendq_list_waiting(q, parts);

    for (size_t i = 0; i < q->waiting_count; at += parts[i++].iov_len)
        assert_int_equal(memcmp(parts[i].iov_base, expected + at, parts[i].iov_len), 0);
    assert_int_equal(at, q->waiting_bytes);
}

static void finish(struct serve_options *o)
{
    assert_int_equal(total(o), 0);
    serve_options_unref(o);
    assert_int_equal(fault_alloc_live(), 0);
}

static void output_that_is_sent_at_once_allocates_nothing(void **state)
{
    (void)state;
    struct serve_options *o = test_options_new(&usual_options);
    struct sendq q;
    struct buf out = {0};
    sendq_init(&q, o);
    assert_int_equal(buf_reserve(&out, LARGE), 0);

    fault_alloc_reset();
    push(&q, &out, 0, LARGE);
    assert_int_equal(sendq_add(&q, &out, LARGE), 0);
    assert_int_equal(fault_alloc_total(), 0);
    assert_true(sendq_is_empty(&q));

    sendq_fini(&q);
    finish(o);
}

static void mixed_output_keeps_its_order_wherever_a_write_ends(void **state)
{
    (void)state;
    struct serve_options *o = test_options_new(&usual_options);
    struct sendq q;
    struct buf all = {0};
    sendq_init(&q, o);
    push_mixed(&q, &all);
    sendq_fini(&q);

    const size_t ends[] = {0,           1,          3, 4, LARGE + 2, LARGE + 3, 2 * LARGE + 4, 2 * LARGE + 6,
                           all.len - 8, all.len - 1};
    for (size_t i = 0; i < sizeof ends / sizeof *ends; i++) {
        struct buf out = {0};
        sendq_init(&q, o);
        push_mixed(&q, &out);
        assert_int_equal(sendq_add(&q, &out, ends[i]), 0);
        assert_int_equal(q.waiting_bytes, all.len - ends[i]);

        while (!sendq_is_empty(&q)) {
            assert_waiting(&q, all.data + all.len - q.waiting_bytes);
            sendq_consume(&q, q.waiting_bytes < 1000 ? q.waiting_bytes : 1000);
        }
        sendq_fini(&q);
    }

    buf_fini(&all);
    finish(o);
}

static void a_large_push_counts_once_however_much_of_it_was_sent(void **state)
{
    (void)state;
    struct serve_options *o = test_options_new(&usual_options);
    struct sendq a, b;
    sendq_init(&a, o);
    sendq_init(&b, o);

    add_push(&a, 1, LARGE, 0);
    add_push(&b, 1, LARGE, 100);
    assert_int_equal(total(o), LARGE + CHUNK_OVERHEAD + 2 * SENDQ_PART_OVERHEAD);
    assert_int_equal(a.waiting_bytes, LARGE);
    assert_int_equal(b.waiting_bytes, LARGE - 100);

    sendq_fini(&a);
    assert_int_equal(total(o), LARGE + CHUNK_OVERHEAD + SENDQ_PART_OVERHEAD);
    sendq_fini(&b);
    finish(o);
}

static void small_output_joins_the_last_part_unless_that_is_pinned(void **state)
{
    (void)state;
    struct serve_options *o = test_options_new(&usual_options);
    struct sendq q;
    struct iovec pinned;
    sendq_init(&q, o);

    add_push(&q, 1, 10, 4);
    sendq_list_waiting(&q, &pinned);
    sendq_pin(&q);
    for (int i = 0; i < 1000; i++)
        add_push(&q, 2, 10, 0);
    assert_int_equal(q.waiting_count, 1);
    assert_int_equal(total(o), 10 + 10000 + 2 * SENDQ_PART_OVERHEAD);

    sendq_consume(&q, q.waiting_bytes);
    assert_false(sendq_is_empty(&q));
    assert_memory_equal(pinned.iov_base, "\5\6\7\10\11\12", 6);

    sendq_release_pinned(&q);
    assert_true(sendq_is_empty(&q));
    sendq_fini(&q);
    finish(o);
}

static void long_queues_exceed_their_share_while_a_short_one_has_room(void **state)
{
    (void)state;
    struct serve_options *o = test_options_new(&usual_options);
    struct sendq slow[3], fast;
    o->max_unsent_total_bytes = 20 * LARGE;
    sendq_init(&fast, o);
    for (int i = 0; i < 3; i++)
        sendq_init(&slow[i], o);

    uint8_t count = 0;
    for (; !sendq_exceeds_share(&slow[0]); count++) {
        for (int i = 0; i < 3; i++)
            add_push(&slow[i], count, LARGE, 0);
    }
    assert_int_equal(count, 10); /* half of the total */

    add_push(&fast, count, 5 * LARGE, 0);
    assert_true(sendq_exceeds_share(&fast));
    sendq_consume(&fast, 5 * LARGE);
    add_push(&fast, count, 4 * LARGE, 0);
    assert_false(sendq_exceeds_share(&fast));

    sendq_fini(&fast);
    for (int i = 0; i < 3; i++)
        sendq_fini(&slow[i]);
    finish(o);
}

static void a_tail_is_sent_from_its_message_and_counts_until_it_is_released(void **state)
{
    (void)state;
    struct serve_options *o = test_options_new(&usual_options);
    struct msg *m = msg_new_copy(MSG_REPLY, (const uint8_t *)"<\2\3\4>", 5);
    const char *tail = (const char *)m->data + 1;
    struct iovec parts[3];
    struct sendq q;
    sendq_init(&q, o);
    add_push(&q, 0, 2, 0);

    fault_alloc_reset();
    fault_alloc_fail_at(1);
    assert_int_equal(sendq_add_tail(&q, &m, tail, 3, 0), ERR_NOMEM);
    fault_alloc_reset();
    assert_int_equal(sendq_add_tail(&q, &m, tail, 3, 0), OK);
    assert_null(m);

    add_push(&q, 5, 2, 0);
    assert_waiting(&q, (const uint8_t *)"\0\1\2\3\4\5\6");
    assert_int_equal(total(o), 7 + 3 * SENDQ_PART_OVERHEAD + CHUNK_OVERHEAD);

    sendq_consume(&q, 3);
    sendq_list_waiting(&q, parts);
    assert_ptr_equal(parts[0].iov_base, tail + 1);
    sendq_pin(&q);
    assert_int_equal(total(o), 5 + 2 * SENDQ_PART_OVERHEAD + CHUNK_OVERHEAD);

    sendq_fini(&q);
    finish(o);
}

/* Adds the bytes as a tail, and returns whether the queue has taken their message. */
static bool add_tail(struct sendq *q, const uint8_t *bytes, size_t len, size_t sent)
{
    struct msg *m = msg_new_copy(MSG_REPLY, bytes, len);
    assert_int_equal(sendq_add_tail(q, &m, (const char *)m->data, len, sent), OK);

    bool is_taken = !m;
    msg_free(m);
    return is_taken;
}

static void equal_tails_are_stored_once_and_outlive_the_first_queue(void **state)
{
    (void)state;
    struct serve_options *o = test_options_new(&usual_options);
    uint8_t text[4 * LARGE] = {1, 2, 3}, other[sizeof text] = {1, 2, 3};
    other[sizeof other / 2] = 1;
    struct sendq q[3];
    for (int i = 0; i < 3; i++)
        sendq_init(&q[i], o);

    assert_false(add_tail(&q[0], text, sizeof text, sizeof text));
    assert_int_equal(total(o), 0);

    assert_true(add_tail(&q[0], text, sizeof text, 1));
    assert_false(add_tail(&q[1], text, sizeof text, 2));
    assert_int_equal(total(o), sizeof text + CHUNK_OVERHEAD + 2 * SENDQ_PART_OVERHEAD);
    assert_true(add_tail(&q[2], other, sizeof other, 0));

    assert_waiting(&q[0], text + 1);
    sendq_fini(&q[0]);
    assert_int_equal(q[1].waiting_bytes, sizeof text - 2);
    assert_waiting(&q[1], text + 2);
    assert_waiting(&q[2], other);

    sendq_fini(&q[1]);
    sendq_fini(&q[2]);
    finish(o);
}

static void a_failed_allocation_of_a_tail_leaks_nothing(void **state)
{
    (void)state;
    bool has_failed = true;
    for (unsigned n = 1; has_failed; n++) {
        struct serve_options *o = test_options_new(&usual_options);
        struct msg *m = msg_new_copy(MSG_REPLY, (const uint8_t *)"abc", 3);
        struct sendq q;
        sendq_init(&q, o);

        fault_alloc_reset();
        fault_alloc_fail_at(n);
        int err = sendq_add_tail(&q, &m, (const char *)m->data, 3, 1);
        has_failed = fault_alloc_failed();
        fault_alloc_reset();
        assert_int_equal(q.waiting_bytes, err ? 0 : 2);

        msg_free(m);
        sendq_fini(&q);
        finish(o);
    }
}

static void a_failed_allocation_leaves_no_gap_and_no_leak(void **state)
{
    (void)state;
    bool has_failed = true;
    for (size_t n = 1; has_failed; n++) {
        struct serve_options *o = test_options_new(&usual_options);
        struct sendq q;
        struct buf out = {0}, all = {0};
        sendq_init(&q, o);
        push_mixed(&q, &out);
        assert_int_equal(buf_append(&all, out.data, out.len), 0);

        fault_alloc_reset();
        fault_alloc_fail_at(n);
        int err = sendq_add(&q, &out, 0);
        has_failed = fault_alloc_failed();
        fault_alloc_reset();

        assert_int_equal(err, q.waiting_bytes == all.len ? OK : ERR_NOMEM);
        assert_waiting(&q, all.data);
        sendq_fini(&q);
        buf_fini(&all);
        finish(o);
    }
}

static bool is_open(int fd)
{
    return fcntl(fd, F_GETFD) != -1;
}

/* Queues 3 bytes, the range from 10 to 110 of a file, and 5 bytes. Returns the file's descriptor. */
static int add_file_between_pushes(struct sendq *q)
{
    int fd = open("/dev/null", O_RDONLY);
    add_push(q, 'a', 3, 0);
    assert_int_equal(sendq_add_file(q, (struct sendq_file){.fd = fd, .at = 10, .end = 110}), OK);
    add_push(q, 'v', 5, 0);
    return fd;
}

/* Checks that the only part that can be written is `text`. */
static void assert_listed(const struct sendq *q, const char *text)
{
    struct iovec parts[MAX_PARTS];
    assert_int_equal(sendq_list_waiting(q, parts), 1);
    assert_int_equal(parts[0].iov_len, strlen(text));
    assert_memory_equal(parts[0].iov_base, text, strlen(text));
}

static void a_file_blocks_the_parts_after_it_and_is_closed_at_its_end(void **)
{
    struct serve_options *o = test_options_new(&usual_options);
    struct iovec parts[MAX_PARTS];
    struct sendq q;
    sendq_init(&q, o);
    int fd = add_file_between_pushes(&q);

    assert_int_equal(q.waiting_bytes, 8);
    assert_int_equal(total(o), 8 + 3 * SENDQ_PART_OVERHEAD);
    assert_null(sendq_next_file(&q));
    assert_listed(&q, "abc");

    sendq_consume(&q, 3);
    assert_int_equal(sendq_list_waiting(&q, parts), 0);
    sendq_consume_file(&q, 99);
    assert_int_equal(sendq_next_file(&q)->at, 109);
    assert_true(is_open(fd));

    sendq_consume_file(&q, 1);
    assert_false(is_open(fd));
    assert_null(sendq_next_file(&q));
    assert_listed(&q, "vwxyz");
    sendq_consume(&q, 5);
    assert_true(sendq_is_empty(&q));

    sendq_fini(&q);
    finish(o);
}

static void pinning_stops_at_the_file_and_a_piece_goes_before_it(void **)
{
    struct serve_options *o = test_options_new(&usual_options);
    struct buf piece = {};
    struct sendq q;
    sendq_init(&q, o);
    int fd = add_file_between_pushes(&q);

    sendq_consume(&q, 1);
    sendq_pin(&q);
    assert_int_equal(q.waiting_bytes, 5);
    assert_int_equal(q.waiting_count, 2);
    sendq_release_pinned(&q);

    assert_int_equal(buf_append(&piece, "1234", 4), OK);
    assert_int_equal(sendq_add_piece(&q, &piece), OK);
    assert_null(piece.data);
    assert_null(sendq_next_file(&q));
    assert_listed(&q, "1234");
    sendq_consume(&q, 4);
    assert_int_equal(sendq_next_file(&q)->at, 14);

    /* The last piece ends the file, and unblocks the parts after it. */
    sendq_consume_file(&q, 94);
    assert_int_equal(buf_append(&piece, "56", 2), OK);
    assert_int_equal(sendq_add_piece(&q, &piece), OK);
    assert_false(is_open(fd));
    assert_waiting(&q, (const uint8_t *)"56vwxyz");

    sendq_fini(&q);
    finish(o);
}

static void dropping_the_waiting_parts_closes_the_file_and_spares_the_pinned_ones(void **)
{
    struct serve_options *o = test_options_new(&usual_options);
    struct sendq q;
    sendq_init(&q, o);
    int fd = add_file_between_pushes(&q);

    sendq_pin(&q);
    sendq_drop_waiting(&q);
    assert_false(is_open(fd));
    assert_int_equal(total(o), 3 + SENDQ_PART_OVERHEAD);

    fd = add_file_between_pushes(&q);
    sendq_fini(&q);
    assert_false(is_open(fd));
    finish(o);
}

static void a_failed_allocation_leaks_no_file_and_skips_no_piece(void **)
{
    struct serve_options *o = test_options_new(&usual_options);
    struct buf piece = {};
    struct sendq q;
    sendq_init(&q, o);
    assert_int_equal(buf_append(&piece, "1234", 4), OK);

    int fd = open("/dev/null", O_RDONLY);
    fault_alloc_reset();
    fault_alloc_fail_at(1);
    assert_int_equal(sendq_add_file(&q, (struct sendq_file){.fd = fd, .end = 1}), ERR_NOMEM);
    assert_false(is_open(fd));

    fault_alloc_reset();
    (void)add_file_between_pushes(&q);
    sendq_consume(&q, 3);
    fault_alloc_reset();
    fault_alloc_fail_at(1);
    assert_int_equal(sendq_add_piece(&q, &piece), ERR_NOMEM);
    fault_alloc_reset();
    assert_int_equal(sendq_next_file(&q)->at, 10);

    buf_fini(&piece);
    sendq_fini(&q);
    finish(o);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(output_that_is_sent_at_once_allocates_nothing),
        cmocka_unit_test(mixed_output_keeps_its_order_wherever_a_write_ends),
        cmocka_unit_test(a_large_push_counts_once_however_much_of_it_was_sent),
        cmocka_unit_test(small_output_joins_the_last_part_unless_that_is_pinned),
        cmocka_unit_test(long_queues_exceed_their_share_while_a_short_one_has_room),
        cmocka_unit_test(a_tail_is_sent_from_its_message_and_counts_until_it_is_released),
        cmocka_unit_test(equal_tails_are_stored_once_and_outlive_the_first_queue),
        cmocka_unit_test(a_failed_allocation_of_a_tail_leaks_nothing),
        cmocka_unit_test(a_failed_allocation_leaves_no_gap_and_no_leak),
        cmocka_unit_test(a_file_blocks_the_parts_after_it_and_is_closed_at_its_end),
        cmocka_unit_test(pinning_stops_at_the_file_and_a_piece_goes_before_it),
        cmocka_unit_test(dropping_the_waiting_parts_closes_the_file_and_spares_the_pinned_ones),
        cmocka_unit_test(a_failed_allocation_leaks_no_file_and_skips_no_piece),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
