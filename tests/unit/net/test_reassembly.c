#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>
#include "base/err.h"
#include "net/reassembly.h"

/* Returns a fragment of the current message in this lane. */
static struct frame part(unsigned lane, uint32_t total, const char *bytes)
{
    uint64_t key = 0;
    while (frame_lane(key) != lane)
        key++;
    return (struct frame){
        .type = FRAME_DATA, .key = key, .total = total, .data = (const uint8_t *)bytes, .len = strlen(bytes)};
}

static int add(struct reassembly *r, struct frame f, const uint8_t **data, size_t *len)
{
    return reassembly_add(r, &f, data, len);
}

static void fragments_in_several_lanes_are_reassembled(void **state)
{
    (void)state;
    struct reassembly r;
    const uint8_t *data;
    size_t len;
    reassembly_init(&r, 100);
    assert_int_equal(add(&r, part(0, 6, "abc"), &data, &len), 0);
    assert_int_equal(add(&r, part(1, 4, "12"), &data, &len), 0);
    assert_int_equal(add(&r, part(0, 6, "d"), &data, &len), 0);
    assert_int_equal(r.held, 6);
    assert_int_equal(add(&r, part(1, 4, "34"), &data, &len), 1);
    assert_int_equal(len, 4);
    assert_memory_equal(data, "1234", 4);
    assert_int_equal(add(&r, part(0, 6, "ef"), &data, &len), 1);
    assert_int_equal(len, 6);
    assert_memory_equal(data, "abcdef", 6);
    assert_int_equal(r.held, 0);
    assert_int_equal(add(&r, part(0, 1, "x"), &data, &len), 1);
    assert_memory_equal(data, "x", 1);
    reassembly_fini(&r);
}

static void inconsistent_fragments_are_rejected(void **state)
{
    (void)state;
    struct reassembly r;
    const uint8_t *data;
    size_t len;
    struct frame other_key = part(0, 6, "d");
    while (frame_lane(++other_key.key) != 0)
        ;
    reassembly_init(&r, 100);
    assert_int_equal(add(&r, part(0, NET_MAX_MESSAGE + 1, "abc"), &data, &len), ERR_FORMAT);
    assert_int_equal(add(&r, part(0, 6, "abc"), &data, &len), 0);
    assert_int_equal(add(&r, part(0, 7, "d"), &data, &len), ERR_FORMAT);    /* a different total */
    assert_int_equal(add(&r, part(0, 6, "defg"), &data, &len), ERR_FORMAT); /* exceeds the total */
    assert_int_equal(add(&r, part(0, 1, "d"), &data, &len), ERR_FORMAT);    /* a whole message in between */
    assert_int_equal(add(&r, other_key, &data, &len), ERR_FORMAT);
    assert_int_equal(add(&r, part(0, 6, "def"), &data, &len), 1); /* the errors have changed nothing */
    assert_memory_equal(data, "abcdef", 6);
    reassembly_fini(&r);
}

static void the_bytes_held_in_all_lanes_are_bounded(void **state)
{
    (void)state;
    struct reassembly r;
    const uint8_t *data;
    size_t len;
    reassembly_init(&r, 8);
    assert_int_equal(add(&r, part(0, 16, "abcde"), &data, &len), 0);
    assert_int_equal(add(&r, part(1, 16, "abcde"), &data, &len), ERR_FORMAT);
    assert_int_equal(add(&r, part(1, 16, "abc"), &data, &len), 0);
    assert_int_equal(r.held, 8);
    reassembly_fini(&r);
}

static void announced_length_allocates_no_memory(void **state)
{
    (void)state;
    struct reassembly r;
    const uint8_t *data;
    size_t len;
    reassembly_init(&r, SIZE_MAX);
    for (uint8_t lane = 0; lane < FRAME_LANES; lane++) {
        assert_int_equal(add(&r, part(lane, NET_MAX_MESSAGE, "a"), &data, &len), 0);
        assert_true(r.lanes[lane].bytes.cap < 65536);
    }
    reassembly_fini(&r);
}

/* The full buffer is allocated once a sixteenth of the message has arrived, to avoid copying megabytes repeatedly. */
static void large_message_gets_one_exactly_sized_buffer(void **state)
{
    (void)state;
    struct reassembly r;
    struct buf *b = &r.lanes[0].bytes;
    const uint8_t *data;
    size_t len;
    reassembly_init(&r, SIZE_MAX);
    assert_int_equal(add(&r, part(0, 80000, "abcd"), &data, &len), 0);
    assert_true(b->cap < 1000);
    static char text[5001];
    memset(text, 'x', 5000);
    assert_int_equal(add(&r, part(0, 80000, text), &data, &len), 0);
    assert_int_equal(b->cap, NET_HEADROOM + 80000);
    reassembly_fini(&r);
}

static void complete_message_can_be_detached_with_its_buffer(void **state)
{
    (void)state;
    struct reassembly r;
    const uint8_t *data;
    size_t len;
    reassembly_init(&r, 100);
    assert_int_equal(add(&r, part(0, 4, "ab"), &data, &len), 0);
    assert_int_equal(add(&r, part(0, 4, "cd"), &data, &len), 1);
    assert_ptr_equal(data, r.done.data + NET_HEADROOM);
    struct buf taken = r.done;
    buf_init(&r.done);
    assert_int_equal(add(&r, part(0, 4, "efgh"), &data, &len), 1);
    assert_memory_equal(taken.data + NET_HEADROOM, "abcd", 4);
    buf_fini(&taken);
    reassembly_fini(&r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(fragments_in_several_lanes_are_reassembled),
        cmocka_unit_test(inconsistent_fragments_are_rejected),
        cmocka_unit_test(the_bytes_held_in_all_lanes_are_bounded),
        cmocka_unit_test(announced_length_allocates_no_memory),
        cmocka_unit_test(large_message_gets_one_exactly_sized_buffer),
        cmocka_unit_test(complete_message_can_be_detached_with_its_buffer),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
