#include "base/slab.h"

#include <string.h>
#include "base/hash.h"
#include "check.h"

#define BLOCKS 3000
#define STEPS  40000

static bool is_filled(const uint8_t *block, uint32_t size, uint8_t with)
{
    for (uint32_t i = 0; i < size; i++)
        if (block[i] != with)
            return false;
    return true;
}

static size_t pages_of(const struct slab *s)
{
    size_t n = 0;
    list_each(&s->all, it) n++;
    return n;
}

/* Each block must keep its contents until it is freed, regardless of operations on other blocks. */
static void use_at_random(uint32_t size)
{
    struct slab s;
    struct slab_pool pool;
    uint8_t *blocks[BLOCKS] = {NULL};
    uint64_t seed = size;
    size_t used = 0;
    slab_pool_init(&pool);
    slab_init(&s, size, &pool);
    for (int step = 0; step < STEPS; step++) {
        uint32_t i = (uint32_t)(hash_random(&seed) % BLOCKS);
        uint8_t with = (uint8_t)(i * 7 + 1);
        if (blocks[i]) {
            assert_true(is_filled(blocks[i], size, with));
            slab_free(&s, blocks[i]);
            blocks[i] = NULL;
            used--;
        } else {
            blocks[i] = slab_alloc(&s);
            assert_non_null(blocks[i]);
            assert_int_equal((uintptr_t)blocks[i] % 8, 0);
            memset(blocks[i], with, size);
            used++;
        }
        assert_int_equal(s.used, used);
    }
    for (int i = 0; i < BLOCKS; i++) {
        if (!blocks[i])
            continue;
        assert_true(is_filled(blocks[i], size, (uint8_t)(i * 7 + 1)));
        slab_free(&s, blocks[i]);
    }
    assert_int_equal(pages_of(&s), 0);
    slab_fini(&s);
    slab_pool_fini(&pool);
}

static void blocks_are_unaffected_by_operations_on_other_blocks(void **state)
{
    (void)state;
    for (uint32_t size = 8; size <= 160; size += 8)
        use_at_random(size);
    use_at_random(SLAB_MAX);
}

static void pages_are_filled_to_the_last_block(void **state)
{
    (void)state;
    struct slab s;
    struct slab_pool pool;
    slab_pool_init(&pool);
    slab_init(&s, 144, &pool);
    assert_true(s.per_page * 144 + 144 > SLAB_ROOM - sizeof(struct slab_page));
    void *blocks[1500];
    for (int i = 0; i < 1500; i++)
        blocks[i] = slab_alloc(&s);
    assert_int_equal(pages_of(&s), (1500 + s.per_page - 1) / s.per_page);
    for (int i = 0; i < 1500; i++)
        slab_free(&s, blocks[i]);
    slab_fini(&s);
    slab_pool_fini(&pool);
}

static void empty_pages_are_shared_between_slabs_in_a_bounded_cache(void **state)
{
    (void)state;
    enum { PAGES = SLAB_SPARES + 10 };
    static void *blocks[PAGES * SLAB_PAGE / 64];
    struct slab_pool pool;
    struct slab s, other;
    slab_pool_init(&pool);
    pool.max_count = SLAB_SPARES;
    slab_init(&s, 64, &pool);
    slab_init(&other, 144, &pool);
    uint32_t count = PAGES * s.per_page;
    for (uint32_t i = 0; i < count; i++)
        blocks[i] = slab_alloc(&s);
    for (uint32_t i = 1; i < count; i += 2)
        slab_free(&s, blocks[i]);
    assert_int_equal(pages_of(&s), PAGES);
    for (uint32_t i = 0; i < count; i += 2)
        slab_free(&s, blocks[i]);
    assert_int_equal(pages_of(&s), 0);
    assert_int_equal(pool.count, SLAB_SPARES);
    void *again = slab_alloc(&other);
    assert_int_equal(pool.count, SLAB_SPARES - 1);
    slab_pool_trim(&pool, 3);
    assert_int_equal(pool.count, 3);
    slab_free(&other, again);
    slab_fini(&s);
    slab_fini(&other);
    slab_pool_fini(&pool);
}

static void unused_slab_holds_no_memory(void **state)
{
    (void)state;
    struct slab s;
    struct slab_pool pool;
    slab_pool_init(&pool);
    slab_init(&s, 8, &pool);
    assert_int_equal(pages_of(&s), 0);
    slab_fini(&s);
    slab_pool_fini(&pool);
}

#if defined(__SANITIZE_ADDRESS__)
static void freed_blocks_are_poisoned(void **state)
{
    (void)state;
    struct slab s;
    struct slab_pool pool;
    slab_pool_init(&pool);
    slab_init(&s, 144, &pool);
    char *kept = slab_alloc(&s), *given = slab_alloc(&s);
    slab_free(&s, given);
    assert_true(__asan_address_is_poisoned(given) && __asan_address_is_poisoned(given + 143));
    assert_false(__asan_address_is_poisoned(kept) || __asan_address_is_poisoned(kept + 143));
    slab_free(&s, kept);
    slab_fini(&s);
    slab_pool_fini(&pool);
}
#endif

static void page_that_is_being_freed_empties_despite_new_allocations(void **state)
{
    (void)state;
    struct slab s;
    struct slab_pool pool;
    void *blocks[SLAB_PAGE / SLAB_MAX + 1];
    slab_pool_init(&pool);
    slab_init(&s, SLAB_MAX, &pool);
    for (uint32_t i = 0; i <= s.per_page; i++)
        blocks[i] = slab_alloc(&s);

    slab_free(&s, blocks[0]);
    void *newer = slab_alloc(&s);
    for (uint32_t i = 1; i < s.per_page; i++)
        slab_free(&s, blocks[i]);
    assert_int_equal(pages_of(&s), 1);

    slab_free(&s, newer);
    slab_free(&s, blocks[s.per_page]);
    slab_fini(&s);
    slab_pool_fini(&pool);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(blocks_are_unaffected_by_operations_on_other_blocks),
        cmocka_unit_test(pages_are_filled_to_the_last_block),
        cmocka_unit_test(empty_pages_are_shared_between_slabs_in_a_bounded_cache),
        cmocka_unit_test(unused_slab_holds_no_memory),
        cmocka_unit_test(page_that_is_being_freed_empties_despite_new_allocations),
#if defined(__SANITIZE_ADDRESS__)
        cmocka_unit_test(freed_blocks_are_poisoned),
#endif
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
