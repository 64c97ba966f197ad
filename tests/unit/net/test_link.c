#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>
#include "base/err.h"
#include "net/link.h"

#define NUMBER 0x10000u

/* A fake socket that accepts at most `room` bytes. */
struct socket {
    struct channel channel;
    struct buf written;
    size_t room;
    bool broken;
    unsigned attentions;
};

static long socket_write(void *conn, const void *data, size_t len)
{
    struct socket *s = conn;
    if (s->broken)
        return ERR_IO;
    size_t part = len < s->room ? len : s->room;
    s->room -= part;
    assert_int_equal(buf_append(&s->written, data, part), 0);
    return (long)part;
}

static void socket_attention(void *conn)
{
    ((struct socket *)conn)->attentions++;
}

static const struct link_port port = {.try_write = socket_write, .attention = socket_attention};

static void open_both(struct link *l, struct socket *s, size_t room)
{
    *s = (struct socket){.room = room};
    buf_init(&s->written);
    assert_int_equal(channel_init(&s->channel, NULL, false), 0);
    assert_int_equal(link_init(l, "b@127.0.0.1:2"), 0);
    link_open(l, NUMBER, 7, 100000, true);
}

static void close_both(struct link *l, struct socket *s)
{
    link_detach(l);
    link_fini(l);
    channel_fini(&s->channel);
    buf_fini(&s->written);
}

/* Stores one letter in `out` for the type of each frame written so far. */
static void types(const struct socket *s, char *out)
{
    static const char letters[] = "?HAREDKUG";
    size_t at = 0, used;
    struct frame f;
    while (frame_decode(s->written.data + at, s->written.len - at, &f, &used) == 1) {
        *out++ = letters[f.type];
        at += used;
    }
    *out = '\0';
}

static int send_some(struct link *l, size_t len)
{
    static const uint8_t data[70000];
    return link_send(l, NUMBER, 1, NET_WHOLE(data, len), 0);
}

static void messages_wait_for_a_connection_and_are_then_written_at_once(void **state)
{
    (void)state;
    struct link l;
    struct socket s;
    char got[16];
    open_both(&l, &s, SIZE_MAX);
    assert_int_equal(send_some(&l, 10), 0);
    assert_int_equal(send_some(&l, 70000), 0);
    assert_int_equal(s.written.len, 0);
    link_attach(&l, &s, &port, &s.channel, false);
    assert_int_equal(send_some(&l, 10), 0);
    types(&s, got);
    assert_string_equal(got, "DDDD");
    assert_int_equal(s.attentions, 0);
    close_both(&l, &s);
}

static void consecutive_messages_are_written_together(void **state)
{
    static const uint8_t data[LINK_DEFERRED * 2 / 3];
    (void)state;
    struct link l;
    struct socket s;
    char got[16];
    open_both(&l, &s, SIZE_MAX);
    link_attach(&l, &s, &port, &s.channel, false);
    assert_int_equal(link_send(&l, NUMBER, 1, NET_WHOLE(data, 10), SEND_LATER), 0);
    assert_int_equal(link_send(&l, NUMBER, 1, NET_WHOLE(data, 10), SEND_LATER), 0);
    assert_int_equal(s.written.len, 0);
    link_pump(&l);
    types(&s, got);
    assert_string_equal(got, "DD");
    assert_int_equal(link_send(&l, NUMBER, 1, NET_WHOLE(data, sizeof data), SEND_LATER), 0);
    types(&s, got);
    assert_string_equal(got, "DD");
    assert_int_equal(link_send(&l, NUMBER, 1, NET_WHOLE(data, sizeof data), SEND_LATER),
                     0); /* enough for a write */
    types(&s, got);
    assert_string_equal(got, "DDDD");
    close_both(&l, &s);
}

static void unwritten_bytes_are_left_to_the_event_loop(void **state)
{
    (void)state;
    struct link l;
    struct socket s;
    struct buf rest;
    char got[16];
    open_both(&l, &s, 15);
    link_attach(&l, &s, &port, &s.channel, false);
    assert_int_equal(send_some(&l, 10), 0);
    assert_int_equal(s.written.len, 15);
    assert_int_equal(s.attentions, 1);
    assert_true(link_take_output(&l, &rest));
    assert_false(link_take_output(&l, &(struct buf){0}));
    assert_int_equal(buf_append(&s.written, rest.data, rest.len), 0);
    buf_fini(&rest);
    s.room = SIZE_MAX;
    assert_int_equal(send_some(&l, 10), 0); /* the loop is writing, so the message is only queued */
    types(&s, got);
    assert_string_equal(got, "D");
    link_idle(&l);
    types(&s, got);
    assert_string_equal(got, "DD");
    close_both(&l, &s);
}

static void urgent_messages_overtake_and_need_a_connection(void **state)
{
    (void)state;
    struct link l;
    struct socket s;
    char got[16];
    open_both(&l, &s, SIZE_MAX);
    assert_int_equal(link_send_urgent(&l, NUMBER, "beat", 4), ERR_NOCONNECTION);
    link_attach(&l, &s, &port, &s.channel, true);
    assert_int_equal(send_some(&l, 10), 0);
    assert_int_equal(link_send_urgent(&l, NUMBER, "beat", 4), 0);
    assert_int_equal(link_send_urgent(&l, NUMBER, "rumour", 6), 0);
    assert_int_equal(link_send_urgent(&l, NUMBER + 1, "rumour", 6), ERR_NOCONNECTION);
    link_idle(&l);
    types(&s, got);
    assert_string_equal(got, "UUD");
    close_both(&l, &s);
}

static void urgent_frames_are_bounded(void **state)
{
    (void)state;
    struct link l;
    struct socket s;
    static const uint8_t data[60000];
    int err;
    open_both(&l, &s, SIZE_MAX);
    link_attach(&l, &s, &port, &s.channel, true);
    while ((err = link_send_urgent(&l, NUMBER, data, sizeof(data))) == 0)
        assert_true(l.urgent.len <= LINK_MAX_URGENT);
    assert_int_equal(err, ERR_OVERLOADED);
    close_both(&l, &s);
}

static void goodbye_is_written_last_and_rejects_further_sends(void **state)
{
    (void)state;
    struct link l;
    struct socket s;
    char got[16];
    open_both(&l, &s, SIZE_MAX);
    link_attach(&l, &s, &port, &s.channel, true);
    assert_int_equal(send_some(&l, 10), 0);
    link_goodbye(&l);
    assert_int_equal(send_some(&l, 10), ERR_NOCONNECTION);
    assert_int_equal(link_peer_no(&l), 0);
    assert_false(link_goodbye_out(&l));
    link_idle(&l);
    types(&s, got);
    assert_string_equal(got, "DG");
    assert_true(s.attentions > 0);
    assert_true(link_goodbye_out(&l));
    close_both(&l, &s);
}

static void failed_write_notifies_the_loop_and_loses_nothing(void **state)
{
    (void)state;
    struct link l;
    struct socket s, next;
    char got[16];
    open_both(&l, &s, SIZE_MAX);
    s.broken = true;
    link_attach(&l, &s, &port, &s.channel, false);
    assert_int_equal(send_some(&l, 10), 0);
    assert_true(link_failed(&l));
    assert_int_equal(s.attentions, 1);
    assert_int_equal(send_some(&l, 10), 0);
    assert_int_equal(s.attentions, 1);
    link_detach(&l);
    next = (struct socket){.room = SIZE_MAX};
    buf_init(&next.written);
    assert_int_equal(channel_init(&next.channel, NULL, false), 0);
    link_resume(&l, 0);
    link_attach(&l, &next, &port, &next.channel, false);
    types(&next, got);
    assert_string_equal(got, "DD");
    link_detach(&l);
    channel_fini(&next.channel);
    buf_fini(&next.written);
    close_both(&l, &s);
}

/* A sending thread must not be kept busy by data that other threads have queued, however fast the peer reads. */
static void each_turn_writes_a_bounded_amount_and_leaves_the_rest_to_the_loop(void **state)
{
    static const uint8_t data[4 * LINK_TURN];
    (void)state;
    struct link l;
    struct socket s;
    open_both(&l, &s, SIZE_MAX);
    link_attach(&l, &s, &port, &s.channel, false);
    assert_int_equal(link_send(&l, NUMBER, 1, NET_WHOLE(data, sizeof data), 0), 0);
    for (unsigned turn = 1; turn <= 4; turn++) {
        assert_int_equal(s.attentions, turn);
        assert_true(s.written.len >= turn * LINK_TURN && s.written.len < (turn + 1) * LINK_TURN);
        link_pump(&l);
    }
    assert_int_equal(s.attentions, 4);
    assert_true(s.written.len > sizeof data);
    close_both(&l, &s);
}

static void acknowledgement_is_piggybacked_or_sent_alone(void **state)
{
    (void)state;
    struct link l;
    struct socket s;
    char got[16];
    const uint8_t *data;
    size_t len;
    struct buf big;
    struct frame f = {.type = FRAME_DATA, .number = 1, .total = 1, .data = (const uint8_t *)"x", .len = 1};
    open_both(&l, &s, SIZE_MAX);
    buf_init(&big);
    link_attach(&l, &s, &port, &s.channel, false);
    assert_int_equal(link_receive(&l, &f, &data, &len, &big), 1);
    assert_true(link_ack(&l));
    assert_int_equal(send_some(&l, 10), 0);
    assert_false(link_ack(&l)); /* that frame has already carried the acknowledgement */
    f.number = 2;
    assert_int_equal(link_receive(&l, &f, &data, &len, &big), 1);
    link_flush_acks(&l);
    assert_false(link_ack(&l));
    types(&s, got);
    assert_string_equal(got, "DK");
    buf_fini(&big);
    close_both(&l, &s);
}

static void link_number_is_invalid_after_its_session_ends(void **state)
{
    (void)state;
    struct link l;
    struct socket s;
    open_both(&l, &s, SIZE_MAX);
    assert_int_equal(send_some(&l, 10), 0);
    assert_true(l.session.pending > 0);
    link_over(&l);
    assert_int_equal(send_some(&l, 10), ERR_NOCONNECTION);
    link_open(&l, NUMBER * 2, 8, 1000, true);
    assert_int_equal(send_some(&l, 10), ERR_NOCONNECTION);
    assert_int_equal(link_init(&(struct link){0}, "nonsense"), ERR_NODEID);
    close_both(&l, &s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(messages_wait_for_a_connection_and_are_then_written_at_once),
        cmocka_unit_test(consecutive_messages_are_written_together),
        cmocka_unit_test(unwritten_bytes_are_left_to_the_event_loop),
        cmocka_unit_test(urgent_messages_overtake_and_need_a_connection),
        cmocka_unit_test(urgent_frames_are_bounded),
        cmocka_unit_test(goodbye_is_written_last_and_rejects_further_sends),
        cmocka_unit_test(failed_write_notifies_the_loop_and_loses_nothing),
        cmocka_unit_test(each_turn_writes_a_bounded_amount_and_leaves_the_rest_to_the_loop),
        cmocka_unit_test(acknowledgement_is_piggybacked_or_sent_alone),
        cmocka_unit_test(link_number_is_invalid_after_its_session_ends),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
