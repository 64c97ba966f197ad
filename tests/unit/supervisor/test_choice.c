/* REQ_SELECT_NODE runs a selector over the listed nodes, without starting a child. */
#include "tree.h"

#define TEMPLATE(selector)                                                                                   \
    "{ strategy = \"simple_one_for_one\", child_template = { behavior = \"ok\" }, node_selector = " selector \
    " }"
#define TWO_NODES "nodes = { \"z@h:2\", \"" REMOTE_NODE "\" }"

static void round_robin_cycles_through_the_listed_nodes_by_id(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_up(&w, TEMPLATE("\"round_robin\""));
    tree_ask(&w, REQ_SELECT_NODE, "{ id = \"a\", " TWO_NODES " }");
    tree_ask(&w, REQ_SELECT_NODE, "{ id = \"a\", " TWO_NODES " }");
    tree_expect(&w, "#2 " REMOTE_NODE ";#3 z@h:2;");
    tree_fini(&w);
}

static void a_function_sees_only_the_listed_nodes_and_must_choose_one_of_them(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_up(&w, TEMPLATE("function"));

    w.choice = "z@h:2";
    tree_ask(&w, REQ_SELECT_NODE, "{ id = \"a\", " TWO_NODES " }");
    tree_expect(&w, "function [[" REMOTE_NODE ",z@h:2],a,nil];#2 z@h:2;");

    tree_ask(&w, REQ_SELECT_NODE, "{ id = \"a\", nodes = { \"y@h:1\" } }");
    tree_expect(&w,
                "function [[y@h:1],a,nil];#3 !no_available_node a the selector function returned \"z@h:2\", "
                "which is not one of the nodes that it was given;");

    tree_fini(&w);
}

static void an_unknown_child_and_an_empty_list_are_errors(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_up(&w, "{ children = { { id = \"a\", behavior = \"ok\" } } }");
    tree_ask(&w, REQ_SELECT_NODE, "{ id = \"b\", " TWO_NODES " }");
    tree_expect(&w, "#2 !child_not_found b ;");
    tree_ask(&w, REQ_SELECT_NODE, "{ id = \"a\", nodes = {} }");
    tree_expect(&w, "#3 !no_available_node a no connected node is accepting new processes;");
    tree_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(round_robin_cycles_through_the_listed_nodes_by_id),
        cmocka_unit_test(a_function_sees_only_the_listed_nodes_and_must_choose_one_of_them),
        cmocka_unit_test(an_unknown_child_and_an_empty_list_are_errors),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
