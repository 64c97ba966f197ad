/* test_handlers.c - callbacks looked up once: those of a name stay, those of tables as long as they are used.
 */
#include "../machine.h"
#include "vm/state/state.h"

/* The value of the Lua expression as handlers. */
static struct handlers *bound(struct machine *m, const char *expression, const char *name, uint32_t number)
{
    lua_State *L = vm_main(machine_vm(m, 1));
    lua_pushfstring(L, "return %s", expression);
    if (luaL_loadstring(L, lua_tostring(L, -1)) || lua_pcall(L, 0, 1, 0))
        fail_msg("%s", lua_tostring(L, -1));
    lua_remove(L, -2);
    struct handlers *h = handlers_bind(L, machine_vm(m, 1), name, name ? strlen(name) : 0, number);
    assert_int_equal(lua_gettop(L), 0);
    return h;
}

static void only_defined_callbacks_are_stored(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    const struct handlers *h = bound(m, "{ init = print, handle_info = print }", "some", 0);
    assert_string_equal(h->name, "some");
    assert_int_equal(h->number, 0);
    assert_int_not_equal(h->init, LUA_NOREF);
    assert_int_not_equal(h->handle_info, LUA_NOREF);
    assert_int_equal(h->handle_call, LUA_NOREF);
    assert_int_equal(h->handle_cast, LUA_NOREF);
    assert_int_equal(h->terminate, LUA_NOREF);
    assert_ptr_equal(smap_get(&machine_vm(m, 1)->handlers, "some", 4), h);
    machine_delete(m);
}

static void interpreted_variant_is_shown_under_the_plain_name(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    assert_string_equal(bound(m, "{ init = print }", "some\n", 0)->name, "some");
    assert_string_equal(bound(m, "{ init = print }", NULL, 7)->name, "(table)");
    machine_delete(m);
}

static void table_handlers_live_while_a_process_uses_them(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct vm *vm = machine_vm(m, 1);
    struct proc p = {.kind = &vm_kind}, q = {.kind = &vm_kind};
    struct handlers *h = bound(m, "{ init = print }", NULL, 5000);
    assert_int_equal(vm->unused_count, 1);
    handlers_attach(vm, h, &p);
    handlers_attach(vm, h, &q);
    assert_int_equal(vm->unused_count, 0);
    assert_ptr_equal(p.kind_state, h);
    for (uint32_t i = 1; i <= 3 * VM_UNUSED; i++)
        bound(m, "{ init = print }", NULL, i);
    assert_int_equal(vm->unused_count, VM_UNUSED);
    assert_ptr_equal(map_get(&vm->tables, 5000), h);
    handlers_release(vm, h);
    assert_ptr_equal(map_get(&vm->tables, 5000), h);
    handlers_release(vm, h);
    assert_int_equal(vm->unused_count, VM_UNUSED);
    for (uint32_t i = 10000; i <= 10000 + VM_UNUSED; i++)
        bound(m, "{ init = print }", NULL, i);
    assert_null(map_get(&vm->tables, 5000));
    machine_delete(m);
}

static void named_handlers_live_as_long_as_the_lua_state(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    struct vm *vm = machine_vm(m, 1);
    struct proc p = {.kind = &vm_kind};
    struct handlers *h = bound(m, "{ init = print }", "named", 0);
    handlers_attach(vm, h, &p);
    handlers_release(vm, h);
    assert_int_equal(vm->unused_count, 0);
    assert_ptr_equal(smap_get(&vm->handlers, "named", 5), h);
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_defined_callbacks_are_stored),
        cmocka_unit_test(interpreted_variant_is_shown_under_the_plain_name),
        cmocka_unit_test(table_handlers_live_while_a_process_uses_them),
        cmocka_unit_test(named_handlers_live_as_long_as_the_lua_state),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
