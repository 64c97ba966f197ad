/* Makes each allocation for cluster-wide names fail in turn. The requester must get a reply, the nodes must then agree on the
 * name's owner, and the name must remain usable. */
#include "names.h"

#include "faults.h"

static struct actor *a, *b;

static void two_processes(struct world *w)
{
    a = host_actor(w, 0, 'A');
    b = host_actor(w, 1, 'B');
}

/* Checks that all hosts agree on whether `owner` has the name. */
static bool agreed_owner(struct world *w, const char *name, int owner_host, const struct actor *owner)
{
    bool has = has_name(w, 0, name, owner_host, owner);
    for (int i = 0; i < w->count; i++)
        assert_true(has_name(w, i, name, owner_host, has ? owner : NULL));
    return has;
}

static void a_asks(struct world *w)
{
    ask_name(w, 0, a, "n");
}

static void a_has_it_or_b_can(struct world *w)
{
    bool done = faults_done(w, 0, 'A');
    assert_int_equal(agreed_owner(w, "n", 0, a), done);
    world_forget(w);
    take_name(w, 1, b, "n");
    assert_string_equal(faults_answer(w, 1, 'B'), done ? "failed name_taken" : "reply nil");
}

static void registration_that_runs_out_of_memory_leaves_the_name_free(void **state)
{
    (void)state;
    faults_each(&(struct faults){3, two_processes, a_asks, 1500, a_has_it_or_b_can});
}

/* --- a name becomes free --- */

static void a_has_it(struct world *w)
{
    two_processes(w);
    take_name(w, 0, a, "n");
    assert_true(agreed_owner(w, "n", 0, a));
}

static void unregister(struct world *w)
{
    assert_true(cluster_global_unregister(w->hosts[0].cluster, "n", 1));
}

static void b_can_have_it(struct world *w)
{
    assert_false(agreed_owner(w, "n", 0, a));
    world_forget(w);
    take_name(w, 1, b, "n");
    assert_string_equal(faults_answer(w, 1, 'B'), "reply nil");
    assert_true(agreed_owner(w, "n", 1, b));
}

static void unregistered_name_is_freed_on_all_nodes(void **state)
{
    (void)state;
    faults_each(&(struct faults){3, a_has_it, unregister, 600, b_can_have_it});
}

static void kill_a(struct world *w)
{
    proc_send_signal(&w->hosts[0].runtime.threads[0], MSG_KILL, PID_NONE, a->proc.pid, 0, NULL);
}

static void b_can_have_it_too(struct world *w)
{
    for (int i = 0; i < w->count; i++)
        assert_true(has_name(w, i, "n", 1, NULL));
    world_forget(w);
    take_name(w, 1, b, "n");
    assert_string_equal(faults_answer(w, 1, 'B'), "reply nil");
}

static void name_of_an_exited_process_is_freed_on_all_nodes(void **state)
{
    (void)state;
    faults_each(&(struct faults){3, a_has_it, kill_a, 600, b_can_have_it_too});
}

/* --- two owners of one name reconnect --- */

static void both_have_it(struct world *w)
{
    two_processes(w);
    world_separate(w);
    take_name(w, 0, a, "n");
    take_name(w, 1, b, "n");
    assert_true(has_name(w, 0, "n", 0, a) && has_name(w, 1, "n", 1, b));
}

static void one_has_it_and_the_other_knows(struct world *w)
{
    const char *journal = w->hosts[1].runtime.journal;
    assert_true(agreed_owner(w, "n", 0, a));
    const char *told = strstr(journal, "B info {type = \"name_conflict\"");
    assert_non_null(told);
    assert_null(strstr(told + 1, "B info"));
}

static void name_conflict_keeps_one_owner_and_notifies_the_loser(void **state)
{
    (void)state;
    faults_each(&(struct faults){2, both_have_it, world_meet, 600, one_has_it_and_the_other_knows});
}

static void a_and_b_have_names(struct world *w)
{
    a_has_it(w);
    take_name(w, 1, b, "m");
}

static void part_and_meet(struct world *w)
{
    world_separate(w);
    world_meet(w);
}

static void as_before(struct world *w)
{
    assert_true(agreed_owner(w, "n", 0, a));
    assert_true(agreed_owner(w, "m", 1, b));
}

static void names_are_synchronized_after_a_reconnect(void **state)
{
    (void)state;
    faults_each(&(struct faults){2, a_and_b_have_names, part_and_meet, 600, as_before});
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(registration_that_runs_out_of_memory_leaves_the_name_free),
        cmocka_unit_test(unregistered_name_is_freed_on_all_nodes),
        cmocka_unit_test(name_of_an_exited_process_is_freed_on_all_nodes),
        cmocka_unit_test(name_conflict_keeps_one_owner_and_notifies_the_loser),
        cmocka_unit_test(names_are_synchronized_after_a_reconnect),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
