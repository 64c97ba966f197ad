#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>
#include "base/alloc.h"
#include "base/err.h"
#include "net/frame.h"
#include "seed.h"

static void encode(struct buf *b, const struct frame *f)
{
    buf_init(b);
    assert_int_equal(frame_encode(b, f), 0);
}

static void round_trip(const struct frame *f)
{
    struct buf b;
    struct frame got;
    size_t used = 0;
    encode(&b, f);
    for (size_t i = 0; i < b.len; i++)
        assert_int_equal(frame_decode(b.data, i, &got, &used), 0);
    assert_int_equal(frame_decode(b.data, b.len, &got, &used), 1);
    assert_int_equal(used, b.len);
    assert_int_equal(got.type, f->type);
    assert_int_equal(got.number, f->number);
    assert_int_equal(got.acknowledged, f->acknowledged);
    assert_int_equal(got.key, f->key);
    assert_int_equal(got.total, f->total);
    assert_int_equal(got.reason, f->reason);
    assert_int_equal(got.version, f->version);
    assert_int_equal(got.known_incarnation, f->known_incarnation);
    assert_int_equal(got.challenge, f->challenge);
    assert_int_equal(got.len, f->len);
    if (f->len)
        assert_memory_equal(got.data, f->data, f->len);
    buf_fini(&b);
}

static void every_frame_round_trips(void **state)
{
    (void)state;
    const uint8_t data[] = "some bytes";
    round_trip(&(struct frame){.type = FRAME_HELLO, .data = data, .len = 10});
    round_trip(&(struct frame){.type = FRAME_HELLO_ACK, .data = data, .len = 10});
    round_trip(&(struct frame){
        .type = FRAME_REFUSE, .version = 0xabcd, .reason = 9, .known_incarnation = UINT64_MAX});
    round_trip(&(struct frame){.type = FRAME_READY, .challenge = 0x1122334455667788u});
    round_trip(&(struct frame){.type = FRAME_DATA,
                               .number = 1ull << 63,
                               .acknowledged = 5,
                               .key = 6,
                               .total = 0xfffffff,
                               .data = data,
                               .len = 10});
    round_trip(&(struct frame){.type = FRAME_ACK, .acknowledged = 0x0102030405060708});
    round_trip(&(struct frame){.type = FRAME_GOODBYE});
    round_trip(&(struct frame){.type = FRAME_URGENT, .data = data, .len = 10});
}

static void the_bytes_are_big_endian_and_length_prefixed(void **state)
{
    (void)state;
    static const uint8_t expected[] = {0, 0, 0, 30, 5, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0,
                                       0, 0, 0, 2,  0, 0, 0, 0, 0, 0, 1, 3, 0, 0, 0, 1, 'x'};
    struct buf b;
    encode(&b, &(struct frame){.type = FRAME_DATA,
                               .number = 1,
                               .acknowledged = 2,
                               .key = 259,
                               .total = 1,
                               .data = (const uint8_t *)"x",
                               .len = 1});
    assert_int_equal(b.len, sizeof(expected));
    assert_memory_equal(b.data, expected, sizeof(expected));
    buf_fini(&b);
}

static void the_largest_payload_passes_and_one_byte_more_does_not(void **state)
{
    (void)state;
    uint8_t *data = mem_zalloc(1, FRAME_MAX_PAYLOAD + 1);
    struct frame f = {.type = FRAME_DATA, .total = 1u << 20, .data = data, .len = FRAME_MAX_PAYLOAD}, got;
    struct buf b;
    size_t used;
    round_trip(&f);
    f.len++;
    buf_init(&b);
    assert_int_equal(frame_encode(&b, &f), ERR_TOOLARGE);
    assert_int_equal(b.len, 0);
    /* If a peer declares such a length, the frame is rejected from its header alone, without waiting for the body. */
    static const uint8_t head[] = {0, 1, 0, 30, FRAME_DATA};
    assert_int_equal(frame_decode(head, sizeof(head), &got, &used), ERR_FORMAT);
    buf_fini(&b);
    mem_free(data);
}

static void malformed_headers_are_rejected(void **state)
{
    (void)state;
    static const uint8_t bad[][5] = {
        {0, 0, 0, 0, FRAME_READY},       /* no room for the type */
        {0, 0, 0, 10, FRAME_READY},      /* too long for its type */
        {0, 0, 0, 8, FRAME_ACK},         /* too short for its type */
        {0, 0, 0, 28, FRAME_DATA},       /* too short for its type */
        {0, 0, 0, 1, 0},                 /* no such type */
        {0, 0, 0, 1, FRAME_GOODBYE + 1}, /* no such type */
        {0xff, 0xff, 0xff, 0xff, FRAME_HELLO},
    };
    struct frame got;
    size_t used;
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
        assert_int_equal(frame_decode(bad[i], 5, &got, &used), ERR_FORMAT);
}

static void fragment_is_non_empty_and_no_longer_than_its_message(void **state)
{
    (void)state;
    struct frame f = {.type = FRAME_DATA, .total = 2, .data = (const uint8_t *)"xyz"}, got;
    struct buf b;
    size_t used;
    for (f.len = 0; f.len <= 3; f.len++) {
        encode(&b, &f);
        assert_int_equal(frame_decode(b.data, b.len, &got, &used), f.len % 3 ? 1 : ERR_FORMAT);
        buf_fini(&b);
    }
}

static void random_input_never_yields_more_bytes_than_it_contains(void **state)
{
    (void)state;
    uint64_t seed = test_seed(88172645463325252u);
    for (int round = 0; round < 20000; round++) {
        uint8_t data[48];
        for (size_t i = 0; i < sizeof(data); i++) {
            seed ^= seed << 13;
            seed ^= seed >> 7;
            seed ^= seed << 17;
            data[i] = (uint8_t)(i < 2 ? 0 : i < 5 ? seed & 31 : seed);
        }
        struct frame got;
        size_t used = 0;
        if (frame_decode(data, sizeof(data), &got, &used) == 1) {
            assert_true(used <= sizeof(data));
            assert_true(got.len == 0 || (got.data >= data && got.data + got.len <= data + used));
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_frame_round_trips),
        cmocka_unit_test(the_bytes_are_big_endian_and_length_prefixed),
        cmocka_unit_test(the_largest_payload_passes_and_one_byte_more_does_not),
        cmocka_unit_test(malformed_headers_are_rejected),
        cmocka_unit_test(fragment_is_non_empty_and_no_longer_than_its_message),
        cmocka_unit_test(random_input_never_yields_more_bytes_than_it_contains),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
