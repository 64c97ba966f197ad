/* The allocator below a Lua state: blocks of all sizes, and a state that lives on them. */
#include <lauxlib.h>
#include <lualib.h>
#include <string.h>
#include <unistd.h>
#include "../../base/check.h"
#include "base/hash.h"
#include "vm/state/pack.h"
#include "seed.h"

#define BLOCKS       400
#define STEPS        30000
#define HIGH_ADDRESS ((uintptr_t)1 << 47)

struct fixture {
    struct slab_pool pool;
    struct pack pack;
    lua_State *L;
};

static void *alloc(void *ctx, void *p, size_t old_size, size_t new_size)
{
    return pack_alloc(ctx, p, old_size, new_size);
}

static void set_up(struct fixture *r, bool simulated, uintptr_t top_address)
{
    slab_pool_init(&r->pool);
    assert_true(pack_open(&r->pack, &r->pool, simulated, top_address));
    r->L = lua_newstate(alloc, &r->pack);
    assert_non_null(r->L);
}

static void set_up_packed(struct fixture *r)
{
    if (pack_top_address() >= HIGH_ADDRESS)
        skip();
    set_up(r, false, pack_top_address());
}

static size_t packed(const struct fixture *r)
{
    size_t count = 0;
    for (size_t i = 0; i < PACK_MAX / PACK_STEP; i++)
        count += r->pack.slabs[i].used;
    return count;
}

static void tear_down(struct fixture *r)
{
    lua_close(r->L);
    assert_int_equal(packed(r), 0);
    pack_close(&r->pack);
    slab_pool_fini(&r->pool);
}

static bool is_filled(const uint8_t *p, size_t size, uint8_t with)
{
    for (size_t i = 0; i < size; i++)
        if (p[i] != with)
            return false;
    return true;
}

static void blocks_keep_their_bytes_when_they_grow_and_shrink(void **state)
{
    (void)state;
    struct fixture r;
    uint8_t *blocks[BLOCKS] = {NULL};
    size_t sizes[BLOCKS] = {0};
    uint64_t seed = test_seed(11);
    set_up_packed(&r);
    size_t before = packed(&r);
    for (int step = 0; step < STEPS; step++) {
        size_t i = hash_random(&seed) % BLOCKS;
        size_t size = hash_random(&seed) % 4 ? hash_random(&seed) % (3 * PACK_MAX) : 0;
        size_t kept = size < sizes[i] ? size : sizes[i];
        uint8_t with = (uint8_t)(i + 1);
        uint8_t *q = pack_alloc(&r.pack, blocks[i], sizes[i], size);
        assert_int_equal(q == NULL, size == 0);
        assert_true(size == 0 || is_filled(q, kept, with));
        if (q)
            memset(q, with, size);
        blocks[i] = q;
        sizes[i] = size;
    }
    assert_true(packed(&r) > before);
    for (size_t i = 0; i < BLOCKS; i++)
        pack_alloc(&r.pack, blocks[i], sizes[i], 0);
    assert_int_equal(packed(&r), before);
    tear_down(&r);
}

static void a_block_keeps_its_bytes_between_all_three_allocators(void **state)
{
    (void)state;
    static const size_t sizes[] = {PACK_MAX, PACK_HUGE, 4 * PACK_HUGE, PACK_HUGE - 1, PACK_HUGE, 8, 0};
    struct fixture r;
    uint8_t *block = NULL;
    size_t size = 0;
    set_up_packed(&r);

    for (size_t i = 0; i < sizeof sizes / sizeof sizes[0]; size = sizes[i++]) {
        block = pack_alloc(&r.pack, block, size, sizes[i]);
        assert_true(is_filled(block, size < sizes[i] ? size : sizes[i], (uint8_t)i));
        if (block)
            memset(block, (int)i + 1, sizes[i]);
    }
    assert_null(block);
    tear_down(&r);
}

static void freed_huge_blocks_count_as_spare_until_they_are_reused_or_given_back(void **state)
{
    (void)state;
    struct fixture r;
    const size_t half = PACK_SPARE / 2;
    set_up_packed(&r);
    void *first = pack_alloc(&r.pack, NULL, 0, half), *second = pack_alloc(&r.pack, NULL, 0, half);

    pack_alloc(&r.pack, first, half, 0);
    assert_int_equal(r.pack.spare, half);
    first = pack_alloc(&r.pack, NULL, 0, half);
    assert_int_equal(r.pack.spare, 0);

    pack_alloc(&r.pack, first, half, 0);
    pack_alloc(&r.pack, second, half, 0);
    assert_int_equal(r.pack.spare, 0);

    pack_set_limit(&r.pack, 4 * half);
    pack_alloc(&r.pack, pack_alloc(&r.pack, NULL, 0, half), half, 0);
    assert_int_equal(r.pack.spare, 0);
    tear_down(&r);
}

static const char script[] =
    "local t, s = {}, {} "
    "for round = 1, 5 do "
    "  for i = 1, 5000 do t[i] = { n = i, i, tostring(i) .. ('x'):rep(i % 150) }; s[i] = function() return "
    "t[i] end end "
    "  for i = 1, 5000, 2 do t[i] = nil end "
    "  collectgarbage() "
    "  for i = 2, 5000, 2 do "
    "    assert(t[i].n == i and t[i][1] == i and #t[i][2] == #tostring(i) + i % 150 and s[i]() == t[i]) "
    "  end "
    "end "
    "at_end = setmetatable({}, { __gc = true }) "
    "local p = newproxy(true) getmetatable(p).__gc = function() for i = 1, 100 do t[i] = { tostring(i) } end "
    "end";

static void run_script(struct fixture *r)
{
    luaL_openlibs(r->L);
    if (luaL_dostring(r->L, script))
        fail_msg("%s", lua_tostring(r->L, -1));
}

static void lua_state_runs_and_closes_on_packed_blocks(void **state)
{
    (void)state;
    struct fixture r;
    set_up_packed(&r);
    run_script(&r);
    assert_true(packed(&r) > 5000);
    tear_down(&r);
}

static void under_a_simulator_nothing_is_packed(void **state)
{
    (void)state;
    struct fixture r;
    set_up(&r, true, pack_top_address());
    run_script(&r);
    assert_int_equal(packed(&r), 0);
    tear_down(&r);
}

static void nothing_is_packed_where_addresses_need_48_bits(void **state)
{
    (void)state;
    struct fixture r;
    assert_true(pack_top_address() > (uintptr_t)sbrk(0));
    set_up(&r, false, HIGH_ADDRESS);
    run_script(&r);
    assert_int_equal(packed(&r), 0);
    tear_down(&r);
}

/* --- the arena --- */

static void reopened_arena_reuses_the_previous_address(void **state)
{
    (void)state;
    struct arena a, b;
    assert_true(arena_open(&a));
    char *first = arena_alloc(&a, NULL, 0, 100);
    assert_true(arena_open(&b));
    assert_true(arena_alloc(&b, NULL, 0, 100) != first);
    arena_close(&a);
    assert_true(arena_open(&a));
    assert_ptr_equal(arena_alloc(&a, NULL, 0, 100), first);
    arena_close(&a);
    arena_close(&b);
}

static void blocks_keep_their_bytes_and_is_open_again(void **state)
{
    (void)state;
    struct arena a;
    assert_true(arena_open(&a));
    char *block = arena_alloc(&a, NULL, 0, 20);
    memcpy(block, "twenty bytes of text", 20);
    assert_ptr_equal(arena_alloc(&a, block, 20, 32), block);
    char *grown = arena_alloc(&a, block, 32, 5000);
    assert_memory_equal(grown, "twenty bytes of text", 20);
    assert_ptr_equal(arena_alloc(&a, NULL, 0, 17), block);
    assert_null(arena_alloc(&a, grown, 5000, 0));
    assert_ptr_equal(arena_alloc(&a, NULL, 0, 8000), grown);
    arena_close(&a);
}

static void full_arena_returns_null(void **state)
{
    (void)state;
    struct arena a;
    assert_true(arena_open(&a));
    assert_null(arena_alloc(&a, NULL, 0, ARENA_BYTES + 1));
    assert_non_null(arena_alloc(&a, NULL, 0, ARENA_BYTES / 2));
    assert_non_null(arena_alloc(&a, NULL, 0, ARENA_BYTES / 2));
    assert_null(arena_alloc(&a, NULL, 0, 1));
    arena_close(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(blocks_keep_their_bytes_when_they_grow_and_shrink),
        cmocka_unit_test(a_block_keeps_its_bytes_between_all_three_allocators),
        cmocka_unit_test(freed_huge_blocks_count_as_spare_until_they_are_reused_or_given_back),
        cmocka_unit_test(lua_state_runs_and_closes_on_packed_blocks),
        cmocka_unit_test(under_a_simulator_nothing_is_packed),
        cmocka_unit_test(reopened_arena_reuses_the_previous_address),
        cmocka_unit_test(blocks_keep_their_bytes_and_is_open_again),
        cmocka_unit_test(full_arena_returns_null),
        cmocka_unit_test(nothing_is_packed_where_addresses_need_48_bits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
