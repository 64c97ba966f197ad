/* test_info_log.c - a supervisor's log lines. */
#include "tree.h"

static void sink(void *ctx, enum log_level level, const char *text, const struct log_field *fields,
                 size_t count)
{
    char line[1024] = "";
    for (size_t i = 0; i < count; i++) /* pids differ */
        if (*fields[i].value && strcmp(fields[i].name, "process") != 0)
            snprintf(line + strlen(line), sizeof line - strlen(line), " %s=%s", fields[i].name,
                     fields[i].value);
    stepped_note(ctx, "%s: %s%s", log_level_name(level), text, line);
}

static void up(struct tree *w, struct log *log, const char *spec)
{
    tree_init(w);
    w->runtime.rt.events = PID_NONE; /* only the log is checked */
    *log = (struct log){.sink = sink, .ctx = &w->runtime, .level = LOG_INFO};
    w->runtime.rt.log = log;
    tree_up(w, spec);
}

static void failed_restarts_and_giving_up_are_logged(void **state)
{
    (void)state;
    struct tree w;
    struct log log;
    up(&w, &log,
       "{ name = \"shop\", restart_intensity = { max_restarts = 2, within_ms = 1000 }, "
       "children = { { id = \"a\", behavior = \"flaky\" } } }");

    w.bad_inits = 9;
    tree_crash(&w, "a");
    tree_expect(
        &w, "end a crash;gone a;"
            "init a;gone a;error: restart failed supervisor=shop child=shop/a reason=boom restarts_left=1;"
            "init a;gone a;error: restart failed supervisor=shop child=shop/a reason=boom restarts_left=0;"
            "error: supervisor is giving up supervisor=shop reason=max_restarts_exceeded max_restarts=2 "
            "within_ms=1000 child=shop/a cause=boom;");
    assert_true(driver_gave_up(&w.driver));

    w.sup = PID_NONE;
    tree_up(&w, "{ children = {} }");
    assert_false(driver_gave_up(&w.driver));

    tree_stop(&w);
    assert_false(driver_gave_up(&w.driver));

    tree_fini(&w);
}

static void repeated_restart_failure_logs_are_rate_limited(void **state)
{
    (void)state;
    struct tree w;
    struct log log;
    up(&w, &log,
       "{ name = \"shop\", restart_intensity = { max_restarts = \"infinity\" }, "
       "children = { { id = \"a\", behavior = \"flaky\" } } }");

    w.bad_inits = 100;
    tree_crash(&w, "a");
    uint32_t lines = 0;
    for (const char *at = w.runtime.journal; (at = strstr(at, "restart failed")) != NULL; at++)
        lines++;
    assert_true(lines > 0 && lines < 20);

    w.runtime.len = 0;
    w.runtime.journal[0] = 0;
    tree_stop(&w);
    assert_non_null(strstr(w.runtime.journal,
                           "too many failed restarts; further reports are suppressed supervisor=shop"));

    w.runtime.len = 0;
    w.runtime.journal[0] = 0;
    tree_fini(&w);
}

static void child_killed_after_its_shutdown_timeout_is_logged(void **state)
{
    (void)state;
    struct tree w;
    struct log log;
    up(&w, &log,
       "{ name = \"shop\", children = { { id = \"a\", behavior = \"stubborn\", shutdown_timeout_ms = 200 } } "
       "}");

    tree_stop(&w);
    stepped_pass_ms(&w.runtime, 200);
    tree_expect(&w, "end a shutdown;warn: child did not exit within its shutdown_timeout_ms and was killed "
                    "supervisor=shop child=shop/a shutdown_timeout_ms=200;gone a;#2 nil;");

    tree_fini(&w);
}

static void pending_child_is_logged_with_the_cause_for_each_node(void **state)
{
    (void)state;
    struct tree w;
    struct log log;
    up(&w, &log, "{ name = \"shop\", children = {} }");
    w.remote_there = true;
    tree_ask(&w, REQ_START_CHILD,
             "{ id = \"a\", behavior = \"ok\", node_selector = { node = \"" REMOTE_NODE "\" } }");
    w.runtime.len = 0;
    w.runtime.journal[0] = 0;

    w.idle_nodes = 1;
    tree_lose_remote(&w);
    tree_expect(&w,
                "warn: child is waiting for a node to run on supervisor=shop child=shop/a "
                "cause=the node is unknown nodes=local@127.0.0.1:0: the selector did not choose this node; "
                "idle@10.0.0.3:4000: the node is not connected;");

    tree_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(failed_restarts_and_giving_up_are_logged),
        cmocka_unit_test(repeated_restart_failure_logs_are_rate_limited),
        cmocka_unit_test(child_killed_after_its_shutdown_timeout_is_logged),
        cmocka_unit_test(pending_child_is_logged_with_the_cause_for_each_node),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
