/* test_stack.c - stacks read and written in place. */
#include "../machine.h"
#include "vm/state/stack.h"
#include "vm/state/state.h"

static void non_string_value_is_not_read_as_a_string(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    lua_pushliteral(L, "text");
    lua_pushnumber(L, 1.5);
    lua_newtable(L);
    lua_pushnil(L);
    assert_ptr_equal(stack_string(L, 1), lua_topointer(L, 1));
    for (int i = 2; i <= 6; i++) /* 5 and 6 lie above the top */
        assert_null(stack_string(L, i));
    lua_settop(L, 0);
    machine_delete(m);
}

static void reference_beyond_the_array_falls_back_to_the_lua_api(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct vm *vm = machine_vm(m, 1);
    assert_true(stack_reference(vm->registry, LUA_NOREF) == TVALUE_NIL);
    assert_true(stack_reference(vm->registry, (int)vm->registry->asize) == TVALUE_NIL);
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(non_string_value_is_not_read_as_a_string),
        cmocka_unit_test(reference_beyond_the_array_falls_back_to_the_lua_api),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
