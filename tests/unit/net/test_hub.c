/* test_hub.c - the connections, sessions and dials of two hubs, with a network cut or an allocation failure at every step. */
#include "fault_alloc.h"
#include "hubs.h"

/* Cuts the network at step `at`, and a second time `again` steps later. */
static void broken_at(const char *secret, bool both_dial, unsigned at, unsigned again, int a_notices,
                      int b_notices)
{
    const uint32_t total = 8;
    struct net n;
    net_open(&n, secret);
    assert_int_equal(dial(&n, 0), 0);
    if (both_dial)
        assert_int_equal(dial(&n, 1), 0);
    struct side *a = &n.side[0], *b = &n.side[1];
    unsigned i = 0;
    for (; i < 1500 && (a->next < total || b->next < total || i <= at + again); i++) {
        if (i == at || i == at + again)
            cut(&n, a_notices, b_notices);
        if (!step(&n))
            break;
        talk(a, total);
        talk(b, total);
    }
    for (unsigned rest = 0; rest < 100; rest++)
        (void)step(&n);
    assert_int_equal(a->next, total);
    assert_int_equal(b->next, total);
    assert_int_equal(a->wrong + b->wrong, 0);
    assert_int_equal(a->ups, 1);
    assert_int_equal(b->ups, 1);
    assert_int_equal(a->closes[PEER_RESET] + b->closes[PEER_RESET], 0);
    assert_int_equal(a->closes[PEER_PROTOCOL] + b->closes[PEER_PROTOCOL], 0);
    assert_int_equal(connections_of(&a->hub), 1);
    assert_int_equal(connections_of(&b->hub), 1);
    assert_int_equal(a->hub.handshakes + b->hub.handshakes, 0);
    net_close(&n);
}

static void a_cut_at_any_step_of_handshake_and_traffic_loses_nothing(void **state)
{
    (void)state;
    for (unsigned at = 0; at < 80; at++)
        for (unsigned again = 1; again < 24; again += 3) {
            broken_at(NULL, false, at, again, 0, 0);
            broken_at(NULL, true, at, again, 0, 0);
        }
}

static void a_cut_that_one_end_notices_late_loses_nothing(void **state)
{
    (void)state;
    for (unsigned at = 0; at < 80; at++)
        for (int late = 1; late < 30; late += 7) {
            broken_at(NULL, true, at, 9, 0, late);
            broken_at(NULL, true, at, 9, late, 0);
            broken_at(NULL, false, at, 0, 0, late);
        }
}

static void a_cut_that_one_end_never_notices_loses_nothing(void **state)
{
    (void)state;
    for (unsigned at = 25; at < 80; at++)
        for (int both = 0; both < 2; both++) {
            broken_at(NULL, both, at, 0, 0, -1);
            broken_at(NULL, both, at, 0, -1, 0);
        }
}

static void a_cut_at_any_step_over_tls_loses_nothing(void **state)
{
    (void)state;
    for (unsigned at = 0; at < 80; at += 2)
        broken_at("secret", at % 4 == 0, at, 5, 0, 3);
}

/* Grows the timer heap in advance, because an allocation failure during its growth would abort. */
static void grow_timers(struct heap *heap)
{
    struct heap_node nodes[16];
    for (size_t i = 0; i < 16; i++) {
        heap_node_init(&nodes[i]);
        assert_int_equal(heap_push(heap, &nodes[i], 0), 0);
    }
    while (heap_pop(heap))
        ;
}

/* Any single allocation failure may at worst end a connection or a session, after which the hubs reconnect. */
static void any_allocation_may_fail(void **state)
{
    (void)state;
    bool failed = true;
    for (size_t at = 1; failed; at++) {
        struct net n;
        net_open(&n, NULL);
        struct side *a = &n.side[0], *b = &n.side[1];
        n.chunk = MAX_CHUNK;
        grow_timers(&a->hub.deadlines);
        grow_timers(&b->hub.deadlines);
        fault_alloc_fail_at(at);
        while (dial(&n, 0) != 0)
            ;
        uint8_t data[70000] = {0};
        for (unsigned i = 0; i < 6000 && (a->next < 3 || b->next < 3); i++) {
            if (!step(&n))
                break;
            for (int k = 0; k < 2; k++) {
                struct side *s = &n.side[k];
                memcpy(data, &s->sent, sizeof(s->sent));
                if (s->peer && s->sent < 6)
                    s->sent += s->hub.base.ops->send(&s->hub.base, s->peer, 1, NET_WHOLE(data, sizeof(data)),
                                                     0) == 0;
            }
        }
        failed = fault_alloc_failed();
        fault_alloc_fail_at(0);
        if (a->next < 3 || b->next < 3)
            print_message("allocation %zu: %u %u\n", at, a->next, b->next);
        assert_true(a->next >= 3 && b->next >= 3);
        assert_true(a->closes[PEER_RESET] + b->closes[PEER_RESET] > 0 || a->wrong + b->wrong == 0);
        net_close(&n);
    }
}

static void simultaneous_dials_with_any_offset_leave_one_connection(void **state)
{
    (void)state;
    for (unsigned distance = 0; distance < 24; distance++)
        for (int first = 0; first < 2; first++) {
            struct net n;
            net_open(&n, NULL);
            assert_int_equal(dial(&n, first), 0);
            for (unsigned i = 0; i < distance; i++)
                (void)step(&n);
            assert_int_equal(dial(&n, !first), 0);
            for (unsigned i = 0; i < 200; i++)
                (void)step(&n);
            for (int i = 0; i < 2; i++) {
                assert_int_equal(n.side[i].ups, 1);
                assert_int_equal(n.side[i].resumes + n.side[i].failures, 0);
                assert_int_equal(connections_of(&n.side[i].hub), 1);
            }
            net_close(&n);
        }
}

static uint64_t known_incarnation(struct side *s, const char *id)
{
    struct link *l;
    assert_int_equal(hub_link(&s->hub, id, &l), 0);
    return l->peer.incarnation;
}

static void later_incarnation_wins_at_any_step_of_a_handshake(void **state)
{
    (void)state;
    for (unsigned distance = 0; distance < 40; distance++)
        for (int first = 0; first < 2; first++) {
            struct net n;
            net_open(&n, distance % 4 == 3 ? "secret" : NULL);
            struct side *a = &n.side[0], *b = &n.side[1];
            const struct transport_ops *ops = a->hub.base.ops;
            assert_int_equal(dial(&n, first), 0);
            for (unsigned i = 0; i < distance; i++)
                (void)step(&n);
            uint64_t later = a->hub.self.incarnation + 5;
            if (a->peer)
                ops->close_peer(&a->hub.base, a->peer, false);
            assert_int_equal(ops->set_incarnation(&a->hub.base, later), 0);
            assert_int_equal(dial(&n, 0), 0);
            for (unsigned i = 0; i < 400; i++)
                (void)step(&n);
            assert_int_equal(known_incarnation(b, a->id), later);
            assert_int_equal(connections_of(&a->hub), 1);
            assert_int_equal(connections_of(&b->hub), 1);
            assert_int_equal(a->hub.handshakes + b->hub.handshakes, 0);
            a->sent = b->next = 0;
            talk(a, 1);
            for (unsigned i = 0; i < 20; i++)
                (void)step(&n);
            assert_int_equal(b->next, 1);
            net_close(&n);
        }
}

static void the_redial_is_immediate_then_backs_off_with_jitter(void **state)
{
    (void)state;
    struct net n;
    struct link l = {0};
    net_open(&n, NULL);
    assert_int_equal(link_init(&l, "x@h:1"), 0);
    assert_int_equal(link_next_delay_ms(&l, 1000, 30000, &n.env), 0);
    uint64_t most = 1000;
    for (int i = 0; i < 40; i++) {
        uint64_t delay = link_next_delay_ms(&l, 1000, 30000, &n.env);
        assert_true(delay <= most && delay >= most / 2);
        most = most * 2 < 30000 ? most * 2 : 30000;
    }
    link_fini(&l);
    net_close(&n);
}

static void peer_table_is_bounded_and_reuses_free_entries(void **state)
{
    (void)state;
    struct net n;
    char id[32];
    net_open(&n, NULL);
    struct side *a = &n.side[0];
    a->hub.config.max_peers = 4;
    for (int i = 0; i < 4; i++) {
        snprintf(id, sizeof(id), "x%d@h:1", i);
        assert_int_equal(a->hub.base.ops->dial(&a->hub.base, id), 0);
    }
    assert_int_equal(dial(&n, 0), ERR_OVERLOADED);
    a->hub.base.ops->forget(&a->hub.base, "x2@h:1");
    assert_int_equal(dial(&n, 0), 0);
    for (int i = 0; i < 4; i++) {
        snprintf(id, sizeof(id), "x%d@h:1", i);
        a->hub.base.ops->forget(&a->hub.base, id);
    }
    for (unsigned i = 0; i < 200 && n.side[1].ups == 0; i++)
        (void)step(&n);
    assert_int_equal(a->ups, 1);
    assert_int_equal(n.side[1].ups, 1);
    net_close(&n);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_cut_at_any_step_of_handshake_and_traffic_loses_nothing),
        cmocka_unit_test(a_cut_that_one_end_notices_late_loses_nothing),
        cmocka_unit_test(a_cut_that_one_end_never_notices_loses_nothing),
        cmocka_unit_test(a_cut_at_any_step_over_tls_loses_nothing),
        cmocka_unit_test(any_allocation_may_fail),
        cmocka_unit_test(simultaneous_dials_with_any_offset_leave_one_connection),
        cmocka_unit_test(later_incarnation_wins_at_any_step_of_a_handshake),
        cmocka_unit_test(the_redial_is_immediate_then_backs_off_with_jitter),
        cmocka_unit_test(peer_table_is_bounded_and_reuses_free_entries),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
