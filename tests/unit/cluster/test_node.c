#include "../base/check.h"
#include <string.h>
#include "base/err.h"
#include "cluster/node.h"

static void node_id_is_parsed_into_its_parts(void **state)
{
    struct node *n;
    (void)state;
    assert_int_equal(node_new(&n, "a@::1:4369x", 10), 0);
    assert_string_equal(node_status_text(n), "down");
    struct buf buf;
    struct build b;
    char text[400];
    buf_init(&buf);
    build_init(&b, &buf);
    node_build(n, &b, 0, 0);
    term_print(buf.data, buf.len, text, sizeof text);
    assert_non_null(strstr(text, "name = \"a\", host = \"::1\", port = 4369,"));
    buf_fini(&buf);
    node_delete(n);
    assert_int_equal(node_new(&n, "-@h:1", 5), ERR_NODEID);
    node_delete(NULL);
}

static void attributes_that_are_not_a_map_are_ignored(void **state)
{
    struct node *n;
    (void)state;
    assert_int_equal(node_new(&n, "a@h:1", 5), 0);
    node_set_attributes(n, (const uint8_t *)"\x81\xa1z\xa1x", 5);
    assert_int_equal(n->attributes_len, 5);
    node_set_attributes(n, (const uint8_t *)"\x81\xa1z", 3);
    assert_null(n->attributes);
    node_set_attributes(n, (const uint8_t *)"\x07", 1);
    assert_null(n->attributes);
    node_delete(n);
}

static void down_node_reports_zero_load(void **state)
{
    struct node *n;
    struct buf buf;
    struct build b;
    char text[400];
    (void)state;
    assert_int_equal(node_new(&n, "a@h:1", 5), 0);
    n->status = NODE_DOWN;
    n->stats.processes = 9;
    n->incarnation = 5;
    n->detector.received_ms = 100;
    buf_init(&buf);
    build_init(&b, &buf);
    node_build(n, &b, 400, 1000);
    term_print(buf.data, buf.len, text, sizeof text);
    assert_string_equal(text, "{id = \"a@h:1\", name = \"a\", host = \"h\", port = 1, status = \"down\", "
                              "process_count = 0, load = 0, "
                              "uptime_ms = 0, last_heartbeat_at = 700, incarnation = 5, attributes = {}}");
    buf_fini(&buf);
    node_delete(n);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(node_id_is_parsed_into_its_parts),
        cmocka_unit_test(attributes_that_are_not_a_map_are_ignored),
        cmocka_unit_test(down_node_reports_zero_load),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
