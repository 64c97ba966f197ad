/* test_program.c - what the program gives to `require`: found behind our own modules, its calls made and answered. */
#include "../machine.h"
#include "base/err.h"
#include "term/build.h"

static int open_module(lua_State *L)
{
    lua_pushstring(L, lua_tostring(L, 1)); /* the name it was required by */
    return 1;
}

static bool find(void *ctx, const char *name, size_t len, struct vm_module *out)
{
    *out = (struct vm_module){.open = len == 6 ? open_module : NULL, .function = ctx};
    return strcmp(name, "module") == 0 || strcmp(name, "fn") == 0 || strcmp(name, "dozor.log") == 0;
}

/* Gives the printed arguments back; with a number first that is the error. */
static int call(void *ctx, void *function, struct buf *value)
{
    char text[256];
    struct read r;
    struct build b;
    int64_t err = 0;
    uint32_t count = 0;
    assert_ptr_equal(ctx, function);
    term_print(value->data, value->len, text, sizeof text);
    read_init(&r, value->data, value->len);
    assert_int_equal(read_array(&r, &count), 0);
    if (count)
        read_int(&r, &err);
    buf_clear(value);
    if (count == 1)
        return (int)err;
    build_init(&b, value);
    build_cstring(&b, text);
    return (int)err;
}

static void run(const char *body)
{
    struct machine *m = machine_new();
    m->shared.ctx = m;
    m->shared.find_module = find;
    m->shared.call_function = call;
    machine_run(m, body);
    machine_delete(m);
}

static void modules_load_once_and_built_in_modules_take_precedence(void **state)
{
    (void)state;
    run("eq(require 'module', 'module') eq(require 'module', 'module') assert(require('dozor.log').warn)\n"
        "local ok, why = pcall(require, 'missing') assert(not ok and why:find('in the host program', 1, "
        "true), "
        "why)\n");
}

static void arguments_with_nils_and_results_are_passed_through(void **state)
{
    (void)state;
    run("local fn = require 'fn'\n"
        "eq(fn(), '{}') eq(fn('a', nil, 2.5, nil), '{\"a\", nil, 2.5, nil}') eq(select('#', fn(0)), 0)\n"
        "local e = fails('bad_message', fn, 1, { x = print }) eq(e.path, 'argument 2.x')\n");
}

static void an_error_is_raised_with_its_code_and_text(void **state)
{
    (void)state;
    run("local fn = require 'fn'\n"
        "eq(fails('noproc', fn, -4).message, 'no such process')\n"
        "eq(fails('noproc', fn, -4, 1).message, '{-4, 1}')\n"
        "local ok, e = pcall(fn, -1) assert(not ok and tostring(e):find('a C function failed with return "
        "code -1', 1, "
        "true), e)\n"
        "ok, e = pcall(fn, -1, 'x') assert(not ok and tostring(e):find('{-1, \"x\"}', 1, true), e)\n");
}

static void program_is_absent_without_an_embedder(void **state)
{
    (void)state;
    machine_test("assert(not pcall(require, 'module'))");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(modules_load_once_and_built_in_modules_take_precedence),
        cmocka_unit_test(arguments_with_nils_and_results_are_passed_through),
        cmocka_unit_test(an_error_is_raised_with_its_code_and_text),
        cmocka_unit_test(program_is_absent_without_an_embedder),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
