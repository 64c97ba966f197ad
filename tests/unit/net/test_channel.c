#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>
#include "base/err.h"
#include "net/channel.h"
#include "net/hello.h"

struct ends {
    struct tls_context *tls[2];
    struct channel dialler;
    struct channel acceptor;
};

static struct tls_context *context(const char *secret)
{
    struct tls_context *c = NULL;
    if (secret)
        assert_int_equal(tls_context_new_secret(&c, secret, strlen(secret)), 0);
    return c;
}

static void ends_open(struct ends *e, const char *dialler, const char *acceptor)
{
    e->tls[0] = context(dialler);
    e->tls[1] = context(acceptor);
    assert_int_equal(channel_init(&e->dialler, e->tls[0], false), 0);
    assert_int_equal(channel_init(&e->acceptor, e->tls[1], true), 0);
}

static void ends_close(struct ends *e)
{
    channel_fini(&e->dialler);
    channel_fini(&e->acceptor);
    tls_context_delete(e->tls[0]);
    tls_context_delete(e->tls[1]);
}

/* Transfers all pending output, `step` bytes at a time. Returns the first nonzero result, or 0. */
static int carry(struct channel *from, struct channel *to, size_t step)
{
    int err = 0;
    for (size_t at = 0; at < from->out.len && !err; at += step)
        err = channel_feed(to, from->out.data + at, from->out.len - at < step ? from->out.len - at : step);
    buf_clear(&from->out);
    return err;
}

static void seal_hello(struct channel *c)
{
    struct hello hello = {
        .versions = NET_VERSIONS, .id = "a@h:1", .id_len = 5, .to = "b@h:2", .to_len = 5, .host_id = 1};
    struct buf b;
    buf_init(&b);
    assert_int_equal(hello_encode(&b, FRAME_HELLO, &hello), 0);
    assert_int_equal(channel_seal(c, b.data, b.len), 0);
    buf_fini(&b);
}

static void seal_message(struct channel *c, size_t len)
{
    static const uint8_t data[FRAME_MAX_PAYLOAD];
    struct frame f = {.type = FRAME_URGENT, .data = data, .len = len};
    struct buf b;
    buf_init(&b);
    assert_int_equal(frame_encode(&b, &f), 0);
    assert_int_equal(channel_seal(c, b.data, b.len), 0);
    buf_fini(&b);
}

static void frames_pass(const char *secret, size_t step)
{
    const unsigned hello = CHANNEL_ALLOW(FRAME_HELLO), rumour = CHANNEL_ALLOW(FRAME_URGENT);
    struct ends e;
    struct frame f;
    ends_open(&e, secret, secret);
    for (int i = 0; i < 3 && !(e.dialler.open && e.acceptor.open); i++) {
        assert_int_equal(carry(&e.dialler, &e.acceptor, step), 0);
        assert_int_equal(carry(&e.acceptor, &e.dialler, step), 0);
    }
    assert_true(e.dialler.open && e.acceptor.open);
    seal_hello(&e.dialler);
    seal_message(&e.dialler, 5);
    seal_message(&e.dialler, 60000);
    assert_int_equal(carry(&e.dialler, &e.acceptor, step), 0);
    assert_int_equal(channel_next(&e.acceptor, hello, &f), 1);
    assert_int_equal(f.type, FRAME_HELLO);
    assert_int_equal(channel_next(&e.acceptor, rumour, &f), 1);
    assert_int_equal(f.len, 5);
    assert_int_equal(channel_next(&e.acceptor, rumour, &f), 1);
    assert_int_equal(f.len, 60000);
    assert_int_equal(channel_next(&e.acceptor, rumour, &f), 0);
    seal_message(&e.acceptor, 7);
    assert_int_equal(carry(&e.acceptor, &e.dialler, step), 0);
    assert_int_equal(channel_next(&e.dialler, hello, &f), ERR_FORMAT); /* not allowed now */
    assert_int_equal(channel_next(&e.dialler, rumour, &f), 1);
    ends_close(&e);
}

static void frames_pass_with_any_fragmentation(void **state)
{
    (void)state;
    for (size_t step = 1; step < 100000; step *= 10) {
        frames_pass(NULL, step);
        frames_pass("secret", step);
    }
}

static void a_secret_on_one_side_only_is_noticed_on_both(void **state)
{
    (void)state;
    const unsigned refuse = CHANNEL_ALLOW(FRAME_REFUSE);
    struct ends e;
    struct frame f;
    for (size_t step = 1; step < 1000; step *= 30) {
        ends_open(&e, "secret", NULL);
        assert_int_equal(carry(&e.dialler, &e.acceptor, step), ERR_AUTH);
        assert_int_equal(carry(&e.acceptor, &e.dialler, step), ERR_AUTH);
        ends_close(&e);
        ends_open(&e, NULL, "secret");
        seal_hello(&e.dialler);
        assert_int_equal(carry(&e.dialler, &e.acceptor, step), ERR_AUTH);
        assert_int_equal(carry(&e.acceptor, &e.dialler, step), 0);
        assert_int_equal(channel_next(&e.dialler, refuse, &f), 1);
        assert_int_equal(f.reason, REFUSAL_SECRET);
        ends_close(&e);
    }
}

static void different_secrets_are_noticed_on_both_sides(void **state)
{
    (void)state;
    struct ends e;
    ends_open(&e, "secret", "another");
    assert_int_equal(carry(&e.dialler, &e.acceptor, 10), ERR_AUTH);
    assert_int_equal(carry(&e.acceptor, &e.dialler, 10), ERR_AUTH);
    ends_close(&e);
}

static void acceptor_buffers_at_most_one_record_before_validating_it(void **state)
{
    (void)state;
    struct ends e;
    uint8_t hello[9] = {0x16, 3, 1, 0x07, 0xfb, 1, 0, 0x07, 0xf7}; /* 2,048 bytes including the header */
    uint8_t byte = 0;
    ends_open(&e, NULL, "secret");
    assert_int_equal(channel_feed(&e.acceptor, hello, sizeof(hello)), 0);
    int err = 0;
    unsigned fed = sizeof(hello);
    for (; fed < 3000 && !err; fed++) {
        assert_null(e.acceptor.tls);
        err = channel_feed(&e.acceptor, &byte, 1);
    }
    assert_int_equal(err, ERR_AUTH); /* the record is complete, but is not a ClientHello */
    assert_int_equal(fed, TLS_MAX_FIRST_RECORD);
    ends_close(&e);
    hello[4] = 0xfc;
    hello[8] = 0xf8; /* one byte more */
    ends_open(&e, NULL, "secret");
    assert_int_equal(channel_feed(&e.acceptor, hello, sizeof(hello)), ERR_FORMAT);
    assert_int_equal(e.acceptor.out.len, 0); /* an unauthenticated client gets no response */
    ends_close(&e);
}

static void foreign_protocol_is_rejected_at_the_first_byte(void **state)
{
    (void)state;
    struct ends e;
    for (unsigned first = 1; first < 256; first++) {
        uint8_t byte = (uint8_t)first;
        if (first >= 20 && first <= 24)
            continue;
        ends_open(&e, NULL, "secret");
        assert_int_equal(channel_feed(&e.acceptor, &byte, 1), ERR_FORMAT);
        assert_int_equal(channel_feed(&e.dialler, &byte, 1), ERR_FORMAT);
        ends_close(&e);
    }
}

static void stream_of_long_frames_arrives_whole_in_a_bounded_buffer(void **state)
{
    (void)state;
    static uint8_t data[FRAME_MAX_PAYLOAD];
    struct ends e;
    struct buf frames = {};
    struct frame f;
    unsigned received = 0;
    ends_open(&e, NULL, NULL);

    for (unsigned i = 0; i < 50; i++) {
        memset(data, (int)i, sizeof data);
        buf_clear(&frames);
        assert_int_equal(
            frame_encode(&frames, &(struct frame){.type = FRAME_URGENT, .data = data, .len = sizeof data}),
            0);
        assert_int_equal(channel_seal_buf(&e.dialler, &frames), 0);
    }

    const struct buf *out = &e.dialler.out;
    for (size_t at = 0, step = 50000; at < out->len; at += step) {
        assert_int_equal(
            channel_feed(&e.acceptor, out->data + at, out->len - at < step ? out->len - at : step), 0);
        while (channel_next(&e.acceptor, CHANNEL_ALLOW(FRAME_URGENT), &f) == 1) {
            memset(data, (int)received++, sizeof data);
            assert_int_equal(f.len, sizeof data);
            assert_memory_equal(f.data, data, sizeof data);
        }
    }

    assert_int_equal(received, 50);
    assert_true(e.acceptor.in.cap <= 4 * FRAME_MAX_PAYLOAD);
    buf_fini(&frames);
    ends_close(&e);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(frames_pass_with_any_fragmentation),
        cmocka_unit_test(a_secret_on_one_side_only_is_noticed_on_both),
        cmocka_unit_test(different_secrets_are_noticed_on_both_sides),
        cmocka_unit_test(acceptor_buffers_at_most_one_record_before_validating_it),
        cmocka_unit_test(foreign_protocol_is_rejected_at_the_first_byte),
        cmocka_unit_test(stream_of_long_frames_arrives_whole_in_a_bounded_buffer),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
