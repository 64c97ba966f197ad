/* test_operations.c - the frames of an established connection, and when a second connection to a silent node is dialled. */
#include "hubs.h"

static void run_until_ms(struct net *n, uint64_t ms)
{
    while (n->now_ms < ms && step(n)) {
    }
}

static void redial(struct side *s)
{
    s->hub.base.ops->redial(&s->hub.base, s->peer);
}

/* TCP would wait for seconds before it sends again on the old connection. */
static void a_path_that_heals_is_used_again_within_a_second(void **state)
{
    (void)state;
    for (int who = 0; who < 4; who++) {
        struct net n;
        net_open(&n, who % 2 ? "secret" : NULL);
        struct side *a = &n.side[0], *b = &n.side[1];
        net_connect(&n);
        block(&n);
        uint64_t blocked_ms = n.now_ms;
        talk(a, 2);
        redial(a);
        if (who > 1)
            redial(b);
        run_until_ms(&n, blocked_ms + 8000);
        assert_true(n.dials >= 15 && n.dials <= 35);
        assert_int_equal(a->resumes + b->resumes, 0);
        n.blocked = false;
        run_until_ms(&n, blocked_ms + 9000);
        assert_int_equal(a->resumes, 1);
        assert_int_equal(b->resumes, 1);
        assert_int_equal(b->next, 1);
        talk(a, 2);
        run_until_ms(&n, blocked_ms + 15000);
        assert_int_equal(b->next, 2);
        assert_int_equal(connections_of(&a->hub), 1);
        assert_int_equal(connections_of(&b->hub), 1);
        net_close(&n);
    }
}

static void silent_connection_is_kept_when_it_recovers(void **state)
{
    (void)state;
    struct net n;
    net_open(&n, NULL);
    struct side *a = &n.side[0], *b = &n.side[1];
    net_connect(&n);
    n.blocked = true; /* for new connections only */
    redial(a);
    run_until_ms(&n, n.now_ms + 2000);
    unsigned dials = n.dials;
    assert_true(dials > 3);
    talk(b, 1);
    run_until_ms(&n, n.now_ms + 5000);
    assert_int_equal(a->next, 1);
    assert_int_equal(n.dials, dials);
    assert_int_equal(a->resumes + b->resumes, 0);
    assert_int_equal(connections_of(&a->hub), 1);
    net_close(&n);
}

/* A new connection would wait in the same queue, and the data in transit on the old connection would be lost. */
static void a_slow_node_on_a_good_path_is_not_dialled_again(void **state)
{
    (void)state;
    for (unsigned lost = 0; lost < 2; lost++) {
        struct net n;
        net_open(&n, NULL);
        struct side *a = &n.side[0];
        net_connect(&n);
        unsigned dials = n.dials;
        n.now_ms += 2000;
        n.acknowledged_ms = lost ? 1900 : 100;
        redial(a);
        run_until_ms(&n, n.now_ms + 1000);
        assert_int_equal(n.dials, dials + lost);
        assert_int_equal(a->resumes, lost);
        net_close(&n);
    }
}

/* The node became suspect because it was slow. When its path breaks later, there is no second notification. */
static void broken_path_to_a_slow_node_is_redialled_until_it_heals(void **state)
{
    (void)state;
    struct net n;
    net_open(&n, NULL);
    struct side *a = &n.side[0];
    net_connect(&n);
    unsigned dials = n.dials;
    n.now_ms += 2000;
    n.acknowledged_ms = 100;
    redial(a);
    run_until_ms(&n, n.now_ms + 3000);
    assert_int_equal(n.dials, dials);
    block(&n);
    n.acknowledged_ms = 60000;
    run_until_ms(&n, n.now_ms + 3000);
    assert_true(n.dials > dials + 2);
    assert_int_equal(a->resumes, 0);
    n.blocked = false;
    run_until_ms(&n, n.now_ms + 1500);
    assert_int_equal(a->resumes, 1);
    net_close(&n);
}

/* The decision whether to dial a second connection is repeated after a delay. That delay must not apply once the old one closes. */
static void closed_connection_to_a_slow_node_is_redialled_immediately(void **state)
{
    (void)state;
    struct net n;
    net_open(&n, NULL);
    struct side *a = &n.side[0];
    net_connect(&n);
    n.now_ms += 2000;
    n.acknowledged_ms = 100;
    redial(a);
    run_until_ms(&n, n.now_ms + 10);
    uint64_t closed_ms = n.now_ms;
    cut(&n, 0, 0);
    while (a->resumes == 0 && step(&n))
        ;
    assert_int_equal(a->resumes, 1);
    assert_true(n.now_ms - closed_ms < 50);
    net_close(&n);
}

/* The reset shows that the path works, and only the next dial can show that the node is gone. */
static void a_redial_that_is_reset_while_it_connects_is_repeated_at_once(void **state)
{
    (void)state;
    struct net n;
    net_open(&n, NULL);
    struct side *a = &n.side[0];
    net_connect(&n);
    cut(&n, 0, 0);
    for (unsigned i = 0; i < 50 && !hub_slot(&a->hub, 0)->dialling; i++)
        (void)step(&n);

    struct conn *redialled = hub_slot(&a->hub, 0)->dialling;
    assert_non_null(redialled);
    assert_int_equal(redialled->phase, CONN_DIALLING);
    conn_dial_failed(redialled, REFUSAL_CLOSED, "connection reset by peer");
    assert_null(hub_slot(&a->hub, 0)->dialling);

    n.now_ms += 5;
    hub_tick(&a->hub);
    assert_non_null(hub_slot(&a->hub, 0)->dialling);
    net_close(&n);
}

static void malformed_frames_close_the_connection_and_eventually_the_session(void **state)
{
    (void)state;
    struct net n;
    net_open(&n, NULL);
    struct side *a = &n.side[0];
    assert_int_equal(dial(&n, 0), 0);
    for (unsigned attack = 0; attack < 3; attack++) {
        for (unsigned i = 0; i < 200 && a->ups + a->resumes <= attack; i++)
            (void)step(&n);
        for (unsigned i = 0; i < n.count; i++)
            if (n.conns[i]->side == 0 && n.conns[i]->base.phase == CONN_UP)
                conn_bytes(&n.conns[i]->base, (const uint8_t *)"\0\0\0\1\1", 5);
        free_gone(&n);
    }
    assert_int_equal(a->closes[PEER_PROTOCOL], 2);
    assert_int_equal(a->closes[PEER_RESET], 1);
    assert_int_equal(a->hub.base.turned_away, 3);
    for (unsigned i = 0; i < 200 && a->ups < 2; i++)
        (void)step(&n);
    assert_int_equal(a->ups, 2);
    net_close(&n);
}

static unsigned rumours;

static void note_rumour(void *ctx, uint64_t peer, const uint8_t *data, size_t len)
{
    struct side *s = ctx;
    assert_int_equal(peer, s->peer);
    assert_int_equal(len, 6);
    assert_memory_equal(data, "rumour", 6);
    rumours++;
}

static void give(struct net *n, int side, const void *bytes, size_t len)
{
    conn_bytes(&net_up(n, side)->base, bytes, len);
    free_gone(n);
}

static void messages_of_any_size_arrive_in_their_order(void **state)
{
    (void)state;
    struct net n;
    net_open(&n, NULL);
    net_connect(&n);
    for (unsigned i = 0; i < 2000 && n.side[1].next < 50; i++) {
        talk(&n.side[0], 50);
        talk(&n.side[1], 50);
        (void)step(&n);
    }
    assert_int_equal(n.side[1].next, 50);
    assert_int_equal(n.side[0].wrong + n.side[1].wrong, 0);
    net_close(&n);
}

static void urgent_message_triggers_its_event(void **state)
{
    (void)state;
    struct net n;
    net_open(&n, NULL);
    rumours = 0;
    n.events.urgent = note_rumour;
    net_connect(&n);
    struct transport *t = &n.side[0].hub.base;
    assert_int_equal(t->ops->send_urgent(t, n.side[0].peer, "rumour", 6), 0);
    net_run(&n, 30);
    assert_int_equal(rumours, 1);
    net_close(&n);
}

static void acknowledging_unsent_data_is_a_protocol_violation(void **state)
{
    (void)state;
    struct net n;
    struct buf buf;
    net_open(&n, NULL);
    net_connect(&n);
    buf_init(&buf);
    assert_int_equal(frame_encode(&buf, &(struct frame){.type = FRAME_ACK, .acknowledged = 999}), 0);
    give(&n, 0, buf.data, buf.len);
    assert_int_equal(n.side[0].closes[PEER_PROTOCOL], 1);
    assert_int_equal(n.side[0].hub.base.turned_away, 1);
    buf_fini(&buf);
    for (unsigned i = 0; i < 400 && n.side[0].resumes == 0; i++)
        (void)step(&n);
    assert_int_equal(n.side[0].resumes, 1);
    net_close(&n);
}

static void handshake_frames_are_rejected_after_the_handshake(void **state)
{
    (void)state;
    struct net n;
    struct buf buf;
    net_open(&n, NULL);
    net_connect(&n);
    buf_init(&buf);
    assert_int_equal(frame_encode(&buf, &(struct frame){.type = FRAME_READY}), 0);
    give(&n, 1, buf.data, buf.len);
    assert_int_equal(n.side[1].closes[PEER_PROTOCOL], 1);
    buf_fini(&buf);
    net_close(&n);
}

static void a_goodbye_ends_the_session_and_nothing_is_redialled(void **state)
{
    (void)state;
    struct net n;
    struct buf buf;
    net_open(&n, NULL);
    net_connect(&n);
    buf_init(&buf);
    assert_int_equal(frame_encode(&buf, &(struct frame){.type = FRAME_GOODBYE}), 0);
    give(&n, 0, buf.data, buf.len);
    assert_int_equal(n.side[0].closes[PEER_GOODBYE], 1);
    assert_int_equal(connections_of(&n.side[0].hub), 0);
    n.now_ms += 600000;
    hub_tick(&n.side[0].hub);
    for (unsigned i = 0; i < n.count; i++)
        assert_int_equal(n.conns[i]->side, 1);
    buf_fini(&buf);
    net_close(&n);
}

static void lost_connection_is_redialled_and_its_session_resumes(void **state)
{
    (void)state;
    struct net n;
    net_open(&n, NULL);
    net_connect(&n);
    conn_ended(&net_up(&n, 0)->base, PEER_ERROR);
    free_gone(&n);
    assert_int_equal(n.side[0].closes[PEER_ERROR], 1);
    for (unsigned i = 0; i < 400 && n.side[0].resumes == 0; i++)
        (void)step(&n);
    assert_int_equal(n.side[0].resumes, 1);
    assert_int_equal(n.side[0].ups, 1);
    net_close(&n);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_redial_that_is_reset_while_it_connects_is_repeated_at_once),
        cmocka_unit_test(malformed_frames_close_the_connection_and_eventually_the_session),
        cmocka_unit_test(messages_of_any_size_arrive_in_their_order),
        cmocka_unit_test(urgent_message_triggers_its_event),
        cmocka_unit_test(acknowledging_unsent_data_is_a_protocol_violation),
        cmocka_unit_test(handshake_frames_are_rejected_after_the_handshake),
        cmocka_unit_test(a_goodbye_ends_the_session_and_nothing_is_redialled),
        cmocka_unit_test(lost_connection_is_redialled_and_its_session_resumes),
        cmocka_unit_test(a_path_that_heals_is_used_again_within_a_second),
        cmocka_unit_test(silent_connection_is_kept_when_it_recovers),
        cmocka_unit_test(a_slow_node_on_a_good_path_is_not_dialled_again),
        cmocka_unit_test(broken_path_to_a_slow_node_is_redialled_until_it_heals),
        cmocka_unit_test(closed_connection_to_a_slow_node_is_redialled_immediately),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
