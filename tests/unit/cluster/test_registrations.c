/* test_registrations.c - the registrations of cluster-wide names: lookup by name and by process, and conflict resolution. */
#include "names.h"
#include "cluster/registrations.h"

static void freeing_a_name_reveals_the_shadowed_registration(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 3);
    world_mesh(&w);
    mem_net_cut(&w.net, 1, 2, true);
    world_separate(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    take_name(&w, 0, a, "m"); /* so that n gets the higher number */
    take_name(&w, 0, a, "n");
    take_name(&w, 1, b, "n");
    mem_net_cut(&w.net, 1, 2, false);
    world_run(&w, 2000);
    assert_true(has_name(&w, 2, "n", 0, a));
    assert_true(has_name(&w, 1, "n", 1, b));
    stepped_signal(&w.hosts[0].runtime, MSG_KILL, PID_NONE, a->proc.pid, 0);
    world_settle(&w);
    assert_true(has_name(&w, 2, "n", 1, b));
    mem_net_cut(&w.net, 0, 1, false);
    world_run(&w, 3000);
    for (int i = 0; i < 3; i++)
        assert_true(has_name(&w, i, "n", 1, b));
    world_fini(&w);
}

static void losing_the_owner_node_reveals_the_shadowed_registration(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 3);
    world_mesh(&w);
    mem_net_cut(&w.net, 1, 2, true);
    world_separate(&w);
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 1, 'B');
    take_name(&w, 0, a, "m");
    take_name(&w, 0, a, "n");
    take_name(&w, 1, b, "n");
    mem_net_cut(&w.net, 1, 2, false);
    world_run(&w, 2000);
    assert_true(has_name(&w, 2, "n", 0, a));
    mem_net_kill(&w.net, 0);
    world_run(&w, 50);
    assert_true(has_name(&w, 2, "n", 1, b));
    assert_true(has_name(&w, 2, "m", 1, NULL));
    world_fini(&w);
}

/* Adds a registration for the process to host 0's table. */
static struct registration_entry *registration(struct world *w, const char *name, struct pid pid,
                                               uint64_t number, const char *path, uint8_t epoch)
{
    char bytes[8] = {0, 0, 0, 0, 0, 0, 0, (char)epoch};
    struct registration c = {.name = name, .name_len = strlen(name), .pid = pid, .number = number};
    if (path)
        c.place = (struct place_key){path, strlen(path), bytes, sizeof bytes};
    struct registrations *t = &w->hosts[0].cluster->globals.registrations;
    assert_int_equal(registrations_put(t, &c), 0);
    return registrations_find(t, name, strlen(name), pid);
}

static bool wins(struct world *w, const char *name, const struct registration_entry *e)
{
    return registrations_winner(&w->hosts[0].cluster->globals.registrations, name, strlen(name)) == e;
}

static void drop(struct world *w, struct registration_entry *e)
{
    registrations_remove(&w->hosts[0].cluster->globals.registrations, e);
}

/* Returns host 0's pid for a process on the node with this id. */
static struct pid remote(struct world *w, const char *id, uint32_t slot)
{
    uint32_t node;
    assert_int_equal(nodes_learn(&w->hosts[0].runtime.rt.nodes, (uint8_t)id[0], id, strlen(id), &node), 0);
    return (struct pid){node, slot, 1};
}

static void rival_registrations_rank_by_number_then_node_then_slot(void **state)
{
    (void)state;
    struct world w;
    world_init(&w, 1);
    struct registration_entry *b = registration(&w, "n", remote(&w, "b@h:1", 5), 3, NULL, 0),
                              *c = registration(&w, "n", remote(&w, "c@h:1", 1), 4, NULL, 0);
    assert_true(wins(&w, "n", c));
    struct registration_entry *d = registration(&w, "n", remote(&w, "d@h:1", 1), 4, NULL, 0);
    assert_true(wins(&w, "n", c));
    struct registration_entry *same = registration(&w, "n", remote(&w, "c@h:1", 2), 4, NULL, 0);
    assert_true(wins(&w, "n", c));
    drop(&w, c);
    assert_true(wins(&w, "n", same));
    drop(&w, same);
    assert_true(wins(&w, "n", d));
    drop(&w, d);
    assert_true(wins(&w, "n", b));
    drop(&w, b);
    assert_null(registrations_winner(&w.hosts[0].cluster->globals.registrations, "n", 1));
    assert_int_equal(w.hosts[0].cluster->globals.registrations.names.count, 0);
    world_fini(&w);
}

static void newer_epoch_of_the_same_path_wins_regardless_of_number(void **state)
{
    (void)state;
    struct world w;
    world_init(&w, 1);
    struct registration_entry *older = registration(&w, "n", remote(&w, "b@h:1", 1), 9, "r", 1),
                              *newer = registration(&w, "n", remote(&w, "c@h:1", 1), 2, "r", 2);
    assert_true(wins(&w, "n", newer));
    struct registration_entry *other =
        registration(&w, "n", remote(&w, "d@h:1", 1), 5, "s", 1); /* another path, so the number decides */
    assert_true(wins(&w, "n", other));
    struct registration_entry *alike = registration(&w, "n", remote(&w, "a2@h:1", 1), 1, "r", 2);
    assert_true(wins(&w, "n", other));
    drop(&w, other);
    assert_true(wins(&w, "n", alike)); /* with equal epochs, the lower node id wins */
    drop(&w, newer);
    drop(&w, older);
    drop(&w, alike);
    world_fini(&w);
}

static void dead_local_process_does_not_win_a_name(void **state)
{
    (void)state;
    struct world w;
    world_init(&w, 1);
    struct registrations *t = &w.hosts[0].cluster->globals.registrations;
    struct pid a = host_actor(&w, 0, 'A')->proc.pid;
    struct registration_entry *mine = registration(&w, "n", a, 9, NULL, 0),
                              *theirs = registration(&w, "n", remote(&w, "b@h:1", 1), 3, NULL, 0);
    assert_true(wins(&w, "n", mine));
    assert_null(registrations_own_loser(t, "n", 1));
    struct registration_entry *higher = registration(&w, "n", remote(&w, "c@h:1", 1), 10, NULL, 0);
    assert_ptr_equal(registrations_own_loser(t, "n", 1), mine);
    assert_true(registrations_is_alive(t, a));
    stepped_signal(&w.hosts[0].runtime, MSG_KILL, PID_NONE, a, 0);
    assert_false(registrations_is_alive(t, a));
    assert_null(registrations_own_loser(t, "n", 1));
    drop(&w, higher);
    assert_true(wins(&w, "n", theirs));
    drop(&w, mine);
    drop(&w, theirs);
    world_fini(&w);
}

static void registrations_are_found_by_name_and_by_process(void **state)
{
    (void)state;
    struct world w;
    world_init(&w, 1);
    struct registrations *t = &w.hosts[0].cluster->globals.registrations;
    struct pid b = remote(&w, "b@h:1", 1), c = remote(&w, "c@h:1", 1);
    struct registration_entry *first = registration(&w, "x", b, 1, NULL, 0),
                              *second = registration(&w, "y", b, 2, "r/c", 1),
                              *rival = registration(&w, "x", c, 3, NULL, 0);
    assert_ptr_equal(registrations_find(t, "x", 1, b), first);
    assert_ptr_equal(registrations_find(t, "x", 1, c), rival);
    assert_null(registrations_find(t, "y", 1, c));
    assert_null(registrations_find(t, "z", 1, b));
    assert_ptr_equal(registrations_of_pid(t, c), rival);
    assert_non_null(registrations_of_pid(t, b));
    assert_null(registrations_of_pid(t, remote(&w, "b@h:1", 2)));
    assert_int_equal(t->names.count, 2);
    assert_memory_equal(second->registration.place.path, "r/c", second->registration.place.path_len);
    drop(&w, first);
    assert_ptr_equal(registrations_of_pid(t, b), second);
    drop(&w, second);
    assert_null(registrations_of_pid(t, b));
    drop(&w, rival);
    world_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(freeing_a_name_reveals_the_shadowed_registration),
        cmocka_unit_test(losing_the_owner_node_reveals_the_shadowed_registration),
        cmocka_unit_test(rival_registrations_rank_by_number_then_node_then_slot),
        cmocka_unit_test(newer_epoch_of_the_same_path_wins_regardless_of_number),
        cmocka_unit_test(dead_local_process_does_not_win_a_name),
        cmocka_unit_test(registrations_are_found_by_name_and_by_process),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
