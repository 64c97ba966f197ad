#include "base/map.h"

#include <stdio.h>
#include <string.h>

#include "base/hash.h"
#include "check.h"
#include "seed.h"

#define KEYS  300
#define STEPS 40000

/* The reference model, which stores each key's value and insertion time. */
struct model {
    void *value[KEYS];
    uint64_t born[KEYS];
    uint64_t now;
    uint32_t count;
};

static char cells[KEYS * 2];

/* Returns keys like the core's: small numbers, numbers with a generation in the upper half, and adjacent values. */
static uint64_t number_key(uint32_t i)
{
    return i % 3 == 0 ? i : i % 3 == 1 ? (uint64_t)i << 32 : (uint64_t)i << 48 | 0xffff;
}

static size_t string_key(uint32_t i, char *out, size_t cap)
{
    static const char long_tail[] = "-a-tail-of-more-than-sixteen-bytes-and-then-some";
    return (size_t)snprintf(out, cap, "%u%s", i, i % 2 ? long_tail + i % 40 : "");
}

static void model_put(struct model *m, uint32_t i, void *value)
{
    if (!m->value[i]) {
        m->born[i] = ++m->now;
        m->count++;
    }
    m->value[i] = value;
}

static void *model_remove(struct model *m, uint32_t i)
{
    void *value = m->value[i];
    m->value[i] = NULL;
    m->count -= value != NULL;
    return value;
}

static uint32_t key_of_value(const void *value)
{
    return (uint32_t)((const char *)value - cells) / 2;
}

/* Iteration must visit every entry in insertion order, with its latest value. */
static void check_step(const struct model *m, uint64_t *last_born, uint32_t i, const void *value)
{
    assert_true(i < KEYS);
    assert_ptr_equal(m->value[i], value);
    assert_true(m->born[i] > *last_born);
    *last_born = m->born[i];
}

static void check_map(const struct model *m, const struct map *map)
{
    uint32_t it = 0, seen = 0;
    uint64_t key, last_born = 0;
    void *value;
    for (; map_next(map, &it, &key, &value); seen++) {
        check_step(m, &last_born, key_of_value(value), value);
        assert_true(key == number_key(key_of_value(value)));
    }
    assert_int_equal(seen, m->count);
    assert_int_equal(map->count, m->count);
}

static void check_smap(const struct model *m, const struct smap *map)
{
    uint32_t it = 0, seen = 0;
    uint64_t last_born = 0;
    const char *key;
    void *value;
    char text[96];
    for (; smap_next(map, &it, &key, &value); seen++) {
        check_step(m, &last_born, key_of_value(value), value);
        string_key(key_of_value(value), text, sizeof text);
        assert_string_equal(key, text);
    }
    assert_int_equal(seen, m->count);
    assert_int_equal(map->count, m->count);
}

/* Alternating phases of mostly puts and mostly removals make the table grow, empty and compact itself. */
static bool is_put(uint64_t random, int step)
{
    return random % 100 < ((step / 4000) % 2 ? 35u : 65u);
}

static void map_matches_the_reference_model(void **state)
{
    (void)state;
    uint64_t seed = test_seed(11);
    struct model m = {.now = 0};
    struct map map;
    map_init(&map);
    for (int step = 0; step < STEPS; step++) {
        uint64_t random = hash_random(&seed);
        uint32_t i = (uint32_t)(random >> 32) % KEYS;
        assert_ptr_equal(map_get(&map, number_key(i)), m.value[i]);
        if (is_put(random, step)) {
            void *value = &cells[2 * i + (random >> 20) % 2];
            assert_int_equal(map_put(&map, number_key(i), value), 0);
            model_put(&m, i, value);
        } else {
            assert_ptr_equal(map_remove(&map, number_key(i)), model_remove(&m, i));
        }
        if (step % 97 == 0)
            check_map(&m, &map);
    }
    check_map(&m, &map);
    map_fini(&map);
}

static void smap_matches_the_reference_model(void **state)
{
    (void)state;
    uint64_t seed = test_seed(12);
    struct model m = {.now = 0};
    struct smap map;
    smap_init(&map);
    for (int step = 0; step < STEPS; step++) {
        uint64_t random = hash_random(&seed);
        uint32_t i = (uint32_t)(random >> 32) % KEYS;
        char key[96];
        size_t len = string_key(i, key, sizeof key);
        assert_ptr_equal(smap_get(&map, key, len), m.value[i]);
        if (is_put(random, step)) {
            void *value = &cells[2 * i + (random >> 20) % 2];
            assert_int_equal(smap_put(&map, key, len, value), 0);
            model_put(&m, i, value);
        } else {
            assert_ptr_equal(smap_remove(&map, key, len), model_remove(&m, i));
        }
        if (step % 97 == 0)
            check_smap(&m, &map);
    }
    check_smap(&m, &map);
    smap_fini(&map);
}

static void operations_on_empty_tables_are_safe(void **state)
{
    (void)state;
    struct map map;
    struct smap smap;
    uint32_t it = 0;
    uint64_t key;
    const char *skey;
    void *value;
    map_init(&map);
    smap_init(&smap);
    assert_null(map_get(&map, 0));
    assert_null(map_remove(&map, 0));
    assert_false(map_next(&map, &it, &key, &value));
    assert_null(smap_get(&smap, "", 0));
    assert_null(smap_remove(&smap, "a", 1));
    assert_false(smap_next(&smap, &it, &skey, &value));
    map_fini(&map);
    smap_fini(&smap);
}

static void the_entry_under_the_iterator_may_be_removed(void **state)
{
    (void)state;
    struct map map;
    map_init(&map);
    for (uint64_t i = 0; i < 1000; i++)
        assert_int_equal(map_put(&map, i, &cells[0]), 0);
    uint32_t it = 0;
    uint64_t key, expected = 0;
    void *value;
    while (map_next(&map, &it, &key, &value)) {
        assert_true(key == expected++);
        if (key % 3)
            assert_ptr_equal(map_remove(&map, key), value);
    }
    assert_int_equal(expected, 1000);
    assert_int_equal(map.count, 334);
    for (uint64_t i = 0; i < 1000; i++)
        assert_int_equal(map_get(&map, i) != NULL, i % 3 == 0);
    map_fini(&map);
}

static void reinserted_key_is_iterated_last(void **state)
{
    (void)state;
    struct smap map;
    const char *key;
    void *value;
    uint32_t it = 0;
    smap_init(&map);
    assert_int_equal(smap_put(&map, "a", 1, &cells[0]), 0);
    assert_int_equal(smap_put(&map, "b", 1, &cells[1]), 0);
    assert_ptr_equal(smap_remove(&map, "a", 1), &cells[0]);
    assert_int_equal(smap_put(&map, "a", 1, &cells[2]), 0);
    assert_true(smap_next(&map, &it, &key, &value));
    assert_string_equal(key, "b");
    assert_true(smap_next(&map, &it, &key, &value));
    assert_string_equal(key, "a");
    assert_false(smap_next(&map, &it, &key, &value));
    smap_fini(&map);
}

static void repeated_insertion_and_removal_does_not_grow_a_table(void **state)
{
    (void)state;
    struct map map;
    map_init(&map);
    for (uint64_t i = 0; i < 100000; i++) {
        assert_int_equal(map_put(&map, i, &cells[0]), 0);
        if (i >= 5)
            assert_non_null(map_remove(&map, i - 5));
    }
    assert_int_equal(map.count, 5);
    assert_true(map.cap <= 16);
    map_fini(&map);
}

static void keys_differ_by_length_and_by_zero_bytes(void **state)
{
    (void)state;
    struct smap map;
    static const char text[] = "a\0a\0a\0a\0a\0a\0a\0a\0a\0a\0a\0a\0a\0a\0a\0a\0a\0a\0a\0a";
    smap_init(&map);
    for (size_t len = 0; len < sizeof text; len++)
        assert_int_equal(smap_put(&map, text, len, &cells[len]), 0);
    assert_int_equal(map.count, sizeof text);
    for (size_t len = 0; len < sizeof text; len++)
        assert_ptr_equal(smap_get(&map, text, len), &cells[len]);
    smap_fini(&map);
}

static void an_smap_keeps_its_own_copy_of_a_key(void **state)
{
    (void)state;
    struct smap map;
    char key[] = "name";
    smap_init(&map);
    assert_int_equal(smap_put(&map, key, 4, &cells[0]), 0);
    memcpy(key, "NAME", 4);
    assert_null(smap_get(&map, key, 4));
    assert_ptr_equal(smap_get(&map, "name", 4), &cells[0]);
    smap_fini(&map);
}

/* Without a seed, the first eight bytes of these keys made a factor of the hash zero, whatever followed. */
static void keys_that_collide_without_a_seed_are_spread(void **state)
{
    (void)state;
    struct smap map;
    uint32_t repeats = 0;
    smap_init(&map);
    for (uint64_t i = 0; i < KEYS; i++) {
        const uint64_t key[2] = {0xd6e8feb86659fd93u, i};
        assert_int_equal(smap_put(&map, (const char *)key, sizeof key, &cells[i]), 0);
        repeats += i > 0 && map.entries[i].hash == map.entries[0].hash;
    }
    assert_in_range(repeats, 0, 1);
    smap_fini(&map);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(map_matches_the_reference_model),
        cmocka_unit_test(smap_matches_the_reference_model),
        cmocka_unit_test(operations_on_empty_tables_are_safe),
        cmocka_unit_test(the_entry_under_the_iterator_may_be_removed),
        cmocka_unit_test(reinserted_key_is_iterated_last),
        cmocka_unit_test(repeated_insertion_and_removal_does_not_grow_a_table),
        cmocka_unit_test(keys_differ_by_length_and_by_zero_bytes),
        cmocka_unit_test(an_smap_keeps_its_own_copy_of_a_key),
        cmocka_unit_test(keys_that_collide_without_a_seed_are_spread),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
