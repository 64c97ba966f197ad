#include "../base/check.h"
#include <string.h>
#include "base/err.h"
#include "cluster/envelope.h"
#include "net/frame.h"
#include "net/transport.h"
#include "proc/deadline.h"

#define NOW_MS 5000u

static const uint8_t seven[] = {7};

/* The node tables of two hosts, and each host's view of their session. */
struct pair {
    struct nodes a, b;
    struct envelope_ends from_a; /* used when a encodes for b */
    struct envelope_ends at_b;   /* used when b decodes from a */
};

static uint32_t named(const struct nodes *n, uint32_t host)
{
    return atomic_load(&nodes_get(n, host)->named);
}

static void introduce(struct nodes *n, struct envelope_ends *ends, const char *id, uint64_t host_id)
{
    ends->nodes = n;
    assert_int_equal(nodes_learn(n, host_id, id, strlen(id), &ends->peer), 0);
}

static void begin(struct pair *p)
{
    assert_int_equal(nodes_init(&p->a, 1), 0);
    assert_int_equal(nodes_init(&p->b, 2), 0);
    assert_int_equal(nodes_name_self(&p->a, "a@h:1"), 0);
    assert_int_equal(nodes_name_self(&p->b, "b@h:2"), 0);
    introduce(&p->a, &p->from_a, "b@h:2", 2);
    introduce(&p->b, &p->at_b, "a@h:1", 1);
}

static void end(struct pair *p)
{
    nodes_fini(&p->a);
    nodes_fini(&p->b);
}

static struct msg *message(enum msg_kind kind, struct pid from, struct pid to)
{
    struct msg *m = msg_new_copy(kind, seven, sizeof seven);
    m->from = from;
    m->to = to;
    m->ref = 99;
    m->code = 5;
    return m;
}

static int carry(struct pair *p, const struct msg *m, const char *name, struct envelope *out, struct buf *buf)
{
    buf_init(buf);
    assert_int_equal(envelope_encode(buf, &p->from_a, m, name, name ? strlen(name) : 0, NOW_MS), 0);
    return envelope_decode(&p->at_b, buf->data, buf->len, NULL, out);
}

static void message_round_trips_unchanged(void **state)
{
    struct pair p;
    struct envelope e;
    struct buf buf;
    (void)state;
    begin(&p);
    struct pid from = {atomic_load(&p.a.self), 3, 5}, to = {named(&p.a, p.from_a.peer), 8, 9};
    struct msg *m = message(MSG_CALL, from, to);
    m->flags = MSG_FAILED | MSG_RESERVED;
    assert_int_equal(carry(&p, m, NULL, &e, &buf), 0);
    assert_int_equal(e.msg->kind, MSG_CALL);
    assert_int_equal(e.msg->flags, MSG_FAILED | MSG_WIRE);
    assert_int_equal(e.msg->code, 5);
    assert_int_equal(e.msg->ref, 99);
    assert_true(pid_eq(e.msg->from, (struct pid){named(&p.b, p.at_b.peer), 3, 5}));
    assert_true(pid_eq(e.msg->to, (struct pid){atomic_load(&p.b.self), 8, 9}));
    assert_int_equal(e.msg->len, 1);
    msg_free(e.msg);
    msg_free(m);
    buf_fini(&buf);
    end(&p);
}

static void a_trace_context_travels_beside_the_payload(void **state)
{
    static const char given[] = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01 a=1";
    char text[TRACE_TEXT_MAX];
    struct pair p;
    struct envelope e;
    struct buf buf;
    (void)state;
    begin(&p);
    struct msg *m = message(MSG_CAST, PID_NONE, (struct pid){p.from_a.peer, 8, 9});
    m->trace = trace_parse(given, sizeof given - 1);
    assert_int_equal(carry(&p, m, NULL, &e, &buf), 0);
    assert_int_equal(trace_format(e.msg->trace, text), sizeof given - 1);
    assert_memory_equal(text, given, sizeof given - 1);
    assert_int_equal(e.msg->flags, MSG_WIRE);
    assert_int_equal(e.msg->len, sizeof seven);
    msg_free(e.msg);
    for (size_t len = 0; len < buf.len; len++)
        assert_int_equal(envelope_decode(&p.at_b, buf.data, len, NULL, &e), ERR_FORMAT);
    msg_free(m);
    buf_fini(&buf);
    end(&p);
}

static void decoded_message_reuses_its_receive_buffer(void **state)
{
    struct pair p;
    struct envelope e;
    struct buf block;
    (void)state;
    begin(&p);
    buf_init(&block);
    assert_int_equal(buf_reserve(&block, 1000), 0);
    block.len = NET_HEADROOM;
    struct msg *m = message(MSG_CAST, PID_NONE, (struct pid){p.from_a.peer, 8, 9});
    assert_int_equal(envelope_encode(&block, &p.from_a, m, "counter", 7, NOW_MS), 0);
    const uint8_t *data = block.data + NET_HEADROOM, *last = block.data + block.len - 1;
    size_t len = block.len - NET_HEADROOM;
    assert_int_equal(envelope_decode(&p.at_b, data, len - 1, &block, &e), ERR_FORMAT);
    assert_non_null(block.data);
    assert_int_equal(envelope_decode(&p.at_b, data, len, &block, &e), 0);
    assert_null(block.data);
    assert_ptr_equal(e.msg->data, last);
    assert_int_equal(*last, 7);
    assert_memory_equal(e.name, "counter", 7);
    msg_free(e.msg);
    msg_free(m);
    end(&p);
}

static void pre_cluster_and_third_node_identities_are_preserved(void **state)
{
    struct pair p;
    struct envelope e;
    struct buf buf;
    uint32_t third, seen;
    (void)state;
    begin(&p);
    assert_int_equal(nodes_learn(&p.a, 77, "c@h:3", 5, &third), 0);
    assert_int_equal(nodes_learn(&p.b, 77, "c@h:3", 5, &seen), 0);
    struct msg *m = message(MSG_SEND, (struct pid){0, 3, 5}, (struct pid){p.from_a.peer, 8, 9});
    assert_int_equal(carry(&p, m, NULL, &e, &buf), 0);
    assert_int_equal(e.msg->from.node, p.at_b.peer);
    assert_int_equal(e.msg->to.node, 0);
    msg_free(e.msg);
    buf_fini(&buf);
    m->from = (struct pid){named(&p.a, third), 3, 5};
    assert_int_equal(carry(&p, m, NULL, &e, &buf), 0);
    assert_true(pid_eq(e.msg->from, (struct pid){named(&p.b, seen), 3, 5}));
    msg_free(e.msg);
    buf_fini(&buf);
    msg_free(m);
    end(&p);
}

static void destination_can_be_a_name(void **state)
{
    struct pair p;
    struct envelope e;
    struct buf buf;
    (void)state;
    begin(&p);
    struct msg *m = message(MSG_CAST, PID_NONE, PID_NONE);
    assert_int_equal(carry(&p, m, "server", &e, &buf), 0);
    assert_int_equal(e.name_len, 6);
    assert_memory_equal(e.name, "server", 6);
    msg_free(e.msg);
    buf_fini(&buf);
    msg_free(m);
    end(&p);
}

static void local_only_message_kinds_are_rejected(void **state)
{
    static const enum msg_kind kinds[] = {MSG_TASK, MSG_NODE_LOST, (enum msg_kind)0, (enum msg_kind)200};
    struct pair p;
    struct envelope e;
    struct buf buf;
    (void)state;
    begin(&p);
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        struct msg *m = message(kinds[i], PID_NONE, (struct pid){p.from_a.peer, 8, 9});
        assert_int_equal(carry(&p, m, NULL, &e, &buf), ERR_FORMAT);
        buf_fini(&buf);
        msg_free(m);
    }
    end(&p);
}

static void calls_links_and_monitors_require_a_sender(void **state)
{
    static const enum msg_kind kinds[] = {MSG_CALL, MSG_REQUEST, MSG_GET_INFO,
                                          MSG_LINK, MSG_MONITOR, MSG_KILL};
    (void)state;
    struct pair p;
    struct envelope e;
    struct buf buf;
    begin(&p);
    struct pid to = {p.from_a.peer, 3, 4};
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        struct msg *m = message(kinds[i], PID_NONE, to);
        assert_int_equal(carry(&p, m, NULL, &e, &buf), kinds[i] == MSG_KILL ? 0 : ERR_FORMAT);
        if (kinds[i] == MSG_KILL)
            msg_free(e.msg);
        buf_fini(&buf);
        msg_free(m);
    }
    end(&p);
}

static void truncated_or_corrupted_envelopes_are_decoded_safely(void **state)
{
    struct pair p;
    struct envelope e;
    struct buf buf;
    (void)state;
    begin(&p);
    struct msg *m = message(MSG_CALL, (struct pid){p.from_a.peer, 1, 1}, (struct pid){p.from_a.peer, 8, 9});
    assert_int_equal(carry(&p, m, NULL, &e, &buf), 0);
    msg_free(e.msg);
    for (size_t len = 0; len < buf.len; len++)
        assert_int_equal(envelope_decode(&p.at_b, buf.data, len, NULL, &e), ERR_FORMAT);
    for (size_t at = 0; at < buf.len; at++)
        for (unsigned v = 0; v < 256; v++) {
            uint8_t was = buf.data[at];
            buf.data[at] = (uint8_t)v;
            if (envelope_decode(&p.at_b, buf.data, buf.len, NULL, &e) == 0)
                msg_free(e.msg);
            buf.data[at] = was;
        }
    buf_fini(&buf);
    msg_free(m);
    end(&p);
}

static void the_key_depends_on_the_sender_only(void **state)
{
    struct msg *m = message(MSG_SEND, (struct pid){0, 1, 1}, (struct pid){4, 8, 9});
    (void)state;
    uint64_t key = envelope_key(m);
    m->to.slot = 77;
    assert_int_equal(envelope_key(m), key);
    m->from.slot = 2;
    assert_true(envelope_key(m) != key);
    m->from = PID_NONE;
    assert_true(envelope_key(m) != CLUSTER_KEY);
    msg_free(m);
}

/* True if `later` waits for `earlier`, which has another key; see struct net_order. */
static bool follows(struct net_order later, struct net_order earlier, uint64_t earlier_key)
{
    return later.is_by_receiver != earlier.is_by_receiver && (later.receivers & earlier.receivers) &&
           (later.follows >> frame_lane(earlier_key) & 1);
}

static void a_message_to_an_address_follows_only_those_that_may_reach_its_process(void **)
{
    struct pid sender = {0, 1, 1}, router = {0, 2, 1}, child = {4, 8, 9}, other = {4, 9, 9};
    struct msg to_child = {.kind = MSG_CAST, .from = sender, .to = child};
    struct msg to_other = {.kind = MSG_CAST, .from = sender, .to = other};
    struct msg call = {.kind = MSG_CALL, .flags = MSG_ADDRESSED, .from = sender, .to = child};
    struct msg cast = {.kind = MSG_CAST, .flags = MSG_ADDRESSED, .from = router, .to = child};
    uint64_t key = envelope_key(&to_child);

    const struct msg *addressed[] = {&call, &cast};
    for (size_t i = 0; i < 2; i++) {
        struct net_order order = envelope_order(addressed[i], false);
        assert_true(follows(order, envelope_order(&to_child, false), key));
        assert_true(follows(envelope_order(&to_child, false), order, envelope_key(addressed[i])));
        assert_true(follows(order, envelope_broadcast_order((struct pid[]){other, child}, 2), key));

        assert_false(follows(order, envelope_order(&to_other, false), key));
        assert_false(follows(order, envelope_broadcast_order(&other, 1), key));
        assert_false(follows(envelope_order(&to_other, true), order, envelope_key(addressed[i])));
    }

    struct net_order named = envelope_order(&to_other, true);
    assert_true(follows(envelope_order(&call, false), named, key));
    assert_false(follows(envelope_order(&cast, false), named, key));
    assert_int_equal(envelope_order(&call, false).follows, 1u << frame_lane(key));
}

static void a_deadline_travels_as_the_time_remaining(void **state)
{
    struct pair p;
    struct envelope e;
    struct buf buf;
    (void)state;
    begin(&p);
    struct msg *m = message(MSG_CALL, (struct pid){0, 3, 5}, (struct pid){p.from_a.peer, 8, 9});
    m->flags = MSG_ADDRESSED;
    deadline_set(m, NOW_MS - 300, deadline_of_timeout(1000, 1000));
    assert_int_equal(carry(&p, m, NULL, &e, &buf), 0);
    assert_int_equal(e.deadline.remaining_ms, 700);
    assert_int_equal(e.deadline.patience_ms, 200);
    assert_int_equal(e.deadline.age_ms, 300);
    assert_memory_equal(e.msg->data, seven, sizeof seven);
    msg_free(e.msg);
    msg_free(m);
    buf_fini(&buf);
    end(&p);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(message_round_trips_unchanged),
        cmocka_unit_test(a_trace_context_travels_beside_the_payload),
        cmocka_unit_test(decoded_message_reuses_its_receive_buffer),
        cmocka_unit_test(pre_cluster_and_third_node_identities_are_preserved),
        cmocka_unit_test(destination_can_be_a_name),
        cmocka_unit_test(a_deadline_travels_as_the_time_remaining),
        cmocka_unit_test(local_only_message_kinds_are_rejected),
        cmocka_unit_test(calls_links_and_monitors_require_a_sender),
        cmocka_unit_test(truncated_or_corrupted_envelopes_are_decoded_safely),
        cmocka_unit_test(the_key_depends_on_the_sender_only),
        cmocka_unit_test(a_message_to_an_address_follows_only_those_that_may_reach_its_process),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
