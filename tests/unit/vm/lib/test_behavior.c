/* test_behavior.c - the registry's primitives: sources by name, callbacks bound, native behaviours and
 * extensions. */
#include "../machine.h"
#include "vm/state/state.h"

static void built_in_behavior_is_found_with_its_source(void **state)
{
    (void)state;
    machine_test("local kind, source, path = core.behavior_find('cache')\n"
                 "eq(kind, 'file') eq(path, '=[builtin]/cache.lua') assert(source:find('handle_call'))\n"
                 "eq(core.behavior_find('nothing'), nil) eq(core.behavior_find('../cache'), nil)\n"
                 "eq(core.behavior_directories(), {})\n");
}

static void a_table_belongs_to_the_state_that_registered_it(void **state)
{
    (void)state;
    machine_test(
        "eq(core.behavior_register_table('mine'), true) eq(core.behavior_register_table('mine'), true)\n"
        "local kind, thread, own = core.behavior_find('mine') eq({ kind, thread, own }, { 'table', 1, true "
        "})\n"
        "eq({ core.behavior_register_file('mine', '/nowhere') }, { nil, 'behavior_not_found' })\n"
        "local found = {} for _, name in ipairs(core.behavior_names()) do found[name] = true end\n"
        "assert(found.mine and found.cache)\n");
}

static void table_from_another_lua_state_is_not_recognized(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    assert_int_equal(behaviors_register_table(&m->behaviors, "theirs", 6, 2, machine_vm(m, 2)->generation),
                     0);
    machine_run(m, "local kind, thread, own = core.behavior_find('theirs')\n"
                   "eq({ kind, thread, own }, { 'table', 2, false })\n"
                   "eq({ core.behavior_register_table('theirs') }, { nil, 'exists' })\n"
                   "eq(dozor.behaviors.has('theirs'), true) eq(dozor.behaviors.get('theirs'), nil)\n"
                   "fails('name_taken', dozor.behaviors.register, 'theirs', { init = print })");
    machine_delete(m);
}

static void bound_callbacks_are_known_by_their_name(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "core.behavior_bind('b', 0, { init = print, handle_call = print }, true, true)");
    const struct handlers *h = smap_get(&machine_vm(m, 1)->handlers, "b", 1);
    assert_non_null(h);
    assert_true(h->takes_from && h->local);
    assert_int_not_equal(h->init, LUA_NOREF);
    assert_int_equal(h->terminate, LUA_NOREF);
    machine_delete(m);
}

static bool c_behavior_exists(void *ctx, const char *name, size_t len)
{
    (void)ctx;
    return len == 6 && memcmp(name, "native", 6) == 0;
}

static int load_plugin(void *ctx, const char *path, const char **why)
{
    (void)ctx;
    if (strcmp(path, "good.so") == 0)
        return 0;
    *why = strcmp(path, "bad.so") == 0 ? "it is bad" : NULL;
    return ERR_IO;
}

static void native_behaviors_reserve_their_names(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "eq(core.c_behavior('native'), false)");
    m->shared.c_behavior_exists = c_behavior_exists;
    machine_run(m, "eq(core.c_behavior('native'), true) eq(core.c_behavior('other'), false)\n"
                   "eq(dozor.behaviors.has('native'), true)\n"
                   "fails('name_taken', dozor.behaviors.register, 'native', { init = print })");
    machine_delete(m);
}

static void extension_loads_or_reports_the_reason(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "local e = fails('invalid_config', dozor.load_plugin, 'good.so')\n"
                   "eq(e.message, 'this host does not support native extensions')");
    m->shared.load_plugin = load_plugin;
    machine_run(m, "dozor.load_plugin('good.so')\n"
                   "eq(fails('io', dozor.load_plugin, 'bad.so').message, 'bad.so: it is bad')\n"
                   "eq(fails('io', dozor.load_plugin, 'x.so').message, 'x.so: input/output error')");
    machine_delete(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(built_in_behavior_is_found_with_its_source),
        cmocka_unit_test(a_table_belongs_to_the_state_that_registered_it),
        cmocka_unit_test(table_from_another_lua_state_is_not_recognized),
        cmocka_unit_test(bound_callbacks_are_known_by_their_name),
        cmocka_unit_test(native_behaviors_reserve_their_names),
        cmocka_unit_test(extension_loads_or_reports_the_reason),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
