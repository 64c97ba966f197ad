/* test_starts.c - pending starts and selector functions, whose results are local, remote, late or missing. */
#include "tree.h"
#include "supervisor/starts.h"

#define ON_REMOTE "node_selector = { node = \"" REMOTE_NODE "\" }"
#define CHOSEN    "{ children = {}, node_selector = function }"

static void missing_behavior_is_named_in_the_error(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_start(&w, "{ children = { { id = \"a\", behavior = \"missing\" } } }");
    tree_expect(&w, "#1 !behavior_not_found a ;");
    tree_fini(&w);
}

static void start_on_a_lost_node_fails(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.remote_there = w.remote_holds = true;
    tree_up(&w, "{ children = {} }");

    tree_ask(&w, REQ_START_CHILD, "{ id = \"a\", behavior = \"ok\", " ON_REMOTE " }");
    tree_expect(&w, "far spawn a sup_1@local@127.0.0.1:0#7956156453446585/a 2;");

    tree_lose_remote(&w);
    tree_expect(&w, "#2 !noconnection a ;");

    tree_remote_up(&w, tree_remote(&w, "a"));
    stepped_turn(&w.runtime);
    tree_expect(&w, "");

    tree_fini(&w);
}

static void node_that_refuses_a_restart_is_excluded(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.remote_there = true;
    tree_up(&w, "{ children = { { id = \"a\", behavior = \"ok\", node_selector = \"least_loaded\" }, "
                "{ id = \"b\", behavior = \"ok\", " ON_REMOTE " } } }");

    w.remote_error = ERR_NOCONNECTION;
    tree_remote_end(&w, tree_remote(&w, "b"), REASON_KILLED);
    stepped_turn(&w.runtime);
    tree_expect(&w, "+child_pending b the node is excluded;");

    tree_fini(&w);
}

static void an_id_is_one_component_of_a_path(void **state)
{
    (void)state;
    struct buf path;
    buf_init(&path);
    assert_int_equal(starts_escape(&path, "plain", 5), 0);
    assert_int_equal(starts_escape(&path, "a/b%c", 5), 0);
    assert_int_equal(starts_escape(&path, "", 0), 0);
    assert_int_equal(path.len, 14);
    assert_memory_equal(path.data, "plaina%2Fb%25c", 14);
    buf_fini(&path);

    struct tree w;
    tree_init(&w);
    w.remote_there = true;
    tree_up(&w, "{ name = \"top\", children = {} }");

    tree_ask(&w, REQ_START_CHILD, "{ id = \"x/y\", behavior = \"ok\", " ON_REMOTE " }");
    tree_expect(&w, "far spawn x/y top/x%2Fy 2;+child_started x/y;#2 [<pid>,x/y];");

    tree_fini(&w);
}

#define ON_REMOTE "node_selector = { node = \"" REMOTE_NODE "\" }"

static void a_start_that_takes_too_long_is_cancelled(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_up(&w, "{ children = {} }");

    tree_ask(&w, REQ_START_CHILD, "{ id = \"a\", behavior = \"never\", start_timeout_ms = 300 }");
    stepped_pass_ms(&w.runtime, 299);
    tree_expect(&w, "init a;");

    stepped_pass_ms(&w.runtime, 1);
    tree_expect(&w, "gone a;#2 !timeout a ;");

    tree_ask(&w, REQ_CHILDREN, "nil");
    tree_expect(&w, "#3 [];");

    tree_fini(&w);
}

static void a_start_that_completes_too_late_is_stopped(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_up(&w, "{ children = {} }");

    tree_ask(&w, REQ_START_CHILD, "{ id = \"a\", behavior = \"slow\", start_timeout_ms = 100 }");
    tree_expect(&w, "init a;");

    w.runtime.now_ns += 100 * STEPPED_MS;
    for (uint32_t i = 1; i < STEPPED_THREADS; i++) { /* the child's thread is ahead of the supervisor's */
        struct thread *t = &w.runtime.threads[i];
        t->now_ns = w.runtime.now_ns;
        timers_run(t, t->now_ns);
    }
    stepped_turn(&w.runtime);
    tree_expect(&w, "end a shutdown;gone a;#2 !timeout a ;");
    assert_int_equal(w.live, 0);

    tree_fini(&w);
}

static void process_returned_by_a_start_function_becomes_the_child(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.function = TREE_MAKES_A_CHILD;

    tree_start(&w, "{ children = { { id = \"s\", start = function, args = { 5 } } } }");
    tree_expect(&w, "function [5];+child_started s;+supervisor_started;#1 <pid>;init made;");

    tree_crash(&w, "made");
    tree_expect(&w, "end made crash;gone made;function [5];+child_restarted s 1 crash;init made;");

    tree_stop(&w);
    tree_expect(&w,
                "end made shutdown;gone made;+child_stopped s shutdown;+supervisor_stopped normal;#2 nil;");

    tree_fini(&w);
}

static void a_start_function_that_takes_too_long_is_ended(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.function = TREE_IS_SILENT;
    tree_start(&w, "{ children = { { id = \"s\", start = function, start_timeout_ms = 100 } } }");
    stepped_pass_ms(&w.runtime, 100);
    tree_expect(&w, "function [];#1 !timeout s ;");
    tree_fini(&w);
}

static void remote_process_that_starts_too_late_is_stopped(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.remote_there = w.remote_holds = w.remote_disobeys = true;
    tree_up(&w, "{ children = {} }");

    tree_ask(&w, REQ_START_CHILD, "{ id = \"a\", behavior = \"ok\", start_timeout_ms = 100, " ON_REMOTE " }");
    stepped_pass_ms(&w.runtime, 100);
    tree_expect(&w, "far spawn a sup_1@local@127.0.0.1:0#7956156453446585/a 2;far cancel a;");

    tree_remote_up(&w, tree_remote(&w, "a"));
    stepped_turn(&w.runtime);
    tree_expect(&w, "far stop a;");

    stepped_pass_ms(&w.runtime, 5000);
    tree_expect(&w, "far kill a;#2 !timeout a ;");

    tree_fini(&w);
}

static void reply_from_another_incarnation_of_the_node_is_ignored(void **state)
{
    (void)state;
    struct tree w;
    uint32_t again;
    tree_init(&w);
    w.remote_there = w.remote_holds = true;
    tree_up(&w, "{ children = {} }");
    tree_ask(&w, REQ_START_CHILD, "{ id = \"a\", behavior = \"ok\", " ON_REMOTE " }");

    assert_int_equal(nodes_learn(&w.runtime.rt.nodes, 8, REMOTE_NODE, strlen(REMOTE_NODE), &again), 0);
    struct tree_remote *f = tree_remote(&w, "a");
    f->pid.node = again;
    tree_remote_up(&w, f);
    stepped_turn(&w.runtime);
    tree_expect(&w,
                "far spawn a sup_1@local@127.0.0.1:0#7956156453446585/a 2;far stop a;#2 !noconnection a ;");

    tree_fini(&w);
}

static void abandoned_start_ends_with_the_supervisor(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.remote_there = w.remote_holds = true;
    tree_up(&w, "{ children = {} }");
    tree_ask(&w, REQ_START_CHILD, "{ id = \"a\", behavior = \"never\" }");
    tree_expect(&w, "init a;");
    tree_signal(&w, MSG_KILL, REASON_KILLED);
    assert_null(tree_find(&w, "a"));
    tree_fini(&w);
}

static void unsolicited_reply_is_ignored(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_up(&w, "{ children = { { id = \"a\", behavior = \"ok\" } } }");
    proc_send_pid_reply(&w.runtime.threads[1], w.client, w.sup, 99999, tree_find(&w, "a")->pid);
    proc_send_error(&w.runtime.threads[1], w.client, w.sup, 99998, ERR_TIMEOUT, NULL);
    stepped_turn(&w.runtime);
    tree_ask(&w, REQ_COUNT_CHILDREN, "nil");
    tree_expect(&w, "#2 {specs=1,active=1,supervisors=0,workers=1};");
    tree_fini(&w);
}

static void failed_start_reports_the_reason_from_the_child(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_up(&w, "{ children = {} }");
    tree_ask(&w, REQ_START_CHILD, "{ id = \"a\", behavior = \"bad\" }");
    tree_expect(&w, "init a;gone a;#2 !child_start_failed a {code=error,message=boom};");
    tree_ask(&w, REQ_START_CHILD, "{ id = \"a\", behavior = \"absent\" }");
    tree_expect(&w, "#3 !behavior_not_found a ;");
    tree_fini(&w);
}

/* Checks that the start is refused when the start function of `s` returns `given`. The child `a` is running. */
static void expect_refused(struct tree *w, struct pid given, const char *why)
{
    char cause[512], want[512];
    w->given = given;
    tree_ask(w, REQ_START_CHILD, "{ id = \"s\", start = function }");
    snprintf(want, sizeof want, "%s", why);
    tree_field(w->last.data, w->last.len, "cause", cause, sizeof cause);
    if (!strstr(cause, want))
        fail_msg("\"%s\" is not in: %s", want, cause);
    tree_ask(w, REQ_CHILD, "\"s\"");
    assert_true(read_find(w->last.data, w->last.len, "id", &(struct read){0}) == false);
}

/* Starts a supervisor with the children `a`, `f` and `z`. The start function of `f` creates the child `made`, and also a second
 * supervisor, whose child `in` takes 50 ms to stop. */
static void up_with_a_dependent(struct tree *w)
{
    tree_init(w);
    tree_up(
        w,
        "{ children = { { id = \"in\", behavior = \"lazy\" } }, restart_intensity = { max_restarts = 0 } }");
    w->beside = w->sup;
    w->function = TREE_MAKES_A_CHILD;
    tree_up(w, "{ children = { { id = \"a\", behavior = \"ok\" }, { id = \"f\", start = function }, "
               "{ id = \"z\", behavior = \"ok\" } } }");
}

static void extra_process_of_a_start_function_stops_before_the_next_child(void **state)
{
    (void)state;
    struct tree w;
    up_with_a_dependent(&w);
    tree_stop(&w);
    tree_expect(&w, "end z shutdown;gone z;+child_stopped z shutdown;end made shutdown;end in shutdown;");
    stepped_pass_ms(&w.runtime, 50);
    tree_expect(&w, "gone in;+child_stopped in shutdown;+supervisor_stopped shutdown;gone made;"
                    "+child_stopped f shutdown;end a shutdown;gone a;+child_stopped a shutdown;"
                    "+supervisor_stopped normal;#3 nil;");
    tree_fini(&w);
}

static void extra_process_ends_when_the_child_crashes(void **state)
{
    (void)state;
    struct tree w;
    up_with_a_dependent(&w);
    tree_crash(&w, "made");
    tree_expect(&w, "end made crash;end in shutdown;");
    stepped_pass_ms(&w.runtime, 50);
    tree_expect(&w, "gone in;+child_stopped in shutdown;+supervisor_stopped shutdown;gone made;"
                    "function [];+child_restarted f 1 crash;init made;");
    tree_fini(&w);
}

static void child_ends_when_an_extra_supervisor_gives_up(void **state)
{
    (void)state;
    struct tree w;
    up_with_a_dependent(&w);
    tree_crash(&w, "in");
    stepped_pass_ms(&w.runtime, 50);
    tree_expect(&w, "end in crash;gone in;+child_stopped in crash;"
                    "+supervisor_stopped max_restarts_exceeded;end made max_restarts_exceeded;gone made;"
                    "function [];+child_restarted f 1 max_restarts_exceeded;init made;");
    tree_fini(&w);
}

static void killed_supervisor_ends_the_extra_processes(void **state)
{
    (void)state;
    struct tree w;
    up_with_a_dependent(&w);

    tree_signal(&w, MSG_KILL, REASON_KILLED);
    stepped_pass_ms(&w.runtime, 50);
    tree_expect(&w, "end made killed;end a killed;gone a;"
                    "+child_stopped z killed;+child_stopped f killed;+child_stopped a killed;"
                    "+supervisor_stopped killed;+child_stopped in killed;+supervisor_stopped killed;gone "
                    "made;end z killed;gone z;"
                    "end in killed;gone in;");
    assert_int_equal(w.live, 0);

    tree_fini(&w);
}

static void begin_to_fail(struct tree *w)
{
    tree_init(w);
    w->function = TREE_MAKES_ONE_AND_RAISES;
    tree_up(w, "{ children = {} }");
    tree_ask(w, REQ_START_CHILD, "{ id = \"f\", start = function, start_timeout_ms = 20 }");
    tree_expect(w, "function [];end made shutdown;");
}

static void failed_start_is_reported_after_its_spawned_processes_exit(void **state)
{
    (void)state;
    struct tree w;
    begin_to_fail(&w);
    stepped_pass_ms(&w.runtime, 49); /* the start failed before its timeout */
    tree_expect(&w, "");
    stepped_pass_ms(&w.runtime, 1);
    tree_expect(&w, "gone made;#2 !child_start_failed f {code=error,message=no idea};");
    tree_fini(&w);
}

static void stop_waits_for_the_processes_of_a_failed_start(void **state)
{
    (void)state;
    struct tree w;
    begin_to_fail(&w);
    tree_stop(&w);
    tree_expect(&w, "#2 !child_start_failed f shutdown;");
    stepped_pass_ms(&w.runtime, 50);
    tree_expect(&w, "gone made;+supervisor_stopped normal;#3 nil;");
    tree_fini(&w);
}

static void already_supervised_process_cannot_become_a_child(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_up(&w, "{ children = { { id = \"other\", behavior = \"ok\" } } }");
    struct pid other = w.sup;
    struct pid child_of_other = tree_find(&w, "other")->pid;

    w.parent = other;
    tree_up(&w, "{ children = { { id = \"a\", behavior = \"ok\" } } }");
    w.parent = PID_NONE;

    w.function = TREE_RETURNS;
    expect_refused(&w, tree_find(&w, "a")->pid, "which is already the child \"a\"");
    expect_refused(&w, child_of_other, "refused");
    expect_refused(&w, w.sup, "refused");
    expect_refused(&w, other, "refused");

    tree_stop(&w);
    w.sup = other;
    tree_stop(&w);
    assert_int_equal(w.live, 0);
    tree_fini(&w);
}

/* x and y exit because their worker is lost, so their start functions run concurrently. */
static void lose_both(struct tree *w)
{
    struct pid pids[] = {w->children[0].pid, w->children[1].pid};
    struct buf buf;
    struct build b;
    buf_init(&buf);
    build_init(&b, &buf);
    build_array(&b, 2);
    build_cstring(&b, "worker_stuck");
    build_string(&b, (const char *)pids, sizeof pids);

    struct msg *m = msg_new_copy(MSG_NOTICE, buf.data, buf.len);
    m->operation = REQ_WORKER_LOST;
    m->to = w->sup;
    proc_send_must(&w->runtime.threads[0], m);
    buf_fini(&buf);

    stepped_drain(&w->runtime, THREAD_SYSTEM);
    while (stepped_drain(&w->runtime, 1) || stepped_run_process(&w->runtime.threads[1])) {
    }
}

static void two_start_functions_may_return_the_same_dead_process(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.function = TREE_MAKES_A_CHILD;
    tree_up(&w, "{ restart_intensity = { max_restarts = 9 }, children = { { id = \"x\", start = function }, "
                "{ id = \"y\", start = function, restart = \"transient\" } } }");

    w.given = (struct pid){0, 900, 1};
    w.function = TREE_RETURNS;
    lose_both(&w);

    w.function = TREE_MAKES_A_CHILD;
    stepped_turn(&w.runtime);
    tree_ask(&w, REQ_COUNT_CHILDREN, "nil");
    assert_true(strstr(w.runtime.journal, "{specs=2,active=2,supervisors=0,workers=2}"));

    w.runtime.len = 0;
    w.runtime.journal[0] = 0;
    for (uint32_t i = 0; i < 2; i++) /* the lost worker's processes */
        proc_send_signal(&w.runtime.threads[0], MSG_KILL, PID_NONE, w.children[i].pid, 0, NULL);
    w.quiet = true;
    tree_fini(&w);
}

#define ON_REMOTE "node_selector = { node = \"" REMOTE_NODE "\" }"
#define CHOSEN    "{ children = {}, node_selector = function }"

static void a_selector_function_gets_the_nodes_and_decides(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.remote_there = true;
    tree_up(&w, "{ children = {} }");
    tree_ask(&w, REQ_START_CHILD, "{ id = \"a\", behavior = \"ok\", node_selector = function }");
    tree_expect(&w,
                "function [[local@127.0.0.1:0,far@10.0.0.2:4000],a,nil];"
                "far spawn a sup_1@local@127.0.0.1:0#7956156453446585/a 2;+child_started a;#2 [<pid>,a];");
    tree_fini(&w);
}

static void selector_that_raises_or_returns_nil_selects_no_node(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_up(&w, CHOSEN);

    w.function = TREE_RAISES;
    tree_ask(&w, REQ_START_CHILD, "{ id = \"a\", behavior = \"ok\" }");
    tree_expect(&w, "function [[local@127.0.0.1:0],a,nil];#2 !no_available_node a no idea;");

    w.function = TREE_IS_NIL;
    tree_ask(&w, REQ_START_CHILD, "{ id = \"a\", behavior = \"ok\" }");
    tree_expect(&w,
                "function [[local@127.0.0.1:0],a,nil];#3 !no_available_node a the selector returned nil;");

    w.function = TREE_IS_THREE;
    tree_ask(&w, REQ_START_CHILD, "{ id = \"a\", behavior = \"ok\" }");
    tree_expect(&w, "function [[local@127.0.0.1:0],a,nil];"
                    "#4 !no_available_node a the selector must return a node id, got 3;");

    w.function = TREE_ANSWERS;
    w.choice = "nobody@10.0.0.9:1";
    tree_ask(&w, REQ_START_CHILD, "{ id = \"a\", behavior = \"ok\" }");
    tree_expect(&w,
                "function [[local@127.0.0.1:0],a,nil];#5 !no_available_node a the selector function returned "
                "\"nobody@10.0.0.9:1\", "
                "which is not one of the nodes that it was given;");

    tree_fini(&w);
}

static void selector_times_out_after_one_second(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_up(&w, CHOSEN);

    w.function = TREE_IS_SILENT;
    tree_ask(&w, REQ_START_CHILD, "{ id = \"a\", behavior = \"ok\" }");
    stepped_pass_ms(&w.runtime, 999);
    tree_expect(&w, "function [[local@127.0.0.1:0],a,nil];");

    stepped_pass_ms(&w.runtime, 1);
    tree_expect(&w, "#2 !no_available_node a the selector did not return within 1 s;");

    tree_fini(&w);
}

static void a_selector_on_a_busy_worker_is_not_waited_for(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_up(&w, CHOSEN);

    w.function = TREE_IS_SILENT;
    tree_ask(&w, REQ_START_CHILD, "{ id = \"a\", behavior = \"ok\" }");
    tree_expect(&w, "function [[local@127.0.0.1:0],a,nil];");

    w.runtime.now_ns += 1000 * STEPPED_MS;
    struct thread *system = &w.runtime.threads[0];
    system->now_ns = w.runtime.now_ns;
    for (int i = 0; i < 8; i++) { /* thread 1 is not stepped */
        stepped_drain(&w.runtime, 0);
        timers_run(system, system->now_ns);
    }
    tree_expect(&w, "#2 !no_available_node a the selector did not return within 1 s;");

    stepped_turn(&w.runtime);
    tree_fini(&w);
}

static void a_selector_is_found_by_its_name(void **state)
{
    (void)state;
    struct tree w;
    struct sup_function f = {.worker = 1, .generation = 2, .number = 3, .kind = 'f'};
    tree_init(&w);
    w.remote_there = true;
    assert_int_equal(selectors_register(&w.driver.selectors, "mine", 4, &f), 0);
    tree_up(&w, "{ children = {}, node_selector = \"mine\" }");

    tree_ask(&w, REQ_START_CHILD, "{ id = \"a\", behavior = \"ok\" }");
    tree_expect(&w,
                "function [[local@127.0.0.1:0,far@10.0.0.2:4000],a,nil];"
                "far spawn a sup_1@local@127.0.0.1:0#7956156453446585/a 2;+child_started a;#2 [<pid>,a];");

    tree_fini(&w);
}

static bool has_file(void *ctx, const char *name, size_t len)
{
    (void)name;
    (void)len;
    return *(bool *)ctx;
}

static void selector_whose_file_has_gone_is_reported(void **state)
{
    (void)state;
    struct tree w;
    char text[512];
    tree_init(&w);
    bool exists = true;
    w.driver.selectors.has_file = has_file;
    w.driver.selectors.file_ctx = &exists;
    tree_up(&w, "{ children = {}, node_selector = \"absent\" }");

    exists = false;
    tree_ask(&w, REQ_START_CHILD, "{ id = \"a\", behavior = \"ok\" }");
    assert_string_equal(tree_field(w.last.data, w.last.len, "code", text, sizeof text), "no_available_node");
    assert_string_equal(tree_field(w.last.data, w.last.len, "cause", text, sizeof text),
                        "no selector \"absent\" is registered on the supervisor's node");

    tree_fini(&w);
}

static void selector_sees_more_nodes_than_fit_the_stack_buffer(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.remote_there = w.hashes = true;
    w.idle_nodes = 40;
    tree_start(&w, "{ name = \"top\", children = { { id = \"a\", behavior = \"ok\", " ON_REMOTE " } } }");
    tree_expect(&w, "register top;far spawn a top/a 2;+child_started a;+supervisor_started;#1 <pid>;");
    tree_fini(&w);
}

static void ineligible_selector_result_gives_no_available_node(void **state)
{
    (void)state;
    struct tree w;
    char text[512];
    tree_init(&w);
    w.function = TREE_ANSWERS;
    w.choice = "nowhere@h:1";
    tree_up(&w, CHOSEN);

    tree_ask(&w, REQ_START_CHILD, "{ id = \"a\", behavior = \"ok\" }");
    assert_string_equal(tree_field(w.last.data, w.last.len, "code", text, sizeof text), "no_available_node");
    assert_string_equal(tree_field(w.last.data, w.last.len, "cause", text, sizeof text),
                        "the selector function returned \"nowhere@h:1\", "
                        "which is not one of the nodes that it was given");
    assert_null(tree_find(&w, "a"));

    tree_fini(&w);
}

static void supervisor_killed_during_selection_answers_the_waiting_caller(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.function = TREE_IS_SILENT;
    tree_up(&w, CHOSEN);

    tree_ask(&w, REQ_START_CHILD, "{ id = \"a\", behavior = \"ok\" }");
    tree_ask(&w, REQ_START_CHILD, "{ id = \"b\", behavior = \"ok\" }");
    w.runtime.len = 0;
    w.runtime.journal[0] = 0;

    tree_signal(&w, MSG_KILL, REASON_KILLED);
    assert_non_null(strstr(w.runtime.journal, "#2 !"));
    assert_non_null(strstr(w.runtime.journal, "#3 !"));

    tree_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(missing_behavior_is_named_in_the_error),
        cmocka_unit_test(start_on_a_lost_node_fails),
        cmocka_unit_test(node_that_refuses_a_restart_is_excluded),
        cmocka_unit_test(an_id_is_one_component_of_a_path),
        cmocka_unit_test(a_start_that_takes_too_long_is_cancelled),
        cmocka_unit_test(a_start_that_completes_too_late_is_stopped),
        cmocka_unit_test(process_returned_by_a_start_function_becomes_the_child),
        cmocka_unit_test(extra_process_of_a_start_function_stops_before_the_next_child),
        cmocka_unit_test(extra_process_ends_when_the_child_crashes),
        cmocka_unit_test(child_ends_when_an_extra_supervisor_gives_up),
        cmocka_unit_test(killed_supervisor_ends_the_extra_processes),
        cmocka_unit_test(failed_start_is_reported_after_its_spawned_processes_exit),
        cmocka_unit_test(stop_waits_for_the_processes_of_a_failed_start),
        cmocka_unit_test(already_supervised_process_cannot_become_a_child),
        cmocka_unit_test(two_start_functions_may_return_the_same_dead_process),
        cmocka_unit_test(a_start_function_that_takes_too_long_is_ended),
        cmocka_unit_test(remote_process_that_starts_too_late_is_stopped),
        cmocka_unit_test(reply_from_another_incarnation_of_the_node_is_ignored),
        cmocka_unit_test(abandoned_start_ends_with_the_supervisor),
        cmocka_unit_test(unsolicited_reply_is_ignored),
        cmocka_unit_test(failed_start_reports_the_reason_from_the_child),
        cmocka_unit_test(a_selector_function_gets_the_nodes_and_decides),
        cmocka_unit_test(selector_that_raises_or_returns_nil_selects_no_node),
        cmocka_unit_test(selector_times_out_after_one_second),
        cmocka_unit_test(a_selector_on_a_busy_worker_is_not_waited_for),
        cmocka_unit_test(a_selector_is_found_by_its_name),
        cmocka_unit_test(selector_whose_file_has_gone_is_reported),
        cmocka_unit_test(selector_sees_more_nodes_than_fit_the_stack_buffer),
        cmocka_unit_test(ineligible_selector_result_gives_no_available_node),
        cmocka_unit_test(supervisor_killed_during_selection_answers_the_waiting_caller),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
