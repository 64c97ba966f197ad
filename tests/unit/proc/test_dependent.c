/* test_dependent.c - when a process exits, its dependents exit first. */
#include "proc/dependent.h"
#include "stepped_runtime.h"

static void sleep_in_terminate(struct thread *t, struct actor *a)
{
    stepped_terminate(t, a);
    actor_sleep(t, a, 50 * STEPPED_MS);
}

struct pair {
    struct stepped_runtime runtime;
    struct actor_role slow;
    struct actor *parent;    /* w, on thread 1 */
    struct actor *dependent; /* p, on thread 2; takes 50 ms to end */
};

static void pair_init(struct pair *s)
{
    stepped_init(&s->runtime);
    s->slow = stepped_role;
    s->slow.terminate = sleep_in_terminate;
    s->parent = stepped_actor(&s->runtime, 1, 'w');
    s->dependent = stepped_actor(&s->runtime, 2, 'p');
    s->dependent->role = &s->slow;
    stepped_enter(s->parent);
    dependent_add(&s->runtime.threads[1], &s->parent->proc, s->dependent->proc.pid, 5000);
    stepped_leave(&s->runtime, 1, s->parent);
    stepped_expect(&s->runtime, "");
    assert_true(pid_eq(s->dependent->proc.parent, s->parent->proc.pid));
}

static void stop(struct stepped_runtime *runtime, const struct actor *a)
{
    proc_send_signal(&runtime->threads[0], MSG_STOP, PID_NONE, a->proc.pid, 0,
                     runtime->rt.reasons[REASON_NORMAL]);
    stepped_turn(runtime);
}

static void parent_exit_completes_after_its_dependent_exits(void **state)
{
    (void)state;
    struct pair s;
    pair_init(&s);
    stop(&s.runtime, s.parent);
    stepped_expect(&s.runtime, "w stop normal;w terminate normal;p terminate shutdown;");
    stepped_pass_ms(&s.runtime, 49);
    stepped_expect(&s.runtime, "");
    stepped_pass_ms(&s.runtime, 1);
    stepped_expect(&s.runtime, "p timeout;p gone;w gone;");
    stepped_fini(&s.runtime);
}

static void dependent_that_exits_on_its_own_is_removed(void **state)
{
    (void)state;
    struct pair s;
    pair_init(&s);
    stop(&s.runtime, s.dependent);
    stepped_pass_ms(&s.runtime, 50);
    stepped_expect(&s.runtime, "p stop normal;p terminate normal;p timeout;p gone;");
    stop(&s.runtime, s.parent);
    stepped_expect(&s.runtime, "w stop normal;w terminate normal;w gone;");
    stepped_fini(&s.runtime);
}

static void killing_an_exiting_parent_kills_the_dependent(void **state)
{
    (void)state;
    struct pair s;
    pair_init(&s);
    stop(&s.runtime, s.parent);
    stepped_signal(&s.runtime, MSG_KILL, PID_NONE, s.parent->proc.pid, 0);
    stepped_expect(&s.runtime, "w stop normal;w terminate normal;p terminate shutdown;p gone;w gone;");
    stepped_fini(&s.runtime);
}

static void dependent_given_to_a_dead_process_is_ended(void **state)
{
    (void)state;
    struct pair s;
    pair_init(&s);
    struct actor *giver = stepped_actor(&s.runtime, 1, 'g'), *other = stepped_actor(&s.runtime, 2, 'o');
    struct pid gone = giver->proc.pid;
    gone.gen += 2;
    dependent_give(&s.runtime.threads[1], &giver->proc, s.parent->proc.pid, other->proc.pid, 100);
    stepped_turn(&s.runtime);
    assert_int_equal(s.parent->proc.links->dependents, 2);
    dependent_give(&s.runtime.threads[1], &giver->proc, gone, giver->proc.pid, 100);
    stepped_turn(&s.runtime);
    stepped_expect(&s.runtime, "g terminate killed;g gone;");
    stop(&s.runtime, s.parent);
    stepped_pass_ms(&s.runtime, 50);
    stepped_expect(&s.runtime,
                   "w stop normal;w terminate normal;o terminate shutdown;o gone;p terminate shutdown;p "
                   "timeout;p gone;w gone;");
    stepped_fini(&s.runtime);
}

static void parent_that_drops_its_dependents_exits_immediately(void **state)
{
    (void)state;
    struct pair s;
    pair_init(&s);
    stop(&s.runtime, s.parent);
    dependent_forget_all(&s.parent->proc);
    process_finish(&s.runtime.threads[1], &s.parent->proc);
    stepped_expect(&s.runtime, "w stop normal;w terminate normal;p terminate shutdown;w gone;");
    stepped_pass_ms(&s.runtime, 50);
    stepped_expect(&s.runtime, "p timeout;p gone;");
    stepped_fini(&s.runtime);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(parent_exit_completes_after_its_dependent_exits),
        cmocka_unit_test(dependent_that_exits_on_its_own_is_removed),
        cmocka_unit_test(killing_an_exiting_parent_kills_the_dependent),
        cmocka_unit_test(dependent_given_to_a_dead_process_is_ended),
        cmocka_unit_test(parent_that_drops_its_dependents_exits_immediately),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
