/* test_pages.c - values by number: found again on every page, dropped when given back. */
#include "../machine.h"
#include "fault_alloc.h"
#include "vm/state/pages.h"
#include "vm/state/state.h"

/* Numbers that reach into the second table of pages. */
#define MANY (REFERENCE_PAGE * (PAGES_DIRECT + REFERENCE_PAGE + 2))

static void check_value(lua_State *L, const struct pages *p, uint32_t number)
{
    int top = lua_gettop(L);
    pages_push(L, p, number);
    assert_int_equal(lua_gettop(L), top + 1);
    assert_int_equal((uint32_t)lua_tonumber(L, -1), number);
    lua_pop(L, 1);
}

static void a_value_is_found_by_its_number_on_every_page(void **state)
{
    (void)state;
    lua_State *L = luaL_newstate();
    struct pages p = {0};
    for (uint32_t i = 1; i <= MANY; i++) {
        assert_int_equal(pages_reserve(L, &p), i);
        lua_pushnumber(L, i);
        pages_set(L, &p, i);
    }
    lua_gc(L, LUA_GCCOLLECT, 0);
    for (uint32_t i = 1; i <= MANY; i++)
        check_value(L, &p, i);
    assert_int_equal(lua_gettop(L), 0);
    lua_close(L);
    pages_fini(&p);
}

static int seen_by_collector(lua_State *L)
{
    lua_pushboolean(L, 1);
    lua_setglobal(L, "collected");
    return 0;
}

static void set_watched(lua_State *L, const struct pages *p, uint32_t number)
{
    lua_newuserdata(L, 1);
    lua_newtable(L);
    lua_pushcfunction(L, seen_by_collector);
    lua_setfield(L, -2, "__gc");
    lua_setmetatable(L, -2);
    pages_set(L, p, number);
}

static void check_collected(lua_State *L, bool collected)
{
    lua_gc(L, LUA_GCCOLLECT, 0);
    lua_getglobal(L, "collected");
    assert_int_equal(lua_toboolean(L, -1), collected);
    lua_pop(L, 1);
}

static void released_number_drops_its_value_and_is_reused(void **state)
{
    (void)state;
    lua_State *L = luaL_newstate();
    struct pages p = {0};
    uint32_t remote = REFERENCE_PAGE * PAGES_DIRECT + 7;
    while (pages_reserve(L, &p) < remote)
        ;
    set_watched(L, &p, remote);
    check_collected(L, false);
    pages_give(L, &p, remote);
    check_collected(L, true);
    pages_give(L, &p, 3);
    assert_int_equal(pages_reserve(L, &p), 3);
    assert_int_equal(pages_reserve(L, &p), remote);
    pages_push(L, &p, remote);
    assert_true(lua_isnil(L, -1));
    assert_int_equal(pages_reserve(L, &p), remote + 1);
    lua_close(L);
    pages_fini(&p);
}

static void registry_stays_small_with_many_values(void **state)
{
    (void)state;
    lua_State *L = luaL_newstate();
    struct pages p = {0};
    for (uint32_t i = 1; i <= MANY; i++)
        (void)pages_reserve(L, &p);
    lua_pushboolean(L, 1);
    int next = luaL_ref(L, LUA_REGISTRYINDEX);
    assert_in_range(next, PAGES_DIRECT, PAGES_DIRECT + 16);
    lua_close(L);
    pages_fini(&p);
}

static int take_one(lua_State *L)
{
    return pages_reserve(L, lua_touserdata(L, 1)) ? 0 : luaL_error(L, "out of memory");
}

/* Every allocation of ours fails once, until one try needs no more of them. */
static void number_allocation_can_be_retried_after_running_out_of_memory(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    struct pages p = {0};
    for (uint32_t i = 1; i < REFERENCE_PAGE * 3; i++) {
        fault_alloc_fail_at(1);
        int err = lua_cpcall(L, take_one, &p);
        fault_alloc_fail_at(0);
        if (err) {
            assert_int_equal(p.count, i - 1);
            lua_settop(L, 0);
            assert_int_equal(lua_cpcall(L, take_one, &p), 0);
        }
        assert_int_equal(p.count, i);
    }
    pages_fini(&p);
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_value_is_found_by_its_number_on_every_page),
        cmocka_unit_test(released_number_drops_its_value_and_is_reused),
        cmocka_unit_test(registry_stays_small_with_many_values),
        cmocka_unit_test(number_allocation_can_be_retried_after_running_out_of_memory),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
