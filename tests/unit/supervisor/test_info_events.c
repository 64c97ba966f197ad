/* test_info_events.c - a supervisor's events, and their fields. */
#include "tree.h"

#define ON_REMOTE "node_selector = { node = \"" REMOTE_NODE "\" }"

static void events_have_the_documented_fields(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.full_events = true;

    tree_start(&w, "{ name = \"top\", children = { { id = \"a\", behavior = \"ok\" } } }");
    tree_expect(
        &w, "register top;init a;"
            "{type=child_started,path=top/"
            "a,supervisor_id=top,child_id=a,node_id=local@127.0.0.1:0,pid=<pid>,epoch=7.1};"
            "{type=supervisor_started,path=top,ref={id=top,node_id=local@127.0.0.1:0},pid=<pid>};#1 <pid>;");

    tree_crash(&w, "a");
    tree_expect(
        &w,
        "end a crash;gone a;init a;"
        "{type=child_restarted,path=top/a,supervisor_id=top,child_id=a,node_id=local@127.0.0.1:0,attempt=1,"
        "reason=crash,ended=<pid>,down_since=1000};");

    tree_stop(&w);
    tree_expect(
        &w,
        "end a shutdown;gone "
        "a;{type=child_stopped,path=top/a,supervisor_id=top,child_id=a,reason=shutdown,ended=<pid>};"
        "{type=supervisor_stopped,path=top,ref={id=top,node_id=local@127.0.0.1:0},reason=normal};#2 nil;");

    tree_fini(&w);
}

static void node_loss_events_have_the_documented_fields(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.remote_there = true;
    tree_up(
        &w,
        "{ name = \"top\", children = { { id = \"a\", behavior = \"ok\", node_selector = \"round_robin\" }, "
        "{ id = \"b\", behavior = \"ok\", node_selector = \"round_robin\" }, "
        "{ id = \"c\", behavior = \"ok\", " ON_REMOTE " } } }");

    w.full_events = true;
    tree_lose_remote(&w);
    tree_expect(&w,
                "{type=node_failure_detected,path=top,supervisor_id=top,node_id=far@10.0.0.2:4000,affected_"
                "children=[b,c]};"
                "{type=child_pending,path=top/c,supervisor_id=top,child_id=c,cause=the node is "
                "unknown,nodes=local@127.0.0.1:0: the selector did not choose this node};init b;"
                "{type=child_migrated,path=top/b,supervisor_id=top,child_id=b,from_node=far@10.0.0.2:4000,"
                "to_node=local@127.0.0.1:0};");

    tree_fini(&w);
}

static void without_an_event_hub_nothing_is_sent(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.runtime.rt.events = PID_NONE;
    tree_start(&w, "{ children = { { id = \"a\", behavior = \"ok\" } } }");
    tree_expect(&w, "init a;#1 <pid>;");
    tree_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(events_have_the_documented_fields),
        cmocka_unit_test(node_loss_events_have_the_documented_fields),
        cmocka_unit_test(without_an_event_hub_nothing_is_sent),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
