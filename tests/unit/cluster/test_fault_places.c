/* Makes each allocation for tracking placements fail in turn. Of two copies of a child only the newer may remain, and the next
 * start must be allowed. */
#include "copies.h"
#include "remote_spawns.h"

#include "faults.h"

static struct actor *a, *b;

static int copies_at(struct world *w, int i)
{
    struct pid pid;
    int count = 0;
    for (uint32_t index = 0; table_next(&w->hosts[i].runtime.rt.table, &index, &pid);)
        count += !pid_eq(pid, a->proc.pid) || i != 0;
    return count;
}

/* --- a start replaces an older copy --- */

static void ask_with_epoch(struct world *w, uint8_t number)
{
    char epoch[24];
    size_t len = make_epoch(epoch, 2, (uint8_t[]){1, number});
    faults_spawn(w, a,
                 &(struct spawn){.what = SPAWN_BEHAVIOR,
                                 .name = {"thing", 5},
                                 .path = {"r/c", 3},
                                 .epoch = {epoch, len},
                                 .timeout_ms = 2000},
                 5000);
}

static void an_older_copy_lives(struct world *w)
{
    a = host_actor(w, 0, 'A');
    w->hosts[1].runtime.born = &lingering_role;
    ask_with_epoch(w, 1);
    world_run(w, 20);
    assert_int_equal(copies_at(w, 1), 1);
}

static void ask_for_newer(struct world *w)
{
    ask_with_epoch(w, 2);
}

static void one_copy(struct world *w)
{
    bool done = faults_done(w, 0, 'A');
    assert_true(copies_at(w, 1) == 1 || (!done && copies_at(w, 1) == 0) || faults_parted(w));
    world_forget(w);
    ask_with_epoch(w, 3);
    world_run(w, 1000);
    assert_true(faults_done(w, 0, 'A'));
    assert_int_equal(copies_at(w, 1), 1);
}

static void newer_copy_never_starts_before_the_older_one_exits(void **state)
{
    (void)state;
    faults_each(&(struct faults){2, an_older_copy_lives, ask_for_newer, 1500, one_copy});
}

/* --- the nodes of two copies reconnect --- */

static void a_copy_on_each_side(struct world *w)
{
    world_separate(w);
    a = host_actor(w, 0, 'A');
    b = host_actor(w, 1, 'B');
    place(w, 0, a, "r/c", 2, 1, 2, 0);
    place(w, 1, b, "r/c", 2, 1, 1, 0);
}

static void only_a_lives(struct world *w)
{
    assert_int_equal(copies_at(w, 1), 0);
    assert_non_null(table_find(&w->hosts[0].runtime.rt.table, a->proc.pid));
    assert_int_equal(faults_count(w, 1, "B terminate superseded"), 1);
}

static void newer_of_two_copies_survives_a_reconnect(void **state)
{
    (void)state;
    faults_each(&(struct faults){2, a_copy_on_each_side, world_meet, 600, only_a_lives});
}

/* --- a supervisor is lost with its node --- */

static void a_has_a_child_there(struct world *w)
{
    char epoch[24];
    a = host_actor(w, 0, 'A');
    size_t len = make_epoch(epoch, 2, (uint8_t[]){1, 1});
    faults_spawn(w, a,
                 &(struct spawn){.what = SPAWN_BEHAVIOR,
                                 .name = {"thing", 5},
                                 .parent = a->proc.pid,
                                 .path = {"r/c", 3},
                                 .epoch = {epoch, len},
                                 .shutdown_ms = 1000,
                                 .timeout_ms = 2000},
                 5000);
    world_run(w, 20);
    assert_true(faults_done(w, 0, 'A'));
}

static void part_and_meet(struct world *w)
{
    world_separate(w);
    world_meet(w);
}

/* The supervisor is notified that its child's node is lost, and the child exits on its own. */
static void no_child_lives(struct world *w)
{
    assert_int_equal(copies_at(w, 1), 0);
    assert_int_equal(faults_count(w, 1, "n gone"), 1);
}

static void the_child_of_a_lost_supervisor_ends(void **state)
{
    (void)state;
    faults_each(&(struct faults){2, a_has_a_child_there, part_and_meet, 600, no_child_lives});
}

/* --- recording a placement --- */

static int noted;
static uint64_t number;

static void one_here(struct world *w)
{
    a = host_actor(w, 0, 'A');
}

static void note(struct world *w)
{
    char epoch[24];
    struct cluster *c = w->hosts[0].cluster;
    number = root_epoch(c, "r", 1);
    size_t len = make_epoch(epoch, 2, (uint8_t[]){1, 1});
    noted = placed(c, "r/c", 3, epoch, len, a->proc.pid);
}

static void noted_or_told(struct world *w)
{
    struct place_key key;
    struct place_text text;
    bool known = placement_of(&w->hosts[0].cluster->placement, a->proc.pid, &key, &text);
    assert_true(noted == (known ? 0 : ERR_NOMEM));
    uint64_t next = root_epoch(w->hosts[0].cluster, "r", 1);
    assert_true(next > number);
}

static void placement_fails_when_out_of_memory(void **state)
{
    (void)state;
    faults_each(&(struct faults){2, one_here, note, 20, noted_or_told});
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(newer_copy_never_starts_before_the_older_one_exits),
        cmocka_unit_test(newer_of_two_copies_survives_a_reconnect),
        cmocka_unit_test(the_child_of_a_lost_supervisor_ends),
        cmocka_unit_test(placement_fails_when_out_of_memory),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
