/* The comparison of two specs, as a dry run reports it. */
#include "world.h"

#define A                    ON("a", "")
#define B                    ON("b", "")
#define C                    ON("c", "")
#define SUP(strategy, list)  "{ strategy = \"" strategy "\", children = { " list " } }"
#define ONE(more)            SUP("one_for_one", ON("a", more))
#define ROOMS(args)          "{ name = \"r\", child_template = { behavior = \"w\", args = { " args " } } }"
#define EXPECT(w, spec, all) expect_plan(w, "spec = " spec ", dry_run = true,", "", all)

static void append_text(struct buf *out, const char *format, const uint8_t *map, size_t len, const char *key)
{
    const char *text;
    size_t text_len;
    if (read_find_string(map, len, key, &text, &text_len))
        buf_printf(out, "%s%.*s", format, (int)text_len, text);
}

/* Compares the changes in the form "restart a args; restart b because a; ". */
static void expect_plan(struct world *w, const char *request, const char *outdated, const char *expected)
{
    static const char *const flags[] = {"moves", "reordered", "old_template", "is_job"};
    struct buf text;
    struct read list, fields;
    const uint8_t *change, *field;
    size_t len, field_len;
    uint32_t count, field_count;

    world_forget(w);
    world_request_update(w, request, outdated);
    world_expect(w, "reply 1 ok\n");

    buf_init(&text);
    read_init(&list, w->value.data, w->value.len);
    assert_int_equal(read_array(&list, &count), OK);
    while (count-- > 0 && read_skip(&list, &change, &len) == OK) {
        append_text(&text, "", change, len, "action");
        append_text(&text, " ", change, len, "id");
        assert_true(read_find(change, len, "fields", &fields) && read_array(&fields, &field_count) == OK);
        while (field_count-- > 0 && read_skip(&fields, &field, &field_len) == OK)
            append_text(&text, " ", field, field_len, "field");
        for (size_t i = 0; i < sizeof flags / sizeof flags[0]; i++)
            if (read_field_is_true(change, len, flags[i]))
                buf_printf(&text, " %s", flags[i]);
        append_text(&text, " because ", change, len, "because");
        append_text(&text, " ", change, len, "outdated");
        append_text(&text, " pending: ", change, len, "pending");
        buf_printf(&text, "; ");
    }

    buf_append_u8(&text, 0);
    assert_string_equal((const char *)text.data, expected);
    buf_fini(&text);
}

static void each_field_either_restarts_the_child_or_applies(void **state)
{
    (void)state;
    struct world *w = world_started(ONE(""));

    EXPECT(w, ONE(""), "");
    EXPECT(w, ONE(", args = { 1 }"), "restart a args; ");
    EXPECT(w, ONE(", name = \"n\""), "restart a name; ");
    EXPECT(w, ONE(", global = \"n\""), "restart a global; ");
    EXPECT(w, ONE(", own_worker = true"), "restart a own_worker; ");
    EXPECT(w, ONE(", mailbox_limit = 5"), "restart a mailbox_limit; ");
    EXPECT(w, ONE(", mailbox_limit = { bytes = 5 }"), "restart a mailbox_limit; ");
    EXPECT(w, SUP("one_for_one", "{ id = \"a\", behavior = \"v\" }"), "restart a behavior; ");
    EXPECT(w, SUP("one_for_one", "{ id = \"a\", supervisor = {} }"), "restart a behavior supervisor; ");
    EXPECT(w, ONE(", max_work_ms = 5"), "restart a max_work_ms; ");

    EXPECT(w, ONE(", significant = false"), "apply a significant; ");
    EXPECT(w, ONE(", restart = \"transient\", backoff = { first_ms = 1 }"), "apply a restart backoff; ");
    EXPECT(w, ONE(", start_timeout_ms = 1, shutdown_timeout_ms = 1"),
           "apply a start_timeout_ms shutdown_timeout_ms; ");
    EXPECT(w, ONE(", node_selector = \"hash\""), "apply a node_selector; ");
    EXPECT(w, ONE(", weight = 3"), "apply a weight; ");
    EXPECT(w, ONE(", args = {}, own_worker = false"), "apply a args own_worker; ");

    EXPECT(w,
           "{ strategy = \"one_for_all\", restart_intensity = { max_restarts = 1 }, children = { " A " } }",
           "apply strategy restart_intensity; ");

    world_delete(w);
}

static void the_order_of_keys_is_no_change(void **state)
{
    (void)state;
    struct world *w = world_started(ONE(", args = { { x = 1, y = { p = 2, q = 3 } } }"));
    EXPECT(w, ONE(", args = { { y = { q = 3, p = 2 }, x = 1 } }"), "");
    EXPECT(w, ONE(", args = { { y = { q = 2, p = 3 }, x = 1 } }"), "restart a args; ");
    world_delete(w);
}

static void the_new_strategy_takes_siblings_along(void **state)
{
    (void)state;
    struct world *w = world_started(SUP("rest_for_one", A "," B "," C));
    world_start_child(w, 2, ON("x", ", restart = \"temporary\""));

    EXPECT(w, SUP("rest_for_one", A "," ON("b", ", args = { 1 }") "," C),
           "restart b args; restart c because b; stop x is_job because b; ");
    EXPECT(w, SUP("rest_for_one", A "," C), "stop b; restart c because b; stop x is_job because b; ");
    EXPECT(w, SUP("rest_for_one", A "," C "," B),
           "restart b because c; restart c reordered; stop x is_job because c; ");

    world_terminate_child(w, 2, "x");
    EXPECT(w, SUP("rest_for_one", A "," B "," C "," ON("d", "")), "start d; ");

    EXPECT(w, SUP("one_for_one", A "," C "," B), "apply strategy; apply c reordered; ");
    EXPECT(w, SUP("one_for_all", A "," B),
           "apply strategy; restart a because c; restart b because c; stop c; ");

    expect_plan(w, "dry_run = true,", "b", "restart b pid of b; restart c because b; ");

    world_delete(w);
}

static void a_job_and_a_stopped_child_do_not_restart(void **state)
{
    (void)state;
    struct world *w = world_started(SUP("one_for_all", ON("a", ", restart = \"temporary\"") "," B "," C));
    world_stop_child(w, 2, "b");
    EXPECT(w,
           SUP("one_for_all",
               ON("a", ", restart = \"temporary\", args = { 1 }") "," ON("b", ", args = { 1 }") "," C),
           "apply a args is_job; apply b args; ");
    expect_plan(w, "dry_run = true,", "a", "apply a is_job pid of a; ");
    world_delete(w);
}

static void only_a_changed_where_or_node_moves_a_child(void **state)
{
    (void)state;
    struct buf edge = literal("{ role = \"edge\" }");
    struct world *w = world_cluster(ONE(", node_selector = { node = \"a\" }"), 2);
    w->nodes[1].attributes = edge.data;
    w->nodes[1].attributes_len = edge.len;

    EXPECT(w, ONE(", node_selector = { node = \"a@h:1\" }"), "apply a node_selector; ");
    EXPECT(w, ONE(", node_selector = { node = \"b\" }"), "restart a node_selector moves; ");
    EXPECT(w, ONE(", node_selector = { where = { role = \"edge\" } }"), "restart a node_selector moves; ");
    EXPECT(w, ONE(", node_selector = { where = { role = \"db\" } }"),
           "restart a node_selector moves pending: no available node has role = \"db\"; ");

    sup_restart_child(w->sup, w->now, 2, "a", 1, "b@h:2", 5, RESTART_BY_PROGRAM);
    world_run(w);
    EXPECT(w, ONE(", node_selector = { node = \"a\" }"), "");
    EXPECT(w, ONE(", node_selector = { where = { role = \"edge\" } }"), "apply a node_selector; ");

    world_delete(w);
    buf_fini(&edge);
}

static void only_a_reload_restarts_the_children_of_a_changed_template(void **state)
{
    (void)state;
    struct world *w = world_started(ROOMS("1"));
    world_start_child(w, 2, "{}");
    EXPECT(w, ROOMS("2"), "apply * args; ");
    expect_plan(w, "spec = " ROOMS("2") ", reload = 1, dry_run = true,", "",
                "apply * args; restart child_1 old_template; ");
    expect_plan(w, "spec = " ROOMS("2") ", reload = 1, is_public = true, dry_run = true,", "",
                "apply * args; ");
    world_delete(w);
}

static void a_share_reports_a_unit_until_it_has_restarted(void **state)
{
    (void)state;
#define UNITS(list) "{ name = \"u\", children = { " list " } }"
#define NEXT        "spec = " UNITS(ON("a", ", args = { 1 }") "," C) ", reload = 1,"
    struct world *w = world_new_as(ROLE_UNITS, UNITS(A "," B));
    world_start(w);
    world_start_child(w, 2, "{ ensure = \"a\" }");
    world_start_child(w, 2, "{ ensure = \"b\" }");

    expect_plan(w, NEXT, "", "restart a args; stop b; start c; ");
    expect_plan(w, NEXT, "", "restart a; stop b; ");

    world_restart_child(w, 2, "a");
    expect_plan(w, NEXT, "", "stop b; ");

    expect_plan(w, "undo = true, reload = 1,", "", "restart a args; stop c; ");

    world_delete(w);
}

static void the_name_a_template_and_a_run_time_id_are_refused(void **state)
{
    (void)state;
    struct world *w = world_started(ONE(""));
    world_start_child(w, 2, B);
    world_forget(w);

    WORLD_UPDATE(w, "{ name = \"n\", children = { " A " } }", "");
    WORLD_UPDATE(w, "{ child_template = { behavior = \"w\" } }", "");
    WORLD_UPDATE(w, SUP("one_for_one", B), "");
    WORLD_UPDATE(w, "{ strategy = 1 }", "");
    world_expect(w,
                 "reply 1 invalid_spec\nreply 1 invalid_spec\nreply 1 invalid_spec\nreply 1 invalid_spec\n");

    world_expect_children(w, "a:running b:running");

    world_delete(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_field_either_restarts_the_child_or_applies),
        cmocka_unit_test(the_order_of_keys_is_no_change),
        cmocka_unit_test(the_new_strategy_takes_siblings_along),
        cmocka_unit_test(a_job_and_a_stopped_child_do_not_restart),
        cmocka_unit_test(only_a_changed_where_or_node_moves_a_child),
        cmocka_unit_test(only_a_reload_restarts_the_children_of_a_changed_template),
        cmocka_unit_test(a_share_reports_a_unit_until_it_has_restarted),
        cmocka_unit_test(the_name_a_template_and_a_run_time_id_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
