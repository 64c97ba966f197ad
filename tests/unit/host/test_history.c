/* test_history.c - the history of recent events. Events about individual children must not evict other events. */
#include "host/history.h"

#include <stdio.h>
#include <string.h>
#include "../base/check.h"
#include "../supervisor/machine/literal.h"
#include "base/err.h"
#include "term/term.h"

static void add(struct history *h, const char *type, uint64_t at_ms, const char *fields)
{
    char text[256];
    snprintf(text, sizeof text, "{ type = \"%s\"%s }", type, fields);
    struct buf term = literal(text);
    history_add(h, type, strlen(type), &(struct event){term.data, term.len, at_ms, at_ms + 5});
    buf_fini(&term);
}

static void expect(const struct history *h, uint64_t since_ms, const char *text)
{
    struct buf buf;
    struct build b;
    char got[1024];
    buf_init(&buf);
    build_init(&b, &buf);
    history_build(h, &b, since_ms, NULL, NULL);
    assert_int_equal(build_done(&b), OK);
    term_print(buf.data, buf.len, got, sizeof got);
    assert_string_equal(got, text);
    buf_fini(&buf);
}

static void events_can_be_listed_from_a_given_time(void **state)
{
    (void)state;
    struct history h;
    history_init(&h);
    expect(&h, 0, "{}");
    add(&h, "node_up", 10, "");
    add(&h, "child_restarted", 20, ", n = 1");
    add(&h, "node_down", 30, "");
    expect(&h, 0,
           "{{timestamp = 10, seq = 15, type = \"node_up\"}, {timestamp = 30, seq = 35, type = "
           "\"node_down\"}, {timestamp = 20, seq = 25, type = \"child_restarted\", n = 1}}");
    expect(&h, 20,
           "{{timestamp = 30, seq = 35, type = \"node_down\"}, {timestamp = 20, seq = 25, type = "
           "\"child_restarted\", n = 1}}");
    expect(&h, 31, "{}");
    history_fini(&h);
}

static void child_events_evict_only_older_child_events(void **state)
{
    (void)state;
    struct history h;
    history_init(&h);
    add(&h, "operator", 1, "");
    for (uint64_t i = 1; i <= HISTORY_CHILDREN + 5; i++)
        add(&h, "child_migrated", i, "");
    assert_int_equal(h.children.count, HISTORY_CHILDREN);
    assert_int_equal(h.others.count, 1);
    expect(&h, HISTORY_CHILDREN + 5, "{{timestamp = 8005, seq = 8010, type = \"child_migrated\"}}");
    history_fini(&h);
    assert_int_equal(h.children.bytes, 0);
}

static void expect_missed(const struct history *h, uint64_t after, const char *text)
{
    struct build b = BUILD_EMPTY;
    char got[1024];
    history_build_missed_saves(h, &b, after);
    assert_int_equal(build_done(&b), OK);
    term_print(b.buf->data, b.buf->len, got, sizeof got);
    assert_string_equal(got, text);
    build_fini(&b);
}

static void missed_saves_are_counted_and_listed_apart_from_the_events(void **state)
{
    (void)state;
    struct history h;
    history_init(&h);
    expect_missed(&h, 0, "{count = 0, list = {}}");

    for (uint64_t i = 1; i <= HISTORY_MISSED_SAVES + 1; i++)
        add(&h, "save_missed", i, "");
    expect(&h, 0, "{}");
    expect_missed(&h, UINT64_MAX, "{count = 1001, list = {}}");
    expect_missed(&h, 1000,
                  "{count = 1001, list = {{timestamp = 1001, seq = 1006, type = \"save_missed\"}}}");
    history_fini(&h);
}

static void loss_outlasts_other_events_and_nodes_that_come_and_go(void **state)
{
    (void)state;
    struct history h;
    char pod[64];
    history_init(&h);
    add(&h, "node_up", 1, ", node_id = \"old\"");
    add(&h, "node_down", 2, ", node_id = \"lost\""); /* the later timestamp selects these three below */
    add(&h, "node_up", 2, ", node_id = \"new\"");
    add(&h, "node_down", 2, ", node_id = \"old\", reason = \"goodbye\"");
    for (unsigned i = 0; i <= HISTORY_OTHERS; i++) {
        snprintf(pod, sizeof pod, ", node_id = \"pod%u\", reason = \"goodbye\"", i);
        add(&h, "operator", 1, "");
        add(&h, "node_up", 1, pod);
        add(&h, "node_down", 1, ", node_id = \"flapping\"");
        add(&h, "node_up", 1, ", node_id = \"flapping\"");
        add(&h, "node_down", 1, pod);
    }
    assert_true(h.nodes.count <= HISTORY_NODES);
    expect(&h, 2,
           "{{timestamp = 2, seq = 7, type = \"node_down\", node_id = \"lost\"}, "
           "{timestamp = 2, seq = 7, type = \"node_up\", node_id = \"new\"}, "
           "{timestamp = 2, seq = 7, type = \"node_down\", node_id = \"old\", reason = \"goodbye\"}}");
    history_fini(&h);
}

static void large_events_count_by_their_bytes(void **state)
{
    (void)state;
    struct history h;
    static uint8_t large[HISTORY_BYTES / 2];
    history_init(&h);
    for (int i = 0; i < 5; i++)
        history_add(&h, "operator", 8, &(struct event){large, sizeof large, 1, 1});
    assert_int_equal(h.others.count, 2);
    history_fini(&h);
}

static void any_number_of_restarts_and_moves_is_counted_for_a_day(void **state)
{
    (void)state;
    struct history h;
    struct buf buf;
    struct build b;
    char got[256];
    history_init(&h);
    add(&h, "child_restarted", 1, "");               /* this event's time slot is reused later */
    add(&h, "child_restarted", HISTORY_SLOT_MS, ""); /* older than the requested period */
    for (unsigned i = 0; i <= HISTORY_CHILDREN; i++)
        add(&h, "child_restarted", 2 * HISTORY_SLOT_MS + i, "");
    add(&h, "child_migrated", HISTORY_SLOTS * HISTORY_SLOT_MS, "");
    buf_init(&buf);
    build_init(&b, &buf);
    history_build_counts(&h, &b, 2 * HISTORY_SLOT_MS);
    assert_int_equal(build_done(&b), OK);
    term_print(buf.data, buf.len, got, sizeof got);
    assert_string_equal(
        got, "{{at = 86400000, restarts = 0, moves = 1}, {at = 120000, restarts = 8001, moves = 0}}");
    buf_fini(&buf);
    history_fini(&h);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(events_can_be_listed_from_a_given_time),
        cmocka_unit_test(child_events_evict_only_older_child_events),
        cmocka_unit_test(missed_saves_are_counted_and_listed_apart_from_the_events),
        cmocka_unit_test(loss_outlasts_other_events_and_nodes_that_come_and_go),
        cmocka_unit_test(large_events_count_by_their_bytes),
        cmocka_unit_test(any_number_of_restarts_and_moves_is_counted_for_a_day),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
