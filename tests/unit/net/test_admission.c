/* test_admission.c - the limit on concurrent handshakes, and which connection is evicted when it is reached. */
#include "hubs.h"

static struct fake *stranger_from(struct net *n, const char *address)
{
    struct fake *f = fake_new(n, 1);
    conn_accepted(&n->side[1].hub, &f->base, address, true);
    return f;
}

static struct fake *stranger(struct net *n)
{
    return stranger_from(n, "192.0.2.7:99");
}

/* Silent connections occupy both slots. Each new connection evicts the one that has been silent longest. */
static void longest_silent_unauthenticated_connection_is_evicted_first(void **state)
{
    (void)state;
    struct net n;
    net_open(&n, NULL);
    struct hub *hub = &n.side[1].hub;
    hub->config.max_handshakes = 2;
    struct fake *first = stranger(&n), *second = stranger(&n);
    conn_bytes(&first->base, (const uint8_t *)"\0", 1); /* an incomplete hello */
    struct fake *third = stranger(&n);
    assert_true(first->gone && !second->gone && !third->gone);
    assert_int_equal(hub->handshakes, 2);
    assert_int_equal(hub->base.turned_away, 1);
    struct fake *fourth = stranger(&n);
    assert_true(second->gone && !third->gone && !fourth->gone);
    assert_int_equal(hub->base.turned_away, 2);
    assert_int_equal(n.side[1].failures, 0);
    free_gone(&n);
    net_close(&n);
}

/* The peer connected before the unauthenticated clients, but its data has not been read yet. */
static void peer_among_strangers(const char *secret)
{
    struct net n;
    net_open(&n, secret);
    struct hub *hub = &n.side[1].hub;
    hub->config.max_handshakes = 3;
    net_met(&n);
    struct fake *peer = conn_of(&n, 1);
    while (!peer->inbox.len)
        (void)step_conn(conn_of(&n, 0));
    for (unsigned i = 0; i < 10; i++)
        (void)stranger(&n);
    free_gone(&n);
    assert_false(peer->gone);
    assert_int_equal(hub->handshakes, 3);
    assert_int_equal(hub->base.turned_away, 8);
    while (!n.side[1].ups && step(&n))
        ;
    assert_int_equal(n.side[1].ups, 1);
    assert_int_equal(n.side[0].ups, 1);
    net_close(&n);
}

static void connection_that_sent_data_outlasts_silent_connections(void **state)
{
    (void)state;
    peer_among_strangers(NULL);
    peer_among_strangers("secret");
}

/* Unauthenticated clients begin a handshake and then fall silent. */
static void slow_handshake_is_evicted_only_for_new_connections(void **state)
{
    (void)state;
    struct net n;
    net_open(&n, "secret");
    struct hub *hub = &n.side[1].hub;
    hub->config.max_handshakes = 1;
    net_met(&n);
    struct fake *peer = conn_of(&n, 1);
    while (!peer->inbox.len)
        (void)step_conn(conn_of(&n, 0));
    fake_drain(&peer->base);
    struct fake *early = stranger(&n);
    assert_true(early->gone && !peer->gone);
    n.now_ms += 1000;
    struct fake *late = stranger(&n);
    assert_true(!late->gone && peer->gone);
    assert_int_equal(hub->base.turned_away, 2);
    free_gone(&n);
    net_close(&n);
}

/* Opens a connection that sends a complete handshake message and nothing more. */
static struct fake *dawdler(struct net *n, const char *address, const struct buf *handshake)
{
    struct fake *f = stranger_from(n, address);
    if (!f->gone)
        conn_bytes(&f->base, handshake->data, handshake->len);
    return f;
}

/* Anyone can replay a recorded handshake, but only from a limited number of addresses. */
static void host_with_the_most_connections_is_evicted_first(void **state)
{
    (void)state;
    struct net n;
    struct buf handshake;
    net_open(&n, "secret");
    struct hub *hub = &n.side[1].hub;
    hub->config.max_handshakes = 4;
    net_met(&n);
    struct fake *peer = conn_of(&n, 1);
    while (!peer->inbox.len)
        (void)step_conn(conn_of(&n, 0));
    buf_init(&handshake);
    assert_int_equal(buf_append(&handshake, peer->inbox.data, peer->inbox.len), 0);
    fake_drain(&peer->base);
    struct fake *crowd[3], *other;
    for (unsigned i = 0; i < 3; i++)
        crowd[i] = dawdler(&n, i % 2 ? "192.0.2.7:98" : "192.0.2.7:99", &handshake);
    assert_true(dawdler(&n, "192.0.2.7:97", &handshake)->gone);
    assert_false(crowd[0]->gone);
    other = dawdler(&n, "192.0.2.8:99", &handshake);
    assert_true(crowd[0]->gone && !crowd[1]->gone && !crowd[2]->gone && !other->gone && !peer->gone);
    assert_true(
        dawdler(&n, "192.0.2.8:98", &handshake)->gone); /* that host would have the most connections */
    free_gone(&n);
    buf_fini(&handshake);
    net_close(&n);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(longest_silent_unauthenticated_connection_is_evicted_first),
        cmocka_unit_test(connection_that_sent_data_outlasts_silent_connections),
        cmocka_unit_test(slow_handshake_is_evicted_only_for_new_connections),
        cmocka_unit_test(host_with_the_most_connections_is_evicted_first),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
