/* test_function.c - references to functions and tables: which state's they are, and how long the value lives
 * on. */
#include "../machine.h"
#include "vm/state/state.h"

static void a_value_keeps_its_reference_and_other_states_refuse_it(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_State *a = vm_main(machine_vm(m, 1)), *b = vm_main(machine_vm(m, 2));
    uint8_t first[VM_FUNCTION_BYTES], second[VM_FUNCTION_BYTES];
    lua_getglobal(a, "print");
    vm_function_ref(a, -1, first);
    vm_function_ref(a, -1, second);
    assert_memory_equal(first, second, sizeof first);
    assert_true(vm_function_push(a, first, sizeof first));
    assert_true(lua_rawequal(a, -1, -2));
    lua_pop(a, 2);
    assert_false(vm_function_push(b, first, sizeof first));
    lua_newtable(a);
    vm_function_ref(a, -1, second);
    assert_int_equal(second[12], 't');
    lua_pop(a, 1);
    machine_delete(m);
}

static void functions_in_a_spec_live_as_long_as_their_owner(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    struct pid owner = machine_waiting(m);
    uint8_t bytes[VM_FUNCTION_BYTES];
    lua_newtable(L);
    vm_function_ref(L, -1, bytes);
    function_named(L, -1);
    function_hold(L, owner);
    lua_pop(L, 1);
    lua_gc(L, LUA_GCCOLLECT, 0);
    assert_true(vm_function_push(L, bytes, sizeof bytes));
    lua_pop(L, 1);
    machine_run(m, "dozor.kill('p') dozor.sleep(1)");
    for (uint32_t i = 1; i < 200;
         i++) { /* owners that never were: the next looks find them gone, and the first */
        lua_newtable(L);
        function_named(L, -1);
        function_hold(L, (struct pid){0, 1000 + i, 1});
        lua_pop(L, 1);
    }
    lua_gc(L, LUA_GCCOLLECT, 0);
    assert_false(vm_function_push(L, bytes, sizeof bytes));
    machine_delete(m);
}

static void reference_with_a_wrong_length_generation_or_number_is_invalid(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    uint8_t bytes[VM_FUNCTION_BYTES];
    lua_getglobal(L, "print");
    vm_function_ref(L, -1, bytes);
    assert_int_equal(bytes[12], 'f');
    assert_false(vm_function_push(L, bytes, sizeof bytes - 1));
    bytes[7] ^= 1;
    assert_false(vm_function_push(L, bytes, sizeof bytes));
    bytes[7] ^= 1;
    bytes[8] = 0x70;
    assert_false(vm_function_push(L, bytes, sizeof bytes));
    assert_int_equal(lua_gettop(L), 1);
    lua_pop(L, 1);
    machine_delete(m);
}

static void reused_slot_releases_the_functions_of_its_former_owner(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    lua_State *L = vm_main(machine_vm(m, 1));
    uint8_t first[VM_FUNCTION_BYTES], second[VM_FUNCTION_BYTES];
    lua_newtable(L);
    vm_function_ref(L, -1, first);
    function_named(L, -1);
    function_hold(L, (struct pid){0, 500, 1});
    lua_settop(L, 0);
    lua_newtable(L);
    vm_function_ref(L, -1, second);
    function_named(L, -1);
    function_hold(L, (struct pid){0, 500, 2});
    lua_settop(L, 0);
    lua_gc(L, LUA_GCCOLLECT, 0);
    assert_false(vm_function_push(L, first, sizeof first));
    assert_true(vm_function_push(L, second, sizeof second));
    lua_settop(L, 0);
    machine_delete(m);
}

static void nothing_is_retained_without_functions_or_without_an_owner(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct vm *vm = machine_vm(m, 1);
    lua_State *L = vm_main(vm);
    function_hold(L, machine_waiting(m));
    assert_int_equal(vm->holds.count, 0);
    lua_newtable(L);
    function_named(L, -1);
    lua_pop(L, 1);
    function_hold(L, PID_NONE);
    assert_int_equal(vm->holds.count, 0);
    assert_int_equal(vm->named_count, 0);
    machine_delete(m);
}

static void function_retained_twice_must_be_released_twice(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct vm *vm = machine_vm(m, 1);
    lua_State *L = vm_main(vm);
    struct pid owner = machine_waiting(m);
    uint8_t bytes[VM_FUNCTION_BYTES];
    lua_newtable(L);
    vm_function_ref(L, -1, bytes);
    for (int i = 0; i < 2; i++) {
        function_named(L, -1);
        function_hold(L, owner);
    }
    lua_pop(L, 1);
    vm_release_functions(vm_thread(L), (struct pid){0, 1000, 1}, bytes, sizeof bytes); /* a stranger */
    for (int left = 2; left >= 0; left--) {
        machine_run(m, "dozor.sleep(1) collectgarbage()");
        assert_int_equal(vm_function_push(L, bytes, sizeof bytes), left > 0);
        lua_settop(L, 0);
        vm_release_functions(vm_thread(L), owner, bytes, sizeof bytes); /* once too often does no harm */
    }
    machine_run(m, "dozor.kill('p') dozor.sleep(1)");
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_value_keeps_its_reference_and_other_states_refuse_it),
        cmocka_unit_test(functions_in_a_spec_live_as_long_as_their_owner),
        cmocka_unit_test(reference_with_a_wrong_length_generation_or_number_is_invalid),
        cmocka_unit_test(reused_slot_releases_the_functions_of_its_former_owner),
        cmocka_unit_test(nothing_is_retained_without_functions_or_without_an_owner),
        cmocka_unit_test(function_retained_twice_must_be_released_twice),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
