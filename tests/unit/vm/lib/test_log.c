/* test_log.c - the host's log as Lua code reaches it. */
#include "../machine.h"

static void lines_have_their_level_their_text_and_their_fields(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "dozor.log.debug('one') dozor.log.info('two', { b = 2, a = 'x' })\n"
                   "dozor.log.warn('three', { t = { 1, 2 } }) dozor.log.error('four', {})");
    assert_non_null(strstr(m->logged, "debug one\n"));
    assert_non_null(strstr(m->logged, "info two a=x b=2\n"));
    assert_non_null(strstr(m->logged, "warn three t=[1,2]\n"));
    assert_non_null(strstr(m->logged, "error four\n"));
    machine_delete(m);
}

static void lines_below_the_hosts_level_are_not_written(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    m->log.level = LOG_WARN;
    machine_run(m, "dozor.log.debug('quiet') dozor.log.info('quiet', { a = 1 }) dozor.log.warn('loud')\n"
                   "eq(core.log('info'), false) eq(core.log('warn'), true)\n"
                   "eq(core.log('info', 'quiet'), false) assert(not pcall(core.log, 'off', 'quiet'))");
    assert_null(strstr(m->logged, "quiet"));
    assert_non_null(strstr(m->logged, "warn loud\n"));
    machine_delete(m);
}

static void tables_with_any_content_can_be_logged(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m,
                "local page = { children = {} } for i = 1, 2 do page.children[i] = { parent = page } end\n"
                "dozor.log.info('page', { element = page.children[1] })\n"
                "local wide = {} for i = 1, 40 do wide = { wide, wide } end\n"
                "dozor.log.info('wide', { wide = wide })\n"
                "local locked = setmetatable({ 1 }, { __metatable = true })\n"
                "dozor.log.info('locked', { a = locked, b = { [coroutine.create(print)] = locked } })\n"
                "local strict = setmetatable({ 2 }, setmetatable({}, { __index = error }))\n"
                "dozor.log.info('strict', { a = strict })\n"
                "local keys = { [('a'):rep(99)] = 1, [('b'):rep(99)] = 2 }\n"
                "assert(require('dozor.runtime.excerpt').of(keys, 'keys', 50)['...'])\n"
                "dozor.log.info('odd', { a = { print }, b = { setmetatable({}, { __tostring = error }) } })");
    assert_non_null(
        strstr(m->logged,
               "element={\"parent\":{\"children\":[\"<element>\",{\"parent\":\"<element.parent>\"}]}}\n"));
    assert_non_null(strstr(m->logged, "\"...\""));
    assert_non_null(strstr(m->logged, "locked a=[1] b={\"thread: "));
    assert_non_null(strstr(m->logged, "strict a=[2]\n"));
    assert_non_null(strstr(m->logged, "odd a=[\"function: "));
    assert_non_null(strstr(m->logged, "b=[\"table\"]\n"));
    machine_delete(m);
}

static void only_the_first_32_fields_are_written(void **state)
{
    (void)state;
    struct machine *m = machine_new();
    machine_run(m, "local names, values = {}, {}\n"
                   "for i = 1, 40 do names[i] = 'f' .. i values[i] = 'v' .. i end\n"
                   "eq(core.log('error', 'many', names, values), true)");
    assert_non_null(strstr(m->logged, " f1=v1 f2=v2 "));
    assert_non_null(strstr(m->logged, " f32=v32\n"));
    assert_null(strstr(m->logged, "f33"));
    machine_delete(m);
}

static void invalid_log_arguments_are_rejected(void **state)
{
    (void)state;
    machine_test("assert(not pcall(core.log)) assert(not pcall(core.log, 'loud', 'x')) assert(not "
                 "pcall(core.log, 'error', {}))\n"
                 "assert(not pcall(core.log, 'error', 'x', { {} }, { 'v' }))\n"
                 "wrong('fields', 'a table', '5', function() dozor.log.info('x', 5) end)\n"
                 "eq(core.log('error', 'x', { 'a' }), true)\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lines_have_their_level_their_text_and_their_fields),
        cmocka_unit_test(lines_below_the_hosts_level_are_not_written),
        cmocka_unit_test(tables_with_any_content_can_be_logged),
        cmocka_unit_test(only_the_first_32_fields_are_written),
        cmocka_unit_test(invalid_log_arguments_are_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
