/* The order in which an update restarts independent children. */
#include "world.h"

#define A          ON("a", "")
#define B          ON("b", "")
#define NEW(id)    ON(id, ", args = { 1 }")
#define ONE(list)  "{ children = { " list " } }"
#define POOL(args) "{ child_template = { behavior = \"w\", args = { " args " } } }"

static void one_child_of_each_behavior_is_watched_before_the_others_restart(void **state)
{
    (void)state;
#define OTHER(id, args) "{ id = \"" id "\", behavior = \"other\", args = { " args " } }"
    struct world *w = world_started(ONE(A "," B "," OTHER("x", "") "," OTHER("y", "")));
    WORLD_UPDATE(w, ONE(NEW("a") "," NEW("b") "," OTHER("x", "1") "," OTHER("y", "1")), "");
    world_pass(w, 499);
    world_expect_steps(w, "stop a 5000, start a@0, stop x 5000, start x@0");
    world_crash(w, "x");
    world_expect_steps(w, "stop a 5000, start a@0, start x@0, reply 1 child_start_failed boom");
    world_delete(w);
}

static void a_quarter_restarts_at_a_time_and_none_waits_for_the_stop_of_another(void **state)
{
    (void)state;
    struct world *w = world_started(POOL("1"));
    for (int i = 0; i < 11; i++)
        world_start_child(w, 2, "{}");
    WORLD_UPDATE(w, POOL("2"), "reload = 1,");
    world_forget(w);

    w->hold_stops = true;
    world_pass(w, 500);
    world_expect_steps(w, "stop child_2 5000, stop child_3 5000");
    world_end(w, "child_3", "\"shutdown\"");
    world_run(w);
    world_expect_steps(w, "start child_3@0");
    world_end(w, "child_2", "\"shutdown\"");
    world_run(w);
    world_expect_steps(w, "start child_2@0, stop child_4 5000, stop child_5 5000");
    world_delete(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_child_of_each_behavior_is_watched_before_the_others_restart),
        cmocka_unit_test(a_quarter_restarts_at_a_time_and_none_waits_for_the_stop_of_another),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
