#include "base/alloc.h"
#include "recorded_routes.h"

static void route_is_found_by_node_id_and_by_every_host_number(void **state)
{
    struct recorded_routes r;
    uint32_t found;
    (void)state;
    begin(&r);
    uint32_t named = atomic_load(&nodes_get(&r.nodes, r.b)->named);
    assert_int_equal(routes_get(&r.routes, r.b), 0);
    assert_int_equal(routes_open(&r.routes, r.b, 5, NET_VERSION_NEWEST), 0);
    assert_int_equal(routes_get(&r.routes, r.b), 5);
    assert_int_equal(routes_get(&r.routes, named), 5);
    assert_int_equal(routes_find(&r.routes, "b@h:2", 5, &found), 0);
    assert_int_equal(found, r.b);
    routes_close(&r.routes, r.b);
    routes_close(&r.routes, r.b);
    assert_int_equal(routes_get(&r.routes, named), 0);
    assert_int_equal(routes_find(&r.routes, "b@h:2", 5, &found), ERR_NOCONNECTION);
    end(&r);
}

static void end_of_an_older_incarnation_does_not_close_the_new_route(void **state)
{
    struct recorded_routes r;
    uint32_t newer, found;
    (void)state;
    begin(&r);
    assert_int_equal(nodes_learn(&r.nodes, 9, "b@h:2", 5, &newer), 0);
    assert_int_equal(routes_open(&r.routes, r.b, 5, NET_VERSION_NEWEST), 0);
    assert_int_equal(routes_open(&r.routes, newer, 6, NET_VERSION_NEWEST), 0);
    routes_close(&r.routes, r.b);
    assert_int_equal(routes_find(&r.routes, "b@h:2", 5, &found), 0);
    assert_int_equal(found, newer);
    end(&r);
}

static void a_broadcast_reaches_every_route_but_one(void **state)
{
    struct recorded_routes r;
    uint64_t *peers;
    uint32_t count;
    (void)state;
    begin(&r);
    assert_int_equal(routes_open(&r.routes, r.b, 5, NET_VERSION_NEWEST), 0);
    assert_int_equal(routes_open(&r.routes, r.c, 6, NET_VERSION_NEWEST), 0);
    routes_broadcast(&r.routes, 5, 0, "xy", 2);
    assert_string_equal(r.transport.text, "6/0/2!;");
    assert_int_equal(routes_list(&r.routes, &peers, &count), 0);
    assert_int_equal(count, 2);
    assert_int_equal(peers[0] + peers[1], 11);
    mem_free(peers);
    end(&r);
}

static void each_route_that_missed_a_broadcast_is_reported_once(void **state)
{
    struct recorded_routes r;
    (void)state;
    begin(&r);
    assert_int_equal(routes_open(&r.routes, r.b, 5, NET_VERSION_NEWEST), 0);
    assert_int_equal(routes_open(&r.routes, r.c, 6, NET_VERSION_NEWEST), 0);
    r.transport.answer = ERR_NOMEM;
    routes_broadcast(&r.routes, 0, 0, "xy", 2);
    uint64_t first = routes_take_overrun(&r.routes);
    assert_int_equal(first + routes_take_overrun(&r.routes), 11);
    assert_int_equal(routes_take_overrun(&r.routes), 0);
    routes_note_overrun(&r.routes, 6);
    routes_close(&r.routes, r.c);
    assert_int_equal(routes_take_overrun(&r.routes), 0);
    end(&r);
}

static void without_a_transport_nothing_is_sent(void **state)
{
    struct recorded_routes r;
    (void)state;
    begin(&r);
    assert_int_equal(routes_open(&r.routes, r.b, 5, NET_VERSION_NEWEST), 0);
    assert_int_equal(routes_send(&r.routes, 0, 1, "x", 1, 0), ERR_NOCONNECTION);
    routes_attach(&r.routes, NULL);
    assert_int_equal(routes_send(&r.routes, 5, 1, "x", 1, 0), ERR_NOCONNECTION);
    routes_broadcast(&r.routes, 0, 0, "x", 1);
    assert_string_equal(r.transport.text, "");
    end(&r);
}

static int gather(struct recorded_routes *r, struct thread *t, uint64_t peer, const char *text)
{
    return routes_gather(&r->routes, t, peer, 1, NET_WHOLE(text, strlen(text)), 0);
}

static void first_message_is_sent_immediately_and_later_ones_are_batched(void **state)
{
    static struct thread t = {.index = 1};
    struct recorded_routes r;
    struct list other;
    (void)state;
    begin(&r);
    list_init(&t.runq);
    list_init(&other);
    assert_int_equal(gather(&r, &t, 5, "x"), 0);
    assert_int_equal(r.woken, 0);
    assert_true(t.unflushed);
    assert_int_equal(gather(&r, &t, 5, "xy"), 0);
    assert_int_equal(gather(&r, &t, 5, "xyz"), 0);
    assert_int_equal(r.woken, 1);
    assert_int_equal(gather(&r, &t, 6, "x"), 0);
    routes_flush(&r.routes, &t);
    assert_string_equal(r.transport.text, "5/1/1;5/1/2...;5/1/3...;6/1/1;flush 5;");
    r.transport.text[0] = 0;
    list_push_back(&t.runq, &other); /* another process is about to run */
    assert_int_equal(gather(&r, &t, 5, "x"), 0);
    list_remove(&other);
    routes_flush(&r.routes, &t);
    assert_string_equal(r.transport.text, "5/1/1...;flush 5;");
    end(&r);
}

static void batch_of_a_thread_in_a_long_turn_is_flushed_by_the_timer(void **state)
{
    static struct thread t = {.index = 1, .now_ns = 5000000};
    struct recorded_routes r;
    (void)state;
    begin(&r);
    assert_int_equal(routes_open(&r.routes, r.b, 5, NET_VERSION_NEWEST), 0);
    list_init(&t.runq);
    assert_true(routes_next(&r.routes) == TIME_FOREVER);
    assert_int_equal(gather(&r, &t, 5, "x"), 0);
    assert_int_equal(gather(&r, &t, 5, "xy"), 0);
    assert_int_equal(routes_next(&r.routes), 5 + ROUTES_FLUSH_MS);
    routes_tick(&r.routes, 5);
    assert_string_equal(r.transport.text, "5/1/1;5/1/2...;");
    routes_tick(&r.routes, 5 + ROUTES_FLUSH_MS);
    assert_string_equal(r.transport.text, "5/1/1;5/1/2...;flush 5;");
    assert_true(routes_next(&r.routes) == TIME_FOREVER);
    routes_note_overrun(&r.routes, 5);
    assert_int_equal(routes_next(&r.routes), 0);
    end(&r);
}

static void thread_batches_messages_for_a_limited_number_of_nodes(void **state)
{
    static struct thread t = {.index = 2};
    struct recorded_routes r;
    (void)state;
    begin(&r);
    list_init(&t.runq);
    for (uint64_t peer = 1; peer <= ROUTES_GATHERED + 1; peer++)
        assert_int_equal(gather(&r, &t, peer, "x"), 0);
    r.transport.text[0] = 0;
    assert_int_equal(gather(&r, &t, ROUTES_GATHERED + 1, "x"), 0);
    assert_string_equal(r.transport.text, "9/1/1;");
    end(&r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(route_is_found_by_node_id_and_by_every_host_number),
        cmocka_unit_test(end_of_an_older_incarnation_does_not_close_the_new_route),
        cmocka_unit_test(a_broadcast_reaches_every_route_but_one),
        cmocka_unit_test(each_route_that_missed_a_broadcast_is_reported_once),
        cmocka_unit_test(without_a_transport_nothing_is_sent),
        cmocka_unit_test(first_message_is_sent_immediately_and_later_ones_are_batched),
        cmocka_unit_test(batch_of_a_thread_in_a_long_turn_is_flushed_by_the_timer),
        cmocka_unit_test(thread_batches_messages_for_a_limited_number_of_nodes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
