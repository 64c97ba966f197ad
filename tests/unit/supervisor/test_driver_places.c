/* test_driver_places.c - selector functions, inner supervisors, children on other nodes, and cluster-wide names. */
#include "tree.h"

#include "proc/lease.h"

#define ON_REMOTE "node_selector = { node = \"" REMOTE_NODE "\" }"

/* --- selector functions --- */

#define CHOSEN "{ children = {}, node_selector = function }"

static void a_killed_supervisor_does_not_wait_for_a_selector(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_up(&w, CHOSEN);
    w.function = TREE_IS_SILENT;
    tree_ask(&w, REQ_START_CHILD, "{ id = \"a\", behavior = \"ok\" }");
    tree_signal(&w, MSG_KILL, REASON_KILLED);
    tree_expect(
        &w,
        "function [[local@127.0.0.1:0],a,nil];#2 !child_start_failed a shutdown;+supervisor_stopped killed;");
    tree_fini(&w);
}

/* --- inner supervisors --- */

#define NESTED                                                                                               \
    "{ name = \"top\", children = { { id = \"a\", behavior = \"ok\" }, { id = \"in\", supervisor = { "       \
    "restart_intensity = { max_restarts = 0 }, children = { { id = \"x\", behavior = \"ok\" }, "             \
    "{ id = \"y\", behavior = \"lazy\" } } } } } }"

static void an_inner_supervisor_stops_with_its_parent(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);

    tree_start(&w, NESTED);
    tree_expect(&w, "register top;init a;+child_started a;init x;+child_started x;init y;+child_started y;"
                    "+supervisor_started;+child_started in;+supervisor_started;#1 <pid>;");

    tree_ask(&w, REQ_COUNT_CHILDREN, "nil");
    tree_expect(&w, "#2 {specs=2,active=2,supervisors=1,workers=1};");

    tree_stop(&w);
    stepped_pass_ms(&w.runtime, 50);
    tree_expect(
        &w, "end y shutdown;gone y;+child_stopped y shutdown;end x shutdown;gone x;+child_stopped x shutdown;"
            "+supervisor_stopped shutdown;+child_stopped in shutdown;end a shutdown;gone a;"
            "+child_stopped a shutdown;+supervisor_stopped normal;#3 nil;");

    tree_fini(&w);
}

static void inner_supervisor_that_gives_up_is_restarted(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_up(&w, NESTED);

    tree_crash(&w, "x");
    stepped_pass_ms(&w.runtime, 50);
    tree_expect(&w,
                "end x crash;gone x;end y shutdown;gone y;+child_stopped y shutdown;+child_stopped x crash;"
                "+supervisor_stopped max_restarts_exceeded;init x;+child_started x;init y;+child_started y;"
                "+supervisor_started;+child_restarted in 1 max_restarts_exceeded;");
    assert_int_equal(w.live, 3);

    tree_fini(&w);
}

/* The inner supervisor's children exit before the outer supervisor replies. */
static void aborting_an_inner_supervisor_stops_its_started_children(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);

    tree_start(
        &w, "{ children = { { id = \"in\", supervisor = { children = { { id = \"x\", behavior = \"lazy\" }, "
            "{ id = \"y\", behavior = \"never\" } } } } } }");
    tree_expect(&w, "init x;+child_started x;init y;");

    tree_stop(&w);
    tree_expect(&w, "gone y;end x shutdown;");

    stepped_pass_ms(&w.runtime, 50);
    tree_expect(&w, "gone x;+child_stopped x shutdown;#1 !child_start_failed in shutdown;#2 nil;");
    assert_int_equal(w.live, 0);

    tree_fini(&w);
}

static void inner_start_failure_is_reported_as_the_cause(void **state)
{
    (void)state;
    struct tree w;
    char text[512];
    tree_init(&w);

    tree_start(&w,
               "{ name = \"top\", children = { { id = \"in\", supervisor = { name = \"inner\", children = { "
               "{ id = \"x\", behavior = \"missing\" } } } } } }");
    tree_expect(&w, "register top;register inner;#1 !behavior_not_found in ;");

    tree_note(&w, "%s", tree_text(w.last.data, w.last.len, text, sizeof text));
    tree_expect(&w, "{code=behavior_not_found,message=no such behaviour (supervisor inner, child x) "
                    "(supervisor top, child in),supervisor_id=top,child_id=in};");

    tree_fini(&w);
}

/* --- other nodes --- */

static void a_child_starts_on_another_node(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.remote_there = true;

    tree_start(&w, "{ name = \"to/p\", children = { { id = \"a%b\", behavior = \"ok\", " ON_REMOTE " } } }");
    tree_expect(
        &w, "register to/p;far spawn a%b to%2Fp/a%25b 2;+child_started a%b;+supervisor_started;#1 <pid>;");

    tree_ask(&w, REQ_STATS, "nil");
    tree_expect(
        &w,
        "#2 {id=to/p,path=to%2Fp,strategy=one_for_one,child_count=1,children_by_node={far@10.0.0.2:4000=1},"
        "children_by_status={running=1},max_restarts=3,within_ms=5000,restarts_left=3,total_restarts=0,node_"
        "failure_restarts=0,"
        "started_at=1000,uptime_ms=0};");

    tree_remote_end(&w, tree_remote(&w, "a%b"), REASON_KILLED);
    stepped_turn(&w.runtime);
    tree_expect(&w, "far spawn a%b to%2Fp/a%25b 2;+child_restarted a%b 1 killed;");

    tree_stop(&w);
    tree_expect(&w, "far stop a%b;+child_stopped a%b shutdown;+supervisor_stopped normal;#3 nil;");

    tree_fini(&w);
}

static void children_of_a_lost_node_move_after_the_loss_is_reported(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.remote_there = true;
    tree_up(&w, "{ node_selector = \"round_robin\", children = { { id = \"a\", behavior = \"ok\" }, "
                "{ id = \"b\", behavior = \"ok\" }, { id = \"c\", behavior = \"ok\" }, "
                "{ id = \"d\", behavior = \"ok\", restart = \"temporary\" } } }");
    struct pid a = tree_find(&w, "a")->pid;

    tree_lose_remote(&w);
    tree_expect(&w, "+node_failure_detected [b,d];+child_stopped d node_down;init b;"
                    "+child_migrated b far@10.0.0.2:4000 local@127.0.0.1:0;");
    assert_true(pid_eq(tree_find(&w, "a")->pid, a));

    tree_ask(&w, REQ_STATS, "nil");
    tree_expect(&w, "#2 "
                    "{node_selector=round_robin,id=sup_1@local@127.0.0.1:0,path=sup_1@local@127.0.0.1:0,"
                    "strategy=one_for_one,child_"
                    "count=3,children_by_node={local@127.0.0.1:"
                    "0=3},children_by_status={running=3},max_restarts=3,within_ms=5000,restarts_left=3,total_"
                    "restarts=1,node_failure_restarts=1,"
                    "started_at=1000,uptime_ms=0};");

    tree_fini(&w);
}

static void a_shared_tree_reports_a_lost_node_only_with_a_valid_lease(void **state)
{
    (void)state;
    for (int has_lease = 0; has_lease < 2; has_lease++) {
        struct tree w;
        tree_init(&w);
        w.remote_there = true;
        tree_post_start(&w, "{ children = { { id = \"a\", behavior = \"ok\", " ON_REMOTE " } } }",
                        SPAWN_GUARDED);
        stepped_turn(&w.runtime);
        if (!has_lease)
            lease_set(&w.runtime.threads[0], 0);

        tree_lose_remote(&w);
        assert_non_null(strstr(w.runtime.journal, "+child_pending a"));
        assert_int_equal(strstr(w.runtime.journal, "+node_failure_detected [a]") != NULL, has_lease);

        w.runtime.journal[w.runtime.len = 0] = 0;
        tree_fini(&w);
    }
}

static void a_pinned_child_waits_for_its_node(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.remote_there = true;
    tree_up(&w, "{ children = { { id = \"a\", behavior = \"ok\", " ON_REMOTE " } } }");

    tree_lose_remote(&w);
    tree_expect(&w, "+node_failure_detected [a];+child_pending a the node is unknown;");

    w.remote_there = true;
    w.remote_error = w.runtime.wire_error = 0;
    system_process_notify_all(&w.runtime.threads[0], REQ_NODE_UP, w.runtime.remote, (const uint8_t *)"\xc0",
                              1);
    stepped_turn(&w.runtime);
    tree_expect(&w,
                "far spawn a sup_1@local@127.0.0.1:0#7956156453446585/a 2;+child_restarted a 1 node_down;");

    tree_fini(&w);
}

/* The supervisor exits without restarting the children that were on the lost node. */
static void supervisor_exits_when_its_parent_node_is_lost(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.remote_there = true;
    w.parent = stepped_remote_pid(&w.runtime);
    tree_up(&w,
            "{ children = { { id = \"a\", behavior = \"ok\" }, { id = \"b\", behavior = \"ok\", " ON_REMOTE
            " } } }");

    tree_lose_remote(&w);
    tree_expect(&w, "end a noconnection;gone a;+child_stopped b noconnection;+child_stopped a noconnection;"
                    "+supervisor_stopped noconnection;");
    assert_int_equal(w.live, 0);

    w.remote[0].alive = false;
    tree_fini(&w);
}

static void without_a_cluster_there_is_only_this_node(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.remote_there = true;
    w.runtime.rt.ports.spawn_remote = NULL;
    tree_start(&w, "{ children = { { id = \"a\", behavior = \"ok\", " ON_REMOTE " } } }");
    tree_expect(&w, "#1 !noconnection a ;");
    tree_fini(&w);
}

static void a_superseded_supervisor_does_not_start(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.placed_error = ERR_SUPERSEDED;
    tree_start(&w, "{ children = { { id = \"a\", behavior = \"ok\" } } }");
    tree_expect(&w, "#1 !superseded  ;");
    tree_fini(&w);
}

static void supersede(struct tree *w)
{
    proc_send_signal(&w->runtime.threads[0], MSG_STOP, PID_NONE, tree_find(w, "a")->pid, 0,
                     w->runtime.rt.reasons[REASON_SUPERSEDED]);
    stepped_turn(&w->runtime);
    tree_expect(w, "end a superseded;gone a;+child_pending a superseded;");
}

static void superseded_child_does_not_count_as_a_restart(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_up(&w,
            "{ restart_intensity = { max_restarts = 0 }, children = { { id = \"a\", behavior = \"ok\" } } }");
    supersede(&w);
    stepped_pass_ms(&w.runtime, 1200);
    tree_expect(&w, "init a;+child_restarted a 1 superseded;");
    tree_fini(&w);
}

static void repeatedly_superseded_child_waits_longer(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_up(&w, "{ children = { { id = \"a\", behavior = \"ok\" } } }");

    supersede(&w);
    stepped_pass_ms(&w.runtime, 1200);
    tree_expect(&w, "init a;+child_restarted a 1 superseded;");

    supersede(&w);
    stepped_pass_ms(&w.runtime, 1200);
    tree_expect(&w, "");
    stepped_pass_ms(&w.runtime, 1200);
    tree_expect(&w, "init a;+child_restarted a 2 superseded;");

    stepped_pass_ms(&w.runtime, SUP_PENDING_MAX_MS);
    supersede(&w);
    stepped_pass_ms(&w.runtime, 1200);
    tree_expect(&w, "init a;+child_restarted a 3 superseded;");

    tree_fini(&w);
}

static void expect_far_spawn(struct tree *w)
{
    assert_memory_equal(w->runtime.journal, "far spawn a ", 12);
    assert_null(strchr(w->runtime.journal, '+'));
    w->runtime.len = 0;
    w->runtime.journal[0] = 0;
}

static void refuse_as_superseded(struct tree *w, struct tree_remote *f)
{
    static const uint8_t error[] = "\x81\xa4"
                                   "code"
                                   "\xaa"
                                   "superseded";
    f->open = false;
    proc_send_failure(&w->runtime.threads[0], f->pid, f->asker, f->ref, error, sizeof error - 1);
    stepped_turn(&w->runtime);
}

/* A `superseded` refusal is expected for a child that was already superseded, so its start is retried. For any other child, the
 * refusal means that the supervisor itself is outdated. */
static void superseded_remote_child_is_retried_until_the_newer_copy_ends(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.remote_there = true;
    tree_up(&w, "{ children = { { id = \"a\", behavior = \"ok\", " ON_REMOTE " } } }");

    struct tree_remote *a = tree_remote(&w, "a");
    struct msg *m = msg_new_blob(MSG_CHILD_EXIT, w.runtime.rt.reasons[REASON_SUPERSEDED]);
    m->from = a->pid;
    m->to = a->parent;
    m->exit_how = EXIT_SUPERSEDED;
    a->alive = false;
    proc_send_must(&w.runtime.threads[0], m);
    stepped_turn(&w.runtime);
    w.remote_holds = true;
    tree_expect(&w, "+child_pending a superseded;");

    stepped_pass_ms(&w.runtime, 1200);
    expect_far_spawn(&w);
    refuse_as_superseded(&w, tree_remote(&w, "a"));
    tree_expect(&w, "");

    stepped_pass_ms(&w.runtime, 2400);
    expect_far_spawn(&w);
    tree_remote_up(&w, tree_remote(&w, "a"));
    stepped_turn(&w.runtime);
    tree_expect(&w, "+child_restarted a 1 superseded;");

    tree_ask(&w, REQ_RESTART_CHILD, "\"a\"");
    stepped_turn(&w.runtime);
    w.runtime.len = 0;
    refuse_as_superseded(&w, tree_remote(&w, "a"));
    assert_non_null(strstr(w.runtime.journal, "+supervisor_stopped superseded;"));

    w.runtime.len = 0;
    tree_fini(&w);
}

/* Only one restart is allowed, and the inner supervisor's first exit uses it up. */
static void inner_supervisor_superseded_during_startup_does_not_count_as_a_restart(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_start(&w,
               "{ name = \"top\", restart_intensity = { max_restarts = 1 }, children = { { id = \"in\", "
               "supervisor = { "
               "restart_intensity = { max_restarts = 0 }, children = { { id = \"a\", behavior = \"ok\" }, "
               "{ id = \"s\", behavior = \"slow\" } } } } } }");
    stepped_pass_ms(&w.runtime, 200);
    w.runtime.len = 0;

    tree_crash(&w, "a");
    w.runtime.len = 0;

    proc_send_signal(&w.runtime.threads[0], MSG_STOP, PID_NONE, tree_find(&w, "a")->actor->proc.parent, 0,
                     w.runtime.rt.reasons[REASON_SUPERSEDED]);
    stepped_turn(&w.runtime);
    tree_expect(&w,
                "gone s;end a superseded;gone a;+child_stopped a superseded;+child_pending in superseded;");

    tree_ask(&w, REQ_COUNT_CHILDREN, "nil");
    tree_expect(&w, "#2 {specs=1,active=0,supervisors=1,workers=0};");

    tree_fini(&w);
}

/* --- cluster-wide names --- */

#define NAMED "{ name = \"top\", children = { { id = \"a\", behavior = \"ok\" } } }"

static void global_name_is_registered_before_children_start(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.name_held = true;

    tree_start(&w, NAMED);
    tree_expect(&w, "register top;");

    tree_ask(&w, REQ_STATS, "nil");
    tree_expect(&w, "#2 !supervisor_not_found  ;");

    proc_send_reply(&w.runtime.threads[0], w.client, w.name_asker, w.name_ref, NULL, 0);
    stepped_turn(&w.runtime);
    tree_expect(&w, "init a;+child_started a;+supervisor_started;#1 <pid>;");

    tree_fini(&w);
}

static void duplicate_name_fails_the_start(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.name_taken = true;
    tree_start(&w, NAMED);
    tree_expect(&w, "register top;#1 !name_taken  ;");
    tree_fini(&w);
}

static void stop_during_name_registration_ends_the_supervisor(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    w.name_held = true;
    tree_start(&w, NAMED);
    tree_signal(&w, MSG_EXIT, REASON_NORMAL); /* a linked process's normal exit is ignored */
    tree_stop(&w);
    tree_expect(&w, "register top;#1 !shutdown  ;#2 nil;");
    tree_fini(&w);
}

static void loser_of_a_name_conflict_stops_as_superseded(void **state)
{
    (void)state;
    struct tree w;
    tree_init(&w);
    tree_up(&w, NAMED);

    struct buf info = literal("{ type = \"name_conflict\", name = \"top\" }");
    struct msg *m = msg_new_copy(MSG_INFO, info.data, info.len);
    buf_fini(&info);
    m->to = w.sup;
    proc_send_must(&w.runtime.threads[0], m);
    stepped_turn(&w.runtime);
    tree_expect(&w, "end a superseded;gone a;+child_stopped a superseded;+supervisor_stopped superseded;");

    tree_fini(&w);
}

static void duplicate_local_name_fails_an_inner_supervisor(void **state)
{
    (void)state;
    struct tree w;
    char text[512];
    tree_init(&w);
    tree_up(&w, "{ name = \"top\", children = { { id = \"a\", behavior = \"ok\", name = \"n\" } } }");

    tree_ask(&w, REQ_START_CHILD, "{ id = \"in\", name = \"n\", supervisor = { children = {} } }");
    tree_note(&w, "%s", tree_text(w.last.data, w.last.len, text, sizeof text));
    tree_expect(&w, "#2 !name_taken in ;"
                    "{code=name_taken,message=the name n is already registered (supervisor top, child "
                    "in),supervisor_id=top,child_id=in,"
                    "name=n,owner=<pid>};");

    tree_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_killed_supervisor_does_not_wait_for_a_selector),
        cmocka_unit_test(an_inner_supervisor_stops_with_its_parent),
        cmocka_unit_test(inner_supervisor_that_gives_up_is_restarted),
        cmocka_unit_test(aborting_an_inner_supervisor_stops_its_started_children),
        cmocka_unit_test(inner_start_failure_is_reported_as_the_cause),
        cmocka_unit_test(a_child_starts_on_another_node),
        cmocka_unit_test(children_of_a_lost_node_move_after_the_loss_is_reported),
        cmocka_unit_test(a_shared_tree_reports_a_lost_node_only_with_a_valid_lease),
        cmocka_unit_test(a_pinned_child_waits_for_its_node),
        cmocka_unit_test(supervisor_exits_when_its_parent_node_is_lost),
        cmocka_unit_test(without_a_cluster_there_is_only_this_node),
        cmocka_unit_test(a_superseded_supervisor_does_not_start),
        cmocka_unit_test(superseded_child_does_not_count_as_a_restart),
        cmocka_unit_test(repeatedly_superseded_child_waits_longer),
        cmocka_unit_test(superseded_remote_child_is_retried_until_the_newer_copy_ends),
        cmocka_unit_test(inner_supervisor_superseded_during_startup_does_not_count_as_a_restart),
        cmocka_unit_test(global_name_is_registered_before_children_start),
        cmocka_unit_test(duplicate_name_fails_the_start),
        cmocka_unit_test(stop_during_name_registration_ends_the_supervisor),
        cmocka_unit_test(loser_of_a_name_conflict_stops_as_superseded),
        cmocka_unit_test(duplicate_local_name_fails_an_inner_supervisor),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
