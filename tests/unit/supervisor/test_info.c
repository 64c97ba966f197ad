/* test_info.c - a supervisor's replies to queries. */
#include "tree.h"

#define ON_REMOTE "node_selector = { node = \"" REMOTE_NODE "\" }"

static void queries_are_answered_while_an_init_is_slow(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_up(&w, "{ name = \"top\", children = { { id = \"a\", behavior = \"ok\" }, { id = \"b\", behavior = "
                "\"ok\" } } }");

    tree_ask(&w, REQ_START_CHILD, "{ id = \"s\", behavior = \"slow\" }");
    tree_expect(&w, "init s;");

    tree_ask(&w, REQ_CHILDREN, "{ after = 1, limit = 2 }");
    tree_ask(&w, REQ_CHILD, "\"s\"");
    tree_ask(&w, REQ_CHILD, "\"x\"");
    tree_ask(&w, REQ_COUNT_CHILDREN, "nil");
    tree_ask(&w, REQ_STATS, "nil");
    tree_ask(&w, REQ_IS_SUPERVISOR, "nil");
    tree_expect(
        &w,
        "#3 [{id=b,pid=<pid>,node_id=local@127.0.0.1:0,status=running,restart_count=0,started_at=1000,spec={i"
        "d=b,behavior=ok},epoch=7.1},{id=s,pid=nil,node_id=nil,status=starting,restart_count=0,started_at=0,s"
        "pec={id=s,behavior=slow},epoch=7.1}];"
        "#4 {id=s,pid=nil,node_id=nil,status=starting,restart_count=0,started_at=0,spec={id=s,behavior=slow},"
        "epoch=7.1,down_since=1000};#5 nil;#6 {specs=3,active=2,supervisors=0,workers=3};"
        "#7 {id=top,path=top,strategy=one_for_one,child_count=3,children_by_node={local@127.0.0.1:0=2},"
        "children_by_status={starting=1,running=2},max_restarts=3,within_ms=5000,restarts_left=3,total_"
        "restarts=0,node_failure_restarts=0,"
        "started_at=1000,uptime_ms=0};#8 true;");

    tree_ask(&w, REQ_CHILDREN, "{ after = 8 }");
    tree_ask(&w, REQ_CHILDREN, "{ limit = 0 }");
    tree_expect(&w, "#9 [];#10 [];");

    stepped_pass_ms(&w.runtime, 100);
    tree_expect(&w, "+child_started s;#2 [<pid>,s];");

    tree_fini(&w);
}

static void a_spec_is_shown_without_its_functions(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.function = TREE_MAKES_A_CHILD;
    tree_up(&w, "{ children = { { id = \"s\", start = function } } }");
    tree_ask(&w, REQ_CHILD, "\"s\"");
    tree_expect(&w,
                "#2 {id=s,pid=<pid>,node_id=local@127.0.0.1:0,status=running,restart_count=0,started_at=1000,"
                "spec={id=s,start=function},epoch=7.1};");
    tree_fini(&w);
}

static void invalid_queries_still_get_a_reply(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_up(&w, "{ children = { { id = \"a\", behavior = \"ok\" } } }");

    tree_ask(&w, REQ_CHILDREN, "{ after = -6, limit = -1 }");
    tree_ask(&w, REQ_CHILDREN, "{ after = 9007199254740991 }");
    tree_ask(&w, REQ_CHILD, "7");
    tree_ask(&w, REQ_CHILD, "nil");
    tree_ask(&w, REQ_LOG_LINES, "nil");
    tree_expect(&w, "#2 [];#3 [];#4 nil;#5 nil;#6 !bad_argument  ;");

    tree_fini(&w);
}

static void children_on_two_nodes_are_counted_by_node(void **state)
{
    (void)state;
    struct tree w;
    char text[512];
    tree_init(&w);
    w.remote_there = true;
    tree_up(&w,
            "{ children = { { id = \"a\", behavior = \"ok\" }, { id = \"b\", behavior = \"ok\", " ON_REMOTE
            " }, "
            "{ id = \"c\", behavior = \"ok\", " ON_REMOTE " } } }");

    tree_ask(&w, REQ_STATS, "nil");
    tree_field(w.last.data, w.last.len, "children_by_node", text, sizeof text);
    assert_string_equal(text, "{local@127.0.0.1:0=1," REMOTE_NODE "=2}");

    tree_ask(&w, REQ_CHILD, "\"b\"");
    assert_string_equal(tree_field(w.last.data, w.last.len, "node_id", text, sizeof text), REMOTE_NODE);
    assert_string_equal(tree_field(w.last.data, w.last.len, "epoch", text, sizeof text), "7.1");

    tree_fini(&w);
}

static void stopping_supervisor_is_not_reported_as_running_but_answers_queries(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_up(&w, "{ children = { { id = \"a\", behavior = \"lazy\" } } }");

    tree_stop(&w);
    tree_ask(&w, REQ_IS_SUPERVISOR, "nil");
    tree_ask(&w, REQ_COUNT_CHILDREN, "nil");
    tree_ask(&w, REQ_STAYS_STOPPED, "\"a\"");
    tree_expect(&w, "end a shutdown;#3 false;#4 {specs=1,active=1,supervisors=0,workers=1};#5 false;");

    stepped_pass_ms(&w.runtime, 50);
    tree_expect(&w, "gone a;+child_stopped a shutdown;+supervisor_stopped normal;#2 nil;");

    tree_fini(&w);
}

static void pin_of_reports_whether_the_selector_keeps_a_child_with_its_supervisor(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_up(&w, "{ children = { { id = \"a\", behavior = \"ok\" }, "
                "{ id = \"b\", behavior = \"ok\", node_selector = \"random\" } } }");
    tree_ask(&w, REQ_PIN_OF, "\"a\"");
    tree_ask(&w, REQ_PIN_OF, "\"b\"");
    tree_ask(&w, REQ_PIN_OF, "\"unknown\"");
    tree_expect(&w, "#2 supervisor;#3 none;#4 none;");
    tree_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(queries_are_answered_while_an_init_is_slow),
        cmocka_unit_test(a_spec_is_shown_without_its_functions),
        cmocka_unit_test(invalid_queries_still_get_a_reply),
        cmocka_unit_test(children_on_two_nodes_are_counted_by_node),
        cmocka_unit_test(pin_of_reports_whether_the_selector_keeps_a_child_with_its_supervisor),
        cmocka_unit_test(stopping_supervisor_is_not_reported_as_running_but_answers_queries),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
