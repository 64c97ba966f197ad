#include "copies.h"
#include <stdio.h>
#include <string.h>
#include "base/alloc.h"
#include "base/err.h"
#include "cluster/placement.h"
#include "cluster/state.h"

struct copies {
    struct placement p;
    bool dead[4096];
    bool lost[4];
    char seen[256];
};

static bool alive(void *ctx, struct pid pid)
{
    return !((struct copies *)ctx)->dead[pid.slot];
}

static bool lost(void *ctx, uint32_t node)
{
    return ((struct copies *)ctx)->lost[node];
}

static void see(void *ctx, struct pid pid)
{
    struct copies *t = ctx;
    size_t len = strlen(t->seen);
    snprintf(t->seen + len, sizeof t->seen - len, "%u ", pid.slot);
}

static void begin(struct copies *t)
{
    memset(t, 0, sizeof *t);
    placement_init(&t->p, &(struct placement_ports){t, alive, lost, see});
}

/* Builds a key from a path and an epoch that is written like "1.2.3". */
static struct place_key key(const char *path, const char *numbers, char *epoch)
{
    size_t len = 0;
    for (const char *s = numbers; *s; s += s[1] ? 2 : 1) {
        memset(epoch + len, 0, 8);
        epoch[len + 7] = (char)(*s - '0');
        len += 8;
    }
    return (struct place_key){path, strlen(path), epoch, len};
}

static int add_by(struct copies *t, const char *path, const char *numbers, uint32_t slot, uint32_t by)
{
    char epoch[64];
    struct place_key k = key(path, numbers, epoch);
    return placement_add(&t->p, &k, (struct pid){0, slot, 1}, by);
}

static int add(struct copies *t, const char *path, const char *numbers, uint32_t slot)
{
    return add_by(t, path, numbers, slot, 0);
}

static void see_placed(void *ctx, const struct place_key *placed)
{
    struct copies *t = ctx;
    size_t len = strlen(t->seen);
    snprintf(t->seen + len, sizeof t->seen - len, "%.*s ", (int)placed->path_len, placed->path);
}

static const char *older(struct copies *t, const char *path, const char *numbers, bool ties)
{
    char epoch[64];
    struct place_key k = key(path, numbers, epoch);
    uint32_t olds, seen = 0;
    t->seen[0] = 0;
    assert_int_equal(placement_supersede(&t->p, &k, ties, &olds), 0);
    assert_true(ties || placement_waits(&t->p, &k) == (olds > 0));
    for (const char *at = t->seen; *at; at++)
        seen += *at == ' ';
    assert_int_equal(seen, olds);
    return t->seen;
}

static int may(struct copies *t, const char *path, const char *numbers)
{
    char epoch[64];
    struct place_key k = key(path, numbers, epoch);
    return placement_may(&t->p, &k);
}

static void epochs_compare_lexicographically(void **state)
{
    char a[64], b[64];
    (void)state;
    struct place_key x = key("r", "1.9", a), y = key("r", "2.1", b);
    assert_true(epoch_compare(x.epoch, 16, y.epoch, 16) < 0);
    assert_true(epoch_compare(y.epoch, 16, x.epoch, 16) > 0);
    assert_int_equal(epoch_compare(x.epoch, 8, x.epoch, 16), 0);
}

static void newer_epoch_supersedes_the_path_and_its_descendants(void **state)
{
    struct copies t;
    (void)state;
    begin(&t);
    add(&t, "r", "1", 1);
    add(&t, "r/s", "1.1", 2);
    add(&t, "r/s/c", "1.1.1", 3);
    add(&t, "r/s/d", "1.2.1", 4);
    add(&t, "r/x", "1.1", 5);
    assert_string_equal(older(&t, "r/s", "1.2", false), "2 3 ");
    assert_string_equal(older(&t, "r/s", "1.1", false), "");
    assert_string_equal(older(&t, "r/s", "1.1", true), "2 ");
    assert_string_equal(older(&t, "r", "2", false), "1 2 3 4 5 ");
    assert_string_equal(older(&t, "r/s/c", "2.1.1", false), "3 ");
    placement_fini(&t.p);
}

static void placement_older_than_a_live_copy_or_ancestor_is_refused(void **state)
{
    struct copies t;
    (void)state;
    begin(&t);
    add(&t, "r/s", "1.2", 1);
    assert_int_equal(may(&t, "r/s", "1.1"), ERR_SUPERSEDED);
    assert_int_equal(may(&t, "r/s/c", "1.1.9"), ERR_SUPERSEDED);
    assert_int_equal(may(&t, "r/s", "1.2"), 0);
    assert_int_equal(may(&t, "r/s/c", "1.2.1"), 0);
    assert_int_equal(may(&t, "r/t", "1.1"), 0);
    t.dead[1] = true;
    assert_int_equal(may(&t, "r/s", "1.1"), 0);
    placement_fini(&t.p);
}

static void orphan_is_always_superseded_and_never_announced(void **state)
{
    struct copies t;
    (void)state;
    begin(&t);
    add_by(&t, "r/s", "3.1", 1, 2);
    add(&t, "r/s/c", "3.1.1", 2);
    add(&t, "x/c", "3.1", 3);
    assert_int_equal(may(&t, "r/s", "1.1"), ERR_SUPERSEDED);
    assert_string_equal(older(&t, "r/s", "1.1", false), "");
    t.lost[2] = true;
    assert_int_equal(may(&t, "r/s", "1.1"), 0);
    assert_int_equal(may(&t, "r/s/c", "1.1.1"), 0);
    assert_string_equal(older(&t, "r/s", "1.1", false), "1 2 ");
    assert_int_equal(may(&t, "x/c", "1.1"), ERR_SUPERSEDED);
    t.seen[0] = 0;
    placement_each(&t.p, see_placed, &t);
    assert_string_equal(t.seen, "x/c ");
    placement_fini(&t.p);
}

static void remote_children_are_children_of_remote_supervisors_and_their_descendants(void **state)
{
    struct copies t;
    (void)state;
    begin(&t);
    add_by(&t, "r/s", "3.1", 1, 2);
    add(&t, "r/s/c", "3.1.1", 2);
    add(&t, "r/s/d", "2.1.1", 3); /* a child of an earlier, local instance of that supervisor */
    add(&t, "x", "3", 4);
    add(&t, "x/c", "3.1", 5);
    add_by(&t, "y/c", "3.1", 6, 1);
    t.dead[6] = true;
    add_by(&t, "z/c", "3.1", 7, 1);
    add(&t, "z/c", "3.1", 8); /* the same start, handed on to another process */
    struct pid *children;
    uint32_t count = placement_of_others(&t.p, &children);
    for (uint32_t i = 0; i < count; i++)
        see(&t, children[i]);
    mem_free(children);
    assert_string_equal(t.seen, "1 2 8 7 ");
    placement_fini(&t.p);
}

static void dead_entries_are_removed(void **state)
{
    struct copies t;
    char path[32];
    (void)state;
    begin(&t);
    for (uint32_t i = 1; i < 4000; i++) {
        snprintf(path, sizeof path, "r/c%u", i);
        assert_int_equal(add(&t, path, "1.1", i), 0);
        t.dead[i] = true;
    }
    assert_true(t.p.copies <= PLACEMENT_SWEEP_MIN);
    assert_true(t.p.by_path.count <= PLACEMENT_SWEEP_MIN + 2);
    placement_fini(&t.p);
}

static void malformed_keys_are_refused(void **state)
{
    char epoch[640] = {0};
    static const char *const paths[] = {"", "/a", "a/", "a//b"};
    (void)state;
    for (size_t i = 0; i < 4; i++) {
        struct place_key k = {paths[i], strlen(paths[i]), epoch, 16};
        assert_int_equal(placement_check_key(&k), ERR_FORMAT);
    }
    struct place_key k = {"a/b", 3, epoch, 8};
    assert_int_equal(placement_check_key(&k), ERR_FORMAT);
    k.epoch_len = 16;
    assert_int_equal(placement_check_key(&k), 0);
    /* No real root reaches such a number, and counting on from it could wrap around to 0. */
    k.epoch = "\x80\0\0\0\0\0\0\1\0\0\0\0\0\0\0\1";
    assert_int_equal(placement_check_key(&k), ERR_FORMAT);
    char deep[140];
    for (size_t i = 0; i < sizeof deep; i++)
        deep[i] = i % 2 ? '/' : 'x';
    k = (struct place_key){deep, 129, epoch, 65 * 8};
    assert_int_equal(placement_check_key(&k), ERR_FORMAT);
}

static void next_root_number_exceeds_every_known_one(void **state)
{
    struct copies t;
    char epoch[64];
    (void)state;
    begin(&t);
    struct place_key heard = key("r/c", "6.1", epoch);
    placement_record_remote(&t.p, &heard);
    assert_int_equal(placement_next_root(&t.p, "r", 1, 8), 8);
    assert_int_equal(placement_next_root(&t.p, "r", 1, 8), PLACEMENT_NODES + 8);
    assert_int_equal(placement_next_root(&t.p, "r", 1, 9), PLACEMENT_NODES + 9);
    assert_int_equal(placement_next_root(&t.p, "r", 1, 8), 2 * PLACEMENT_NODES + 8);
    assert_int_equal(placement_next_root(&t.p, "sup_1@n", 7, 1), 1);
    assert_null(smap_get(&t.p.by_path, "sup_1@n", 7));
    placement_fini(&t.p);
}

static void a_process_knows_its_placement(void **state)
{
    struct copies t;
    struct place_key found;
    struct place_text text;
    (void)state;
    begin(&t);
    add(&t, "r/c", "1.4", 3);
    add(&t, "r/c", "1.4", 3);
    assert_int_equal(t.p.copies, 1);
    assert_true(placement_of(&t.p, (struct pid){0, 3, 1}, &found, &text));
    assert_int_equal(found.path_len, 3);
    assert_int_equal(found.epoch[15], 4);
    assert_false(placement_of(&t.p, (struct pid){0, 4, 1}, &found, &text));
    placement_fini(&t.p);
}

static void later_root_gets_a_newer_epoch_than_all_known_roots(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 2);
    uint64_t first = root_epoch(w.hosts[0].cluster, "r", 1);
    uint64_t second = root_epoch(w.hosts[0].cluster, "r", 1);
    assert_true(second > first);
    struct actor *a = host_actor(&w, 0, 'A');
    place(&w, 0, a, "r", 1, 255, 0, 0);
    world_mesh(&w);
    assert_true(root_epoch(w.hosts[1].cluster, "r", 1) > 255);
    uint64_t unnamed = root_epoch(w.hosts[1].cluster, "sup_1@b@h:1", 11);
    assert_int_equal(root_epoch(w.hosts[1].cluster, "sup_1@b@h:1", 11), unnamed);
    world_fini(&w);
}

static void two_nodes_never_assign_the_same_root_number(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 2);
    world_mesh(&w);
    for (int i = 0; i < 20; i++)
        assert_int_not_equal(root_epoch(w.hosts[0].cluster, "r", 1), root_epoch(w.hosts[1].cluster, "r", 1));
    world_fini(&w);
}

static struct place_key key_of(const char *path, char *epoch, int depth, const uint8_t *numbers)
{
    size_t len = make_epoch(epoch, depth, numbers);
    return (struct place_key){path, strlen(path), epoch, len};
}

static void a_process_knows_where_it_was_placed(void **state)
{
    (void)state;
    struct world w;
    char epoch[24];
    struct place_text text;
    struct place_key key;
    world_init(&w, 1);
    struct cluster *c = w.hosts[0].cluster;
    struct actor *a = host_actor(&w, 0, 'A'), *b = host_actor(&w, 0, 'B');
    place(&w, 0, a, "r/c", 2, 1, 3, 0);
    assert_true(placement_of(&c->placement, a->proc.pid, &key, &text));
    assert_ptr_equal(key.path, text.path);
    assert_memory_equal(key.path, "r/c", key.path_len);
    assert_int_equal(make_epoch(epoch, 2, (uint8_t[]){1, 3}), key.epoch_len);
    assert_memory_equal(key.epoch, epoch, key.epoch_len);
    assert_false(placement_of(&c->placement, b->proc.pid, &key, &text));
    world_fini(&w);
}

static void older_placement_is_refused_and_newer_placement_stops_the_copy(void **state)
{
    (void)state;
    struct world w;
    char older[24], newer[24];
    world_init(&w, 1);
    struct cluster *c = w.hosts[0].cluster;
    uint32_t olds;
    struct actor *a = host_actor(&w, 0, 'A');
    struct place_key before = key_of("r/c", older, 2, (uint8_t[]){1, 2});
    struct place_key after = key_of("r/c", newer, 2, (uint8_t[]){1, 4});
    place(&w, 0, a, "r/c", 2, 1, 3, 0);
    assert_int_equal(placement_may(&c->placement, &before), ERR_SUPERSEDED);
    assert_int_equal(placed(c, "r/c", 3, older, 16, a->proc.pid), ERR_SUPERSEDED);
    assert_int_equal(placement_may(&c->placement, &after), 0);
    assert_false(placement_waits(&c->placement, &before));
    assert_true(placement_waits(&c->placement, &after));
    assert_true(place_waits(c, "r/c", 3, newer, 16));
    host_expect(&w, 0, "");
    assert_int_equal(placement_supersede(&c->placement, &after, false, &olds), 0);
    assert_int_equal(olds, 1);
    world_settle(&w);
    host_expect(&w, 0, "A stop superseded;A terminate superseded;A gone;");
    assert_false(placement_waits(&c->placement, &after));
    assert_int_equal(atomic_load(&c->superseded), 1);
    world_fini(&w);
}

static void many_old_copies_below_a_path_end_together(void **state)
{
    (void)state;
    struct world w;
    char epoch[24], path[32];
    world_init(&w, 1);
    struct cluster *c = w.hosts[0].cluster;
    uint32_t olds;
    for (int i = 0; i < 40; i++) {
        struct actor *a = host_actor(&w, 0, 'A');
        snprintf(path, sizeof path, "r/c%d", i);
        place(&w, 0, a, path, 2, 1, 1, 0);
    }
    struct place_key root = key_of("r", epoch, 1, (uint8_t[]){2});
    assert_int_equal(placement_supersede(&c->placement, &root, false, &olds), 0);
    assert_int_equal(olds, 40);
    world_run(&w, 10);
    assert_int_equal(atomic_load(&w.hosts[0].runtime.rt.table.count), 0);
    assert_int_equal(placement_supersede(&c->placement, &root, false, &olds), 0);
    assert_int_equal(olds, 0);
    world_fini(&w);
}

static void placement_with_a_malformed_key_is_refused(void **state)
{
    (void)state;
    struct world w;
    char epoch[24];
    world_init(&w, 1);
    struct cluster *c = w.hosts[0].cluster;
    struct actor *a = host_actor(&w, 0, 'A');
    make_epoch(epoch, 2, (uint8_t[]){1, 1});
    assert_int_equal(placed(c, "r//c", 4, epoch, 16, a->proc.pid), ERR_FORMAT);
    assert_int_equal(placed(c, "r/c", 3, epoch, 8, a->proc.pid), ERR_FORMAT);
    assert_int_equal(placed(c, "r/c", 3, epoch, 15, a->proc.pid), ERR_FORMAT);
    assert_false(place_waits(c, "", 0, epoch, 0));
    world_fini(&w);
}

static void new_root_epoch_exceeds_every_known_one(void **state)
{
    (void)state;
    struct world w;
    char epoch[24];
    world_init(&w, 1);
    struct cluster *c = w.hosts[0].cluster;
    struct place_key heard = key_of("r/c", epoch, 2, (uint8_t[]){200, 1});
    placement_record_remote(&c->placement, &heard);
    uint64_t number = root_epoch(c, "r", 1);
    assert_true(number > 200);
    assert_true(root_epoch(c, "r", 1) > number);
    assert_true(root_epoch(c, "other", 5) <= PLACEMENT_NODES + 1);
    world_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(epochs_compare_lexicographically),
        cmocka_unit_test(newer_epoch_supersedes_the_path_and_its_descendants),
        cmocka_unit_test(placement_older_than_a_live_copy_or_ancestor_is_refused),
        cmocka_unit_test(orphan_is_always_superseded_and_never_announced),
        cmocka_unit_test(remote_children_are_children_of_remote_supervisors_and_their_descendants),
        cmocka_unit_test(dead_entries_are_removed),
        cmocka_unit_test(malformed_keys_are_refused),
        cmocka_unit_test(next_root_number_exceeds_every_known_one),
        cmocka_unit_test(a_process_knows_its_placement),
        cmocka_unit_test(later_root_gets_a_newer_epoch_than_all_known_roots),
        cmocka_unit_test(two_nodes_never_assign_the_same_root_number),
        cmocka_unit_test(a_process_knows_where_it_was_placed),
        cmocka_unit_test(older_placement_is_refused_and_newer_placement_stops_the_copy),
        cmocka_unit_test(many_old_copies_below_a_path_end_together),
        cmocka_unit_test(placement_with_a_malformed_key_is_refused),
        cmocka_unit_test(new_root_epoch_exceeds_every_known_one),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
