/* test_dependent.c - a process that is a dependent of another one ends with it, and before it. */
#include "proc/dependent.h"
#include "rig.h"

static void sleep_in_terminate(struct thread *t, struct actor *a)
{
    rig_terminate(t, a);
    actor_sleep(t, a, 50 * RIG_MS);
}

struct pair {
    struct rig rig;
    struct actor_role slow;
    struct actor *parent;    /* w, on thread 1 */
    struct actor *dependent; /* p, on thread 2; takes 50 ms to end */
};

static void pair_init(struct pair *s)
{
    rig_init(&s->rig);
    s->slow = rig_role;
    s->slow.terminate = sleep_in_terminate;
    s->parent = rig_actor(&s->rig, 1, 'w');
    s->dependent = rig_actor(&s->rig, 2, 'p');
    s->dependent->role = &s->slow;
    rig_enter(s->parent);
    dependent_add(&s->rig.threads[1], &s->parent->proc, s->dependent->proc.pid, 5000);
    rig_leave(&s->rig, 1, s->parent);
    rig_expect(&s->rig, "");
    assert_true(pid_eq(s->dependent->proc.parent, s->parent->proc.pid));
}

static void stop(struct rig *rig, const struct actor *a)
{
    proc_send_signal(&rig->threads[0], MSG_STOP, PID_NONE, a->proc.pid, 0, rig->rt.reasons[REASON_NORMAL]);
    rig_turn(rig);
}

static void parent_exit_completes_after_its_dependent_exits(void **state)
{
    (void)state;
    struct pair s;
    pair_init(&s);
    stop(&s.rig, s.parent);
    rig_expect(&s.rig, "w stop normal;w terminate normal;p terminate shutdown;");
    rig_pass_ms(&s.rig, 49);
    rig_expect(&s.rig, "");
    rig_pass_ms(&s.rig, 1);
    rig_expect(&s.rig, "p timeout;p gone;w gone;");
    rig_fini(&s.rig);
}

static void dependent_that_exits_on_its_own_is_removed(void **state)
{
    (void)state;
    struct pair s;
    pair_init(&s);
    stop(&s.rig, s.dependent);
    rig_pass_ms(&s.rig, 50);
    rig_expect(&s.rig, "p stop normal;p terminate normal;p timeout;p gone;");
    stop(&s.rig, s.parent);
    rig_expect(&s.rig, "w stop normal;w terminate normal;w gone;");
    rig_fini(&s.rig);
}

static void killing_an_exiting_parent_kills_the_dependent(void **state)
{
    (void)state;
    struct pair s;
    pair_init(&s);
    stop(&s.rig, s.parent);
    rig_signal(&s.rig, MSG_KILL, PID_NONE, s.parent->proc.pid, 0);
    rig_expect(&s.rig, "w stop normal;w terminate normal;p terminate shutdown;p gone;w gone;");
    rig_fini(&s.rig);
}

static void dependent_given_to_a_dead_process_is_ended(void **state)
{
    (void)state;
    struct pair s;
    pair_init(&s);
    struct actor *giver = rig_actor(&s.rig, 1, 'g'), *other = rig_actor(&s.rig, 2, 'o');
    struct pid gone = giver->proc.pid;
    gone.gen += 2;
    dependent_give(&s.rig.threads[1], &giver->proc, s.parent->proc.pid, other->proc.pid, 100);
    rig_turn(&s.rig);
    assert_int_equal(s.parent->proc.links->dependents, 2);
    dependent_give(&s.rig.threads[1], &giver->proc, gone, giver->proc.pid, 100);
    rig_turn(&s.rig);
    rig_expect(&s.rig, "g terminate killed;g gone;");
    stop(&s.rig, s.parent);
    rig_pass_ms(&s.rig, 50);
    rig_expect(&s.rig, "w stop normal;w terminate normal;o terminate shutdown;o gone;p terminate shutdown;p "
                       "timeout;p gone;w gone;");
    rig_fini(&s.rig);
}

static void parent_that_drops_its_dependents_exits_immediately(void **state)
{
    (void)state;
    struct pair s;
    pair_init(&s);
    stop(&s.rig, s.parent);
    dependent_forget_all(&s.parent->proc);
    process_finish(&s.rig.threads[1], &s.parent->proc);
    rig_expect(&s.rig, "w stop normal;w terminate normal;p terminate shutdown;w gone;");
    rig_pass_ms(&s.rig, 50);
    rig_expect(&s.rig, "p timeout;p gone;");
    rig_fini(&s.rig);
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
